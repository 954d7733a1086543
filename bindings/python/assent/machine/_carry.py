"""Carries the fields of a state over to the class of the next version, without encoding them.

The runtime has already checked that the schemas permit this. A value is shared if both versions use
the same classes for it, and is rebuilt otherwise. With `copies`, no mutable value is shared. A
value of the wrong type stays as it is.
"""

from __future__ import annotations

import copy
from collections import deque
from typing import Any, Callable, Collection

from ._codec import Record, _Collection, _Converted, _Dict, _Enum, _Optional, _Tuple, _Union

_Convert = Callable[[Any], Any]


def _keep(value: Any) -> Any:
    return value


def plan_fields(
    old: Record, new: Record, discards: Collection[str], copies: bool
) -> dict[str, _Convert]:
    """Returns the conversion of each field that is carried over. `discards` are paths in `old`."""
    return {
        name: _plan_value(codec, new._codecs[name], _enter(name, discards), copies)
        for name, codec in old._codecs.items()
        if name not in discards
    }


def _enter(name: str, paths: Collection[str]) -> list[str]:
    return [path[len(name) + 1 :] for path in paths if path.startswith(name + ".")]


def _plan_value(old: Any, new: Any, discards: Collection[str], copies: bool) -> _Convert:
    if isinstance(new, _Optional):
        inner = _plan_value(
            old._inner if isinstance(old, _Optional) else old, new._inner, discards, copies
        )
        return _keep if inner is _keep else lambda value: None if value is None else inner(value)
    if isinstance(old, _Union):
        plans = {
            c.cls: _plan_value(c, new._by_tag[tag], _enter(tag, discards), copies)
            for tag, c in old._by_tag.items()
        }
        if all(plan is _keep for plan in plans.values()):
            return _keep
        return lambda value: plans.get(type(value), _keep)(value)
    parts, rebuild = _plan_parts(old, new, discards, copies)
    if old.cls is new.cls and all(part is _keep for part in parts):
        if not copies or old.is_hashable:
            return _keep
        if not parts:
            return copy.deepcopy
    return lambda value: rebuild(value) if isinstance(value, old.cls) else value


def _plan_parts(
    old: Any, new: Any, discards: Collection[str], copies: bool
) -> tuple[list[Any], _Convert]:
    """Returns the conversions of a value's parts, and a function that rebuilds the value."""
    if isinstance(old, _Converted):
        inner = _plan_value(old._inner, new, discards, copies) if old.cls is not new.cls else _keep
        return [], lambda value: inner(old._conversion.encode(value))
    if isinstance(new, _Converted):
        inner = _plan_value(old, new._inner, discards, copies)
        return [], lambda value: new._conversion.decode(inner(value))
    if isinstance(old, Record):
        fields = plan_fields(old, new, discards, copies)
        parts = [fields.get(name) for name in old._codecs]
        if old.cls is dict:
            return parts, lambda value: {n: fields[n](v) for n, v in value.items() if n in fields}
        return parts, lambda value: new.build({n: f(getattr(value, n)) for n, f in fields.items()})
    if isinstance(old, _Dict):
        key = _plan_value(old._key, new._key, discards, copies)
        item = _plan_value(old._item, new._item, discards, copies)
        return [key, item], lambda v: _check_size(v, {key(k): item(i) for k, i in v.items()})
    if isinstance(old, _Tuple):
        plans = [_plan_value(a, b, discards, copies) for a, b in zip(old._elements, new._elements)]
        return plans, lambda v: _check_size(v, tuple(plan(i) for plan, i in zip(plans, v)))
    if isinstance(old, _Collection):
        item = _plan_value(old._element, new._element, discards, copies)
        if new.cls is deque:
            return [item], lambda value: deque(map(item, value), getattr(value, "maxlen", None))
        return [item], lambda value: _check_size(value, new.cls(map(item, value)))
    return [], lambda value: new.read(value.value if isinstance(old, _Enum) else value)


def _check_size(old: Any, new: Any) -> Any:
    if len(new) != len(old):
        raise ValueError(
            "a container would lose elements, because the new version merges them. Discard the "
            "container, and fill it in an upgrade handler"
        )
    return new
