"""Makes the replicas of a simulation disagree wherever replicas in separate processes could.

Replicas in one process read the same clock and iterate over equal sets in the same order, which
hides mistakes. The test kit therefore compiles a second version of the application's functions, in
which calls and iterations pass through hooks, and uses that version while a step runs. The hooks
give each replica its own clock, random numbers, hashes and order of sets. Other code, such as the
module logging, is unaffected.
"""

from __future__ import annotations

import ast
import builtins
import collections
import contextlib
import datetime
import functools
import gc
import itertools
import linecache
import os
import random
import sys
import sysconfig
import threading
import time
import types
from typing import Any, Callable, Iterator

_PACKAGE_DIRECTORY = os.path.dirname(os.path.dirname(__file__))

_CLOCK = "the clock (use context.now)"
_RANDOM = "a random number (use context.random)"
_ADDRESS = "id(), which is an address (use a counter in the state)"
_HASH = "hash(), which differs between processes (use hashlib or zlib.crc32)"
_SET_ORDER = "the order of a set, which differs between processes (use sorted(), or a dict)"

# This offset changes every component of a date and a time.
_CLOCK_OFFSET_SECONDS = 400 * 86400 + 3661.337
_SECOND_CLOCKS = (time.time, time.monotonic, time.perf_counter, time.process_time)
_NANOSECOND_CLOCKS = (time.time_ns, time.monotonic_ns, time.perf_counter_ns, time.process_time_ns)
# These functions read the clock if their last argument is omitted.
_CALENDAR_FUNCTIONS = (time.gmtime, time.localtime, time.ctime, time.asctime, time.strftime)
_FUNCTION_TYPES = (types.BuiltinMethodType, types.MethodType, types.FunctionType, type)
_GLOBAL_GENERATOR = getattr(random.random, "__self__")
# The result of these functions and methods can depend on the order of an argument.
_ORDERED_FUNCTIONS: tuple[Any, ...] = (
    *(list, tuple, dict, iter, enumerate, zip, map, filter, min, max, sum, sorted, str, repr),
    *(bytes, collections.deque, collections.Counter, itertools.chain, itertools.islice),
    *(itertools.product, itertools.combinations, itertools.cycle, functools.reduce),
)
_ORDERED_METHODS = ("join", "extend", "extendleft", "fromkeys", "format")

_current = threading.local()


class _OrderedSet(set[Any]):
    """A copy of a set that iterates in a given order."""

    def __init__(self, items: list[Any]) -> None:
        super().__init__(items)
        self._items = items

    def __iter__(self) -> Iterator[Any]:
        return iter(self._items)

    def __repr__(self) -> str:
        return "{" + ", ".join(map(repr, self._items)) + "}"


class _BiasedRandom(random.Random):
    """Starts with an extreme value, so that replicas disagree even about the toss of a coin."""

    extreme: float | None = None

    def seed(self, *args: Any, **kwargs: Any) -> None:
        self.extreme = None
        super().seed(*args, **kwargs)

    def random(self) -> float:
        extreme, self.extreme = self.extreme, None
        return super().random() if extreme is None else extreme

    def getrandbits(self, k: int) -> int:
        return super().getrandbits(k) if self.extreme is None else int(self.random() * 2**k)

    def _randbelow(self, n: int) -> int:
        return int(self.random() * n)


class Environment:
    """The clock, the random numbers, the hashes and the order of sets that one replica observes."""

    def __init__(self, number: int) -> None:
        self._number = number
        self._is_odd = number % 2 == 1
        self._random = _BiasedRandom(number)
        self._clock = 0.0
        # Describes the sources of nondeterminism that the application has used, with their places.
        self.uses: list[str] = []

    @contextlib.contextmanager
    def activate(self, cls: type, now: float) -> Iterator[None]:
        """Instruments the code of `cls`. The clock is ahead of `now` or behind it."""
        self._clock = now + _CLOCK_OFFSET_SECONDS * (1 if self._is_odd else -1) + self._number
        self._random.extreme = 1 - 2**-40 if self._is_odd else 2**-40
        functions = [(function, function.__code__, code) for function, code in _instrument(cls)]
        _current.environment = self
        try:
            for function, _, instrumented in functions:
                function.__code__ = instrumented
            yield
        finally:
            for function, original, _ in functions:
                function.__code__ = original
            _current.environment = None

    def _record_use(self, source: str, place: str) -> None:
        if (use := f"{place} uses {source}") not in self.uses:
            self.uses.append(use)

    def order(self, value: Any, place: str) -> Any:
        if type(value) not in (set, frozenset) or len(value) < 2:
            return value
        self._record_use(_SET_ORDER, place)
        return _OrderedSet(sorted(value, key=repr, reverse=self._is_odd))

    def replace(self, function: Any, place: str) -> Any:
        """Returns the function that this replica calls instead of `function`."""
        if type(function) not in _FUNCTION_TYPES:
            return function
        owner, name = getattr(function, "__self__", None), getattr(function, "__name__", "")
        source, replacement = self._find_source(function, owner, name)
        if source:
            self._record_use(source, place)
            return replacement
        if function in _CALENDAR_FUNCTIONS:
            return functools.partial(self._call_calendar, function, place)
        if function is random.Random:
            return functools.partial(self._create_generator, place)
        if type(owner) is set and name == "pop":
            return functools.partial(self._pop, owner, place)
        is_builtin_method = type(function) is types.BuiltinMethodType
        if function in _ORDERED_FUNCTIONS or (is_builtin_method and name in _ORDERED_METHODS):
            return functools.partial(self._call_ordered, function, place)
        return function

    def _find_source(self, function: Any, owner: Any, name: str) -> tuple[str, Any]:
        clock = self._clock
        if function in _SECOND_CLOCKS:
            return _CLOCK, lambda: clock
        if function in _NANOSECOND_CLOCKS:
            return _CLOCK, lambda: int(clock * 1e9)
        if name in ("now", "today") and owner in (datetime.datetime, datetime.date):
            return _CLOCK, functools.partial(owner.fromtimestamp, clock)
        if owner is datetime.datetime and name == "utcnow":
            return _CLOCK, functools.partial(owner.utcfromtimestamp, clock)
        if owner is _GLOBAL_GENERATOR or isinstance(owner, random.SystemRandom):
            return _RANDOM, getattr(self._random, name)
        if function is id:
            return _ADDRESS, lambda value: id(value) ^ (2**47 - 1 if self._is_odd else 0)
        if function is hash:
            return _HASH, self._hash
        module = getattr(function, "__module__", None)
        is_random_uuid = module == "uuid" and name in ("uuid1", "uuid4")
        if function is os.urandom or module == "secrets" or is_random_uuid:
            return _RANDOM, function
        return "", None

    def _call_calendar(self, function: Any, place: str, *args: Any) -> Any:
        if len(args) == (1 if function is time.strftime else 0):
            self._record_use(_CLOCK, place)
            takes_tuple = function in (time.asctime, time.strftime)
            args += (time.localtime(self._clock) if takes_tuple else self._clock,)
        return function(*args)

    def _create_generator(self, place: str, x: Any = None) -> random.Random:
        if x is not None:
            return random.Random(x)
        self._record_use(_RANDOM, place)
        return self._random

    def _hash(self, value: Any) -> int:
        if isinstance(value, tuple):
            return hash(tuple(map(self._hash, value)))
        return ~hash(value) if self._is_odd and isinstance(value, (str, bytes)) else hash(value)

    def _pop(self, items: set[Any], place: str) -> Any:
        if not items:
            return items.pop()
        item = next(iter(self.order(items, place)))
        items.remove(item)
        return item

    def _call_ordered(self, function: Any, place: str, /, *args: Any, **kwargs: Any) -> Any:
        iterated = range(len(args))
        if function in (sorted, min, max):
            iterated = range(1 if kwargs.get("key") and len(args) == 1 else 0)
        elif function is functools.reduce:
            iterated = range(1, 2)
        elif function.__name__ == "fromkeys":
            iterated = range(1)
        values = [self.order(arg, place) if n in iterated else arg for n, arg in enumerate(args)]
        return function(*values, **kwargs)


def _make_hook(method: Callable[[Environment, Any, str], Any]) -> Callable[[Any, str], Any]:
    def hook(value: Any, place: str) -> Any:
        environment = getattr(_current, "environment", None)
        return method(environment, value, place) if environment else value

    return hook


class _Transformer(ast.NodeTransformer):
    """Passes every called function and every iterated value through a hook."""

    def __init__(self, filename: str) -> None:
        self._filename = os.path.basename(filename)

    def _wrap(self, hook: str, node: ast.expr) -> ast.expr:
        place = ast.Constant(f"{self._filename}:{node.lineno}")
        return ast.copy_location(ast.Call(ast.Name(hook, ast.Load()), [node, place], []), node)

    def visit(self, node: ast.AST) -> ast.AST:
        # An object must keep its hash when the instrumentation ends.
        if isinstance(node, ast.FunctionDef) and node.name == "__hash__":
            return node
        self.generic_visit(node)
        if isinstance(node, ast.Call):
            node.func = self._wrap("_assent_replace", node.func)
        elif isinstance(node, (ast.For, ast.comprehension)):
            node.iter = self._wrap("_assent_order", node.iter)
        elif (
            isinstance(node, (ast.YieldFrom, ast.FormattedValue))
            or (isinstance(node, ast.Starred) and isinstance(node.ctx, ast.Load))
            or (isinstance(node, ast.AugAssign) and isinstance(node.op, ast.Add))
            or (isinstance(node, ast.Assign) and isinstance(node.targets[0], (ast.Tuple, ast.List)))
        ):
            node.value = self._wrap("_assent_order", node.value)
        return node


def _list_code(code: types.CodeType) -> Iterator[types.CodeType]:
    yield code
    for constant in code.co_consts:
        if isinstance(constant, types.CodeType):
            yield from _list_code(constant)


@functools.cache
def _compile_file(filename: str) -> dict[tuple[str, int], types.CodeType]:
    """Returns the instrumented code of the functions that a name and a line identify."""
    tree = ast.parse("".join(linecache.getlines(filename)))
    _Transformer(filename).visit(tree)
    module = compile(ast.fix_missing_locations(tree), filename, "exec", dont_inherit=True)
    found = collections.defaultdict(list)
    for code in _list_code(module):
        found[code.co_qualname, code.co_firstlineno].append(code)
    return {key: codes[0] for key, codes in found.items() if len(codes) == 1}


def _find_application_files(cls: type) -> set[str]:
    """Returns the files of the modules that define `cls` and of those that they import, except
    the standard library and other installed packages.
    """
    foreign = (sysconfig.get_path("stdlib") + os.sep, _PACKAGE_DIRECTORY + os.sep)
    packages = {base.__module__.partition(".")[0] for base in cls.__mro__}
    files: set[str] = set()
    pending = [base.__module__ for base in cls.__mro__]
    while pending:
        name = pending.pop()
        namespace = getattr(sys.modules.get(name), "__dict__", {})
        file = namespace.get("__file__") or ""
        is_installed = "-packages" + os.sep in file
        is_foreign = file.startswith(foreign[1:] if is_installed else foreign)
        if is_foreign or (is_installed and name.partition(".")[0] not in packages):
            continue
        if file.endswith(".py") and file not in files:
            files.add(file)
            for value in list(namespace.values()):
                if isinstance(value, types.ModuleType):
                    pending.append(value.__name__)
                elif isinstance(value, (type, types.FunctionType)) and value.__module__:
                    pending.append(value.__module__)
    return files


@functools.cache
def _instrument(cls: type) -> list[tuple[types.FunctionType, types.CodeType]]:
    """Returns the application's functions, each with its instrumented code."""
    setattr(builtins, "_assent_order", _make_hook(Environment.order))
    setattr(builtins, "_assent_replace", _make_hook(Environment.replace))
    files, result = _find_application_files(cls), []
    for function in gc.get_objects():
        if type(function) is types.FunctionType and function.__code__.co_filename in files:
            old = function.__code__
            new = _compile_file(old.co_filename).get((old.co_qualname, old.co_firstlineno))
            if new and new.co_freevars == old.co_freevars:
                result.append((function, new))
    return result
