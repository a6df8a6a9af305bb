"""The classes of aspen for programs without asyncio.

Made of ``_aio_jobs.py`` by ``sdk/python/make-blocking``: change that file.
"""

from __future__ import annotations

import datetime
from typing import Any, Literal, Optional, Sequence, Type, TypeVar, Union, overload

from . import blocking, _native
from ._json import from_json, to_json
from ._tracing import span
from ._typed import check, convert
from ._types import JobFailed, JobInfo, JobStatus, Seconds

_Result = TypeVar("_Result")
Admission = Literal["created", "duplicate", "skipped"]


class Jobs:
    """The jobs of a cluster. A :class:`Worker` runs them."""

    def __init__(self, native: _native.Object) -> None:
        self._native = native

    def submit(
        self,
        job_type: str,
        data: Any = None,
        *,
        priority: Literal["low", "normal", "high", "critical"] = "normal",
        retries: Optional[int] = None,
        timeout: Optional[Seconds] = None,
        backoff: Optional[Seconds] = None,
        max_backoff: Optional[Seconds] = None,
        max_crashes: Optional[int] = None,
        delay: Optional[Seconds] = None,
        at: Optional[datetime.datetime] = None,
        tags: Sequence[str] = (),
        after: Sequence[Union[Job, str]] = (),
        if_failed: Literal["fail", "skip", "continue"] = "fail",
        idempotency_key: Union[str, int, None] = None,
        order_key: Union[str, int, None] = None,
        skip_if_busy: bool = False,
        limit_key: Union[str, int, None] = None,
    ) -> Job:
        """Stores a job with JSON data, and returns it. Spans of time are seconds or ``timedelta``.

        - ``retries``, ``timeout``, ``backoff``, ``max_backoff`` and ``max_crashes`` replace the values of
          :meth:`Worker.job`.
        - ``delay`` or ``at`` postpones the start.
        - The job waits for the jobs in ``after``. If one of them fails or is cancelled, ``if_failed`` decides whether
          this job fails, is cancelled (``skip``) or runs (``continue``).
        - While the cluster keeps a job of this type with the same ``idempotency_key``, you get that job instead.
        - Jobs of one type with the same ``order_key`` run one at a time, in order. With ``skip_if_busy``, you get the
          unfinished job with this key instead of a new job.
        - Jobs of one type with the same ``limit_key`` share the limit of ``aspen job limit --per-key``.
        """
        policy = (retries, timeout, backoff, max_backoff, max_crashes)
        start = (delay, None if at is None else at.timestamp())
        awaited = [job.id if isinstance(job, Job) else job for job in after]
        terms = (*start, tags, awaited, if_failed, idempotency_key, order_key, skip_if_busy, limit_key)
        with span("PRODUCER", f"submit {job_type}") as trace:
            job = (job_type, to_json(data), policy, priority, *terms, trace.get("traceparent"))
            id, admission = self._native.call_blocking("submit", *job)
        return Job(self._native, id, admission)

    def schedule(
        self,
        name: str,
        job_type: str,
        data: Any = None,
        *,
        cron: Optional[str] = None,
        timezone: Optional[str] = None,
        every: Optional[Seconds] = None,
        overlap: Literal["skip", "queue", "allow"] = "skip",
        missed: Literal["once", "skip", "all"] = "once",
        priority: Literal["low", "normal", "high", "critical"] = "normal",
        retries: Optional[int] = None,
        timeout: Optional[Seconds] = None,
    ) -> None:
        """Has the cluster submit a job at the times of ``cron`` in ``timezone`` (UTC), or ``every`` so often.

        It replaces the schedule with this name. If the times stay the same, so does the next run, so a program may call
        this at each start. ``overlap`` says what happens to a run while an earlier job is unfinished, and ``missed``
        how many runs are made up for after an outage.
        """
        job = (job_type, to_json(data), (retries, timeout, None, None, None), priority)
        self._native.call_blocking("schedule", name, *job, cron, timezone, every, overlap, missed)

    def remove_schedule(self, name: str) -> None:
        """Removes a schedule. Its jobs stay."""
        self._native.call_blocking("remove_schedule", name)

    def get(self, id: str) -> Job:
        """A job by its id, such as ``resize-42``. Its methods raise :class:`NotFound` if it does not exist."""
        return Job(self._native, id, None)

    def list(
        self, job_type: Optional[str] = None, *, status: Optional[JobStatus] = None, tag: Optional[str] = None
    ) -> blocking.Stream[JobInfo]:
        """The jobs that this program may see, the newest first."""
        return blocking.Stream(self._native.call_blocking("list", job_type, status, tag))


class Job:
    """A job of the cluster."""

    def __init__(self, native: _native.Object, id: str, admission: Optional[Admission]) -> None:
        self._native = native
        #: Its type and its number, such as ``resize-42``.
        self.id = id
        #: What :meth:`Jobs.submit` did: ``created`` the job, found a ``duplicate``, or ``skipped`` the submit.
        self.admission: Optional[Admission] = admission

    def __repr__(self) -> str:
        return f"<Job {self.id}>"

    @overload
    def result(self, *, timeout: Optional[float] = None) -> Any: ...

    @overload
    def result(self, *, returns: Type[_Result], timeout: Optional[float] = None) -> _Result: ...

    def result(self, *, returns: Any = Any, timeout: Optional[float] = None) -> Any:
        """Waits until the job is finished, also through outages, and returns its result as the type ``returns``.

        Raises :class:`JobFailed` if the job has failed or was cancelled, and :class:`TimedOut` after ``timeout``
        seconds. The job continues then.
        """
        check(returns)
        info, result = self._native.call_blocking("wait", self.id, timeout)
        if info.status != "completed":
            raise JobFailed.of(info)
        what = f"the result of {self.id}"
        return convert(from_json(result, what), returns, what)

    def status(self) -> JobInfo:
        """How the job is doing now."""
        return self._native.call_blocking("status", self.id)  # type: ignore[no-any-return]

    def data(self) -> Any:
        """Its data, such as that of a dead letter. Raises :class:`NotFound` once the job has completed."""
        return from_json(self._native.call_blocking("data", self.id), f"the data of {self.id}")

    def logs(self) -> str:
        """What all its attempts have logged so far. The cluster keeps the newest 4 MiB."""
        parts: blocking.Stream[str] = blocking.Stream(self._native.call_blocking("log", self.id, False))
        return "".join([part for part in parts])

    def follow_logs(self) -> blocking.Stream[str]:
        """Its log from the start, in parts as they come, until the job is finished."""
        return blocking.Stream(self._native.call_blocking("log", self.id, True))

    def cancel(self, reason: Optional[str] = None) -> JobInfo:
        """Cancels the job. A running job is cancelled once its function has stopped, or completes if that is too late.

        Raises :class:`Conflict` if the job has completed or failed.
        """
        return self._native.call_blocking("cancel", self.id, reason)  # type: ignore[no-any-return]

    def retry(self) -> JobInfo:
        """Gives a failed or cancelled job all its attempts again. A job that waits for its time starts now."""
        return self._native.call_blocking("retry", self.id)  # type: ignore[no-any-return]

    def remove(self) -> None:
        """Removes a finished job with its result, its log and its idempotency key."""
        self._native.call_blocking("remove", self.id)
