"""Decodes a saved state in batches.

The parsed form of a whole state is larger than the state itself, and the allocator cannot return
its memory afterwards, because the strings that the state keeps are scattered through it.
"""

from __future__ import annotations

import gc
import io
from collections import deque
from itertools import chain, islice, repeat
from typing import Any, Iterator, Sequence

import msgpack  # type: ignore[import]

from ._codec import _STATE_OPTIONS, Codec, Mismatch, Record, Use, parse
from ._codec import _Collection, _Dict, _Scalar

_BATCH_ITEMS = 64
_MIN_BATCHED_BYTES = 1 << 16


def load_state(codec: Record, data: bytes) -> Any:
    """Returns a new object. Raises Mismatch."""
    was_collecting = gc.isenabled()
    # The collector would scan the growing state again and again.
    gc.disable()
    try:
        if len(data) >= _MIN_BATCHED_BYTES:
            source = msgpack.Unpacker(io.BytesIO(data), max_buffer_size=len(data), **_STATE_OPTIONS)
            try:
                state = _read_value(codec, source)
                if source.tell() == len(data):
                    _skip_young_generations()
                    return state
            except (Mismatch, LookupError, TypeError, ValueError, msgpack.UnpackException):
                pass  # The codecs accept a container of the wrong type, or explain the error.
        return codec.read(parse(data, Use.STATE))
    finally:
        if was_collecting:
            gc.enable()


def _skip_young_generations() -> None:
    """Moves all objects to the collector's oldest generation, which saves two scans of them."""
    # Objects that the program has frozen must stay frozen.
    if not gc.get_freeze_count():
        gc.freeze()
        gc.unfreeze()


def _parse_batches(source: Any, count: int) -> Iterator[list[Any]]:
    """Parses `count` values. The size of a batch is even, so that it splits no entry of a map."""
    for rest in range(count, 0, -2 * _BATCH_ITEMS):
        size = min(2 * _BATCH_ITEMS, rest)
        if len(batch := list(islice(source, size))) < size:
            raise ValueError("the data is truncated")
        yield batch


def _read_batch(codec: Codec, items: Sequence[Any]) -> Sequence[Any]:
    """Converts parsed values of one type. For the common types, all loops run in C."""
    types = set(map(type, items))
    if type(codec) is _Scalar and types.issubset(codec._exact):
        return items
    if type(codec) is _Collection and types == {tuple}:
        parsed = list(chain.from_iterable(items))
        if (elements := _read_batch(codec._element, parsed)) is not parsed:
            slices: Any = map(islice, repeat(iter(elements)), map(len, items))
            items = list(map(tuple, slices))
        return list(map(codec.cls, items))
    if type(codec) is Record and types == {list} and (records := _read_records(codec, items)):
        return records
    values: list[Any] = _Collection(list, codec, Use.STATE).read(tuple(items))
    return values


def _read_records(codec: Record, items: Sequence[Any]) -> list[Any] | None:
    """Converts records field by field. Returns None unless each has all fields in their order."""
    width = len(codec._codecs)
    names_and_values = list(chain.from_iterable(chain.from_iterable(items)))
    if set(map(len, items)) != {width} or names_and_values[::2] != [*codec._codecs] * len(items):
        return None
    # CPython stores the attributes compactly only if an early instance has received all of them.
    first = codec.read(items[0])
    others: list[Any] = list(map(object.__new__, repeat(codec.cls, len(items) - 1)))
    values = names_and_values[1::2]
    for start, (name, field) in enumerate(codec._codecs.items(), width):
        column = _read_batch(field, values[start::width])
        deque(map(object.__setattr__, others, repeat(name), column), maxlen=0)
    return [first, *others]


def _read_value(codec: Codec, source: Any) -> Any:
    """The elements of a short container are read one by one, because each of them can be large."""
    unpack = source.unpack
    if type(codec) is Record:
        names = (unpack() for _ in range(source.read_map_header()))
        return codec.build({name: _read_value(codec._codecs[name], source) for name in names})
    if isinstance(codec, _Dict):
        if (count := source.read_map_header()) < _BATCH_ITEMS:
            return {
                codec._key.read(unpack()): _read_value(codec._item, source) for _ in range(count)
            }
        result: dict[Any, Any] = {}
        for batch in _parse_batches(source, 2 * count):
            keys = _read_batch(codec._key, batch[::2])
            result.update(zip(keys, _read_batch(codec._item, batch[1::2])))
        return result
    if isinstance(codec, _Collection):
        try:
            count = source.read_array_header()
        except ValueError:  # A deque with a maximum length is saved as a map.
            return codec.read(unpack())
        if count < _BATCH_ITEMS:
            return codec.cls(_read_value(codec._element, source) for _ in range(count))
        batches = (_read_batch(codec._element, batch) for batch in _parse_batches(source, count))
        return codec.cls(chain.from_iterable(batches))
    return codec.read(unpack())
