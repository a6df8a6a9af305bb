"""Workers: programs that run jobs."""

from __future__ import annotations

import asyncio
import contextlib
import logging
import math
import queue
import re
import signal
import threading
from typing import Any, Callable, Dict, Iterator, Optional, Set, Tuple, TypeVar

from . import _native
from ._aio import Cluster
from ._job_functions import Attempt, JobFunction, job_function, log
from ._types import Conflict, Error, InvalidArgument

_Function = TypeVar("_Function", bound=Callable[..., Any])
#: The engine checks it again. Asking the engine at import time would start threads, which breaks ``fork``.
_JOB_TYPE = re.compile(r"[A-Za-z0-9._:/=-]{1,80}")


def _check_number(name: str, value: Any, least: float, *, is_whole: bool = False) -> None:
    is_number = type(value) is int or (type(value) is float and not is_whole)
    if value is not None and not (is_number and least <= value < math.inf):
        kind = "a whole number" if is_whole else "a number of seconds"
        raise InvalidArgument(f"{name} must be {kind} from {least} on, and is {value!r}")


class Worker:
    """Runs jobs with the functions that :meth:`job` registers::

        worker = net_mesh.Worker(slots=4)

        @worker.job("resize", retries=3, timeout=60)
        def resize(data): ...

        worker.run()

    It runs ``slots`` jobs at the same time. ``ticket`` and ``token`` are those of :meth:`Cluster.connect`. When the
    worker stops, its jobs have ``grace`` seconds to finish. If it dies, other workers get its jobs after ``lease``
    seconds. ``name`` is for people; the default is the machine and the process id.
    """

    def __init__(
        self,
        ticket: Optional[str] = None,
        *,
        token: Optional[str] = None,
        slots: int = 1,
        grace: float = 25.0,
        lease: float = 20.0,
        name: Optional[str] = None,
    ) -> None:
        _check_number("slots", slots, 1, is_whole=True)
        _check_number("grace", grace, 0)
        _check_number("lease", lease, 1)
        self._ticket, self._token, self._slots, self._terms = ticket, token, slots, (name, lease, grace)
        self._functions: Dict[str, JobFunction] = {}
        self._policies: Dict[str, Tuple[Optional[float], ...]] = {}
        self._is_serving = False
        self._native: Optional[_native.Object] = None
        self._stops = 0

    def job(
        self,
        job_type: str,
        *,
        retries: Optional[int] = None,
        timeout: Optional[float] = None,
        backoff: Optional[float] = None,
        max_backoff: Optional[float] = None,
    ) -> Callable[[_Function], _Function]:
        """A decorator that has a function run the jobs of a type: ``def`` in a thread, ``async def`` on the event loop.

        The function gets the job's JSON data, as the type that it names, and returns the result. A parameter with the
        name ``job`` or the type :class:`JobContext` gets the context.

        If the function raises an exception or takes more than ``timeout`` seconds, the job gets up to ``retries``
        further attempts; the default is none. The first retry waits ``backoff`` seconds (1), and each further retry
        twice as long, up to ``max_backoff`` (600).
        """
        if not isinstance(job_type, str):
            raise InvalidArgument("worker.job needs the type of the jobs", 'Write @worker.job("resize")')
        if not _JOB_TYPE.fullmatch(job_type):
            hint = "Use 1 to 80 letters, digits and the characters . _ - : / ="
            raise InvalidArgument(f"invalid job type {job_type!r}", hint)
        _check_number("retries", retries, 0, is_whole=True)
        _check_number("timeout", timeout, 0.001)
        _check_number("backoff", backoff, 0)
        _check_number("max_backoff", max_backoff, 0)

        def register(function: _Function) -> _Function:
            if job_type in self._functions:
                raise Conflict(f"the job type {job_type} has a function already")
            if self._is_serving:
                raise Conflict("the worker runs already", "Register all functions before you run it")
            self._functions[job_type] = job_function(job_type, function)
            self._policies[job_type] = (retries, timeout, backoff, max_backoff)
            return function

        return register

    def run(self) -> None:
        """Runs jobs until the worker is stopped. For scripts: SIGTERM and Ctrl-C call :meth:`stop`.

        Writes to stderr what the worker does, unless the program has configured ``logging``.
        """
        if not log.hasHandlers():
            log.addHandler(logging.StreamHandler())
            log.setLevel(logging.INFO)
        try:
            asyncio.run(self._serve(None, has_signals=threading.current_thread() is threading.main_thread()))
        except Error as error:
            # The frames of asyncio would bury the message.
            raise error.with_traceback(None) from None

    async def serve(self, cluster: Optional[Cluster] = None) -> None:
        """Runs jobs until the worker is stopped, on this event loop and without handling signals.

        It uses the connection ``cluster`` if you pass one. Cancelling it gives the running jobs back at once.
        """
        await self._serve(cluster, has_signals=False)

    def stop(self) -> None:
        """Takes no more jobs. Jobs that still run after the grace time are interrupted, and go to other workers.

        A second call ends the grace time. It returns at once, and any thread may call it.
        """
        self._stops += 1
        if native := self._native:
            native.call("stop", self._stops > 1)

    async def _serve(self, cluster: Optional[Cluster], has_signals: bool) -> None:
        if not self._functions:
            raise InvalidArgument("the worker has no functions", 'Register one with @worker.job("name")')
        if self._is_serving:
            raise Conflict("the worker runs already", "Use more slots to run more jobs at the same time")
        self._is_serving = True
        try:
            async with contextlib.AsyncExitStack() as stack:
                if cluster is None:
                    cluster = await stack.enter_async_context(Cluster.connect(self._ticket, token=self._token))
                if has_signals:
                    stack.enter_context(self._signals())
                offers = list(self._policies.items())
                self._native = await cluster.jobs._native.call("work", offers, self._slots, *self._terms)
                await self._work(self._native)
        finally:
            self._is_serving, self._native, self._stops = False, None, 0

    async def _work(self, native: Any) -> None:
        if self._stops:
            native.call("stop", True)
        name = await native.call("name")
        log.info("worker %s takes jobs: %s (%d at a time)", name, ", ".join(self._functions), self._slots)
        taking = asyncio.ensure_future(self._take(native))
        try:
            await asyncio.shield(taking)
        except asyncio.CancelledError:
            native.call("stop", True)
            with contextlib.suppress(Error):
                await taking
            raise
        log.info("worker %s has stopped", name)

    async def _take(self, native: Any) -> None:
        tasks: Set[asyncio.Task[None]] = set()
        with contextlib.closing(_Threads(self._slots)) as threads:
            while job := await native.call("next"):
                running, id, job_type, number, data = job
                function = self._functions[job_type]
                attempt = Attempt(function, running, id, number, data)
                if function.is_async:
                    task = asyncio.create_task(attempt.run_async(), name=id)
                    tasks.add(task)
                    task.add_done_callback(tasks.discard)
                else:
                    threads.start(attempt)

    @contextlib.contextmanager
    def _signals(self) -> Iterator[None]:
        """Handlers of ``signal`` also run while a function blocks the event loop; those of asyncio do not."""
        loop = asyncio.get_running_loop()
        before = {number: signal.getsignal(number) for number in (signal.SIGINT, signal.SIGTERM)}

        def stop(*_: object) -> None:
            self.stop()
            if self._stops == 1:
                # Writing here could interrupt another write to stderr.
                note = "stopping: running jobs have %g s to finish. Press Ctrl-C again to give them back now"
                loop.call_soon_threadsafe(log.info, note, self._terms[2])
                return
            for number in before:
                signal.signal(number, signal.SIG_DFL)

        for number in before:
            signal.signal(number, stop)
        try:
            yield
        finally:
            for number, handler in before.items():
                signal.signal(number, signal.SIG_DFL if handler is None else handler)


class _Threads:
    """A thread for each slot. Unlike with an executor, the program can end while a function hangs."""

    def __init__(self, most: int) -> None:
        self._most, self._count = most, 0
        self._attempts: queue.SimpleQueue[Optional[Attempt]] = queue.SimpleQueue()

    def start(self, attempt: Attempt) -> None:
        if self._count < self._most:
            self._count += 1
            threading.Thread(target=self._work, name=f"net-mesh-job-{self._count}", daemon=True).start()
        self._attempts.put(attempt)

    def _work(self) -> None:
        while attempt := self._attempts.get():
            attempt.run()
            # An idle thread keeps no data.
            del attempt

    def close(self) -> None:
        for _ in range(self._count):
            self._attempts.put(None)
