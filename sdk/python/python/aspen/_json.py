"""Values as JSON text and as bytes."""

from __future__ import annotations

import dataclasses
import datetime
import decimal
import enum
import json
import uuid
from typing import Any, Union

from ._types import InvalidArgument


def _plain(value: Any) -> Any:
    """What JSON has for a value that it does not know."""
    if dataclasses.is_dataclass(value) and not isinstance(value, type):
        return {field.name: getattr(value, field.name) for field in dataclasses.fields(value)}
    if isinstance(value, enum.Enum):
        return value.value
    if isinstance(value, (set, frozenset)):
        return list(value)
    if isinstance(value, (datetime.date, datetime.time)):
        return value.isoformat()
    if isinstance(value, datetime.timedelta):
        return value.total_seconds()
    if isinstance(value, (uuid.UUID, decimal.Decimal)):
        return str(value)
    if hasattr(value, "model_dump"):
        return value.model_dump(mode="json")
    raise TypeError(f"{type(value).__name__} has no form in JSON")


_ENCODER = json.JSONEncoder(ensure_ascii=False, allow_nan=False, separators=(",", ":"), default=_plain)


def to_json(value: Any) -> bytes:
    """A value as JSON text: also dataclasses, enumerations, sets, times, UUIDs, decimals and models of Pydantic."""
    try:
        return _ENCODER.encode(value).encode()
    except (TypeError, ValueError, RecursionError) as error:
        raise InvalidArgument(f"cannot send a value as JSON: {error}") from None


def from_json(text: bytes, what: str) -> Any:
    """The value of JSON text; ``None`` if the text is empty. ``what`` says for people what the text is."""
    try:
        return json.loads(text) if text else None
    except (ValueError, RecursionError) as error:
        raise InvalidArgument(f"{what} is no JSON: {error}") from None


def encode(value: Any) -> Union[str, bytes]:
    """The bytes of an event or of a key's value: text and bytes as they are, everything else as JSON."""
    if isinstance(value, (bytes, str)):
        return value
    return bytes(value) if isinstance(value, (bytearray, memoryview)) else to_json(value)
