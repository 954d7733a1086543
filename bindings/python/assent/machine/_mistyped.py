"""Takes apart and rebuilds the built-in values that the state holds contrary to its type hints.

See "Values of the wrong type" in doc/reference/machine-format.md.
"""

from __future__ import annotations

from collections import Counter, OrderedDict, defaultdict, deque
from datetime import datetime, timedelta, timezone
from typing import Any
from zoneinfo import ZoneInfo

from ._types import conversions

SCALARS = (type(None), bool, int, float, str, bytes)
_SEQUENCES = (list, tuple, set, frozenset, deque)
_MAPS = (dict, defaultdict, OrderedDict, Counter)
# The author has not registered any type when this module is imported.
_CLASSES: dict[str, Any] = {
    cls.__name__: cls for cls in (*SCALARS, *_SEQUENCES, *_MAPS, bytearray, complex, *conversions)
}


def take_apart(value: Any, item_class: Any) -> tuple[Any, ...] | None:
    """Returns the contents of a value, which are a scalar, a list or a dict, followed by further
    scalars. Returns None if those would not restore the value exactly. `item_class` is the declared
    class of a dict's values.
    """
    cls = type(value)
    if _CLASSES.get(cls.__name__) is not cls:
        return None
    if cls is defaultdict:
        factory = value.default_factory
        if factory is None or factory in _CLASSES.values():
            return dict(value), factory and factory.__name__
        return (dict(value), "item") if factory is item_class else None
    if cls is datetime:
        parts, zone = (value.replace(tzinfo=None).isoformat(), value.fold), value.tzinfo
        if type(zone) is timezone:
            return *parts, value.tzname(), value.utcoffset().total_seconds()
        if type(zone) is ZoneInfo and zone.key:
            return *parts, zone.key
        return parts if zone is None else None
    if cls is complex:
        return value.real, value.imag
    if cls is deque:
        return list(value), value.maxlen
    if cls in conversions:
        return (conversions[cls].encode(value),)
    if cls in SCALARS:
        return (value,)
    return ((list if cls in _SEQUENCES else dict if cls in _MAPS else bytes)(value),)


def rebuild(name: str, item_class: Any, contents: Any, *details: Any) -> Any:
    """Reverses take_apart() for a value of the class `name`."""
    cls = _CLASSES[name]
    if cls is defaultdict:
        factory = details[0]
        return cls(item_class if factory == "item" else factory and _CLASSES[factory], contents)
    if cls is datetime:
        zone = _rebuild_zone(*details[1:]) if details[1:] else None
        return datetime.fromisoformat(contents).replace(fold=details[0], tzinfo=zone)
    if cls in (complex, deque):
        return cls(contents, *details)
    if cls in conversions:
        return conversions[cls].decode(contents)
    if cls in SCALARS:
        return contents
    return cls(memoryview(contents) if cls is bytearray else contents)


def _rebuild_zone(name: str, seconds: float | None = None) -> Any:
    if seconds is None:
        return ZoneInfo(name)
    offset = timedelta(seconds=seconds)
    return timezone(offset) if timezone(offset).tzname(None) == name else timezone(offset, name)
