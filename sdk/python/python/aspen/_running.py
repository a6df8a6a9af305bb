"""Runs a program until a signal stops it, and lets its consumers and workers finish first."""

from __future__ import annotations

import asyncio
import signal
import weakref
from typing import Any, Coroutine, Optional, Protocol, TypeVar

from . import _signals
from ._types import Seconds, seconds_of

_T = TypeVar("_T")
_POLL_SECONDS = 0.02


class _Task(Protocol):
    @property
    def _is_busy(self) -> bool: ...

    def stop(self) -> None: ...


#: The consumers and workers of this program.
tasks: weakref.WeakSet[_Task] = weakref.WeakSet()


class Closing:
    """Keeps :func:`run` from cancelling a connection that finishes its calls."""

    _is_busy = True

    def stop(self) -> None:
        """It is stopping already."""

    def __enter__(self) -> None:
        tasks.add(self)

    def __exit__(self, *_error: object) -> None:
        tasks.discard(self)


def run(main: Coroutine[Any, Any, _T], *, grace: Seconds = 25.0) -> Optional[_T]:
    """Like ``asyncio.run``, with a clean end after Ctrl-C or SIGTERM.

    Consumers and workers then take nothing new, and have ``grace`` seconds to finish. After that ``main`` is cancelled,
    which closes its connection, and the result is ``None``. A second signal ends the process at once.
    """
    return asyncio.run(_run(main, seconds_of(grace), _signals.present()))


async def _run(main: Coroutine[Any, Any, _T], grace: float, for_children: _signals.Handlers) -> Optional[_T]:
    loop = asyncio.get_running_loop()
    signalled = asyncio.Event()

    def on_signal(*_: object) -> None:
        _signals.install(dict.fromkeys(_signals.STOP_SIGNALS, signal.SIG_DFL))
        loop.call_soon_threadsafe(signalled.set)

    async def stop() -> None:
        await signalled.wait()
        deadline = loop.time() + grace
        for task in list(tasks):
            task.stop()
        while any(task._is_busy for task in tasks) and loop.time() < deadline:
            await asyncio.sleep(_POLL_SECONDS)
        program.cancel()

    with _signals.handled(on_signal, for_children):
        program = asyncio.ensure_future(main)
        stopping = asyncio.ensure_future(stop())
        await asyncio.wait([program])
        stopping.cancel()
        return None if program.cancelled() and signalled.is_set() else program.result()
