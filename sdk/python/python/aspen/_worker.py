"""Workers: programs that run jobs."""

from __future__ import annotations

import asyncio
import contextlib
import inspect
import logging
import math
import queue
import re
import signal
import threading
from typing import Any, Callable, ContextManager, Dict, List, Optional, Set, Tuple, TypeVar

from . import _native, _running, _signals
from ._aio import Cluster, connect
from ._job_functions import Attempt, JobContext, JobFunction, job_function, log, stack_of
from ._job_output import capturing
from ._job_process import JobProcess
from ._job_processes import Processes
from ._job_trial import trial
from ._types import Conflict, Error, InvalidArgument, NotFound, Seconds, seconds_of

_Function = TypeVar("_Function", bound=Callable[..., Any])
#: The engine checks it again. Asking the engine at import time would start threads, and programs may still fork.
_JOB_TYPE = re.compile(r"[A-Za-z0-9._:/=-]{1,80}")


def _check_number(name: str, value: Any, least: float, *, is_whole: bool = False) -> None:
    value = value if is_whole else seconds_of(value)
    is_number = type(value) is int or (type(value) is float and not is_whole)
    if value is not None and not (is_number and least <= value < math.inf):
        kind = "a whole number" if is_whole else "a number of seconds"
        raise InvalidArgument(f"{name} must be {kind} from {least} on, and is {value!r}")


class Worker:
    """Runs jobs with the functions that :meth:`job` registers::

        worker = aspen.Worker(slots=4)

        @worker.job("resize", retries=3, timeout=60)
        def resize(data): ...

        worker.run()

    It runs ``slots`` jobs at the same time. ``ticket`` and ``token`` are those of :func:`connect`. When the
    worker stops, its jobs have ``grace`` seconds to finish. If it dies, other workers get its jobs after ``lease``
    seconds. ``name`` is for people; the default is the machine and the process id.

    With ``processes``, each slot is a process, which is killed if its function ignores a timeout or a cancellation. A
    process is replaced after an interruption, and after ``jobs_per_process`` jobs. What a function prints or logs goes
    to the job's log too, unless ``capture_output`` is false.
    """

    def __init__(
        self,
        ticket: Optional[str] = None,
        *,
        token: Optional[str] = None,
        slots: int = 1,
        processes: bool = False,
        jobs_per_process: Optional[int] = None,
        grace: Seconds = 25.0,
        lease: Seconds = 20.0,
        name: Optional[str] = None,
        capture_output: bool = True,
    ) -> None:
        _check_number("slots", slots, 1, is_whole=True)
        _check_number("grace", grace, 0)
        _check_number("lease", lease, 1)
        _check_number("jobs_per_process", jobs_per_process, 1, is_whole=True)
        if jobs_per_process is not None and not processes:
            raise InvalidArgument("jobs_per_process needs processes=True")
        self._ticket, self._token, self._slots, self._terms = ticket, token, slots, (name, lease, seconds_of(grace))
        self._has_processes, self._jobs_per_process, self._captures = processes, jobs_per_process, capture_output
        self._around: List[Callable[[JobContext], ContextManager[Any]]] = []
        self._functions: Dict[str, JobFunction] = {}
        self._policies: Dict[str, Tuple[Any, ...]] = {}
        self._is_serving = False
        self._native: Optional[_native.Object] = None
        self._stops = 0

    def job(
        self,
        job_type: str,
        *,
        retries: Optional[int] = None,
        timeout: Optional[Seconds] = None,
        backoff: Optional[Seconds] = None,
        max_backoff: Optional[Seconds] = None,
        max_crashes: Optional[int] = None,
    ) -> Callable[[_Function], _Function]:
        """A decorator that has a function run the jobs of a type: ``def`` in a thread, ``async def`` on the event loop.
        With ``processes``, both kinds run on the main thread of a process.

        The function gets the job's JSON data, as the type that it names, and returns the result. A parameter with the
        name ``job`` or the type :class:`JobContext` gets the context.

        If the function raises an exception or takes more than ``timeout`` seconds, the job gets up to ``retries``
        further attempts; the default is none. The first retry waits ``backoff`` seconds (1), and each further retry
        twice as long, up to ``max_backoff`` (600). A lost worker uses up no retry; the job fails after ``max_crashes``
        (3) lost workers in a row.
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
        _check_number("max_crashes", max_crashes, 1, is_whole=True)

        def register(function: _Function) -> _Function:
            if job_type in self._functions:
                raise Conflict(f"the job type {job_type} has a function already")
            if self._is_serving:
                raise Conflict("the worker runs already", "Register all functions before you run it")
            self._functions[job_type] = job_function(job_type, function)._replace(around=self._around)
            self._policies[job_type] = (retries, timeout, backoff, max_backoff, max_crashes)
            return function

        return register

    def around(self, function: _Function) -> _Function:
        """A decorator for code that runs before and after each job, where the job's function runs::

            @worker.around
            def transaction(job):
                with database.begin():
                    yield

        An exception of the job is raised at ``yield``, and fails the job even if you catch it.
        """
        if not inspect.isgeneratorfunction(function):
            raise InvalidArgument("worker.around needs a def function with yield", "The job runs at the yield")
        if self._is_serving:
            raise Conflict("the worker runs already", "Register all functions before you run it")
        self._around.append(contextlib.contextmanager(function))
        return function

    def test(self, job_type: str, data: Any = None) -> Any:
        """Runs one attempt of a job on this thread, without a cluster and without a timeout. For your tests.

        Data and result pass through JSON, as in a real job. Returns the result, or raises what the function raises.
        An ``async def`` function gets an event loop of its own, so no loop may run on this thread.
        """
        if job_type not in self._functions:
            raise NotFound(f"the job type {job_type} has no function", f'Register one with @worker.job("{job_type}")')
        return trial(self._attempt, job_type, data)

    def run(self) -> None:
        """Runs jobs until the worker is stopped. For scripts: SIGTERM and Ctrl-C call :meth:`stop`.

        Writes to stderr what the worker does, unless the program has configured ``logging``. Raises
        :class:`Unavailable` if functions are stuck in all slots for ``grace`` seconds: let the program end then.
        """
        if not log.hasHandlers():
            log.addHandler(logging.StreamHandler())
            log.setLevel(logging.INFO)
        try:
            # asyncio sets a handler of its own, which is no more use to a child than ours.
            handlers = _signals.present() if threading.current_thread() is threading.main_thread() else None
            asyncio.run(self._serve(None, handlers))
        except Error as error:
            # The frames of asyncio would bury the message.
            raise error.with_traceback(None) from None

    async def serve(self, cluster: Optional[Cluster] = None) -> None:
        """Runs jobs until the worker is stopped, on this event loop and without handling signals.

        It uses the connection ``cluster`` if you pass one. Cancelling it gives the running jobs back at once.
        """
        await self._serve(cluster, None)

    def stop(self) -> None:
        """Takes no more jobs. Jobs that still run after the grace time are interrupted, and go to other workers.

        A second call ends the grace time. It returns at once, and any thread may call it.
        """
        self._stops += 1
        if self._is_serving and JobProcess.current:
            JobProcess.current.send("stop")
        elif native := self._native:
            native.call("stop", self._stops > 1)

    @property
    def _is_busy(self) -> bool:
        return self._is_serving

    async def _serve(self, cluster: Optional[Cluster], handlers: Optional[_signals.Handlers]) -> None:
        """Handles signals if it gets the program's ``handlers``."""
        if not self._functions:
            raise InvalidArgument("the worker has no functions", 'Register one with @worker.job("name")')
        if self._is_serving:
            raise Conflict("the worker runs already", "Use more slots to run more jobs at the same time")
        self._is_serving = True
        _running.tasks.add(self)
        try:
            async with contextlib.AsyncExitStack() as stack:
                if self._captures:
                    stack.enter_context(capturing())
                processes = None
                if self._has_processes:
                    # Before the connection starts threads.
                    processes = Processes(self._attempt, self._jobs_per_process, self.stop)
                    stack.push_async_callback(processes.close)
                if cluster is None:
                    cluster = await stack.enter_async_context(connect(self._ticket, token=self._token))
                if handlers:
                    stack.enter_context(self._stop_on_signals(handlers))
                offers = list(self._policies.items())
                self._native = await cluster.jobs._native.call("work", offers, self._slots, *self._terms)
                await self._work(self._native, processes)
                if processes and processes.failure:
                    raise processes.failure
        finally:
            _running.tasks.discard(self)
            self._is_serving, self._native, self._stops = False, None, 0

    async def _work(self, native: Any, processes: Optional[Processes]) -> None:
        if self._stops:
            native.call("stop", True)
        name = await native.call("name")
        log.info("worker %s takes jobs: %s (%d at a time)", name, ", ".join(self._functions), self._slots)
        taking = asyncio.ensure_future(self._take_for(processes, native) if processes else self._take(native))
        try:
            await asyncio.shield(taking)
        except asyncio.CancelledError:
            native.call("stop", True)
            with contextlib.suppress(Error):
                await taking
            raise
        log.info("worker %s has stopped", name)

    def _attempt(self, running: Any, values: List[Any]) -> Attempt:
        id, job_type, number, data, scheduled, traceparent = values
        return Attempt(self._functions[job_type], running, id, number, data, scheduled, traceparent)

    async def _take(self, native: Any) -> None:
        tasks: Set[asyncio.Task[None]] = set()
        with contextlib.closing(_Threads(self._slots)) as threads, contextlib.ExitStack() as stack:
            stack.callback(asyncio.ensure_future(self._report_stuck(native, threads)).cancel)
            while job := await native.call("next"):
                attempt = self._attempt(job[0], job[1:])
                if attempt.is_async:
                    task = asyncio.create_task(attempt.run_async(), name=attempt.id)
                    tasks.add(task)
                    task.add_done_callback(tasks.discard)
                else:
                    threads.start(attempt)

    async def _take_for(self, processes: Processes, native: Any) -> None:
        tasks: Set[asyncio.Task[None]] = set()
        try:
            while job := await native.call("next"):
                task = asyncio.create_task(processes.run(job[0], job[1:]))
                tasks.add(task)
                task.add_done_callback(tasks.discard)
        finally:
            for task in tasks:
                task.cancel()
            await asyncio.gather(*tasks, return_exceptions=True)

    async def _report_stuck(self, native: Any, threads: _Threads) -> None:
        while id := await native.call("next_stuck"):
            place = "".join(stack_of(thread) for thread, job in threads.jobs.copy().items() if job == id)
            note = "%s is stuck: its function ignores the interruption, and keeps one of %d slots. %s"
            log.error(note, id, self._slots, f"Worker(processes=True) can end such functions.\n{place}".strip())

    def _stop_on_signals(self, for_children: _signals.Handlers) -> ContextManager[None]:
        """Handlers of ``signal`` also run while a function blocks the event loop; those of asyncio do not."""
        loop = asyncio.get_running_loop()

        def stop(*_: object) -> None:
            self.stop()
            if self._stops == 1:
                # Writing here could interrupt another write to stderr.
                note = "stopping: running jobs have %g s to finish. Press Ctrl-C again to give them back now"
                loop.call_soon_threadsafe(log.info, note, self._terms[2])
            else:
                _signals.install(dict.fromkeys(_signals.STOP_SIGNALS, signal.SIG_DFL))

        return _signals.handled(stop, for_children)


class _Threads:
    """A thread for each slot. Unlike with an executor, the program can end while a function hangs."""

    def __init__(self, most: int) -> None:
        self._most, self._count = most, 0
        self._attempts: queue.SimpleQueue[Optional[Attempt]] = queue.SimpleQueue()
        #: The id of the job that each thread runs.
        self.jobs: Dict[threading.Thread, str] = {}

    def start(self, attempt: Attempt) -> None:
        if self._count < self._most:
            self._count += 1
            threading.Thread(target=self._work, name=f"aspen-job-{self._count}", daemon=True).start()
        self._attempts.put(attempt)

    def _work(self) -> None:
        thread = threading.current_thread()
        while attempt := self._attempts.get():
            self.jobs[thread] = attempt.id
            attempt.run()
            # An idle thread keeps no data.
            del attempt, self.jobs[thread]

    def close(self) -> None:
        for _ in range(self._count):
            self._attempts.put(None)
