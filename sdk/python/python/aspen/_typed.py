"""JSON values as the types of a program: dataclasses, TypedDicts, enumerations, lists and so on."""

from __future__ import annotations

import collections.abc
import dataclasses
import datetime
import decimal
import enum
import functools
import typing
import uuid
from typing import Any, Callable, Dict, Tuple

from ._types import InvalidArgument

_SIMPLE = {str: "text", int: "a whole number", bool: "true or false", type(None): "null"}
_LISTS = (list, set, frozenset, collections.abc.Sequence, collections.abc.Iterable, collections.abc.Collection)
_WRAPPERS = ("Annotated", "Required", "NotRequired", "ReadOnly")
#: Types that travel as text or as a number: what they look like, their types in JSON, and what reads them.
_PARSED: Dict[Any, Tuple[str, Tuple[type, ...], Callable[[Any], Any]]] = {
    # Before 3.11, Python does not read the Z that other languages write.
    datetime.datetime: (
        "a time such as 2030-01-31T12:00:00Z",
        (str,),
        lambda text: datetime.datetime.fromisoformat(text.replace("Z", "+00:00")),
    ),
    datetime.date: ("a date such as 2030-01-31", (str,), datetime.date.fromisoformat),
    datetime.time: ("a time such as 12:00:00", (str,), datetime.time.fromisoformat),
    datetime.timedelta: ("a number of seconds", (int, float), lambda number: datetime.timedelta(seconds=number)),
    uuid.UUID: ("a UUID", (str,), uuid.UUID),
    decimal.Decimal: ("a decimal number", (str, int, float), lambda value: decimal.Decimal(str(value))),
}


class _Unfit(Exception):
    """A value is not what its type says."""


def convert(value: Any, hint: Any, what: str) -> Any:
    """A JSON value as a type. ``what`` says for people what the value is."""
    if hint is Any:
        return value
    try:
        return _converter(hint)(value, "")
    except _Unfit as error:
        name = getattr(hint, "__name__", None) or str(hint)
        raise InvalidArgument(f"{what} is no {name}: {error}") from None


def check(hint: Any) -> None:
    """Raises :class:`InvalidArgument` if no JSON value has such a type."""
    _converter(hint)


@functools.lru_cache(maxsize=1024)
def _converter(hint: Any) -> Callable[[Any, str], Any]:
    """The function that reads values of a type. Its second argument says where the value is."""
    origin, parts = typing.get_origin(hint) or hint, typing.get_args(hint)
    if hint is None:
        return functools.partial(_simple, type(None))
    if hint is Any or hint is object or isinstance(hint, typing.TypeVar):
        return lambda value, place: value
    if hint in _SIMPLE or hint is float:
        return functools.partial(_simple, hint)
    if hint in _PARSED:
        return functools.partial(_parsed, *_PARSED[hint])
    if origin is typing.Union or type(hint).__name__ == "UnionType":
        return functools.partial(_any_of, parts)
    if origin is typing.Literal:
        return functools.partial(_literal, parts)
    if getattr(origin, "__name__", getattr(origin, "_name", "")) in _WRAPPERS and parts:
        return _converter(parts[0])
    if origin is tuple:
        return functools.partial(_tuple, parts)
    if origin in _LISTS:
        return functools.partial(_list, origin if isinstance(origin, type) else list, parts)
    if origin in (dict, collections.abc.Mapping, collections.abc.MutableMapping):
        return functools.partial(_dict, parts)
    if hasattr(hint, "model_validate"):
        return functools.partial(_model, hint)
    if isinstance(hint, type) and issubclass(hint, enum.Enum):
        return functools.partial(_enum, hint)
    if dataclasses.is_dataclass(origin) or hasattr(origin, "__total__"):
        return functools.partial(_fields, origin, *_fields_of(origin))
    raise InvalidArgument(f"{hint} has no form in JSON", "Use a dataclass, a TypedDict or a simple type")


def _unfit(place: str, expected: str, value: Any) -> _Unfit:
    shown = "null" if value is None else type(value).__name__
    return _Unfit(f"{place.lstrip('.') or 'it'} must be {expected}, and is {shown}")


def _simple(hint: Any, value: Any, place: str) -> Any:
    if hint is float:
        if isinstance(value, (int, float)) and not isinstance(value, bool):
            return float(value)
        raise _unfit(place, "a number", value)
    if type(value) is hint:
        return value
    raise _unfit(place, _SIMPLE[hint], value)


def _parsed(expected: str, kinds: Tuple[type, ...], parse: Callable[[Any], Any], value: Any, place: str) -> Any:
    try:
        if type(value) in kinds:
            return parse(value)
    except (ValueError, ArithmeticError):
        pass
    raise _unfit(place, expected, value)


def _any_of(hints: Tuple[Any, ...], value: Any, place: str) -> Any:
    reasons = []
    for hint in hints:
        try:
            return _converter(hint)(value, place)
        except _Unfit as error:
            reasons.append(str(error))
    raise _Unfit("; or ".join(reasons))


def _literal(allowed: Tuple[Any, ...], value: Any, place: str) -> Any:
    if any(value == item and type(value) is type(item) for item in allowed):
        return value
    raise _unfit(place, " or ".join(map(repr, allowed)), value)


def _list(make: Callable[..., Any], hints: Tuple[Any, ...], value: Any, place: str) -> Any:
    if not isinstance(value, list):
        raise _unfit(place, "a list", value)
    items = value
    if hints:
        read = _converter(hints[0])
        items = [read(item, f"{place}[{index}]") for index, item in enumerate(value)]
    return make(items) if make in (set, frozenset) else items


def _tuple(hints: Tuple[Any, ...], value: Any, place: str) -> Any:
    if not hints or hints[-1] is Ellipsis:
        return tuple(_list(list, hints[:1], value, place))
    if not isinstance(value, list) or len(value) != len(hints):
        raise _unfit(place, f"a list of {len(hints)}", value)
    pairs = enumerate(zip(hints, value))
    return tuple(_converter(hint)(item, f"{place}[{index}]") for index, (hint, item) in pairs)


def _dict(hints: Tuple[Any, ...], value: Any, place: str) -> Any:
    if not isinstance(value, dict):
        raise _unfit(place, "an object", value)
    if not hints:
        return value
    read = _converter(hints[1])
    return {key: read(item, f"{place}.{key}") for key, item in value.items()}


def _enum(hint: Any, value: Any, place: str) -> Any:
    try:
        return hint(value)
    except ValueError:
        raise _unfit(place, " or ".join(repr(item.value) for item in hint), value) from None


def _model(hint: Any, value: Any, place: str) -> Any:
    """A model of Pydantic checks its fields itself."""
    try:
        return hint.model_validate(value)
    except ValueError as error:
        details: Any = error
        named = ((".".join(map(str, (place, *found["loc"]))), found["msg"]) for found in details.errors())
        raise _Unfit("; ".join(f"{name.lstrip('.')}: {reason}" for name, reason in named)) from None


def _fields_of(hint: Any) -> Tuple[Dict[str, Any], typing.FrozenSet[str]]:
    """The types of the fields, and the names of those that a value must have."""
    hints = typing.get_type_hints(hint)
    if not dataclasses.is_dataclass(hint):
        return hints, frozenset(hint.__required_keys__)
    missing = dataclasses.MISSING
    fields = [field for field in dataclasses.fields(hint) if field.init]
    required = (field.name for field in fields if field.default is missing and field.default_factory is missing)
    return {field.name: hints[field.name] for field in fields}, frozenset(required)


def _fields(
    make: Callable[..., Any], hints: Dict[str, Any], required: typing.FrozenSet[str], value: Any, place: str
) -> Any:
    if not isinstance(value, dict):
        raise _unfit(place, "an object", value)
    missing = required - value.keys()
    if missing:
        raise _Unfit(f"{f'{place}.{min(missing)}'.lstrip('.')} is missing")
    # A newer program may send more fields.
    known = {name: _converter(hint)(value[name], f"{place}.{name}") for name, hint in hints.items() if name in value}
    return make(**known)
