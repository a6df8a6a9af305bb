"""Events, calls and shared state for programs on an encrypted mesh.

::

    async with aspen.start() as node:
        await node.publish("sensors/temperature", {"c": 21.5})
        answer = await node.client("greeter").call("hello", {"name": "Ann"})

    async with aspen.Cluster.connect() as kv:
        await kv.set("greeting", "hello")

``aspen.blocking`` has the same classes for programs without asyncio.
"""

from ._aio import (
    Aggregators,
    Blobs,
    Bus,
    Client,
    Cluster,
    Daemons,
    Duplex,
    Job,
    Jobs,
    Lease,
    Log,
    Memories,
    Node,
    Operator,
    Queue,
    Service,
    Stream,
    Tasks,
    Transaction,
    Upload,
    start,
)
from ._async_help import Lock
from ._daemons import Daemon, DropEvent
from ._job_functions import JobContext
from ._serving import caller, describe, takes_stream
from ._sql import Rows
from ._tools import Tool, tool
from ._types import (
    Blob,
    BusEvent,
    BusPage,
    CallFailed,
    CallInterrupted,
    Change,
    Closed,
    Committed,
    Conflict,
    Denied,
    DoNotRetry,
    Entry,
    Error,
    Event,
    InputEvent,
    InternalError,
    Interrupted,
    InvalidArgument,
    JobFailed,
    JobInfo,
    LogEvent,
    Member,
    Memory,
    Message,
    NotFound,
    Offer,
    RunAgain,
    Task,
    TimedOut,
    Unavailable,
)
from ._worker import Worker

__all__ = [
    "Aggregators",
    "Blob",
    "Blobs",
    "Bus",
    "BusEvent",
    "BusPage",
    "CallFailed",
    "CallInterrupted",
    "Change",
    "Client",
    "Closed",
    "Cluster",
    "Committed",
    "Conflict",
    "Daemon",
    "Daemons",
    "DropEvent",
    "Denied",
    "DoNotRetry",
    "Duplex",
    "Entry",
    "Error",
    "Event",
    "InputEvent",
    "InternalError",
    "Interrupted",
    "InvalidArgument",
    "Job",
    "JobContext",
    "JobFailed",
    "JobInfo",
    "Jobs",
    "Lease",
    "Lock",
    "Log",
    "LogEvent",
    "Member",
    "Memories",
    "Memory",
    "Message",
    "Node",
    "NotFound",
    "Offer",
    "Operator",
    "Queue",
    "RunAgain",
    "Rows",
    "Service",
    "Stream",
    "Task",
    "Tasks",
    "TimedOut",
    "Tool",
    "Transaction",
    "Unavailable",
    "Upload",
    "Worker",
    "caller",
    "describe",
    "start",
    "takes_stream",
    "tool",
]
