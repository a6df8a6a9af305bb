"""The compiled part of the package. Use the classes of ``aspen``."""

from typing import Any, Callable, Iterable

class Object:
    """Something with operations, which the classes of ``aspen`` call by name."""

    def call(self, operation: str, *arguments: Any) -> Any:
        """Begins an operation, and returns something to await. Raises errors that are known at once."""
    def call_blocking(self, operation: str, *arguments: Any) -> Any:
        """Does an operation, and waits for its result."""

class Function:
    """A function that answers calls. ``answer`` begins that, on this event loop or on a thread."""

    def __init__(self, answer: Callable[..., Any], on_event_loop: bool) -> None: ...

class Payloads:
    """Values as the bytes that they travel as, for an operation that takes many."""

    def __init__(self, values: Iterable[Any]) -> None: ...
    @staticmethod
    def packed(values: Iterable[Any]) -> Payloads:
        """The same as one buffer for the event bus."""

def buses() -> Object:
    """The object that starts event buses."""

def engine() -> Object:
    """The object where everything begins."""
