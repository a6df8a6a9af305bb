"""What the functions that answer calls have in common."""

from __future__ import annotations

import contextvars
import inspect
import logging
import types
import typing
from typing import Any, Callable, Dict, NamedTuple, Optional, TypeVar

from ._json import to_json
from ._tools import schema_of
from ._typed import check, convert
from ._types import Closed, Error, InvalidArgument

log = logging.getLogger("aspen")

#: The identity of the node that calls, while a function answers it.
caller: contextvars.ContextVar[str] = contextvars.ContextVar("caller")

_Function = TypeVar("_Function", bound=Callable[..., Any])


def takes_stream(function: _Function) -> _Function:
    """Has a function get an iterator of many requests, instead of one request."""
    function.__takes_stream__ = True  # type: ignore[attr-defined]
    return function


def describe(
    *,
    version: Optional[str] = None,
    request: Optional[Dict[str, Any]] = None,
    response: Optional[Dict[str, Any]] = None,
) -> Callable[[_Function], _Function]:
    """Has a method announce its version and its JSON schemas. A missing schema follows from the type hints."""

    def mark(function: _Function) -> _Function:
        function.__described__ = (version, request, response)  # type: ignore[attr-defined]
        return function

    return mark


def description_of(handler: Handler) -> Optional[Dict[str, Any]]:
    """What a function with :func:`describe` announces."""
    if not hasattr(handler.function, "__described__"):
        return None
    version, request, response = handler.function.__described__

    def schema(hint: Any) -> Any:
        return hint.model_json_schema() if hasattr(hint, "model_json_schema") else schema_of(hint)

    if request is None:
        request = schema(handler.hint)
    if response is None:
        hint = typing.get_type_hints(handler.function).get("return", Any)
        response = schema((*typing.get_args(hint), Any)[0] if handler.shape in ("server_stream", "duplex") else hint)
    return {"version": version, "request": request, "response": response}


class Handler(NamedTuple):
    """A function that answers calls."""

    #: What people call it.
    name: str
    function: Callable[..., Any]
    #: Which of the four kinds of calls it answers.
    shape: str
    #: The type of its request, or ``Any``.
    hint: Any = Any

    def read(self, request: Any) -> Any:
        """A request as the type that the function names."""
        return convert(request, self.hint, "the request")

    def response(self, result: Any) -> Any:
        """A response for the engine."""
        try:
            return to_json(result)
        except InvalidArgument as error:
            # The function is wrong, and not its caller.
            raise TypeError(error.message) from None

    def fail(self, reply: Any, error: Exception) -> None:
        """Answers a call with an error that the function raised.

        A caller gets the errors that the function chose. Others say how the program works inside: they go to its
        log.
        """
        if isinstance(error, Error) and not error.is_of_engine:
            reply.fail(type(error).__name__, error.message, error.code)
            return
        # Without its caller or its node, a call fails this way.
        level = logging.DEBUG if isinstance(error, Closed) else logging.ERROR
        log.log(level, "%s failed", self.name, exc_info=error)
        reply.fail("InternalError", "internal error", "exception")


def handler_of(name: str, function: Callable[..., Any]) -> Handler:
    """A function that a program serves. Raises :class:`InvalidArgument` if it cannot answer calls."""
    if not callable(function):
        raise InvalidArgument(f"{name} must be a function, and is {type(function).__name__}")
    takes_many = getattr(function, "__takes_stream__", False)
    if inspect.isgeneratorfunction(function) or inspect.isasyncgenfunction(function):
        shape = "duplex" if takes_many else "server_stream"
    else:
        shape = "client_stream" if takes_many else "unary"
    return Handler(name, function, shape, _request_type(name, function, takes_many))


def _request_type(name: str, function: Callable[..., Any], takes_many: bool) -> Any:
    """The type that a function has for its request, or for each of many."""
    try:
        signature = inspect.signature(function)
    except ValueError:
        # Some functions that are written in C have none.
        return Any
    try:
        (argument,) = signature.bind(None).arguments
    except (TypeError, ValueError) as error:
        raise InvalidArgument(
            f"{name} must take one request: {error}", f"Write def {name.rpartition('.')[2]}(request)"
        ) from None
    hint = hint_of(f"the request of {name}", function, signature.parameters[argument])
    if takes_many:
        hint = (*typing.get_args(hint), Any)[0]
    check(hint)
    return hint


def hint_of(what: str, function: Callable[..., Any], parameter: inspect.Parameter) -> Any:
    """The type of a parameter, or ``Any``. ``what`` says for people what the parameter is."""
    if parameter.annotation is parameter.empty or parameter.kind is parameter.VAR_POSITIONAL:
        return Any
    scope = getattr(inspect.unwrap(function), "__globals__", {})
    try:
        return typing.get_type_hints(types.SimpleNamespace(__annotations__={"it": parameter.annotation}), scope)["it"]
    except NameError as error:
        hint = "Define it at the top of the module"
        raise InvalidArgument(f"the type of {what} is unknown: {error}", hint) from None
