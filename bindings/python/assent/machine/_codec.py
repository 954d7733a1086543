"""Converts between Python values and MessagePack, as directed by type hints.

Recursive types are not supported, so the type bounds the depth of every conversion.
"""

from __future__ import annotations

import contextlib
import copy
import dataclasses
import enum
import functools
import inspect
import math
import sys
import threading
import types
import typing
from collections import Counter, deque
from typing import Any, Callable, Iterable

import msgpack  # type: ignore[import]

from ._defaults import is_constant
from ._mistyped import SCALARS, rebuild, take_apart
from ._types import Conversion, Json, conversions

_PIECE_BYTES = 1 << 16
# Whatever lengths such a short input announces, the parser allocates at most 11 MiB for it.
_MAX_UNSCANNED_BYTES = 2048
# The names that std::variant gives to the corresponding types of C++.
_TIME_TAGS = {"datetime": "time", "timedelta": "duration"}
# The author has not registered any type when this module is imported.
_IMMUTABLE = frozenset((*SCALARS, *conversions))
_MAX_RECORDED_DEFAULT_BYTES = 4096
# The extension type of a value in the state that does not match its type hint.
_MISTYPED = 2
_MAX_MISTYPED_DEPTH = 16
# The extension type of an integer in the state that needs more than 64 bits.
_BIG_INTEGER = 1


class Use(enum.Enum):
    # Unknown fields are errors, because a replica that ignored one would differ from the others.
    ARGUMENT = enum.auto()
    RESULT = enum.auto()
    # Values keep their exact types, because a restored replica must behave like the others.
    STATE = enum.auto()


class Mismatch(Exception):
    """A value does not match its type. The message is equal on all replicas."""

    def __init__(self, problem: str) -> None:
        super().__init__(problem)
        self.problem = problem
        self.path = ""
        # Whether the value cannot be saved as a value of the wrong type either.
        self.is_final = False

    def within(self, step: str) -> Mismatch:
        self.path = step + self.path
        return self

    def __str__(self) -> str:
        return f"{self.path}: {self.problem}" if self.path else self.problem


def _wrong_value(expected: str, value: Any) -> Mismatch:
    return Mismatch(f"expected {expected}, got {'None' if value is None else type(value).__name__}")


def _wrong_data(expected: str, data: Any) -> Mismatch:
    if type(data) in (tuple, list):
        return Mismatch(f"expected {expected}, got {'a map' if type(data) is list else 'an array'}")
    return _wrong_value(expected, data)


def _pack_big_integer(value: int) -> Any:
    data = value.to_bytes(value.bit_length() // 8 + 1, "big", signed=True)
    return msgpack.ExtType(_BIG_INTEGER, data)


class _MistypedData(bytes):
    """The contents of the extension _MISTYPED."""


def _unpack_extension(code: int, data: bytes) -> Any:
    if code == _BIG_INTEGER:
        return int.from_bytes(data, "big", signed=True)
    return _MistypedData(data) if code == _MISTYPED else msgpack.ExtType(code, data)


class _Packers(threading.local):
    """A packer is expensive to create, and is not thread-safe."""

    def __init__(self) -> None:
        self.strict = msgpack.Packer()


packers = _Packers()


class Tolerance:
    """Lets a Writer save values of the wrong type, and counts them by their classes."""

    def __init__(self, limits: Counter[type] | None = None) -> None:
        self.counts: Counter[type] = Counter()
        self._limits = limits

    def admit(self, cls: type) -> bool:
        self.counts[cls] += 1
        return self._limits is None or self.counts[cls] <= self._limits[cls]


class Writer:
    """Collects encoded bytes. With a `sink`, passes them on in pieces of about 64 KiB."""

    def __init__(
        self,
        use: Use,
        sink: Callable[[bytes], None] | None = None,
        tolerance: Tolerance | None = None,
    ) -> None:
        self.buffer = bytearray()
        self.tolerance = tolerance
        self.limit = _PIECE_BYTES if sink else sys.maxsize
        self._sink = sink
        if use is Use.STATE:
            self.packer = msgpack.Packer(default=_pack_big_integer, unicode_errors="surrogatepass")
        else:
            self.packer = packers.strict

    def flush(self) -> None:
        if self._sink:
            self._sink(bytes(self.buffer))
            self.buffer.clear()


_STATE = Use.STATE
_unpack = functools.partial(
    msgpack.unpackb, use_list=False, object_pairs_hook=list, strict_map_key=False
)
_STATE_OPTIONS = dict(_unpack.keywords, ext_hook=_unpack_extension, unicode_errors="surrogatepass")


def parse(data: bytes, use: Use) -> Any:
    """Parses one value. Arrays become tuples, and maps become lists of pairs."""
    try:
        if use is _STATE:
            return msgpack.unpackb(data, **_STATE_OPTIONS)
        if len(data) > _MAX_UNSCANNED_BYTES:
            # The parser allocates an array as soon as it has read the length. Skipping allocates
            # nothing, and proves that the input contains all the elements that it announces.
            scanner = msgpack.Unpacker(max_buffer_size=len(data) + 1)
            scanner.feed(data)
            scanner.skip()
        return _unpack(data)
    except (ValueError, OverflowError, msgpack.UnpackException):
        raise Mismatch("the data is not one valid MessagePack value") from None


def describe_doc(documented: Any) -> dict[str, str]:
    """Returns the schema entry for the docstring that the author gave to a class or a function."""
    text = documented.__doc__ or ""
    # Python generates a docstring with the signature for a dataclass or a named tuple.
    is_generated = isinstance(documented, type) and text.startswith(documented.__name__ + "(")
    if not text or is_generated or documented.__module__ == "builtins":
        return {}
    return {"doc": inspect.cleandoc(text).encode(errors="replace").decode()}


class SchemaBuilder:
    """Collects the types of a schema. See "Schemas" in doc/reference/machine-format.md."""

    def __init__(self) -> None:
        self.types: list[dict[str, Any]] = []
        # The classes of the structures and the enumerations.
        self.classes: set[type] = set()
        self._positions: dict[str, int] = {}

    def add(self, codec: Codec) -> int:
        """Returns the position of the codec's type."""
        node = codec.describe(self)
        if node.get("name"):
            node |= describe_doc(codec.cls)
            self.classes.add(codec.cls)
        position = self._positions.setdefault(repr(node), len(self.types))
        if position == len(self.types):
            self.types.append(node)
        return position


class Codec:
    """Converts the values of one type. The conversions raise Mismatch.

    write() raises a Mismatch that is not final only before it has written anything, so that the
    enclosing codec can write the value with write_mistyped() instead.
    """

    name = ""
    is_hashable = True
    # The class of the values, and the name under which a union stores them.
    cls: Any = object
    tag = ""
    # The number of enclosing containers that have no type hint.
    depth = 0

    def describe(self, schema: SchemaBuilder) -> dict[str, Any]:
        return {"kind": self.tag}

    def write(self, value: Any, out: Writer) -> None:
        raise NotImplementedError

    def read(self, data: Any) -> Any:
        """Converts the output of parse() to a new value."""
        raise NotImplementedError

    def encode(self, value: Any, use: Use) -> bytes:
        out = Writer(use)
        self.write(value, out)
        return bytes(out.buffer)

    def write_mistyped(self, value: Any, out: Writer, error: Mismatch, step: str) -> None:
        """Writes a value for which write() has raised `error`, or raises that error with `step`."""
        parts = None
        if out.tolerance and not error.is_final and out.tolerance.admit(type(value)):
            parts = take_apart(value, self.as_dict()._item.cls)
        try:
            if parts is None:
                raise error
            contents, inner = parts[0], Writer(_STATE, tolerance=out.tolerance)
            pack = inner.packer.pack
            inner.buffer += inner.packer.pack_array_header(1 + len(parts))
            inner.buffer += pack(type(value).__name__)
            if type(contents) is list:
                codec = self.as_list()
                codec._is_set = type(value) in (set, frozenset)
                codec.write(contents, inner)
            else:
                (self.as_dict() if type(contents) is dict else _Plain(0)).write(contents, inner)
        except Mismatch as final:
            final.is_final = True
            raise final.within(step) from None
        data = b"".join([inner.buffer, *map(pack, parts[1:])])
        out.buffer += pack(msgpack.ExtType(_MISTYPED, data))

    def read_mistyped(self, data: Any, error: Mismatch, step: str) -> Any:
        """Reads data for which read() has raised `error`, or raises that error with `step`."""
        try:
            if type(data) is not _MistypedData or error.is_final:
                raise error
            name, contents, *details = parse(data, _STATE)
            if type(contents) in (tuple, list):
                codec = self.as_list() if type(contents) is tuple else self.as_dict()
                contents = codec.read(contents)
            return rebuild(name, self.as_dict()._item.cls, contents, *details)
        except Mismatch as final:
            raise final.within(step) from None
        except (ValueError, TypeError, LookupError, ArithmeticError, AttributeError) as cause:
            problem = f"cannot restore a value of the wrong type: {cause!r:.200}"
            raise Mismatch(problem).within(step) from None

    def as_list(self) -> _Collection:
        """Returns a new codec for the elements of a sequence or a set of the wrong type."""
        return _Collection(list, _Plain(self.depth + 1), _STATE)

    def as_dict(self) -> _Dict:
        """Returns the codec for the entries of a mapping of the wrong type."""
        return _Dict(_Plain(self.depth + 1), _Plain(self.depth + 1), _STATE)


class _Plain(Codec):
    """A part of a value of the wrong type, for which no type hint exists."""

    name = "built-in value"

    def __init__(self, depth: int) -> None:
        self.depth = depth

    def write(self, value: Any, out: Writer) -> None:
        out.buffer += out.packer.pack(self.read(value))

    def read(self, data: Any) -> Any:
        if type(data) in SCALARS:
            return data
        error = _wrong_value("a built-in value", data)
        if self.depth > _MAX_MISTYPED_DEPTH:
            error = Mismatch("a value of the wrong type is nested too deeply")
            error.is_final = True
        raise error


class _Scalar(Codec):
    def __init__(self, cls: type, use: Use) -> None:
        self.name = "None" if cls is type(None) else cls.__name__
        self.cls, self._use = cls, use
        self.tag = "nil" if cls is type(None) else cls.__name__
        # The types that pass unchanged, and the types that are converted.
        self._exact: tuple[type, ...] = (cls,)
        self._convertible: tuple[type, ...] = ()
        if use is Use.STATE:
            self._exact += {int: (bool,), float: (int, bool)}.get(cls, ())
        else:
            self._convertible = {float: (float, int), bytes: (bytes, bytearray)}.get(cls, (cls,))

    def write(self, value: Any, out: Writer) -> None:
        try:
            if type(value) not in self._exact:
                if not isinstance(value, self._convertible):
                    raise _wrong_value(self.name, value)
                if self.cls is not str:
                    value = self.cls(value)
            # The bits of a NaN depend on the CPU.
            out.buffer += out.packer.pack(value if value == value else math.nan)
        except OverflowError:
            raise Mismatch("the number does not fit in 64 bits") from None
        except UnicodeError:
            raise Mismatch("the string cannot be encoded as UTF-8") from None

    def encode(self, value: Any, use: Use) -> bytes:
        return b"\xc0" if value is None and self.tag == "nil" else super().encode(value, use)

    def read(self, data: Any) -> Any:
        if type(data) in self._exact:
            return data
        if self.cls is float and type(data) is int:
            return float(data)
        if self.cls is bytes and type(data) is str:  # JSON has no other way to express bytes
            return data.encode(errors="surrogatepass")
        if self.cls is bytes and type(data) is tuple:
            if all(type(item) is int and 0 <= item < 256 for item in data):
                return bytes(data)
        # C++ permits strings that are not UTF-8, and encodes them as bytes.
        if self.cls is str and type(data) is bytes and self._use is not Use.ARGUMENT:
            return data.decode(errors="surrogateescape")
        raise _wrong_data(self.name, data)


class _Json(Codec):
    name = "Json"
    is_hashable = False

    def __init__(self, use: Use) -> None:
        # The higher limit leaves room for a state or a result that wraps an argument.
        self._max_depth = 64 if use is Use.ARGUMENT else 128

    def describe(self, schema: SchemaBuilder) -> dict[str, Any]:
        return {"kind": "json"}

    def write(self, value: Any, out: Writer) -> None:
        try:
            out.buffer += out.packer.pack(self._copy(value, list, dict, 0))
        except UnicodeError:
            raise Mismatch("a string cannot be encoded as UTF-8") from None

    def read(self, data: Any) -> Any:
        return self._copy(data, tuple, list, 0)

    def _copy(self, value: Any, array: type, mapping: type, depth: int) -> Any:
        """Returns a checked copy of a value whose arrays and objects have the given classes."""
        cls = type(value)
        if depth > self._max_depth:
            raise Mismatch(f"the JSON value is nested more than {self._max_depth} levels deep")
        if cls is array:
            return [self._copy(item, array, mapping, depth + 1) for item in value]
        if cls is mapping:
            members = {
                key: self._copy(item, array, mapping, depth + 1)
                for key, item in (value.items() if cls is dict else value)
                if type(key) is str
            }
            if len(members) < len(value):
                raise Mismatch("the keys of a JSON object must be distinct strings")
            return members
        if cls is int or cls is float:
            if not (-(2**63) <= value < 2**63 if cls is int else math.isfinite(value)):
                raise Mismatch("a JSON number must be a signed 64-bit integer or a finite float")
        elif value is not None and cls is not str and cls is not bool:
            raise _wrong_value("a JSON value", value)
        return value


def _hashes_by_value(cls: type) -> bool:
    """Returns whether equal instances of a class are the same key of a dict or a set."""
    method: object = cls.__hash__
    return method is not None and method is not object.__hash__


class _Converted(Codec):
    def __init__(self, cls: type, conversion: Conversion, inner: Codec, use: Use) -> None:
        self.name, self.cls = cls.__name__, cls
        self.tag = _TIME_TAGS.get(cls.__name__) or conversion.format or cls.__name__
        self.is_hashable = _hashes_by_value(cls)
        self._conversion, self._inner, self._use = conversion, inner, use

    def describe(self, schema: SchemaBuilder) -> dict[str, Any]:
        format = self._conversion.format
        return self._inner.describe(schema) | ({"format": format} if format else {})

    def write(self, value: Any, out: Writer) -> None:
        if not isinstance(value, self.cls):
            raise _wrong_value(self.name, value)
        try:
            encoded = self._conversion.encode(value)
        except ValueError as error:
            raise Mismatch(f"invalid {self.name}: {error}") from None
        if self._use is Use.STATE and not self._conversion.survives(value):
            raise Mismatch("a datetime in the state must have the time zone datetime.timezone.utc")
        self._inner.write(encoded, out)

    def read(self, data: Any) -> Any:
        encoded = self._inner.read(data)
        try:
            value = self._conversion.decode(encoded)
        except (ValueError, ArithmeticError):
            # The text of the exception may depend on the version of Python.
            raise Mismatch(f"{data!r:.40} is not a valid {self.name}") from None
        if self._use is Use.ARGUMENT and not self._conversion.is_safe(value):
            raise Mismatch(f"{data!r:.40} is outside of the range of an argument")
        return value


class _Union(Codec):
    """Encodes a value as a map with one entry, whose key names the alternative."""

    def __init__(self, alternatives: list[Codec]) -> None:
        self.name = " | ".join(codec.name for codec in alternatives)
        self.is_hashable = all(codec.is_hashable for codec in alternatives)
        self._by_tag = {codec.tag: codec for codec in alternatives}
        self._by_class = {codec.cls: codec for codec in alternatives}
        if "" in self._by_tag or min(len(self._by_tag), len(self._by_class)) < len(alternatives):
            raise TypeError(
                f"the alternatives of {self.name} cannot be distinguished. "
                "Wrap them in dataclasses."
            )

    def describe(self, schema: SchemaBuilder) -> dict[str, Any]:
        fields = [{"name": tag, "type": schema.add(codec)} for tag, codec in self._by_tag.items()]
        return {"kind": "variant", "fields": fields}

    def write(self, value: Any, out: Writer) -> None:
        # Type checkers accept an int for a float.
        classes = (*type(value).__mro__, *((float,) if isinstance(value, int) else ()))
        codec = next((self._by_class[cls] for cls in classes if cls in self._by_class), None)
        if codec is None:
            raise _wrong_value(self.name, value)
        out.buffer += out.packer.pack_map_header(1) + out.packer.pack(codec.tag)
        try:
            codec.write(value, out)
        except Mismatch as error:
            codec.write_mistyped(value, out, error, "")

    def read(self, data: Any) -> Any:
        if type(data) is not list or len(data) != 1 or type(data[0][0]) is not str:
            raise _wrong_data(f"a map with one of the keys {', '.join(self._by_tag)}", data)
        tag, item = data[0]
        if tag not in self._by_tag:
            raise Mismatch(f"{self.name} has no alternative {tag!r:.40}")
        try:
            return self._by_tag[tag].read(item)
        except Mismatch as error:
            return self._by_tag[tag].read_mistyped(item, error, "")


class _Optional(Codec):
    def __init__(self, inner: Codec) -> None:
        self.name = f"{inner.name} | None"
        self.is_hashable = inner.is_hashable
        self._inner = inner

    def describe(self, schema: SchemaBuilder) -> dict[str, Any]:
        return {"kind": "optional", "items": [schema.add(self._inner)]}

    def write(self, value: Any, out: Writer) -> None:
        if value is None:
            out.buffer += out.packer.pack(None)
        else:
            self._inner.write(value, out)

    def read(self, data: Any) -> Any:
        return None if data is None else self._inner.read(data)

    def as_list(self) -> _Collection:
        return self._inner.as_list()

    def as_dict(self) -> _Dict:
        return self._inner.as_dict()


class _Literal(Codec):
    def __init__(self, values: list[Any]) -> None:
        self.name = f"Literal{values}"
        if {type(value) for value in values} not in ({int}, {str}):
            raise TypeError(f"the values of {self.name} must be all integers or all strings")
        self.cls, self._values = type(values[0]), dict.fromkeys(values)
        self.tag = self.cls.__name__

    def describe(self, schema: SchemaBuilder) -> dict[str, Any]:
        return {"kind": "enum", "values": [{"name": str(v), "value": v} for v in self._values]}

    def write(self, value: Any, out: Writer) -> None:
        if type(value) is not self.cls:
            raise _wrong_value(self.name, value)
        out.buffer += out.packer.pack(self.read(value))

    def read(self, data: Any) -> Any:
        if type(data) is not self.cls:
            raise _wrong_data(self.name, data)
        if data not in self._values:
            raise Mismatch(f"{data!r:.40} is not a value of {self.name}")
        return data


class _Enum(Codec):
    def __init__(self, cls: type[enum.Enum]) -> None:
        if any(type(member.value) not in (int, str) for member in cls):
            raise TypeError(f"the values of {cls.__name__} must be integers or strings")
        self.name = self.tag = cls.__name__
        self.cls = cls

    def describe(self, schema: SchemaBuilder) -> dict[str, Any]:
        values = [{"name": member.name, "value": member.value} for member in self.cls]
        if issubclass(self.cls, enum.IntFlag):
            return {"kind": "int", "values": values}
        if issubclass(self.cls, enum.Flag):
            bits = (member.value for member in self.cls.__members__.values())
            return {"kind": "int", "mask": functools.reduce(int.__or__, bits, 0), "values": values}
        return {"kind": "enum", "name": self.name, "values": values}

    def write(self, value: Any, out: Writer) -> None:
        if not isinstance(value, self.cls):
            raise _wrong_value(self.name, value)
        out.buffer += out.packer.pack(value.value)

    def read(self, data: Any) -> Any:
        if type(data) not in (int, str):
            raise _wrong_data(self.name, data)
        # Some versions of Python silently remove the unknown bits of a Flag.
        with contextlib.suppress(ValueError):
            if (member := self.cls(data)).value == data or not isinstance(member, enum.Flag):
                return member
        raise Mismatch(f"{data!r:.40} is not a value of {self.name}")


class _Collection(Codec):
    """A list, a set, a frozenset, a deque, or a tuple of any length."""

    tag = "list"

    def __init__(self, cls: Any, element: Codec, use: Use) -> None:
        self.name = f"{cls.__name__}[{element.name}{', ...' if cls is tuple else ''}]"
        self.is_hashable = cls in (tuple, frozenset) and element.is_hashable
        self.cls, self._element, self._use = cls, element, use
        self._is_set = cls in (set, frozenset)
        self._keeps_maxlen = cls is deque and use is Use.STATE
        if self._is_set and not element.is_hashable:
            raise TypeError(f"the elements of {self.name} are not hashable")

    def describe(self, schema: SchemaBuilder) -> dict[str, Any]:
        node = {"kind": "list", "items": [schema.add(self._element)]}
        return {**node, "format": "set"} if self._is_set else node

    def write(self, value: Any, out: Writer) -> None:
        _check_class(self, self.cls, value, self._use)
        if self._keeps_maxlen and value.maxlen is not None:
            out.buffer += out.packer.pack_map_header(1) + out.packer.pack(value.maxlen)
        out.buffer += out.packer.pack_array_header(len(value))
        for position, item in enumerate(self._encode_sorted(value, out) if self._is_set else value):
            if self._is_set:
                out.buffer += item
            else:
                try:
                    self._element.write(item, out)
                except Mismatch as error:
                    self._element.write_mistyped(item, out, error, f"[{position}]")
            if len(out.buffer) > out.limit:
                out.flush()

    def as_list(self) -> _Collection:
        return _Collection(list, self._element, _STATE)

    def _encode_sorted(self, items: Iterable[Any], out: Writer) -> list[bytes]:
        scratch, encoded = Writer(self._use, tolerance=out.tolerance), []
        for item in items:
            try:
                try:
                    self._element.write(item, scratch)
                except Mismatch as error:
                    self._element.write_mistyped(item, scratch, error, "")
            except Mismatch as error:
                # Details would depend on the order of the set, which differs between replicas.
                error.path, error.problem = "", f"an element is not a valid {self._element.name}"
                raise
            encoded.append(bytes(scratch.buffer))
            scratch.buffer.clear()
        return sorted(encoded)

    def read(self, data: Any) -> Any:
        if self._keeps_maxlen and type(data) is list and len(data) == 1:
            return deque(self.read(data[0][1]), data[0][0])
        if type(data) is not tuple:
            raise _wrong_data(self.name, data)
        items = []
        for item in data:
            try:
                items.append(self._element.read(item))
            except Mismatch as error:
                items.append(self._element.read_mistyped(item, error, f"[{len(items)}]"))
        return items if self.cls is list else self.cls(items)


class _Tuple(Codec):
    cls, tag = tuple, "tuple"

    def __init__(self, elements: list[Codec], use: Use) -> None:
        self.name = f"tuple[{', '.join(element.name for element in elements)}]"
        self.is_hashable = all(element.is_hashable for element in elements)
        self._elements, self._use = elements, use

    def describe(self, schema: SchemaBuilder) -> dict[str, Any]:
        return {"kind": "tuple", "items": [schema.add(element) for element in self._elements]}

    def _check_length(self, items: tuple[Any, ...]) -> None:
        if len(items) != len(self._elements):
            raise Mismatch(f"expected {self.name}, got {len(items)} elements")

    def write(self, value: Any, out: Writer) -> None:
        _check_class(self, tuple, value, self._use)
        self._check_length(value)
        out.buffer += out.packer.pack_array_header(len(value))
        for position, element in enumerate(self._elements):
            try:
                element.write(value[position], out)
            except Mismatch as error:
                element.write_mistyped(value[position], out, error, f"[{position}]")

    def read(self, data: Any) -> Any:
        if type(data) is not tuple:
            raise _wrong_data(self.name, data)
        self._check_length(data)
        items = []
        for element, item in zip(self._elements, data):
            try:
                items.append(element.read(item))
            except Mismatch as error:
                items.append(element.read_mistyped(item, error, f"[{len(items)}]"))
        return tuple(items)


class _Dict(Codec):
    cls, tag = dict, "map"
    is_hashable = False

    def __init__(self, key: Codec, item: Codec, use: Use) -> None:
        self.name = f"dict[{key.name}, {item.name}]"
        self._key, self._item, self._use = key, item, use
        if not key.is_hashable:
            raise TypeError(f"the keys of {self.name} are not hashable")

    def describe(self, schema: SchemaBuilder) -> dict[str, Any]:
        return {"kind": "map", "items": [schema.add(self._key), schema.add(self._item)]}

    @staticmethod
    def _describe_key(key: Any) -> str:
        is_small = type(key) is int and key.bit_length() <= 64
        return f"[{key!r:.40}]" if type(key) is str or is_small else "[...]"

    def as_dict(self) -> _Dict:
        return self

    def write(self, value: Any, out: Writer) -> None:
        _check_class(self, dict, value, self._use)
        out.buffer += out.packer.pack_map_header(len(value))
        for key, item in value.items():
            try:
                self._key.write(key, out)
            except Mismatch as error:
                self._key.write_mistyped(key, out, error, self._describe_key(key))
            try:
                self._item.write(item, out)
            except Mismatch as error:
                self._item.write_mistyped(item, out, error, self._describe_key(key))
            if len(out.buffer) > out.limit:
                out.flush()

    def read(self, data: Any) -> Any:
        if type(data) is not list:
            raise _wrong_data(self.name, data)
        result = {}
        for key, item in data:
            try:
                decoded = self._key.read(key)
            except Mismatch as error:
                decoded = self._key.read_mistyped(key, error, self._describe_key(key))
            try:
                result[decoded] = self._item.read(item)
            except Mismatch as error:
                result[decoded] = self._item.read_mistyped(item, error, self._describe_key(key))
        if len(result) < len(data) and self._use is Use.ARGUMENT:
            raise Mismatch("the map has a duplicate key")
        return result


class Record(Codec):
    """A dataclass, which is encoded as a map from the names of its fields to their values."""

    def __init__(self, cls: Any, use: Use, enclosing: tuple[type, ...] = ()) -> None:
        if cls in enclosing:
            raise TypeError(f"{cls.__name__} contains itself; store such objects in a dict by ID")
        self.name = cls.__name__
        self.cls, self._use = cls, use
        self._fields = self._list_fields()
        self.tag = vars(cls).get("ASSENT_NAME", cls.__name__)
        hints = get_field_hints(cls)
        self._codecs = {
            field.name: make_codec(
                hints[field.name], use, f"{self.name}.{field.name}", (*enclosing, cls)
            )
            for field in self._fields
        }
        self.is_hashable = _hashes_by_value(cls) and all(
            codec.is_hashable for codec in self._codecs.values()
        )

    def _list_fields(self) -> list[dataclasses.Field[Any]]:
        return list(dataclasses.fields(self.cls))

    @functools.cached_property
    def _defaults(self) -> dict[str, Any]:
        """The constant defaults. They are fixed once and are part of the schema, through which the
        runtime handles those that each process has computed differently at import time.
        """
        defaults = {}
        for field in self._fields:
            factory: Any = field.default_factory
            if field.default is not dataclasses.MISSING:
                defaults[field.name] = field.default
            elif factory is not dataclasses.MISSING and is_constant(factory):
                defaults[field.name] = factory()
        return defaults

    @functools.cached_property
    def _encoded_defaults(self) -> dict[str, bytes]:
        encoded = {}
        for name, value in self._defaults.items():
            with contextlib.suppress(Mismatch):
                encoded[name] = self._codecs[name].encode(value, self._use)
        return encoded

    def _describe_default(self, name: str) -> dict[str, Any]:
        encoded = self._encoded_defaults.get(name)
        if encoded and len(encoded) <= _MAX_RECORDED_DEFAULT_BYTES:
            return {"has_default": True, "default": encoded}
        return {"has_default": name in self._defaults}

    def make_default(self, name: str) -> Any:
        """Returns the value for a missing field. Raises Mismatch unless its default is constant."""
        if name not in self._defaults:
            raise Mismatch(
                f"the field '{name}' of {self.name} is missing, and has no constant default on "
                "which all replicas would agree"
            )
        if self._use is not _STATE and name in self._encoded_defaults:
            # The value must equal that of a replica whose runtime has inserted these bytes.
            return self._codecs[name].read(parse(self._encoded_defaults[name], self._use))
        value = self._defaults[name]
        if type(value) in _IMMUTABLE:
            return value
        return (
            value.copy() if type(value) in (list, dict, set) and not value else copy.deepcopy(value)
        )

    def describe(self, schema: SchemaBuilder) -> dict[str, Any]:
        fields = [
            {
                "name": field.name,
                "type": schema.add(self._codecs[field.name]),
                **self._describe_default(field.name),
            }
            for field in self._fields
        ]
        return {"kind": "struct", "name": self.tag, "fields": fields}

    def write(self, value: Any, out: Writer) -> None:
        _check_class(self, self.cls, value, self._use)
        out.buffer += out.packer.pack_map_header(len(self._codecs))
        for name, codec in self._codecs.items():
            out.buffer += out.packer.pack(name)
            try:
                codec.write(getattr(value, name), out)
            except Mismatch as error:
                codec.write_mistyped(getattr(value, name), out, error, f".{name}")
            except AttributeError as cause:
                missing = Mismatch(str(cause))
                missing.is_final = True
                raise missing.within(f".{name}") from None

    def _find_missing(self, values: dict[str, Any]) -> str | None:
        """Returns a field that every value has, but that `values` lacks."""
        return next((name for name in self._codecs if name not in values), None)

    def read_fields(self, data: Any) -> dict[str, Any]:
        """Returns the values of the known fields that `data` contains."""
        if type(data) is not list:
            raise _wrong_data(self.name, data)
        values, unknown_name = {}, None
        for name, item in data:
            if type(name) is not str:
                raise _wrong_data(f"the name of a field of {self.name}", name)
            if name in self._codecs:
                try:
                    values[name] = self._codecs[name].read(item)
                except Mismatch as error:
                    values[name] = self._codecs[name].read_mistyped(item, error, f".{name}")
            elif self._use is not Use.RESULT:
                raise Mismatch(f"{self.name} has no field {name!r:.40}")
            else:
                unknown_name = name
        # The default of a renamed field must not pass for the result.
        if unknown_name is not None and self._find_missing(values):
            raise Mismatch(
                f"a field of {self.name} is missing, and may have been renamed to "
                f"{unknown_name!r:.40}"
            )
        return values

    def read(self, data: Any) -> Any:
        return self.build(self.read_fields(data))

    def build(self, values: dict[str, Any]) -> Any:
        """Returns a new value. The fields that `values` lacks receive their defaults."""
        # As in pickle, the constructor does not run, because it may not be idempotent.
        result = object.__new__(self.cls)
        for name in self._codecs:
            value = values[name] if name in values else self.make_default(name)
            object.__setattr__(result, name, value)
        return result


def _make_field(name: str, default: Any = dataclasses.MISSING) -> Any:
    field = dataclasses.field(default=default)
    field.name = name
    return field


def _is_named_tuple(cls: Any) -> bool:
    return (
        isinstance(cls, type)
        and issubclass(cls, tuple)
        and hasattr(cls, "_fields")
        and bool(get_field_hints(cls))
    )


class _NamedTuple(Record):
    def _list_fields(self) -> list[dataclasses.Field[Any]]:
        defaults = self.cls._field_defaults
        return [_make_field(n, defaults.get(n, dataclasses.MISSING)) for n in self.cls._fields]

    def build(self, values: dict[str, Any]) -> Any:
        return self.cls._make(
            values[n] if n in values else self.make_default(n) for n in self._codecs
        )


class _TypedDict(Record):
    """In the state, the keys keep their order, because a command can observe it."""

    def __init__(self, cls: Any, use: Use, enclosing: tuple[type, ...]) -> None:
        super().__init__(cls, use, enclosing)
        self.cls, self._doc = dict, describe_doc(cls)
        # __required_keys__ ignores the markers in annotations that are strings.
        self._required = [
            name
            for name, hint in typing.get_type_hints(cls, include_extras=True).items()
            if typing.get_origin(hint) is not typing.NotRequired
            and (typing.get_origin(hint) is typing.Required or name in cls.__required_keys__)
        ]

    def _list_fields(self) -> list[dataclasses.Field[Any]]:
        return [_make_field(name) for name in self.cls.__annotations__]

    def _describe_default(self, name: str) -> dict[str, Any]:
        return dict.fromkeys(("has_default", "may_be_absent"), name not in self._required)

    def describe(self, schema: SchemaBuilder) -> dict[str, Any]:
        node = super().describe(schema) | self._doc
        return node | ({"format": "ordered"} if self._use is _STATE else {})

    def _require_keys(self, value: dict[str, Any]) -> dict[str, Any]:
        if name := self._find_missing(value):
            raise Mismatch(f"the key '{name}' of {self.name} is missing")
        return value

    def write(self, value: Any, out: Writer) -> None:
        _check_class(self, dict, value, self._use)
        for name in self._require_keys(value):
            if name not in self._codecs:
                raise Mismatch(f"{self.name} has no such key").within(_Dict._describe_key(name))
        out.buffer += out.packer.pack_map_header(len(value))
        for name in value if self._use is _STATE else filter(value.__contains__, self._codecs):
            out.buffer += out.packer.pack(name)
            try:
                self._codecs[name].write(value[name], out)
            except Mismatch as error:
                self._codecs[name].write_mistyped(value[name], out, error, f"[{name!r}]")

    def _find_missing(self, values: dict[str, Any]) -> str | None:
        return next((name for name in self._required if name not in values), None)

    def read(self, data: Any) -> Any:
        return self._require_keys(self.read_fields(data))


class Untyped(Codec):
    """Converts the arguments and the result of a method that is called by name."""

    @staticmethod
    @functools.lru_cache(maxsize=256)
    def _find_record(cls: type) -> Codec:
        return make_codec(cls, Use.ARGUMENT, cls.__name__)

    def write(self, value: Any, out: Writer) -> None:
        if conversion := conversions.get(type(value)):
            return _Converted(type(value), conversion, self, Use.ARGUMENT).write(value, out)
        cls: Any = type(value)
        if _is_named_tuple(cls):
            return self._find_record(cls).write(value, out)
        if dataclasses.is_dataclass(value):
            # Only the type hints show which fields are unions.
            with contextlib.suppress(TypeError):
                return self._find_record(cls).write(value, out)
            value = {field.name: getattr(value, field.name) for field in dataclasses.fields(value)}
        if isinstance(value, enum.Enum):
            self.write(value.value, out)
        elif isinstance(value, dict):
            _Dict(self, self, Use.ARGUMENT).write(value, out)
        elif isinstance(value, (list, tuple, set, frozenset, deque)):
            _Collection(type(value), self, Use.ARGUMENT).write(value, out)
        else:
            cls = next((cls for cls in SCALARS if isinstance(value, cls)), None)
            if cls is None:
                raise Mismatch(f"the type {type(value).__name__} is not supported")
            _Scalar(cls, Use.ARGUMENT).write(value, out)

    def read(self, data: Any, depth: int = 0) -> Any:
        if depth > 64:
            raise Mismatch("the value is nested more than 64 levels deep")
        if type(data) is tuple:
            return [self.read(item, depth + 1) for item in data]
        if type(data) is not list:
            return data
        try:
            return {key: self.read(item, depth + 1) for key, item in data}
        except TypeError:
            raise Mismatch("a key contains a map, so the call needs a typed method") from None


def _check_class(codec: Codec, cls: type, value: Any, use: Use) -> None:
    if type(value) is not cls and (use is Use.STATE or not isinstance(value, cls)):
        raise _wrong_value(codec.name, value)


def get_field_hints(cls: type) -> dict[str, Any]:
    """Returns the evaluated annotations of a class. Raises NameError for an undefined name."""
    # By default, a method named "list" would hide the type of that name.
    names = {name: value for name, value in inspect.getmembers(cls) if isinstance(value, type)}
    return typing.get_type_hints(cls, localns={cls.__name__: cls, **names})


def make_codec(hint: Any, use: Use, where: str, enclosing: tuple[type, ...] = ()) -> Codec:
    """Returns the codec for a type hint. Raises a TypeError that starts with `where`."""

    def make(hint: Any) -> Codec:
        origin, arguments = typing.get_origin(hint), typing.get_args(hint)
        if hint is None or hint in SCALARS:
            return _Scalar(hint or type(None), use)
        if hint is Json:
            return _Json(use)
        if isinstance(hint, type) and (conversion := conversions.get(hint)):
            return _Converted(hint, conversion, make(conversion.encoded_type), use)
        if hasattr(hint, "__supertype__"):
            return make(hint.__supertype__)
        if isinstance(hint, type) and issubclass(hint, enum.Enum):
            return _Enum(hint)
        if isinstance(hint, type) and dataclasses.is_dataclass(hint):
            return Record(hint, use, enclosing)
        if _is_named_tuple(hint):
            return _NamedTuple(hint, use, enclosing)
        if typing.is_typeddict(hint):
            return _TypedDict(hint, use, enclosing)
        if origin is typing.Literal:
            literal = _Literal([value for value in arguments if value is not None])
            return _Optional(literal) if None in arguments else literal
        if origin in (typing.Union, types.UnionType):
            present = [make(argument) for argument in arguments if argument is not type(None)]
            inner = present[0] if len(present) == 1 else _Union(present)
            return inner if len(present) == len(arguments) else _Optional(inner)
        if origin in (list, set, frozenset, deque) and len(arguments) == 1:
            return _Collection(origin, make(arguments[0]), use)
        if origin is tuple and arguments[1:] == (...,):
            return _Collection(tuple, make(arguments[0]), use)
        if origin is tuple and arguments:
            return _Tuple([make(argument) for argument in arguments], use)
        if origin is dict and len(arguments) == 2:
            return _Dict(make(arguments[0]), make(arguments[1]), use)
        raise TypeError(
            f"the type {inspect.formatannotation(hint)} is not supported. Use None, bool, int, "
            "float, str, bytes, an enum, a Literal, a dataclass, a NamedTuple, a TypedDict, a "
            "union, or a list, tuple, set, frozenset, deque or dict with its element types. "
            "For free-form data, use Json. For another class, call register_type()."
        )

    try:
        return make(hint)
    except TypeError as error:
        raise TypeError(f"{where}: {error}") from None
