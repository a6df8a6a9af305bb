"""Converts the state of a daemon to JSON and back, with its types.

JSON values stay as they are, so other languages can read them. Any other value becomes ``{"$type": NAME, "value": ..}``.
This is not pickle, because a state comes from other machines, and must not choose code to run.
"""

from __future__ import annotations

import collections
import dataclasses
import datetime
import decimal
import enum
import math
import sys
import uuid
import zoneinfo
from typing import Any, Callable, Dict, Tuple

_TAG = "$type"


def _pairs(mapping: Any) -> Any:
    return [list(pair) for pair in mapping.items()]


def _moment(moment: Any) -> Any:
    return [moment.replace(tzinfo=None).isoformat(), moment.tzinfo, moment.fold]


#: For each type, the function that takes a value apart, and the function that builds it again.
_CODECS: Dict[type, Tuple[Callable[[Any], Any], Callable[[Any], Any]]] = {
    dict: (_pairs, dict),
    tuple: (list, tuple),
    set: (list, set),
    frozenset: (list, frozenset),
    float: (repr, float),
    bytes: (bytes.hex, bytes.fromhex),
    decimal.Decimal: (str, decimal.Decimal),
    uuid.UUID: (str, uuid.UUID),
    zoneinfo.ZoneInfo: (str, zoneinfo.ZoneInfo),
    datetime.date: (str, datetime.date.fromisoformat),
    datetime.time: (_moment, lambda it: datetime.time.fromisoformat(it[0]).replace(tzinfo=it[1], fold=it[2])),
    datetime.datetime: (_moment, lambda it: datetime.datetime.fromisoformat(it[0]).replace(tzinfo=it[1], fold=it[2])),
    datetime.timedelta: (lambda it: [it.days, it.seconds, it.microseconds], lambda it: datetime.timedelta(*it)),
    datetime.timezone: (lambda it: it.utcoffset(None), datetime.timezone),
    collections.Counter: (dict, collections.Counter),
    collections.OrderedDict: (_pairs, collections.OrderedDict),
    collections.deque: (lambda it: [list(it), it.maxlen], lambda it: collections.deque(*it)),
    collections.defaultdict: (lambda it: [it.default_factory, dict(it)], lambda it: collections.defaultdict(*it)),
}
_STANDARD: Dict[str, type] = {kind.__name__: kind for kind in [*_CODECS, bool, int, str, list]}


def _is_record(kind: Any) -> bool:
    return dataclasses.is_dataclass(kind) or hasattr(kind, "_fields") or hasattr(kind, "model_construct")


def _find(name: str) -> Any:
    """The type with this name, if it holds only data. Imports nothing."""
    if name in _STANDARD:
        return _STANDARD[name]
    module, _, path = name.partition(":")
    found: Any = sys.modules.get(module)
    for part in path.split("."):
        found = getattr(found, part, None)
    if isinstance(found, type) and (issubclass(found, enum.Enum) or _is_record(found)):
        return found
    raise TypeError(f"a state cannot hold {name}. Use standard collections, or a dataclass at the top of a module")


def _name(kind: type) -> str:
    name = kind.__name__ if _STANDARD.get(kind.__name__) is kind else f"{kind.__module__}:{kind.__qualname__}"
    _find(name)
    return name


def encode(value: Any) -> Any:
    """A state as a JSON value. Raises ``TypeError`` for a value that :func:`decode` could not build again."""
    kind = type(value)
    if value is None or kind in (str, int, bool) or kind is float and math.isfinite(value):
        return value
    if kind is list:
        return [encode(item) for item in value]
    if kind is dict and _TAG not in value and all(type(key) is str for key in value):
        return {key: encode(item) for key, item in value.items()}
    if isinstance(value, type):
        # The factory of a defaultdict.
        return {_TAG: _name(value)}
    name = _name(kind)
    if kind in _CODECS:
        parts = _CODECS[kind][0](value)
    elif isinstance(value, enum.Enum):
        parts = value.value
    elif isinstance(value, tuple):
        parts = list(value)
    elif dataclasses.is_dataclass(kind):
        parts = {field.name: getattr(value, field.name) for field in dataclasses.fields(value)}
        parts.update(getattr(value, "__dict__", {}))
    else:
        parts = dict(value)
    return {_TAG: name, "value": encode(parts)}


def decode(value: Any) -> Any:
    """The state that :func:`encode` got."""
    if isinstance(value, list):
        return [decode(item) for item in value]
    if not isinstance(value, dict):
        return value
    if _TAG not in value:
        return {key: decode(item) for key, item in value.items()}
    kind = _find(value[_TAG])
    if "value" not in value:
        return kind
    parts = decode(value["value"])
    if kind in _CODECS:
        return _CODECS[kind][1](parts)
    if issubclass(kind, enum.Enum):
        return kind(parts)
    if issubclass(kind, tuple):
        return kind(*parts)
    return kind.model_construct(**parts) if hasattr(kind, "model_construct") else _dataclass(kind, parts)


def _dataclass(kind: Any, attributes: Dict[str, Any]) -> Any:
    # `__init__` and `__post_init__` have run for the saved object, and may change values a second time.
    built = object.__new__(kind)
    for field in dataclasses.fields(kind):
        # A newer version of the class may have more fields.
        if field.name not in attributes and field.default_factory is not dataclasses.MISSING:
            attributes[field.name] = field.default_factory()
    for name, item in attributes.items():
        object.__setattr__(built, name, item)
    return built
