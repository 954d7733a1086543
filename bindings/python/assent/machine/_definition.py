"""The decorators that mark the methods of a state machine, and the description of such a class."""

from __future__ import annotations

import dataclasses
import enum
import functools
import inspect
import typing
from contextlib import suppress
from typing import Any, Callable, NoReturn, Sequence, TypeVar, cast, overload

from ._codec import Codec, Mismatch, Record, SchemaBuilder, Use, Writer
from ._codec import describe_doc, get_field_hints, make_codec, packers, parse
from ._context import Context
from ._errors import describe_refusals
from ._marks import get_mark, set_mark
from ._mistyped import SCALARS
from ._native import Kind, MethodFlag

_F = TypeVar("_F", bound=Callable[..., Any])
_Handler = TypeVar("_Handler", bound=Callable[[Any, Context], None])

_ARGUMENT = Use.ARGUMENT


class Event(enum.IntEnum):
    """A change of the group's members. A node is a member while its replica runs."""

    # The group's creation has a callback of its own.
    CREATED = 0
    CLIENT_JOINED = 1
    CLIENT_LEFT = 2
    NODE_JOINED = 3
    NODE_LEFT = 4


class Signature:
    """The parameters that a caller passes to a method, and the method's result."""

    def __init__(self, function: Callable[..., Any], is_upgrade: bool = False) -> None:
        where = function.__qualname__
        parameters = list(inspect.signature(function).parameters.values())[1:]
        if is_upgrade:
            # The old object is not encoded, and its class need not exist any more.
            parameters.pop()
            hints: dict[str, Any] = {"return": None, **{p.name: Context for p in parameters}}
        else:
            hints = typing.get_type_hints(function)
        self.takes_context = bool(parameters) and hints.get(parameters[0].name) is Context
        self._parameters = parameters[self.takes_context :]
        self._signature = inspect.Signature(self._parameters)
        if self.takes_context and parameters[0].kind is parameters[0].KEYWORD_ONLY:
            raise TypeError(f"{where}: the context must not be keyword-only")
        self._keywords = [p.name for p in self._parameters if p.kind is p.KEYWORD_ONLY]
        self._codecs: list[Codec] = []
        for parameter in self._parameters:
            place = f"{where}, parameter '{parameter.name}'"
            if parameter.kind in (parameter.VAR_POSITIONAL, parameter.VAR_KEYWORD):
                raise TypeError(f"{place}: *args and **kwargs are not supported")
            if parameter.name not in hints:
                raise TypeError(f"{place}: the type hint is missing")
            if hints[parameter.name] is Context:
                raise TypeError(f"{place}: the context must be the first parameter after self")
            self._codecs.append(make_codec(hints[parameter.name], Use.ARGUMENT, place))
        # If all arguments are scalars of exactly these types, they need no conversion.
        self._scalar_types = [hints[parameter.name] for parameter in self._parameters]
        if self._keywords or not all(hint in SCALARS for hint in self._scalar_types):
            self._scalar_types = [None]
        if "return" not in hints:
            raise TypeError(f"{where}: the result has no type hint. Add one, such as '-> None'.")
        self.result = make_codec(hints["return"], Use.RESULT, f"{where}, result")
        try:
            # Defaults are kept encoded, so that no mutable default can become part of the state.
            self._defaults = [
                b"" if p.default is p.empty else codec.encode(p.default, Use.ARGUMENT)
                for p, codec in zip(self._parameters, self._codecs)
            ]
        except Mismatch as error:
            raise TypeError(f"{where}: a default value does not match its type: {error}") from None

    def __str__(self) -> str:
        names = (f"{p.name}: {codec.name}" for p, codec in zip(self._parameters, self._codecs))
        return f"({', '.join(names)}) -> {self.result.name}"

    def describe(self, schema: SchemaBuilder) -> dict[str, Any]:
        parameters = [
            {"name": p.name, "type": schema.add(codec), "has_default": p.default is not p.empty}
            for p, codec in zip(self._parameters, self._codecs)
        ]
        for parameter, default in zip(parameters, self._defaults):
            if default:
                parameter["default"] = default
        return {"parameters": parameters, "result": schema.add(self.result)}

    def adapt(self, function: Callable[..., Any]) -> Callable[..., Any]:
        """Returns a form of `function` that takes the keyword-only arguments by position."""
        names, split = self._keywords, -len(self._keywords)
        if not names:
            return function
        return lambda *values: function(*values[:split], **dict(zip(names, values[split:])))

    def name_arguments(self, values: tuple[Any, ...], keywords: dict[str, Any]) -> dict[str, Any]:
        return dict(self._signature.bind(*values, **keywords).arguments)

    def encode_arguments(self, values: tuple[Any, ...], keywords: dict[str, Any]) -> bytes:
        types = self._scalar_types
        if not keywords and [*map(type, values)] == types and float not in types:
            try:
                return packers.strict.pack(values)  # type: ignore[no-any-return]
            except (OverflowError, UnicodeError):
                pass  # The codecs explain the error.
        if keywords or self._keywords or len(values) != len(self._codecs):
            try:
                bound = self._signature.bind(*values, **keywords)
            except TypeError as error:
                raise Mismatch(str(error)) from None
            # Trailing defaults are not sent, because older replicas may lack those parameters.
            count = 1 + max(
                map(list(self._signature.parameters).index, bound.arguments), default=-1
            )
            bound.apply_defaults()
            values = tuple(bound.arguments.values())[:count]
        out = Writer(Use.ARGUMENT)
        out.buffer += out.packer.pack_array_header(len(values))
        for parameter, codec, value in zip(self._parameters, self._codecs, values):
            try:
                codec.write(value, out)
            except Mismatch as error:
                raise error.within(parameter.name)
        return bytes(out.buffer)

    def decode_arguments(self, encoded: bytes) -> Sequence[Any]:
        data = parse(encoded, _ARGUMENT)
        if type(data) is not tuple:
            raise Mismatch("the arguments are not an array")
        if [*map(type, data)] == self._scalar_types:
            return data
        missing = len(self._codecs) - len(data)
        if missing < 0 or not all(self._defaults[len(data) :]):
            raise Mismatch(f"expected {len(self._codecs)} arguments, got {len(data)}")
        if missing:
            data += tuple(parse(default, Use.ARGUMENT) for default in self._defaults[-missing:])
        values = []
        for parameter, codec, item in zip(self._parameters, self._codecs, data):
            try:
                values.append(codec.read(item))
            except Mismatch as error:
                raise error.within(parameter.name)
        return values


@dataclasses.dataclass
class Method:
    """A command, a query, an event handler or an upgrade handler."""

    function: Callable[..., Any]
    kind: Kind
    event: Event | None = None
    flags: int = 0
    is_upgrade: bool = False
    # The class that defines the method.
    owner: type = object

    @functools.cached_property
    def name(self) -> str:
        return self.function.__name__

    @functools.cached_property
    def signature(self) -> Signature:
        return Signature(self.function, self.is_upgrade)

    @functools.cached_property
    def invoke(self) -> Callable[..., Any]:
        """The function, in a form that takes all arguments by position."""
        return self.signature.adapt(self.function)

    def __getitem__(self, _: object) -> NoReturn:
        """Explains a hint such as list[int] that follows a method named "list" in a class."""
        raise TypeError(
            f"the method {self.function.__qualname__} hides the type '{self.name}' in later type "
            "hints. Rename the method, or add 'from __future__ import annotations' to the module."
        )

    def __set_name__(self, owner: type, name: str) -> None:
        """Replaces this object in the new class with the plain function, and checks the fields."""
        setattr(owner, name, self.function)
        self.owner = owner
        # A hint that names a later definition is checked when the class is first used.
        with suppress(NameError):
            for field, hint in get_field_hints(owner).items():
                is_field = typing.ClassVar not in (hint, typing.get_origin(hint))
                if is_field and hint is not dataclasses.KW_ONLY:
                    make_codec(hint, Use.STATE, f"{owner.__name__}.{field}")


def get_method(function: Any) -> Method:
    method: Method = get_mark(function)
    return method


def _mark(function: _F, kind: Kind, **options: Any) -> _F:
    if not inspect.isfunction(function) or function.__code__.co_flags & (
        inspect.CO_COROUTINE | inspect.CO_GENERATOR | inspect.CO_ASYNC_GENERATOR
    ):
        raise TypeError(
            f"cannot mark {function!r}: expected a plain method with one of @command, @query, "
            "@on_upgrade and the decorators of events, and without async or yield"
        )
    method = Method(function, kind, **options)
    with suppress(NameError):
        method.signature
    set_mark(function, method)
    return cast(_F, method)


@overload
def command(function: _F, /) -> _F:
    ...


@overload
def command(*, internal: bool = False, use_disk_reserve: bool = False) -> Callable[[_F], _F]:
    ...


def command(
    function: Any = None, /, *, internal: bool = False, use_disk_reserve: bool = False
) -> Any:
    """Marks a method that may change the state. It runs on every replica, so its effect must depend
    only on the state, the arguments and the Context, which is an optional first parameter.

    Only timers can call an `internal` command. With `use_disk_reserve`, the command is accepted
    even if the ledgers' disks are nearly full.
    """
    kind = Kind.INTERNAL if internal else Kind.COMMAND
    flags = MethodFlag.USE_DISK_RESERVE if use_disk_reserve else 0
    mark = functools.partial(_mark, kind=kind, flags=flags)
    return mark if function is None else mark(function)


def query(function: _F, /) -> _F:
    """Marks a method that only reads the state. It runs on one replica."""
    return _mark(function, Kind.QUERY)


def on_client_joined(function: _Handler, /) -> _Handler:
    """Marks the method that handles the join of a client. It runs on every replica, in order with
    the commands. Its only parameter is the Context, whose `sender` and `sender_node` identify the
    member.
    """
    return _mark(function, Kind.INTERNAL, event=Event.CLIENT_JOINED)


def on_client_left(function: _Handler, /) -> _Handler:
    """Like on_client_joined(), but for the departure of a client."""
    return _mark(function, Kind.INTERNAL, event=Event.CLIENT_LEFT)


def on_node_joined(function: _Handler, /) -> _Handler:
    """Like on_client_joined(), but for the join of a node's replica."""
    return _mark(function, Kind.INTERNAL, event=Event.NODE_JOINED)


def on_node_left(function: _Handler, /) -> _Handler:
    """Like on_client_joined(), but for the departure of a node's replica."""
    return _mark(function, Kind.INTERNAL, event=Event.NODE_LEFT)


def on_create(function: _Handler, /) -> _Handler:
    """Marks the method that prepares a new group, for example by setting a periodic timer. It runs
    once on all replicas, before any command or query. Its only parameter is the Context.
    """
    return _mark(function, Kind.INTERNAL, event=Event.CREATED)


def on_upgrade(function: _F, /) -> _F:
    """Marks the method that completes the state when the group switches to this class. It takes an
    optional Context and the object of the class PREVIOUS, of whose fields `self` already has
    copies, except for those in DISCARDS. The replicas first try the method in child processes. If
    it fails there, the group keeps its version and its state. A later version does not inherit it.
    """
    if not callable(function) or len(inspect.signature(function).parameters) not in (2, 3):
        raise TypeError(
            "@on_upgrade takes no version, and marks a method with the parameters (self, old) or "
            "(self, context, old)"
        )
    return _mark(function, Kind.INTERNAL, is_upgrade=True)


def on_load(function: _F, /) -> _F:
    """Marks the method that builds the attributes that are derived from the fields, such as an
    index. It takes only self, and must not change a field. It runs for the initial state, and
    whenever a replica has loaded or migrated its state.
    """
    if not inspect.isfunction(function) or len(inspect.signature(function).parameters) != 1:
        raise TypeError(f"cannot mark {function!r}: expected a plain method that takes only self")
    setattr(function, "_assent_on_load", True)
    return cast(_F, function)


def _is_marked(member: Any) -> bool:
    return hasattr(member, "_assent_method") or hasattr(member, "_assent_on_load")


def _list_marked_members(cls: type) -> list[tuple[str, Any]]:
    return inspect.getmembers(cls, lambda member: hasattr(member, "_assent_method"))


def get_version(cls: type) -> int:
    return getattr(cls, "VERSION", 1)


def _get_own(cls: type, name: str, default: Any = None) -> Any:
    """Returns an attribute of a class, unless the class inherits it from an earlier version."""
    owner = next((base for base in cls.__mro__ if name in vars(base)), None)
    earlier = [b for b in cls.__mro__ if getattr(b, "VERSION", 2**32) < get_version(cls)]
    is_own = owner and not any(owner in base.__mro__ for base in earlier)
    return getattr(cls, name) if is_own else default


class Definition:
    """The checked description of a state machine class."""

    def __init__(self, cls: type) -> None:
        if not isinstance(cls, type) or not dataclasses.is_dataclass(cls):
            raise TypeError(f"{cls!r} is not a state machine: expected a class with @dataclass")
        self.cls = cls
        self.methods: list[Method] = []
        self.handlers: dict[int, Method] = {}
        self.upgrade_handler: Method | None = None
        try:
            self.state = Record(cls, Use.STATE)
            for name, member in _list_marked_members(cls):
                self._add_method(name, member)
        except NameError as error:
            raise TypeError(
                f"cannot evaluate a type hint of {cls.__name__}: {error}. Define the type at the "
                "top level of its module."
            ) from None
        fields = {field.name for field in dataclasses.fields(cls)}
        for name, hint in get_field_hints(cls).items():
            is_field = typing.ClassVar not in (hint, typing.get_origin(hint))
            if is_field and hint is not dataclasses.KW_ONLY and name not in fields:
                raise TypeError(
                    f"{cls.__name__}.{name} would be missing from checkpoints. Add @dataclass to "
                    "the class that declares it."
                )
        marked = inspect.getmembers(cls, lambda member: hasattr(member, "_assent_on_load"))
        if len(marked) > 1:
            raise TypeError(f"{cls.__name__} has more than one method with @on_load")
        self.load_handler: Callable[[Any], object] | None = marked[0][1] if marked else None
        self.version = get_version(cls)
        self.discards: Sequence[str] = _get_own(cls, "DISCARDS", ())
        previous = _get_own(cls, "PREVIOUS")
        self.previous: Definition | None = Definition(previous) if previous else None
        self._check_version(fields)

    def _check_version(self, fields: set[str]) -> None:
        name = self.cls.__name__
        if not isinstance(self.version, int) or not 1 <= self.version < 2**32:
            raise TypeError(f"{name}.VERSION must be at least 1 and fit in 32 bits")
        if isinstance(self.discards, str) or "DISCARDS" in fields:
            raise TypeError(f"{name}.DISCARDS must be a list of names, and must have no type hint")
        if self.previous and issubclass(self.cls, self.previous.cls):
            for member, old in inspect.getmembers(self.previous.cls, _is_marked):
                if inspect.isfunction(new := getattr(self.cls, member)) and not _is_marked(new):
                    raise TypeError(f"{name}.{member} lacks the decorator of {old.__qualname__}")
        if self.previous:
            self._check_inherited_methods(self.previous)
        migrate = vars(self.cls).get("migrate")
        is_unmarked = inspect.isfunction(migrate) and not _is_marked(migrate)
        if is_unmarked and "old" in inspect.signature(cast(Any, migrate)).parameters:
            if self.previous and not self.upgrade_handler:
                raise TypeError(f"{name}.migrate would never run. Mark it with @on_upgrade.")

    def _check_inherited_methods(self, previous: Definition) -> None:
        """Refuses an inherited method whose types would omit the new fields of the state."""
        replaced = set()
        for field in previous.state._codecs.keys() & self.state._codecs.keys():
            (old := SchemaBuilder()).add(previous.state._codecs[field])
            (new := SchemaBuilder()).add(self.state._codecs[field])
            replaced |= old.classes - new.classes
        for method in (m for m in self.methods if m in previous.methods):
            method.signature.describe(used := SchemaBuilder())
            if stale := sorted(c.__name__ for c in used.classes & replaced):
                raise TypeError(
                    f"{self.cls.__name__} inherits {method.name}{method.signature}, but its state "
                    f"has replaced {stale[0]}. Override the method."
                )

    def list_versions(self) -> list[Definition]:
        """Returns this definition and those of the previous classes, newest first."""
        return [self, *(self.previous.list_versions() if self.previous else ())]

    def _add_method(self, name: str, member: Any) -> None:
        method, where = get_method(member), f"{self.cls.__name__}.{name}"
        if method.name != name or member is not method.function:
            raise TypeError(f"{where} is an alias or a wrapper of the marked method {method.name}")
        takes_context = method.signature.takes_context
        if method.is_upgrade:
            if _get_own(self.cls, name):
                if self.upgrade_handler:
                    raise TypeError(f"{where}: the class already has an upgrade handler")
                self.upgrade_handler = method
        elif method.event is None:
            self.methods.append(method)
        elif not takes_context or len(inspect.signature(member).parameters) != 2:
            raise TypeError(
                f"{where}: an event handler has the parameters (self, context: Context)"
            )
        elif self.handlers.setdefault(method.event, method) is not method:
            raise TypeError(f"{where}: {method.event.name} already has a handler")

    def _describe(self) -> dict[str, Any]:
        schema = SchemaBuilder()
        state = schema.add(self.state)
        methods = [
            {"name": m.name, "is_query": m.kind is Kind.QUERY, **m.signature.describe(schema)}
            | {"is_internal": m.kind is Kind.INTERNAL}
            | describe_doc(m.function)
            for m in self.methods
        ]
        return {
            "types": schema.types,
            "state": state,
            "methods": methods,
            "discards": sorted(self.discards),
            "handlers": [f"on_{e.name.lower()}" for e in Event if e and e in self.handlers],
            "refusals": describe_refusals(self.cls.__module__),
        }

    def encode_schema(self) -> bytes:
        return bytes(packers.strict.pack(self._describe()))

    def create_object(self) -> Any:
        try:
            inspect.signature(self.cls).bind()
        except TypeError as error:
            raise TypeError(
                f"cannot create the initial state of {self.cls.__name__}: {error}. Give every "
                "field a default."
            ) from None
        state = self.cls()
        derived = getattr(state, "__dict__", {}).keys() - state.__dataclass_fields__.keys()
        if derived and not self.load_handler:
            raise TypeError(
                f"the constructor sets {self.cls.__name__}.{min(derived)}, which is not a field, "
                "so it would be out of date after a restart. Make it a field, or set it in a "
                "method with @on_load instead."
            )
        return state
