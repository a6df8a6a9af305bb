"""What the classes of ``blocking.py`` need and those for asyncio do not have."""

from __future__ import annotations

import concurrent.futures
import os
import threading
from typing import Any, Optional, TypeVar

from . import _native
from ._serving import Handler, caller
from ._tracing import span
from ._types import Conflict, Error

_Opened = TypeVar("_Opened")

_MOST_CALLS, _MOST_STREAMS = 64, 256
#: Calls with one request and one response that functions answer at once; others wait.
_THREADS = concurrent.futures.ThreadPoolExecutor(_MOST_CALLS, "aspen-call")
#: Calls with streams, which last as long as their callers like. Each has a thread; more are refused.
_STREAMS = threading.BoundedSemaphore(_MOST_STREAMS)


def _in_child() -> None:
    """A forked process has none of the threads of its parent."""
    global _THREADS, _STREAMS
    _THREADS = concurrent.futures.ThreadPoolExecutor(_MOST_CALLS, "aspen-call")
    _STREAMS = threading.BoundedSemaphore(_MOST_STREAMS)


os.register_at_fork(after_in_child=_in_child)


def opening(opened: _Opened) -> _Opened:
    """Something that is open."""
    return opened


def now(result: Any) -> Any:
    """The result of an operation that does not wait."""
    return result


def keep(result: Any) -> Any:
    """The result of an operation."""
    return result


def forget(_result: Any) -> None:
    """Blocking operations leave nothing behind."""


def serve(handler: Handler) -> _native.Function:
    """Has a function answer calls in threads."""

    def answer(reply: Any, request: Any, identity: str = "", sender: Any = None, trace: Any = None) -> Any:
        call = (handler, reply, request, identity, sender, trace)
        if handler.shape == "unary":
            return _THREADS.submit(_answer, *call)
        if not _STREAMS.acquire(blocking=False):
            reply.fail("Unavailable", "the program answers as many calls as it can already", "busy")
            return _NOTHING
        # The program ends although such a call lasts.
        threading.Thread(target=_answer_stream, args=call, daemon=True).start()
        return _NOTHING

    return _native.Function(answer, False)


class _Nothing:
    """A thread that cannot be cancelled. It ends with its streams."""

    def cancel(self) -> None:
        pass


_NOTHING = _Nothing()


def _answer_stream(*call: Any) -> None:
    try:
        _answer(*call)
    finally:
        _STREAMS.release()


def _answer(handler: Handler, reply: Any, request: Any, identity: str, sender: Any, trace: Any) -> None:
    from .blocking import Stream

    caller.set(identity)
    try:
        if handler.shape in ("client_stream", "duplex"):
            request = Stream(request, read=handler.read)
        else:
            request = handler.read(request)
        with span("SERVER", handler.name, trace or {}):
            result = handler.function(request)
            if sender is not None:
                for response in result:
                    sender.call_blocking("send", handler.response(response))
                result = None
        reply.ok(handler.response(result))
    except Exception as error:
        handler.fail(reply, error)
    except BaseException:
        reply.fail("InternalError", "the function was stopped before it answered", "stopped")
        raise


class Lock:
    """A lock of the cluster, for ``with``.

    It waits until no other program holds the lock, and renews it until the block ends. If the lock was lost
    meanwhile, ``with`` raises :class:`Conflict` at the end; :meth:`check` tells it before.
    """

    def __init__(self, cluster: Any, name: str, ttl: float, timeout: Optional[float]) -> None:
        self._cluster, self._terms, self._name = cluster, (name, ttl, timeout), name
        self._held: Any = None
        #: A number that is larger for each later holder, for systems that refuse smaller ones.
        self.fencing_token = 0

    def check(self) -> None:
        """Raises :class:`Conflict` if the lock is lost."""
        if self._held is not None:
            self._held.call_blocking("check")

    def __enter__(self) -> Lock:
        if self._held is not None:
            raise Conflict(f"the lock {self._name} is held already", "Use a lock object for each block")
        self._held = self._cluster.call_blocking("lock", *self._terms)
        self.fencing_token = self._held.call_blocking("fencing_token")
        return self

    def __exit__(self, kind: Any, error: Any, trace: Any) -> None:
        held, self._held = self._held, None
        try:
            held.call_blocking("release")
        except Error:
            # What the block raised says more.
            if error is None:
                raise
