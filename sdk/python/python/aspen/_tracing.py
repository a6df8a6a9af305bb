"""Joins the program's OpenTelemetry. Without it, nothing is traced, and nothing is imported."""

from __future__ import annotations

import contextlib
import importlib
import sys
from typing import Any, ContextManager, Dict, Iterator, Mapping, Optional, Tuple

#: A program traces if it has imported this module.
TRACING = "opentelemetry.trace"
Headers = Optional[Mapping[str, str]]
_UNTRACED: ContextManager[Dict[str, str]] = contextlib.nullcontext({})


def _api() -> Any:
    """The package ``opentelemetry``, if the program has imported it."""
    if TRACING not in sys.modules:
        return None
    importlib.import_module("opentelemetry.propagate")
    return sys.modules["opentelemetry"]


def span(kind: str, name: str, parent: Headers = None) -> ContextManager[Dict[str, str]]:
    """A span for ``with``, which gives its W3C headers. ``parent`` has those of another program."""
    api = _api()
    return _UNTRACED if api is None else _span(api, kind, name, parent)


@contextlib.contextmanager
def _span(api: Any, kind: str, name: str, parent: Headers) -> Iterator[Dict[str, str]]:
    token = api.context.attach(api.context.get_current() if parent is None else api.propagate.extract(parent))
    try:
        with api.trace.get_tracer("aspen").start_as_current_span(name, kind=api.trace.SpanKind[kind]):
            headers: Dict[str, str] = {}
            api.propagate.inject(headers)
            yield headers
    finally:
        api.context.detach(token)


class LoopSpan:
    """The span of a message. It is current in the body of a loop, which no ``with`` surrounds."""

    def __init__(self, name: str, parent: Headers) -> None:
        self._api = api = _api()
        if api is not None:
            self._before = api.context.get_current()
            context = api.propagate.extract(parent)
            self._span = api.trace.get_tracer("aspen").start_span(name, context, api.trace.SpanKind.CONSUMER)
            api.context.attach(api.trace.set_span_in_context(self._span, context))

    def end(self, error: Optional[str] = None) -> None:
        """Ends the span, once."""
        if self._api is not None and self._span.is_recording():
            if error is not None:
                self._span.set_status(self._api.trace.StatusCode.ERROR, error)
            self._span.end()

    def leave(self) -> None:
        """Makes the earlier span current again. ``detach`` would fail in another task."""
        if self._api is not None and self._api.trace.get_current_span() is self._span:
            self._api.context.attach(self._before)


def metadata(subject: Optional[str], key: Optional[str], headers: Headers, trace: Headers) -> Optional[Tuple[Any, ...]]:
    """The subject, key and headers of an event, as the engine takes them."""
    if subject is None and key is None and not headers and not trace:
        return None
    return subject, key, list({**(trace or {}), **(headers or {})}.items())
