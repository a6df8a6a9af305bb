"""The functions of a worker: what they get, and how one attempt runs."""

from __future__ import annotations

import asyncio
import contextlib
import datetime
import inspect
import logging
import sys
import threading
import traceback
from typing import Any, Callable, ContextManager, Iterator, List, Literal, NamedTuple, Optional, Sequence, Tuple

from . import _native
from ._job_output import copied_to
from ._json import from_json, to_json
from ._serving import hint_of
from ._tracing import span
from ._typed import check, convert
from ._types import DoNotRetry, Interrupted, InvalidArgument, RunAgain, Seconds, seconds_of

log = logging.getLogger("aspen.worker")

Interruption = Literal["cancelled", "timeout", "replaced", "shutdown"]


def encoded(text: str) -> bytes:
    """Names of files may have characters that UTF-8 does not have."""
    return text.encode(errors="backslashreplace")


def stack_of(thread: threading.Thread) -> str:
    """Where a function hangs, for people."""
    frames = traceback.extract_stack(sys._current_frames().get(thread.ident or 0))
    ours = [at for at, frame in enumerate(frames) if frame.filename == __file__ and frame.name.startswith("run")]
    first = ours[-1] + 1 if ours else 0
    return "The function is here (most recent call last):\n" + "".join(traceback.format_list(frames[first:]))


class Done(NamedTuple):
    """Stands for an operation of the engine whose result is there at once."""

    value: Any

    def result(self) -> Any:
        return self.value


class JobContext:
    """What a function knows of the job that it runs. Only :meth:`sleep` blocks."""

    def __init__(self, native: _native.Object, id: str, attempt: int, scheduled: float) -> None:
        self._native = native
        #: The type and the number of the job, such as ``resize-42``. It is the same in all attempts.
        self.id = id
        #: Its type, such as ``resize``.
        self.job_type = id.rpartition("-")[0]
        #: The number of this attempt, from 1.
        self.attempt = attempt
        #: The time of its run in a schedule, or else its earliest start; in UTC. It is the same in all attempts.
        self.scheduled_at = datetime.datetime.fromtimestamp(scheduled, datetime.timezone.utc)

    def log(self, *values: object) -> None:
        """Appends a line to the job's log, as ``print`` would write it."""
        self._native.call("log", encoded(" ".join(map(str, values)) + "\n"))

    def progress(self, percent: float, message: str = "") -> None:
        """Says how far the job has come, from 0 to 100."""
        self._native.call("progress", round(min(max(percent, 0), 100)), encoded(message).decode())

    @property
    def interruption(self) -> Optional[Interruption]:
        """Why the function is to stop, or ``None``. ``replaced``: the cluster took this worker for dead."""
        return self._native.call("interruption").result()  # type: ignore[no-any-return]

    def check(self) -> None:
        """Raises :class:`Interrupted` if the function is to stop. Call it between the steps of a ``def`` function."""
        if reason := self.interruption:
            raise Interrupted(reason)

    def sleep(self, seconds: Seconds) -> None:
        """Like ``time.sleep``, but raises :class:`Interrupted` as soon as the function is to stop."""
        if reason := self._native.call_blocking("interrupted", seconds_of(seconds)):
            raise Interrupted(reason)


class JobFunction(NamedTuple):
    """A function that runs the jobs of a type."""

    function: Callable[..., Any]
    is_async: bool
    #: For each argument, whether it is the context or else the data.
    is_context: Tuple[bool, ...]
    #: The type of its data, or ``Any``.
    hint: Any
    #: What is entered before each run and left after it, the outermost first.
    around: Sequence[Callable[[JobContext], ContextManager[Any]]] = ()


def job_function(job_type: str, function: Callable[..., Any]) -> JobFunction:
    """Raises :class:`InvalidArgument` if the function cannot run jobs."""
    what = f"the function for {job_type}"
    if not callable(function):
        raise InvalidArgument(f"{what} must be a function, and is {type(function).__name__}")
    if inspect.isgeneratorfunction(function) or inspect.isasyncgenfunction(function):
        raise InvalidArgument(f"{what} is a generator", "Return the result, and report steps with job.progress()")
    is_context: List[bool] = []
    data_hint: Any = Any
    for parameter in inspect.signature(function).parameters.values():
        is_positional = parameter.kind in (parameter.POSITIONAL_ONLY, parameter.POSITIONAL_OR_KEYWORD)
        is_required = parameter.default is parameter.empty and "VAR" not in parameter.kind.name
        hint = hint_of(f"{parameter.name} in {what}", function, parameter) if is_positional else Any
        takes_context = hint is JobContext or (hint is Any and parameter.name == "job")
        if is_positional and takes_context not in is_context:
            is_context.append(takes_context)
            data_hint = data_hint if takes_context else hint
        elif is_required:
            raise InvalidArgument(
                f"{what} cannot have the parameter {parameter.name}",
                "Write def name(data) or def name(data, job): all data of a job is one argument",
            )
        else:
            break
    check(data_hint)
    is_async = inspect.iscoroutinefunction(function) or inspect.iscoroutinefunction(type(function).__call__)
    return JobFunction(function, is_async, tuple(is_context), data_hint)


def _result_text(result: Any) -> bytes:
    if inspect.iscoroutine(result):
        result.close()
        raise DoNotRetry("the function returned a coroutine. Make it and its decorators async, and use await")
    try:
        return to_json(result)
    except InvalidArgument as error:
        # A retry would do the work again, and fail in the same way.
        raise DoNotRetry(f"invalid result: {error.message}") from None


def _passing_on(manager: ContextManager[Any]) -> Callable[..., None]:
    """Enters a context, and returns what leaves it."""
    manager.__enter__()

    def leave(*raised: Any) -> None:
        manager.__exit__(*raised)

    return leave


class Attempt:
    """One run of a function."""

    def __init__(
        self,
        function: JobFunction,
        native: _native.Object,
        id: str,
        number: int,
        data: bytes,
        scheduled: float,
        traceparent: Optional[str],
    ) -> None:
        self._trace = {"traceparent": traceparent} if traceparent else {}
        self._function, self._native, self._data = function, native, data
        self._context = JobContext(native, id, number, scheduled)
        self.id, self.is_async = id, function.is_async

    def run(self) -> None:
        """Runs a ``def`` function."""
        try:
            with self._surroundings():
                result = _result_text(self._function.function(*self._arguments()))
            self._native.call("complete", result)
        except BaseException as error:
            self._fail(error)

    async def run_async(self) -> None:
        """Runs an ``async def`` function, and cancels it if the job is interrupted."""
        task: Any = asyncio.current_task()
        interrupted = self._native.call("interrupted")
        if not interrupted.done():
            interrupted.add_done_callback(lambda _: task.cancel())
        try:
            self._context.check()
            with self._surroundings():
                result = _result_text(await self._function.function(*self._arguments()))
            self._native.call("complete", result)
        except (KeyboardInterrupt, GeneratorExit):
            # The program ends. The job goes to another worker.
            raise
        except BaseException as error:
            self._fail(error)

    def result(self) -> bytes:
        """Runs a function of either kind and reports nothing. Raises what the function raises."""
        with self._surroundings():
            result = self._function.function(*self._arguments())
            return _result_text(asyncio.run(result) if self.is_async else result)

    @contextlib.contextmanager
    def _surroundings(self) -> Iterator[None]:
        with contextlib.ExitStack() as stack:
            stack.enter_context(span("CONSUMER", f"run {self._context.job_type}", self._trace))
            stack.enter_context(copied_to(lambda text: self._native.call("log", encoded(text))))
            for around in self._function.around:
                # It cannot swallow an exception: the job would have no result.
                stack.push(_passing_on(around(self._context)))
            yield

    def _arguments(self) -> List[Any]:
        data = None
        if False in self._function.is_context:
            try:
                data = convert(from_json(self._data, "the data"), self._function.hint, "the data")
            except InvalidArgument as error:
                raise DoNotRetry(error.message) from None
        return [self._context if is_context else data for is_context in self._function.is_context]

    def _fail(self, error: BaseException) -> None:
        if isinstance(error, RunAgain) and hasattr(error, "delay"):
            self._native.call("postpone", error.delay)
            return
        job, reason = self._context, self._context.interruption
        if reason:
            log.warning("%s stopped in attempt %d: %s", job.id, job.attempt, reason)
        # The first frame is that of this class.
        trace = error.__traceback__ and error.__traceback__.tb_next
        # After a timeout, the traceback shows where the function hung.
        if reason in (None, "timeout") or not isinstance(error, (Interrupted, asyncio.CancelledError)):
            self._native.call("log", encoded("".join(traceback.format_exception(type(error), error, trace))))
        if not reason:
            log.error("%s failed in attempt %d", job.id, job.attempt, exc_info=(type(error), error, trace))
        summary = "".join(traceback.format_exception_only(type(error), error)).strip()
        self._native.call("fail", encoded(summary), isinstance(error, DoNotRetry))
