"""Runs Python classes as daemons. Each instance has a thread of its own, which does not delay the program's exit."""

from __future__ import annotations

import asyncio
import collections.abc
import concurrent.futures
import contextlib
import copy
import ctypes
import inspect
import queue
import threading
import traceback
from typing import Any, Callable, Dict, Iterator, Optional, Protocol

from . import _native, _state
from ._json import to_json
from ._serving import log
from ._tracing import span
from ._types import InvalidArgument


class Daemon(Protocol):
    """The methods of a daemon's class, which is created without arguments. Each method may be ``async``.

    If its node fails, another node creates a new instance, restores the last snapshot, and repeats the later events.
    So a daemon must depend only on its state and on the event.
    """

    def process(self, event: Any) -> Any:
        """Handles an :class:`InputEvent`. Returns one output, a list of outputs or ``None``; or yields outputs.

        An exception is a crash: the daemon gets the event again. Only :class:`DropEvent` continues with the next event.
        """

    def snapshot(self) -> Any:
        """The whole state: JSON values, standard collections, dates, decimals, dataclasses and enums."""

    def restore(self, state: Any) -> Any:
        """Replaces the state with a result of ``snapshot``, perhaps from an older version of the program."""


class DropEvent(Exception):
    """Raise it in ``process`` to drop an invalid event. Health counts the event. Changes to the state stay."""


async def _resolve(result: Any) -> Any:
    return [output async for output in result] if inspect.isasyncgen(result) else await result


def _create(kind: Callable[[], Daemon]) -> Daemon:
    """A new instance with its own copies of the class's collections. Shared ones would count replayed events twice."""
    daemon = kind()
    own = getattr(daemon, "__dict__", {})
    mutable = (collections.abc.MutableMapping, collections.abc.MutableSequence, collections.abc.MutableSet)
    for name in dir(type(daemon)):
        value = getattr(type(daemon), name, None)
        if isinstance(value, mutable) and name not in own and not name.startswith("__"):
            # What cannot be copied, such as a connection, is no state.
            with contextlib.suppress(TypeError):
                own[name] = copy.deepcopy(value)
    return daemon


class _Instance:
    """One object of a daemon's class, and its thread."""

    def __init__(self, name: str, kind: Callable[[], Daemon], loop: Optional[asyncio.AbstractEventLoop]) -> None:
        self._name = name
        self._kind = kind
        self._loop = loop
        self._daemon: Optional[Daemon] = None
        self._awaited: Optional[concurrent.futures.Future[Any]] = None
        #: The calls of the engine. ``None`` ends the thread.
        self.calls: queue.SimpleQueue[Any] = queue.SimpleQueue()
        self._thread = threading.Thread(target=self._run, name=f"daemon {name}", daemon=True)
        self._thread.start()

    def cancel(self) -> None:
        """Ends a call that has timed out. An endless loop would otherwise slow the whole program down."""
        if self._awaited is not None:
            self._awaited.cancel()
        elif self._thread.is_alive():
            thread = ctypes.c_ulong(self._thread.ident or 0)
            ctypes.pythonapi.PyThreadState_SetAsyncExc(thread, ctypes.py_object(SystemExit))

    def _run(self) -> None:
        for reply, operation, argument in iter(self.calls.get, None):
            try:
                reply.ok(self._call(operation, argument))
            except DropEvent as error:
                reply.fail("CallFailed", str(error), "DROP_EVENT")
            except BaseException as error:
                log.error("the daemon %s crashed in %s()", self._name, operation, exc_info=error)
                frame = traceback.extract_tb(error.__traceback__)[-1]
                reason = f"{type(error).__name__}: {error} ({frame.filename}, line {frame.lineno})"
                reply.fail("InternalError", reason, "exception")

    def _call(self, operation: str, argument: Any) -> Any:
        if self._daemon is None:
            self._daemon = _create(self._kind)
        if operation == "snapshot":
            return to_json(_state.encode(self._wait(self._daemon.snapshot())))
        if operation == "restore":
            self._wait(self._daemon.restore(_state.decode(argument)))
            return None
        with span("CONSUMER", f"daemon {self._name}", argument.headers):
            result = self._wait(self._daemon.process(argument))
        if type(result) in (list, tuple) or isinstance(result, Iterator):
            return _native.Payloads(result)
        return _native.Payloads([] if result is None else [result])

    def _wait(self, result: Any) -> Any:
        """The result of a method. An ``async`` method runs on the program's event loop, if it has one."""
        if not inspect.isawaitable(result) and not inspect.isasyncgen(result):
            return result
        if self._loop is None:
            return asyncio.run(_resolve(result))
        self._awaited = asyncio.run_coroutine_threadsafe(_resolve(result), self._loop)
        try:
            return self._awaited.result()
        finally:
            self._awaited = None


def hosting(name: str, kind: Callable[[], Daemon]) -> _native.Function:
    """The function by which the engine uses daemons of a kind."""
    for method in ("process", "snapshot", "restore") if isinstance(kind, type) else ():
        if not callable(getattr(kind, method, None)):
            raise InvalidArgument(f"the daemon {name} has no method {method}", "aspen.Daemon describes it")
    instances: Dict[int, _Instance] = {}
    try:
        loop: Optional[asyncio.AbstractEventLoop] = asyncio.get_running_loop()
    except RuntimeError:
        loop = None

    def answer(reply: Any, request: Any) -> Any:
        operation, number, argument = request
        if operation == "drop":
            if number in instances:
                instances.pop(number).calls.put(None)
            reply.ok(None)
            # The engine expects an object with `cancel`.
            return concurrent.futures.Future()
        if number not in instances:
            instances[number] = _Instance(name, kind, loop)
        instances[number].calls.put((reply, operation, argument))
        return instances[number]

    return _native.Function(answer, False)
