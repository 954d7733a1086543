"""The types that are encoded as another type: those of the standard library and the author's."""

from __future__ import annotations

import ipaddress
import uuid
from dataclasses import dataclass
from datetime import date, datetime, timedelta, timezone
from decimal import Decimal
from typing import TYPE_CHECKING, Any, Callable, TypeVar

_T = TypeVar("_T")

EPOCH = datetime(1970, 1, 1, tzinfo=timezone.utc)
_MICROSECOND = timedelta(microseconds=1)
# Arithmetic on a Decimal with a larger exponent could occupy every replica for minutes.
_MAX_DECIMAL_EXPONENT = 6144

if TYPE_CHECKING:
    Json = Any
else:

    class Json:
        """The type hint for any JSON value: None, a bool, a signed 64-bit int, a finite float, a
        str, or a list or a dict of such values. The keys of a dict are strings.
        """


@dataclass(frozen=True)
class Conversion:
    encoded_type: Any
    encode: Callable[[Any], Any]
    decode: Callable[[Any], Any]
    format: str
    # Returns whether a value behaves the same after it has been encoded and decoded.
    survives: Callable[[Any], bool] = lambda value: True
    # Returns whether a caller may pass a value.
    is_safe: Callable[[Any], bool] = lambda value: True


conversions: dict[Any, Conversion] = {}


def register_type(
    cls: type[_T],
    encoded_type: Any,
    encode: Callable[[_T], Any],
    decode: Callable[[Any], _T],
    *,
    format: str = "",
) -> None:
    """Permits `cls` in fields, arguments and results. Call this before the class that uses it.

    `encode` converts a value to the type hint `encoded_type`. `decode` reverses that, and raises an
    exception for an invalid value. Both must be deterministic. `format` names the meaning of the
    encoded value in the schema.
    """
    if cls in conversions:
        raise TypeError(f"the type {cls.__name__} is already registered")
    conversions[cls] = Conversion(encoded_type, encode, decode, format)


def _encode_datetime(value: datetime) -> int:
    if value.utcoffset() is None:
        raise ValueError("the datetime has no time zone")
    return (value - EPOCH) // _MICROSECOND


def _add_textual_type(cls: type, format: str, decode: Any = None, **options: Any) -> None:
    def encode(value: Any) -> str:
        if type(value) is not cls:  # An interface is an address, but has another text.
            raise ValueError(f"{type(value).__name__} is a subclass")
        return str(value)

    conversions[cls] = Conversion(str, encode, decode or cls, format, **options)


conversions[datetime] = Conversion(
    int,
    _encode_datetime,
    lambda count: EPOCH + count * _MICROSECOND,
    "microseconds since 1970",
    survives=lambda value: bool(value.tzinfo == timezone.utc),
)
conversions[timedelta] = Conversion(
    int, lambda value: value // _MICROSECOND, lambda count: count * _MICROSECOND, "microseconds"
)
_add_textual_type(
    Decimal,
    "decimal",
    is_safe=lambda value: value.is_finite() and abs(value.adjusted()) <= _MAX_DECIMAL_EXPONENT,
)
_add_textual_type(date, "date", date.fromisoformat)
_add_textual_type(uuid.UUID, "uuid")
_add_textual_type(ipaddress.IPv4Address, "ipv4")
_add_textual_type(ipaddress.IPv6Address, "ipv6")
_add_textual_type(ipaddress.IPv4Network, "ipv4-network")
_add_textual_type(ipaddress.IPv6Network, "ipv6-network")
_add_textual_type(ipaddress.IPv4Interface, "ipv4-interface")
_add_textual_type(ipaddress.IPv6Interface, "ipv6-interface")
