"""Signal handlers that belong to one process: a child that is forked gets the earlier handlers back."""

from __future__ import annotations

import contextlib
import os
import signal
import threading
from typing import Any, Callable, Dict, Iterator, Optional

STOP_SIGNALS = (signal.SIGINT, signal.SIGTERM)
Handlers = Dict[signal.Signals, Any]

#: The handlers for children, while this process has handlers of its own.
_for_children: Handlers = {}
_forking = threading.local()


def present() -> Handlers:
    """The handlers of the signals that stop a worker."""
    handlers = {number: signal.getsignal(number) for number in STOP_SIGNALS}
    return {number: signal.SIG_DFL if handler is None else handler for number, handler in handlers.items()}


def install(handlers: Handlers) -> None:
    """Sets the handlers of signals."""
    for number, handler in handlers.items():
        signal.signal(number, handler)


@contextlib.contextmanager
def handled(handler: Callable[..., None], for_children: Optional[Handlers] = None) -> Iterator[None]:
    """Handles SIGINT and SIGTERM in this process alone. Only the main thread may call it."""
    before = present()
    _for_children.update(for_children or before)
    install(dict.fromkeys(STOP_SIGNALS, handler))
    try:
        yield
    finally:
        install(before)
        _for_children.clear()


def _before_fork() -> None:
    # Python drops a signal that reaches a child before the child has its handlers. A blocked signal waits.
    _forking.mask = signal.pthread_sigmask(signal.SIG_BLOCK, STOP_SIGNALS) if _for_children else None


def _after_fork() -> None:
    if _forking.mask is not None:
        signal.pthread_sigmask(signal.SIG_SETMASK, _forking.mask)


def _in_child() -> None:
    install(_for_children)
    _for_children.clear()
    _after_fork()


os.register_at_fork(before=_before_fork, after_in_parent=_after_fork, after_in_child=_in_child)
