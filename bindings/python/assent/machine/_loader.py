"""Decodes a saved state in batches.

The parsed form of a whole state is larger than the state itself, and the allocator cannot return
its memory afterwards, because the strings that the state keeps are scattered through it.
"""

from __future__ import annotations

import gc
import io
from typing import Any, Iterator

import msgpack  # type: ignore[import]

from ._codec import _STATE_OPTIONS, Codec, Mismatch, Record, Use, _Collection, _Dict, parse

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
                    return state
            except (Mismatch, LookupError, TypeError, ValueError, msgpack.UnpackException):
                pass  # The codecs accept a container of the wrong type, or explain the error.
        return codec.read(parse(data, Use.STATE))
    finally:
        if was_collecting:
            gc.enable()


def _split(count: int) -> Iterator[range]:
    return (range(min(_BATCH_ITEMS, rest)) for rest in range(count, 0, -_BATCH_ITEMS))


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
        result = {}
        for batch in _split(count):
            result.update(codec.read([(unpack(), unpack()) for _ in batch]))
        return result
    if isinstance(codec, _Collection):
        try:
            count = source.read_array_header()
        except ValueError:  # A deque with a maximum length is saved as a map.
            return codec.read(unpack())
        if count < _BATCH_ITEMS:
            return codec.cls(_read_value(codec._element, source) for _ in range(count))
        batches = (codec.read(tuple(unpack() for _ in batch)) for batch in _split(count))
        return codec.cls(item for batch in batches for item in batch)
    return codec.read(unpack())
