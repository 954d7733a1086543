"""Recognizes the default factories whose results are constant, without calling them."""

from __future__ import annotations

import builtins
import collections
import dataclasses
import datetime
import dis
import enum
import functools
import types
from typing import Any

from ._types import conversions

_DATA_TYPES: tuple[Any, ...] = (
    *(type(None), bool, int, float, str, bytes, list, tuple, set, frozenset, dict, range),
    *(collections.deque, datetime.timezone),
)
_FUNCTIONS = (sorted, reversed, len, min, max, sum, zip, enumerate, map, chr, ord)
_MODULES = ("collections", "copy", "datetime", "decimal", "ipaddress", "math", "string")
_CLOCK_METHODS = {"now", "today", "utcnow"}


def is_constant(value: Any, callers: tuple[int, ...] = ()) -> bool:
    """Returns whether `value` is plain data, or a callable that only builds plain data."""
    if id(value) in callers:
        return True
    parts = _list_dependencies(value)
    return parts is not None and all(is_constant(part, (*callers, id(value))) for part in parts)


def _list_dependencies(value: Any) -> list[Any] | None:
    """Returns None if `value` is not known to be constant."""
    if isinstance(value, types.ModuleType):
        return [] if value.__name__ in _MODULES else None
    if isinstance(value, functools.partial):
        return [value.func, *value.args, *value.keywords.values()]
    if isinstance(value, types.FunctionType):
        names = _list_globals(value.__code__)
        scope = vars(builtins) | value.__globals__
        if names is None or not all(name in scope for name in names):
            return None
        cells = [cell.cell_contents for cell in value.__closure__ or ()]
        return [*(scope[name] for name in names), *cells, *(value.__defaults__ or ())]
    if isinstance(value, types.BuiltinMethodType) and value.__name__ == "copy":
        return [value.__self__]
    cls = value if isinstance(value, type) else type(value)
    if dataclasses.is_dataclass(cls):
        factories = [field.default_factory for field in dataclasses.fields(cls)]
        present: list[Any] = [f for f in factories if f is not dataclasses.MISSING]
        return [*present, getattr(cls, "__post_init__", None)]
    is_data = cls in _DATA_TYPES or cls in conversions or issubclass(cls, (enum.Enum, tuple, dict))
    return [] if is_data or value in _FUNCTIONS else None


def _list_globals(code: types.CodeType) -> list[str] | None:
    if _CLOCK_METHODS.intersection(code.co_names):
        return None
    names = []
    for instruction in dis.get_instructions(code):
        if instruction.opname in ("IMPORT_NAME", "STORE_GLOBAL", "STORE_DEREF"):
            return None
        if instruction.opname == "LOAD_GLOBAL":
            names.append(instruction.argval)
        elif isinstance(instruction.argval, types.CodeType):
            if (inner := _list_globals(instruction.argval)) is None:
                return None
            names += inner
    return names
