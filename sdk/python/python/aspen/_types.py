"""Errors and records. The compiled part of the package makes them by name."""

from __future__ import annotations

import datetime
import json
from typing import Any, Dict, List, Literal, Mapping, NamedTuple, Optional, Type, TypeVar, Union, overload

_T = TypeVar("_T")
#: A span of time. A number is seconds.
Seconds = Union[float, datetime.timedelta]


def seconds_of(span: Any) -> Any:
    """A ``timedelta`` as seconds, and anything else as it is."""
    return span.total_seconds() if isinstance(span, datetime.timedelta) else span


class Error(Exception):
    """An operation failed. The class says what the program can do.

    ``message`` says what failed and why, and ``hint`` what a person can do. ``code`` is a stable word of the
    service or the cluster, such as ``NO_QUORUM``, or empty.
    """

    def __init__(self, message: str, hint: str = "", code: str = "") -> None:
        super().__init__(message, hint, code)
        self.message = message
        self.hint = hint
        self.code = code
        #: Whether an operation of this package failed, and the program did not raise the error itself.
        self.is_of_engine = False

    def __str__(self) -> str:
        return f"{self.message}. {self.hint}" if self.hint else self.message


class InvalidArgument(Error, ValueError):
    """An argument is invalid: correct it."""


class NotFound(Error, LookupError):
    """What was named does not exist."""


class Conflict(Error):
    """Another program uses or has changed it."""


class Denied(Error, PermissionError):
    """The program lacks a permission."""


class TimedOut(Error, TimeoutError):
    """No answer came in time. The work may have been done."""


class Unavailable(Error, ConnectionError):
    """The other side cannot be reached, or has too much to do: try again later."""


class CallInterrupted(Error):
    """The server stopped or was lost during a call. The call may have run."""


class CallFailed(Error):
    """The service answered with an error of its own. ``code`` names it.

    A handler raises it to answer so: ``raise CallFailed("whom shall I greet?", code="no_name")``.
    """


class Closed(Error):
    """The node or the connection is closed."""


class InternalError(Error):
    """A fault of this software or of the system below it."""


class JobFailed(Error):
    """A job has failed or was cancelled. ``code`` is ``JOB_FAILED`` or ``JOB_CANCELLED``."""

    #: The job, with its ``error``.
    job: JobInfo

    @classmethod
    def of(cls, job: JobInfo) -> JobFailed:
        """The error of a job that has not completed."""
        message = f"the job {job.id} {'failed' if job.status == 'failed' else 'was cancelled'}"
        error = cls(f"{message}: {job.error}" if job.error else message, code=f"JOB_{job.status.upper()}")
        error.job = job
        return error


class DoNotRetry(Exception):
    """Raise it in the function of a job if a retry is pointless. The job fails at once."""


class RunAgain(Exception):
    """Raise it in the function of a job to have the job run again after ``delay``. That uses up no retry."""

    def __init__(self, delay: Seconds) -> None:
        super().__init__(delay)
        #: Seconds.
        self.delay: float = seconds_of(delay)
        if type(self.delay) not in (int, float) or not 0 <= self.delay < 1e12:
            raise InvalidArgument(f"the delay must be a number of seconds from 0 on, and is {delay!r}")


class Interrupted(BaseException):
    """The function of a job is to stop. Like ``asyncio.CancelledError``, it passes ``except Exception``."""


for _class in (Error, *Error.__subclasses__(), DoNotRetry, RunAgain, Interrupted):
    # Tracebacks show the name by which programs import it.
    _class.__module__ = "aspen"


class _Readable:
    """Records with data."""

    __slots__ = ()
    #: The field that has the data.
    _field = "data"

    @property
    def text(self) -> str:
        """The data as text; empty if there is none."""
        return (getattr(self, self._field) or b"").decode()

    @overload
    def json(self) -> Any: ...

    @overload
    def json(self, type: Type[_T]) -> _T: ...

    def json(self, type: Any = Any) -> Any:
        """The data as JSON: as a type, such as a dataclass, if you name one. ``None`` if there is no data."""
        from ._typed import convert

        data = getattr(self, self._field)
        try:
            value = None if data is None else json.loads(data)
        except ValueError as error:
            raise InvalidArgument(f"the data is no JSON: {error}", "Read it with .text or as bytes") from None
        return None if data is None else convert(value, type, "the data")


class _Valued(_Readable):
    """Events of logs."""

    __slots__ = ()

    @property
    def value(self) -> Any:
        """The data as a JSON value. Other data comes as text, or else as bytes."""
        try:
            is_text = getattr(self, "headers").get("Content-Type") == "text/plain"
            return self.text if is_text else json.loads(self.text)
        except UnicodeDecodeError:
            return getattr(self, self._field)
        except ValueError:
            return self.text


class _NoHeaders(Dict[str, str]):
    """All events without headers share it. Unlike a mapping proxy, it can be pickled."""

    def __setitem__(self, name: str, value: str) -> None:
        raise TypeError("the headers of an event cannot be changed")


_NO_HEADERS = _NoHeaders()


class _Event(NamedTuple):
    channel: str
    #: What was published.
    data: bytes
    #: The identity of the node that published it.
    publisher: str
    #: Its number among the events of this publisher on this channel.
    sequence: int
    #: Events that the program missed before this one, because it was too slow or cut off.
    lost: int
    #: Such as ``orders.eu.new``.
    subject: Optional[str] = None
    headers: Mapping[str, str] = _NO_HEADERS


class Event(_Event, _Readable):
    """An event of a channel."""

    __slots__ = ()


class _Entry(NamedTuple):
    key: str
    value: bytes
    #: The revision that wrote the value.
    revision: int


class Entry(_Entry, _Readable):
    """A key of the cluster and what it holds."""

    __slots__ = ()
    _field = "value"


class _Change(NamedTuple):
    kind: Literal["set", "deleted", "expired", "revoked"]
    key: str
    #: What was set, or ``None``.
    value: Optional[bytes]
    revision: int
    #: What the key held before, if :meth:`Cluster.watch` was asked for it.
    previous: Optional[bytes] = None


class Change(_Change, _Readable):
    """A change of a key."""

    __slots__ = ()
    _field = "value"


class Committed(NamedTuple):
    """What a transaction did."""

    #: Whether all conditions held, so that the steps before ``otherwise()`` were done.
    succeeded: bool
    #: For each step: ``None`` for ``set``, whether the key was there for ``delete``, the entry or ``None`` for
    #: ``get``, the sum for ``add``.
    results: List[Any]
    #: The revision after the transaction.
    revision: int


class _Message(NamedTuple):
    id: int
    #: What was enqueued.
    data: bytes
    #: Proves to the queue which delivery the program means.
    receipt: str
    #: How often it was delivered, this time included.
    attempts: int
    #: Messages of a group are delivered in order.
    group: Optional[str]


class Message(_Message, _Readable):
    """A message of a queue, which this program works on."""

    __slots__ = ()


JobStatus = Literal["pending", "scheduled", "waiting", "running", "retrying", "completed", "failed", "cancelled"]


class JobInfo(NamedTuple):
    """How a job is doing. Times are those of :func:`time.time`."""

    id: str
    job_type: str
    status: JobStatus
    priority: Literal["low", "normal", "high", "critical"]
    tags: List[str]
    #: Attempts that have begun.
    attempts: int
    #: The progress of its last attempt, from 0 to 100.
    percent: Optional[int]
    #: What the attempt said about its progress.
    message: Optional[str]
    #: Why its last attempt failed, or why it was cancelled.
    error: Optional[str]
    #: The name of the worker of its last attempt.
    worker: Optional[str]
    created: float
    #: When its last attempt began.
    started: Optional[float]
    finished: Optional[float]


class _LogEvent(NamedTuple):
    #: Its number, from 0 without gaps.
    sequence: int
    #: When it was appended, as :func:`time.time` has it.
    time: float
    data: bytes
    #: Events before this one that the log dropped before they were read.
    lost: int
    #: Such as ``orders.eu.new``.
    subject: Optional[str] = None
    headers: Mapping[str, str] = _NO_HEADERS
    #: A consumer group handles events with the same key in order.
    key: Optional[str] = None


class LogEvent(_LogEvent, _Valued):
    """An event of a log."""

    __slots__ = ()


class _InputEvent(NamedTuple):
    #: Which of the daemon's logs, from 0 in the order of its settings.
    input: int
    #: Its number in this log.
    sequence: int
    data: bytes
    #: When it was appended, in Unix seconds.
    time: float = 0.0
    subject: Optional[str] = None
    headers: Mapping[str, str] = _NO_HEADERS
    key: Optional[str] = None


class InputEvent(_InputEvent, _Valued):
    """An event of a log that a daemon reads."""

    __slots__ = ()


class _BusEvent(NamedTuple):
    data: bytes
    shard: int
    #: Its number in this shard.
    sequence: int
    #: When the bus took it, in seconds since 1970.
    time: float


class BusEvent(_BusEvent, _Readable):
    """An event of a bus."""

    __slots__ = ()


class BusPage(NamedTuple):
    """What a consumer of a bus gets."""

    events: List[BusEvent]
    #: Where the next poll continues. You can store it.
    cursor: str
    has_more: bool
    #: Events that were deleted before you read them.
    missing: int
    #: Why shards could not be read. Their events come later.
    faults: List[str]


class Task(NamedTuple):
    """Something to do."""

    id: int
    title: str
    done: bool
    #: When it was created, as :func:`time.time` has it.
    created: float
    #: When it changed last.
    updated: float


class Memory(NamedTuple):
    """Something that agents remember."""

    id: int
    content: str
    tags: List[str]
    source: str
    pinned: bool
    #: When it was created, as :func:`time.time` has it.
    created: float
    #: When it changed last.
    updated: float


class Blob(NamedTuple):
    """A file or folder that nodes store."""

    #: 64 hex digits that follow from its contents.
    hash: str
    #: Bytes of its files.
    size: int
    is_folder: bool
    #: The names that keep it.
    names: List[str]
    #: Nodes that store it.
    replicas: int


class Member(NamedTuple):
    """A node of the mesh."""

    identity: str
    #: Sessions between this node and it; 0 for this node itself.
    hops: int
    #: Time there in seconds.
    latency: float
    addresses: List[str]


class Offer(NamedTuple):
    """What a node can do."""

    identity: str
    #: ``available``, ``busy``, ``draining`` or ``unhealthy``.
    state: str
    tags: List[str]
    metadata: Dict[str, str]
