"""Functions as tools: their JSON Schema follows from their type hints."""

from __future__ import annotations

import dataclasses
import enum
import functools
import inspect
import typing
from typing import Any, Callable, Dict, Optional, Union

from ._typed import convert
from ._types import InvalidArgument

_SIMPLE = {str: "string", int: "integer", float: "number", bool: "boolean", type(None): "null"}


@dataclasses.dataclass
class Tool:
    """A function that AI agents call. :func:`tool` makes one."""

    function: Callable[..., Any]
    name: str
    description: str
    version: str = "1"
    input_schema: Optional[Dict[str, Any]] = None

    def __call__(self, *arguments: Any, **named: Any) -> Any:
        """Calls the function itself."""
        return self.function(*arguments, **named)

    def parts(self) -> Dict[str, Any]:
        """What the tool says of itself."""
        schema = self.input_schema or schema_of_arguments(self.function)
        parts = {"id": self.name, "version": self.version, "description": self.description}
        return {**parts, "input_schema": schema}

    @property
    def call(self) -> Callable[[Any], Any]:
        """The function with its arguments as one object."""
        function = self.function
        hints = {} if self.input_schema else typing.get_type_hints(function)

        def read(arguments: Any) -> Dict[str, Any]:
            return {name: convert(value, hints.get(name, Any), name) for name, value in arguments.items()}

        if inspect.iscoroutinefunction(function):

            async def later(arguments: Any) -> Any:
                return await function(**read(arguments))

            return later
        return lambda arguments: function(**read(arguments))


def tool(
    function: Optional[Callable[..., Any]] = None,
    *,
    name: Optional[str] = None,
    description: Optional[str] = None,
    version: str = "1",
    input_schema: Optional[Dict[str, Any]] = None,
) -> Any:
    """Makes a tool of a function, as ``@tool`` or ``@tool(name="add")``.

    Without further words its name is that of the function, its description the docstring, and the schema of its
    arguments follows from the type hints.
    """
    if function is None:
        return functools.partial(
            tool, name=name, description=description, version=version, input_schema=input_schema
        )
    words = description or inspect.getdoc(function)
    if not words:
        raise InvalidArgument(
            f"the tool {function.__name__} has no description", "Write a docstring: models read it"
        )
    return Tool(function, name or function.__name__, words, version, input_schema)


def tool_of(function: Any) -> Tool:
    """A tool as it is, and any other function as a tool."""
    return function if isinstance(function, Tool) else tool(function)


def schema_of_arguments(function: Callable[..., Any]) -> Dict[str, Any]:
    """The JSON Schema of a function's arguments."""
    hints = typing.get_type_hints(function)
    properties, required = {}, []
    for name, parameter in inspect.signature(function).parameters.items():
        if parameter.kind in (parameter.VAR_POSITIONAL, parameter.VAR_KEYWORD, parameter.POSITIONAL_ONLY):
            raise InvalidArgument(f"the argument {name} of a tool needs a name that callers can give")
        if name not in hints:
            raise InvalidArgument(
                f"the argument {name} of {function.__name__} has no type", f"Write {name}: str, or the like"
            )
        properties[name] = schema_of(hints[name])
        if parameter.default is parameter.empty:
            required.append(name)
        else:
            properties[name]["default"] = parameter.default
    schema = {"type": "object", "properties": properties, "additionalProperties": False}
    return {**schema, "required": required} if required else schema


def schema_of(hint: Any) -> Dict[str, Any]:
    origin, parts = typing.get_origin(hint), typing.get_args(hint)
    if hint in _SIMPLE:
        return {"type": _SIMPLE[hint]}
    if hint is Any:
        return {}
    if origin is typing.Literal:
        return {"enum": list(parts)}
    if isinstance(hint, type) and issubclass(hint, enum.Enum):
        return {"enum": [item.value for item in hint]}
    if origin in (list, tuple, set) or hint in (list, tuple, set):
        return {"type": "array", "items": schema_of(parts[0]) if parts else {}}
    if origin is dict or hint is dict:
        return {"type": "object", "additionalProperties": schema_of(parts[1]) if parts else {}}
    if origin is Union or type(hint).__name__ == "UnionType":
        return {"anyOf": [schema_of(part) for part in parts]}
    fields = typing.get_type_hints(hint) if dataclasses.is_dataclass(hint) or hasattr(hint, "__total__") else None
    if fields is None:
        raise InvalidArgument(f"{hint} has no JSON Schema", "Pass a schema to tool() or describe()")
    return {"type": "object", "properties": {name: schema_of(part) for name, part in fields.items()}}
