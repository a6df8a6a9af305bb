"""What the classes of ``_aio.py`` need and blocking ones do not have."""

from __future__ import annotations

import asyncio
import inspect
from typing import Any, Coroutine, Generator, Optional, TypeVar

from . import _native
from ._serving import Handler, caller
from ._tracing import span
from ._types import Closed, Conflict, Error

_Opened = TypeVar("_Opened")


class Opening(Coroutine[Any, Any, _Opened]):
    """Something that is being opened: ``await`` it, or use it with ``async with``, which closes it at the end."""

    def __init__(self, work: Coroutine[Any, Any, _Opened]) -> None:
        self._work = work
        self._opened: Any = None

    def __await__(self) -> Generator[Any, Any, _Opened]:
        return self._work.__await__()

    def send(self, value: Any) -> Any:
        """Continues the coroutine."""
        return self._work.send(value)

    def throw(self, *error: Any) -> Any:
        """Continues the coroutine with an exception."""
        return self._work.throw(*error)

    def close(self) -> None:
        """Ends the coroutine."""
        self._work.close()

    async def __aenter__(self) -> _Opened:
        self._opened = await self._work
        entered: _Opened = await self._opened.__aenter__()
        return entered

    async def __aexit__(self, *error: object) -> None:
        await self._opened.__aexit__(*error)


def opening(work: Coroutine[Any, Any, _Opened]) -> Opening[_Opened]:
    """What opens something, for ``await`` and for ``async with``."""
    return Opening(work)


def now(ready: Any) -> Any:
    """The result of an operation that does not wait."""
    return ready.result()


async def keep(pending: Any) -> Any:
    """The result of an operation that continues if its reader is cancelled."""
    if not hasattr(pending, "done"):
        return pending
    if not pending.done():
        await asyncio.wait([pending])
    return pending.result()


def forget(pending: Any) -> None:
    """Gives up an operation whose reader is gone."""
    if isinstance(pending, asyncio.Future):
        try:
            if not pending.cancel() and not pending.cancelled():
                # Otherwise asyncio reports an error that concerns no one.
                pending.exception()
        except RuntimeError:
            # The event loop is closed, and the work with it.
            pass


def serve(handler: Handler) -> _native.Function:
    """Has a function answer calls on this event loop, or in a thread if it may block."""
    loop = asyncio.get_running_loop()

    def answer(reply: Any, request: Any, identity: str = "", sender: Any = None, trace: Any = None) -> Any:
        return loop.create_task(_answer(handler, reply, request, identity, sender, trace))

    return _native.Function(answer, True)


async def _answer(handler: Handler, reply: Any, request: Any, identity: str, sender: Any, trace: Any) -> None:
    from ._aio import Stream

    function = handler.function
    caller.set(identity)
    try:
        if handler.shape in ("client_stream", "duplex"):
            request = Stream(request, read=handler.read)
        else:
            request = handler.read(request)
        with span("SERVER", handler.name, trace or {}):
            if sender is not None:
                await _send_all(handler, function(request), sender)
                result = None
            elif inspect.iscoroutinefunction(function):
                result = await function(request)
            else:
                # It may block: the loop has other work.
                result = await asyncio.to_thread(function, request)
                if inspect.isawaitable(result):
                    result = await result
        reply.ok(handler.response(result))
    except Exception as error:
        handler.fail(reply, error)
    except BaseException:
        reply.fail("InternalError", "the function was stopped before it answered", "stopped")
        raise


async def _send_all(handler: Handler, responses: Any, sender: Any) -> None:
    if inspect.isasyncgen(responses):
        async for response in responses:
            await sender.call("send", handler.response(response))
        return
    end = object()
    while (response := await asyncio.to_thread(next, responses, end)) is not end:
        await sender.call("send", handler.response(response))


class Lock:
    """A lock of the cluster, for ``async with``.

    It waits until no other program holds the lock, and renews it until the block ends. If the lock is lost, the
    block is cancelled and ``async with`` raises :class:`Conflict`: another program may hold the lock then.
    """

    def __init__(self, cluster: Any, name: str, ttl: float, timeout: Optional[float]) -> None:
        self._cluster, self._terms = cluster, (name, ttl, timeout)
        self._name = name
        self._held: Any = None
        self._lost: Any = None
        self._was_interrupted = False
        #: A number that is larger for each later holder, for systems that refuse smaller ones.
        self.fencing_token = 0

    async def __aenter__(self) -> Lock:
        if self._held is not None:
            raise Conflict(f"the lock {self._name} is held already", "Use a lock object for each block")
        self._held = await self._cluster.call("lock", *self._terms)
        self.fencing_token = now(self._held.call("fencing_token"))
        self._was_interrupted = False
        task: Any = asyncio.current_task()

        def interrupt(lost: asyncio.Future[Any]) -> None:
            if not lost.cancelled() and isinstance(lost.exception(), Conflict) and self._held is not None:
                self._was_interrupted = True
                task.cancel()

        self._lost = self._held.call("lost")
        self._lost.add_done_callback(interrupt)
        return self

    async def __aexit__(self, kind: Any, error: Any, trace: Any) -> None:
        held, self._held = self._held, None
        if held is None:
            raise Closed(f"the lock {self._name} is not held")
        if self._was_interrupted:
            task: Any = asyncio.current_task()
            # Before Python 3.11 there is no way to see that others cancel the task as well.
            is_only_reason = not hasattr(task, "uncancel") or task.uncancel() == 0
            if kind is not asyncio.CancelledError:
                # The block ended before its cancellation came, which would hit what follows.
                try:
                    await asyncio.sleep(0)
                except asyncio.CancelledError:
                    pass
            if error is None or kind is asyncio.CancelledError and is_only_reason:
                raise self._lost.exception() from None
            return
        self._lost.cancel()
        try:
            await held.call("release")
        except Error:
            # What the block raised says more.
            if error is None:
                raise
