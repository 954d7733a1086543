"""Gives the fields that an older version lacks their defaults, when the group switches its version.

Saving and loading the state has the same effect, but takes seconds for a large state. This module
visits only the objects that have a new field.
"""

from __future__ import annotations

import functools
from itertools import chain
from operator import attrgetter, itemgetter
from typing import Any, Callable, Iterable, Iterator

import msgpack  # type: ignore[import]

from ._codec import Codec, Mismatch, Record
from ._codec import _Collection, _Converted, _Dict, _Optional, _Tuple, _Union
from ._mistyped import SCALARS

# Returns all values that the state has at one place of its type.
_Values = Callable[[], Iterable[Any]]
_Reset = Callable[[], None]


class NeedsReload(Exception):
    """A value with a new field cannot be changed in place, for example because it is a key."""


def reset_new_fields(codec: Record, state: Any, older_schema: bytes) -> None:
    """Changes `state` in place, or raises NeedsReload. Raises Mismatch to keep a value."""
    schema = msgpack.unpackb(older_schema, unicode_errors="replace")
    planner = _Planner(schema["types"])
    older = schema["types"][schema["state"]]
    for reset in list(planner.plan_record(codec, older, lambda: [state])):
        reset()


def _assign(records: _Values, name: str, get_default: Callable[[str], Any]) -> None:
    # Most records share one immutable default, which need not be assigned again.
    default = object()
    for record in records():
        if getattr(record, name) is not default:
            default = get_default(name)
            value = getattr(record, name)
            # A NaN, or a dataclass without __eq__, differs from its own copy.
            if value != default and repr(value) != repr(default):
                place = f"{type(record).__name__}.{name}"
                raise Mismatch(f"a command has changed the new field {place} before the switch")
            object.__setattr__(record, name, default)


class _Planner:
    def __init__(self, older_types: list[dict[str, Any]]) -> None:
        self._types = older_types

    def plan(
        self, codec: Codec, position: int, candidates: _Values, is_alternative: bool = False
    ) -> Iterator[_Reset]:
        """Yields the resets for the values of `codec`, whose older type is at `position`."""
        older = self._types[position]
        items, cls = older.get("items", ()), codec.cls

        def values() -> Iterable[Any]:
            for value in candidates():
                if isinstance(value, cls):
                    yield value
                elif not is_alternative and not isinstance(value, SCALARS):
                    raise NeedsReload  # A container of a wrong class may contain records.

        if older["kind"] == "optional":
            yield from self.plan(codec, items[0], candidates)
        elif isinstance(codec, _Optional):
            yield from self.plan(codec._inner, position, candidates)
        elif type(codec) is Record:
            yield from self.plan_record(codec, older, values)
        elif isinstance(codec, _Union):
            for field in older["fields"]:
                if alternative := codec._by_tag.get(field["name"]):
                    yield from self.plan(alternative, field["type"], candidates, True)
        elif isinstance(codec, _Dict):
            self._require_unchanged(codec._key, items[0])
            members = _select(values, dict.values)
            yield from self.plan(codec._item, items[1], lambda: chain.from_iterable(members()))
        elif isinstance(codec, _Collection) and codec._is_set:
            self._require_unchanged(codec._element, items[0])
        elif isinstance(codec, _Collection):
            yield from self.plan(codec._element, items[0], lambda: chain.from_iterable(values()))
        elif isinstance(codec, _Tuple):
            for number, (element, item) in enumerate(zip(codec._elements, items)):
                yield from self.plan(element, item, _select(values, itemgetter(number)))
        elif isinstance(codec, _Converted):
            self._require_unchanged(codec._inner, position)
        elif isinstance(codec, Record) and any(self.plan_record(codec, older, list)):
            raise NeedsReload

    def plan_record(
        self, codec: Record, older: dict[str, Any], records: _Values
    ) -> Iterator[_Reset]:
        positions = {
            codec._current_names.get(field["name"], field["name"]): field["type"]
            for field in older["fields"]
        }
        for name, inner in codec._codecs.items():
            if name in positions:
                yield from self.plan(inner, positions[name], _select(records, attrgetter(name)))
            else:
                yield functools.partial(_assign, records, name, codec.make_default)

    def _require_unchanged(self, codec: Codec, position: int) -> None:
        if any(self.plan(codec, position, list)):
            raise NeedsReload


def _select(values: _Values, get_part: Callable[[Any], Any]) -> _Values:
    return lambda: map(get_part, values())
