"""The classes for asyncio.

``blocking.py`` is made of this file by ``sdk/python/make-blocking``: what is written here works in both.
"""

from __future__ import annotations

import os
import sys
from typing import (
    Any,
    Callable,
    Dict,
    List,
    Optional,
    Sequence,
    Tuple,
    Type,
    TypeVar,
    Union,
    overload,
)

from . import _native, _running
from ._aio_bus import Bus as Bus
from ._aio_jobs import Job as Job, Jobs as Jobs
from ._aio_logs import Delivery as Delivery, Log as Log
from ._aio_operators import Aggregators as Aggregators, Operator as Operator
from ._aio_streams import Stream as Stream
from ._async_help import Lock, Opening, now, opening, serve
from ._daemons import Daemon, hosting
from ._json import encode, to_json
from ._serving import description_of, handler_of
from ._sql import Rows
from ._tools import Tool, tool_of
from ._tracing import TRACING, Headers, metadata, span
from ._typed import check, convert
from ._types import (
    Blob,
    Change,
    Committed,
    Entry,
    Event,
    InvalidArgument,
    Member,
    Memory,
    Message,
    Offer,
    Seconds,
    Task,
)

_Item = TypeVar("_Item")
_Result = TypeVar("_Result")
_Path = Union[str, "os.PathLike[str]"]


def connect(ticket: Optional[str] = None, *, token: Optional[str] = None) -> Opening[Cluster]:
    """Connects to the cluster of ``ASPEN_LOGIN``, or to the cluster or mesh of the current context.

    Use it as ``async with aspen.connect() as cluster``, or as ``cluster = await aspen.connect()``.

    ``ticket`` is a login or a ticket, and ``token`` replaces its token. Both are texts, or files with them that only
    you can read. ``ASPEN_TICKET``, ``ASPEN_TOKEN`` and ``ASPEN_CONTEXT`` count, as for the command line.
    """
    return opening(_connect(ticket, token))


async def _connect(*terms: Optional[str]) -> Cluster:
    return Cluster(await _native.engine().call("connect", *terms))


def start(
    *,
    identity: Optional[str] = None,
    config_dir: Optional[_Path] = None,
    storage: Optional[_Path] = None,
) -> Opening[Cluster]:
    """Joins the mesh of this machine, or starts one.

    Use it as ``async with aspen.start() as node``, or as ``node = await aspen.start()``.

    With a name in ``identity``, the node has the same identity in each run; only one program at a time can use it.
    ``config_dir`` is the folder with the mesh secret, instead of ``~/.config/net``. With a folder in ``storage``,
    the node stores logs and blobs for the mesh there.
    """
    folders = [None if path is None else os.fspath(path) for path in (config_dir, storage)]
    return opening(_start(identity, *folders))


async def _start(*terms: Optional[str]) -> Cluster:
    return Cluster(await _native.engine().call("start", *terms))


def _texts(given: Sequence[str]) -> List[str]:
    return [given] if isinstance(given, str) else list(given)


class Node:
    """The part of a :class:`Cluster` that a mesh has too: events, calls, logs, files and daemons."""

    def __init__(self, native: _native.Object) -> None:
        self._native = native
        #: The node's identity, as other nodes see it.
        self.identity: str = now(native.call("identity"))

    @property
    def address(self) -> str:
        """Where a node of another machine can join this one: pass it to :meth:`connect` there."""
        return now(self._native.call("address"))  # type: ignore[no-any-return]

    async def connect(self, address: str) -> None:
        """Joins the mesh of a node by its address. Both need the same mesh secret."""
        await self._native.call("connect", address)

    def members(self) -> List[Member]:
        """The nodes of the mesh that this one knows, itself included."""
        return now(self._native.call("members"))  # type: ignore[no-any-return]

    async def publish(self, channel: str, event: Any, *, subject: Optional[str] = None, headers: Headers = None) -> int:
        """Publishes an event, and returns how many subscribers have joined the channel so far.

        ``str`` and ``bytes`` travel as they are, other values as JSON. A new channel keeps its first events for two
        seconds, for subscribers that have yet to hear of it.
        """
        if subject is None and headers is None and TRACING not in sys.modules:
            return await self._native.call("publish", channel, encode(event))  # type: ignore[no-any-return]
        with span("PRODUCER", "publish") as trace:
            terms = (channel, encode(event), metadata(subject, None, headers, trace))
            return await self._native.call("publish", *terms)  # type: ignore[no-any-return]

    async def publish_many(
        self, channel: str, events: Sequence[Any], *, subject: Optional[str] = None, headers: Headers = None
    ) -> int:
        """Publishes several events, faster than one by one."""
        with span("PRODUCER", "publish") as trace:
            terms = (channel, _native.Payloads(events), metadata(subject, None, headers, trace))
            return await self._native.call("publish_many", *terms)  # type: ignore[no-any-return]

    def subscribe(self, channel: str, *, subject: Optional[str] = None, group: Optional[str] = None) -> Stream[Event]:
        """Subscribes to a channel, or to all channels below a name that ends with a slash.

        In the filter ``subject``, ``*`` matches one word, and a final ``>`` matches the rest. Subscribers with the
        same ``group`` and filter share the events.
        """
        return Stream(self._native.call("subscribe", channel, subject, group))

    async def call(
        self,
        method: str,
        request: Any = None,
        *,
        returns: Any = Any,
        timeout: Optional[float] = None,
        idempotent: bool = False,
    ) -> Any:
        """Calls a method by its full name, such as ``payments.charge``. See :meth:`Client.call`."""
        service, _, name = method.rpartition(".")
        if not service:
            raise InvalidArgument(f"{method!r} names no service", "Write SERVICE.METHOD")
        return await self.client(service).call(name, request, returns=returns, timeout=timeout, idempotent=idempotent)

    def client(self, service: str, *, where: Optional[str] = None) -> Client:
        """A client of a service. With ``where``, such as ``gpu.memory_gb >= 40``, only such nodes answer."""
        return Client(self._native, service, where)

    def serve(self, service: str, /, **methods: Callable[..., Any]) -> Service:
        """Serves methods, each with a function of its request.

        A function that yields has many responses. One with the decorator :func:`takes_stream` gets an iterator of
        many requests. Requests and responses are JSON values; if the request has a type, such as a dataclass, the
        function gets it. The methods are served until the node is closed.

        A caller gets the errors of this package that a function raises, such as :class:`CallFailed`. All others
        are an "internal error" for it, and their details go to the log ``aspen``.
        """
        if not methods:
            raise InvalidArgument("a service needs at least one method", "Write serve(service, method=function)")
        handlers = {name: handler_of(f"{service}.{name}", function) for name, function in methods.items()}
        served = [(name, handler.shape, serve(handler)) for name, handler in handlers.items()]
        described = {name: found for name, handler in handlers.items() if (found := description_of(handler))}
        return Service(now(self._native.call("serve", service, served, to_json(described))))

    def serve_tools(self, *functions: Union[Tool, Callable[..., Any]]) -> Service:
        """Offers functions to the AI agents of the mesh. A node offers one set of tools.

        The description is the docstring, and the arguments follow from the type hints. :func:`tool` sets more.
        """
        tools = [tool_of(function) for function in functions]
        offered = [(to_json(tool.parts()), serve(handler_of(tool.name, tool.call))) for tool in tools]
        return Service(now(self._native.call("serve_tools", offered)))

    async def tools(self, provider: Optional[str] = None) -> List[Dict[str, Any]]:
        """The tools of all other nodes.

        With ``openai``, ``anthropic``, ``gemini`` or ``mcp``, each is written as that provider's API takes it.
        """
        return await self._native.call("tools", provider)  # type: ignore[no-any-return]

    async def call_tool(self, name: str, arguments: Optional[Dict[str, Any]] = None) -> Any:
        """Calls a tool by the name that it has in a list of tools, and returns its result."""
        return await self._native.call("call_tool", name, to_json(arguments or {}))

    def follow_tool(self, name: str, arguments: Optional[Dict[str, Any]] = None) -> Stream[Dict[str, Any]]:
        """Calls a tool, and returns what it tells meanwhile: its last event is ``result`` or ``error``."""
        return Stream(self._native.call("follow_tool", name, to_json(arguments or {})))

    def announce(self, *tags: str) -> None:
        """Tells the mesh what this program can do, in place of what it told before: ``gpu``, ``region=eu``."""
        now(self._native.call("announce", tags))

    def find(self, question: Optional[str] = None) -> List[Offer]:
        """The nodes that can do something, such as ``region=eu and gpu``; all nodes without a question."""
        return now(self._native.call("find", question))  # type: ignore[no-any-return]

    def log(self, name: str, *, replicas: Optional[int] = None, keep: Optional[Seconds] = None) -> Log:
        """A log by its name. Its first use creates it: with 3 ``replicas``, and to ``keep`` its events for ever.

        ``keep`` also changes a log that exists.
        """
        return Log(name, now(self._native.call("log", name, replicas, keep)))

    async def logs(self) -> List[str]:
        """The names of all logs."""
        return await self._native.call("logs")  # type: ignore[no-any-return]

    async def remove_log(self, name: str) -> None:
        """Removes a log with all its events."""
        await self._native.call("remove_log", name)

    @property
    def tasks(self) -> Tasks:
        """The tasks that the programs of the mesh share."""
        return Tasks(now(self._native.call("tasks")))

    @property
    def memories(self) -> Memories:
        """What the agents of the mesh remember."""
        return Memories(now(self._native.call("memories")))

    @property
    def blobs(self) -> Blobs:
        """The files and folders that nodes of the mesh store."""
        return Blobs(now(self._native.call("blobs")))

    def host_daemons(self, *, timeout: Optional[float] = None, **kinds: Callable[[], Daemon]) -> Service:
        """Runs daemons of these kinds in this program, each with a class that :class:`Daemon` describes.

        The program of such a daemon is ``native:KIND``, and a token needs ``daemon:KIND``. A method that takes
        longer than ``timeout`` seconds, 30 by default, is a crash.
        """
        hosted = [(name, hosting(name, kind)) for name, kind in kinds.items()]
        return Service(now(self._native.call("host_daemons", hosted, timeout)))

    @property
    def daemons(self) -> Daemons:
        """The daemons of the mesh: programs with a state, which move between nodes."""
        return Daemons(now(self._native.call("daemons")))

    async def aggregators(self, address: str) -> Aggregators:
        """The summaries of subnets, through the aggregator that prints this address with ``--print-bootstrap``."""
        return Aggregators(await self._native.call("aggregators", address))

    async def close(self, *, grace: Optional[float] = None) -> None:
        """Finishes running calls within ``grace`` seconds, 10 by default, delivers events, and disconnects."""
        with _running.Closing():
            await self._native.call("close", grace)


class Service:
    """Functions that a node serves. With ``with``, only as long as the block runs."""

    def __init__(self, native: _native.Object) -> None:
        self._native = native

    def close(self) -> None:
        """Stops serving. Calls under way finish."""
        now(self._native.call("close"))

    def __enter__(self) -> Service:
        return self

    def __exit__(self, *_error: object) -> None:
        self.close()


def _reader(method: str, returns: Any) -> Optional[Callable[[Any], Any]]:
    """How to read responses of a type. Raises :class:`InvalidArgument` if no response has it."""
    check(returns)
    return None if returns is Any else lambda item: convert(item, returns, f"a response of {method}")


class Client:
    """Calls the methods of a service, at any node that serves it. Requests and responses are JSON values."""

    def __init__(self, node: _native.Object, service: str, where: Optional[str]) -> None:
        self._node, self._service, self._where = node, service, where

    @overload
    async def call(
        self, method: str, request: Any = None, *, timeout: Optional[float] = None, idempotent: bool = False
    ) -> Any: ...

    @overload
    async def call(
        self,
        method: str,
        request: Any = None,
        *,
        returns: Type[_Result],
        timeout: Optional[float] = None,
        idempotent: bool = False,
    ) -> _Result: ...

    async def call(
        self,
        method: str,
        request: Any = None,
        *,
        returns: Any = Any,
        timeout: Optional[float] = None,
        idempotent: bool = False,
    ) -> Any:
        """Calls a method, and returns its response: as the type ``returns``, such as a dataclass, if you name one.

        Raises :class:`TimedOut` after ``timeout`` seconds, 30 unless you say otherwise. If the server dies, an
        ``idempotent`` call runs again at another server, and other calls raise :class:`CallInterrupted`.
        """
        read = _reader(method, returns)
        options = (timeout, self._where, idempotent)
        with span("CLIENT", f"{self._service}.{method}") as trace:
            headers = list(trace.items())
            response = await self._node.call("call", self._service, method, to_json(request), *options, headers)
        return response if read is None else read(response)

    @overload
    def stream(self, method: str, request: Any = None) -> Stream[Any]: ...

    @overload
    def stream(self, method: str, request: Any = None, *, returns: Type[_Result]) -> Stream[_Result]: ...

    def stream(self, method: str, request: Any = None, *, returns: Any = Any) -> Stream[Any]:
        """Calls a method with many responses, each of the type ``returns`` if you name one."""
        read = _reader(method, returns)
        return Stream(self._node.call("call_stream", self._service, method, to_json(request), self._where), read=read)

    async def upload(self, method: str) -> Upload:
        """Calls a method with many requests and one response."""
        return Upload(await self._node.call("upload", self._service, method, self._where))

    @overload
    async def duplex(self, method: str) -> Duplex[Any]: ...

    @overload
    async def duplex(self, method: str, *, returns: Type[_Result]) -> Duplex[_Result]: ...

    async def duplex(self, method: str, *, returns: Any = Any) -> Duplex[Any]:
        """Calls a method with many requests and many responses, each of the type ``returns`` if you name one."""
        sender, responses = await self._node.call("duplex", self._service, method, self._where)
        return Duplex(sender, responses, read=_reader(method, returns))


class Upload:
    """A call with many requests. With ``async with``, it is cancelled if the block fails."""

    def __init__(self, native: _native.Object) -> None:
        self._native = native

    async def send(self, request: Any) -> None:
        """Sends a request, as soon as the server has space for it."""
        await self._native.call("send", to_json(request))

    @overload
    async def finish(self) -> Any: ...

    @overload
    async def finish(self, *, returns: Type[_Result]) -> _Result: ...

    async def finish(self, *, returns: Any = Any) -> Any:
        """Ends the requests, and returns the response: as the type ``returns`` if you name one."""
        return convert(await self._native.call("finish"), returns, "the response")

    async def cancel(self) -> None:
        """Gives the call up. Without effect once it is finished."""
        await self._native.call("cancel")

    async def __aenter__(self) -> Upload:
        return self

    async def __aexit__(self, *_error: object) -> None:
        await self.cancel()


class Duplex(Stream[_Item]):
    """A call with many requests and many responses. The responses are its items."""

    def __init__(
        self, sender: _native.Object, responses: Any, *, read: Optional[Callable[[Any], _Item]] = None
    ) -> None:
        super().__init__(responses, read=read)
        self._sender = sender

    async def send(self, request: Any) -> None:
        """Sends a request, as soon as the server has space for it."""
        await self._sender.call("send", to_json(request))

    async def finish(self) -> None:
        """Ends the requests. Responses may follow."""
        await self._sender.call("finish")


class Tasks:
    """Tasks that the programs of the mesh share. Each reads all that any of them wrote before."""

    def __init__(self, native: _native.Object) -> None:
        self._native = native

    async def create(self, title: str) -> int:
        """Creates a task, and returns its number."""
        return await self._native.call("create", title)  # type: ignore[no-any-return]

    async def rename(self, id: int, title: str) -> None:
        """Changes the title."""
        await self._native.call("rename", id, title)

    async def complete(self, id: int) -> None:
        """Marks a task as done."""
        await self._native.call("complete", id)

    async def delete(self, id: int) -> None:
        """Deletes a task."""
        await self._native.call("delete", id)

    async def get(self, id: int) -> Optional[Task]:
        """A task, or ``None``."""
        return await self._native.call("get", id)  # type: ignore[no-any-return]

    async def find(
        self,
        title: Optional[str] = None,
        *,
        done: Optional[bool] = None,
        order_by: Optional[str] = None,
        offset: Optional[int] = None,
        limit: Optional[int] = None,
    ) -> List[Task]:
        """Tasks with a text in their title, that are done or not, by ``created``, ``newest`` or ``updated``."""
        return await self._native.call("find", title, done, order_by, offset, limit)  # type: ignore[no-any-return]

    def changes(self) -> Stream[int]:
        """An item each time that tasks have changed."""
        return Stream(self._native.call("changes"))


class Memories:
    """What the agents of the mesh remember. Each reads all that any of them wrote before."""

    def __init__(self, native: _native.Object) -> None:
        self._native = native

    async def create(self, content: str, *, tags: Sequence[str] = (), source: str = "") -> int:
        """Stores a memory, and returns its number."""
        return await self._native.call("create", content, tags, source)  # type: ignore[no-any-return]

    async def retag(self, id: int, tags: Sequence[str]) -> None:
        """Replaces the tags."""
        await self._native.call("retag", id, tags)

    async def pin(self, id: int) -> None:
        """Pins a memory."""
        await self._native.call("pin", id)

    async def unpin(self, id: int) -> None:
        """Unpins a memory."""
        await self._native.call("unpin", id)

    async def delete(self, id: int) -> None:
        """Deletes a memory."""
        await self._native.call("delete", id)

    async def get(self, id: int) -> Optional[Memory]:
        """A memory, or ``None``."""
        return await self._native.call("get", id)  # type: ignore[no-any-return]

    async def find(
        self,
        text: Optional[str] = None,
        *,
        all_tags: Sequence[str] = (),
        any_tag: Sequence[str] = (),
        pinned: Optional[bool] = None,
        order_by: Optional[str] = None,
        offset: Optional[int] = None,
        limit: Optional[int] = None,
    ) -> List[Memory]:
        """Memories with a text and with tags, by ``created``, ``newest`` or ``updated``."""
        terms = (text, all_tags, any_tag, pinned, order_by, offset, limit)
        return await self._native.call("find", *terms)  # type: ignore[no-any-return]

    def changes(self) -> Stream[int]:
        """An item each time that memories have changed."""
        return Stream(self._native.call("changes"))


class Blobs:
    """Files and folders that nodes of the mesh store, by the hashes of their contents.

    Each is kept under a name, and removed some time after its last name is released.
    """

    def __init__(self, native: _native.Object) -> None:
        self._native = native

    async def put(self, name: str, data: Union[str, bytes], *, replicas: Optional[int] = None) -> str:
        """Stores bytes, and returns their hash."""
        return await self._native.call("put", name, data, replicas)  # type: ignore[no-any-return]

    async def put_file(self, name: str, path: _Path, *, replicas: Optional[int] = None) -> str:
        """Stores a file, and returns its hash."""
        return await self._native.call("put_file", name, os.fspath(path), replicas)  # type: ignore[no-any-return]

    async def put_folder(self, name: str, path: _Path, *, replicas: Optional[int] = None) -> str:
        """Stores a folder with all that is in it, and returns its hash."""
        return await self._native.call("put_folder", name, os.fspath(path), replicas)  # type: ignore[no-any-return]

    async def get(self, hash: str) -> bytes:
        """The bytes of a file."""
        return await self._native.call("get", hash)  # type: ignore[no-any-return]

    async def get_file(self, hash: str, path: _Path) -> int:
        """Writes a file to a new place, and returns its bytes. Continues where a call before was cut off."""
        return await self._native.call("get_file", hash, os.fspath(path))  # type: ignore[no-any-return]

    async def get_folder(self, hash: str, path: _Path) -> int:
        """Writes a folder to a new place, and returns the number of its files."""
        return await self._native.call("get_folder", hash, os.fspath(path))  # type: ignore[no-any-return]

    async def info(self, hash: str) -> Optional[Blob]:
        """What nodes say of a file or folder, or ``None``."""
        return await self._native.call("info", hash)  # type: ignore[no-any-return]

    async def list(self) -> List[Blob]:
        """All files and folders."""
        return await self._native.call("list")  # type: ignore[no-any-return]

    async def release(self, hash: str, name: Optional[str] = None) -> None:
        """Releases a name of a file or folder, or all its names."""
        await self._native.call("release", hash, name)


class Daemons:
    """The daemons of the mesh. They run on nodes that can run them, and continue elsewhere if their node fails."""

    def __init__(self, native: _native.Object) -> None:
        self._native = native

    async def run(
        self,
        name: str,
        program: str,
        *,
        inputs: Sequence[str],
        output: Optional[str] = None,
        requires: Optional[str] = None,
        replicas: Optional[int] = None,
        standbys: Optional[int] = None,
        key: Optional[str] = None,
    ) -> None:
        """Creates a daemon that reads the logs ``inputs`` and writes to the log ``output``. If there is one with the
        same settings, it continues.

        ``program`` is ``native:KIND`` for a kind that programs host, or the hash of a blob with a WebAssembly module.
        ``requires`` says what its node must have, as a question for :meth:`Node.find`. ``replicas`` share the events;
        events with equal values in the JSON field ``key`` go to the same replica. ``standbys`` keep the state ready.
        """
        await self._native.call("run", name, program, inputs, output, requires, replicas, standbys, key)

    async def fork(self, parent: str, name: str, *, program: Optional[str] = None, output: Optional[str] = None) -> None:
        """Starts a new daemon with the present state and the inputs of ``parent``."""
        await self._native.call("fork", parent, name, program, output)

    async def lineage(self, name: str) -> List[Dict[str, Any]]:
        """The ancestors of a fork, its parent first. An ancestor whose proof fails has a ``fault``."""
        return await self._native.call("lineage", name)  # type: ignore[no-any-return]

    async def why(self, name: str) -> Dict[str, Any]:
        """The ``reason`` why a daemon runs where it does, and the scores of the ``nodes``."""
        return await self._native.call("why", name)  # type: ignore[no-any-return]

    async def scale(self, name: str, replicas: int, *, standbys: Optional[int] = None) -> None:
        """Begins to change the number of replicas."""
        await self._native.call("scale", name, replicas, standbys)

    async def skip(self, name: str, event: int) -> None:
        """Leaves out the event that :meth:`show` has as ``crashes_at``."""
        await self._native.call("skip", name, event)

    async def rewind(self, name: str, *, to: Union[int, List[int]]) -> None:
        """Discards the state, and handles the events from ``to`` on again. A list has a number for each input."""
        await self._native.call("rewind", name, [to] if isinstance(to, int) else to)

    async def unpin(self, name: str) -> None:
        """Lets the mesh choose the node of a daemon again, after :meth:`move`."""
        await self._native.call("unpin", name)

    async def start(self, name: str) -> None:
        """Starts a daemon that was stopped, where it left off."""
        await self._native.call("start", name)

    async def stop(self, name: str) -> None:
        """Stops a daemon. Its state stays."""
        await self._native.call("stop", name)

    async def update(self, name: str, program: str) -> None:
        """Has another program continue with the state of a daemon."""
        await self._native.call("update", name, program)

    async def move(self, name: str, identity: str) -> None:
        """Moves a daemon to the node with an identity."""
        await self._native.call("move_to", name, identity)

    async def remove(self, name: str) -> None:
        """Removes a daemon with its state."""
        await self._native.call("remove", name)

    async def show(self, name: str) -> Dict[str, Any]:
        """How a daemon is: its host, its phase, how far it has read, and its ``lag`` if that is known."""
        return await self._native.call("show", name)  # type: ignore[no-any-return]

    async def list(self) -> List[Dict[str, Any]]:
        """All daemons, each as :meth:`show` has it."""
        return await self._native.call("list")  # type: ignore[no-any-return]


class Cluster(Node):
    """Everything that a program can use: the methods of :class:`Node`, and keys, locks, queues, jobs and secrets.

    :func:`connect` and :func:`start` return it. In a mesh, a method that needs a cluster raises :class:`Unavailable`.
    In values, ``str`` and ``bytes`` are stored as they are, others as JSON.
    """

    async def get(self, key: str, *, revision: Optional[int] = None) -> Optional[Entry]:
        """The value of a key, or ``None``: the newest one, or the one at a revision."""
        return await self._native.call("get", key, revision)  # type: ignore[no-any-return]

    async def set(
        self, key: str, value: Any, *, ttl: Optional[float] = None, lease: Optional[Lease] = None
    ) -> int:
        """Sets a key, and returns the revision of the write.

        With ``ttl``, the key ends after so many seconds; with ``lease``, together with the lease.
        """
        lease_id = None if lease is None else lease.id
        return await self._native.call("set", key, encode(value), ttl, lease_id)  # type: ignore[no-any-return]

    async def delete(self, key: str) -> bool:
        """Deletes a key, and returns whether it was there."""
        return await self._native.call("delete", key)  # type: ignore[no-any-return]

    async def compare_and_swap(self, key: str, expected: Any, value: Any) -> bool:
        """Sets a key if it holds the expected value, and returns whether it did.

        ``None`` expects that the key is absent.
        """
        expected = None if expected is None else encode(expected)
        return await self._native.call("compare_and_swap", key, expected, encode(value))  # type: ignore[no-any-return]

    def scan(self, prefix: str = "") -> Stream[Entry]:
        """The entries whose keys have a prefix, in order."""
        return Stream(self._native.call("scan", prefix))

    def watch(self, prefix: str = "", *, since: Optional[int] = None, previous: bool = False) -> Stream[Change]:
        """The changes of keys that have a prefix, as they happen.

        With ``since``, begins at that revision. Without it, begins with ``async with``, or soon after this call.
        With ``previous``, changes say what the keys held before.
        """
        return Stream(self._native.call("watch", prefix, since, previous))

    def transaction(self) -> Transaction:
        """Several reads and writes as one step."""
        return Transaction(self._native)

    def lock(self, name: Union[str, int], *, ttl: float = 15.0, timeout: Optional[float] = None) -> Lock:
        """A lock for ``async with``.

        Raises :class:`TimedOut` if another program still holds it after ``timeout`` seconds. If this program dies,
        others get the lock after ``ttl`` seconds.
        """
        return Lock(self._native, str(name) if isinstance(name, int) else name, ttl, timeout)

    async def lease(self, ttl: float) -> Lease:
        """A lease, for keys that end with this program: ``ttl`` seconds after it, if it dies."""
        native = await self._native.call("lease", float(ttl))
        return Lease(native, await native.call("id"))

    def queue(self, name: str) -> Queue:
        """A queue of work, which exists as soon as it has a message."""
        return Queue(now(self._native.call("queue", name)))

    @property
    def jobs(self) -> Jobs:
        """The jobs of the cluster: submit them, wait for their results, and list them."""
        return Jobs(now(self._native.call("jobs")))

    async def secret(self, path: str, *, mount: Optional[str] = None) -> Dict[str, Any]:
        """The fields of a secret. The token needs a policy that allows it."""
        return await self._native.call("secret", path, mount)  # type: ignore[no-any-return]

    async def set_secret(self, path: str, fields: Dict[str, Any], *, mount: Optional[str] = None) -> int:
        """Writes a new version of a secret, and returns its number."""
        return await self._native.call("set_secret", path, to_json(fields), mount)  # type: ignore[no-any-return]

    async def user_token(self, user: str, capabilities: Sequence[str] = (), *, ttl: Optional[float] = None) -> str:
        """A token for a user of this program, with ``capabilities`` and the user's grants.

        It lasts ``ttl`` seconds, by default and at most an hour, and ends with this program's token.
        """
        return await self._native.call("user_token", user, _texts(capabilities), ttl)  # type: ignore[no-any-return]

    async def grant(self, user: str, capabilities: Sequence[str]) -> None:
        """Gives a user rights to documents or channels, such as ``doc-read:notes/plan``. Open connections follow."""
        await self._native.call("grant", user, _texts(capabilities))

    async def revoke(self, user: str, capabilities: Sequence[str]) -> None:
        """Removes a user's grants for these documents or channels, whichever role they give."""
        await self._native.call("revoke", user, _texts(capabilities))

    async def grants(self, user: str) -> List[str]:
        """The grants of a user, the oldest first."""
        return await self._native.call("grants", user)  # type: ignore[no-any-return]

    async def sql(self, query: str, *parameters: Any, partial: bool = False, timeout: Optional[float] = None) -> Rows:
        """Runs one query. ``parameters`` are the values of ``$1``, ``$2`` and so on.

        With ``partial``, logs that cannot be read do not fail it, and :attr:`Rows.missing` names them.
        """
        return Rows(await self._native.call("sql", query, to_json(list(parameters)), partial, timeout))

    def operator(self, key: Optional[_Path] = None, *, program: Optional[_Path] = None) -> Operator:
        """The commands of operators, signed with a key file or, in a mesh, by an identity.

        ``program`` is ``aspen``, if ``PATH`` lacks it.
        """
        return Operator(now(self._native.call("operator", key and os.fspath(key), program and os.fspath(program))))

    async def __aenter__(self) -> Cluster:
        return self

    async def __aexit__(self, *_error: object) -> None:
        await self.close()


class Transaction:
    """Reads and writes that happen together, or not at all.

    Steps are done if all conditions hold, those behind :meth:`otherwise` if not::

        done = await kv.transaction().if_value("stock", "3").set("stock", "2").otherwise().get("stock").commit()
    """

    def __init__(self, native: _native.Object) -> None:
        self._native = native
        self._conditions: List[Tuple[Any, ...]] = []
        self._then: List[Tuple[Any, ...]] = []
        self._otherwise: List[Tuple[Any, ...]] = []
        self._steps = self._then

    def if_value(self, key: str, value: Any) -> Transaction:
        """A condition: the key holds this value."""
        self._conditions.append((key, "value", "==", encode(value)))
        return self

    def if_revision(self, key: str, revision: int) -> Transaction:
        """A condition: the key was last written at this revision; 0 if it is absent."""
        self._conditions.append((key, "revision", "==", revision))
        return self

    def if_exists(self, key: str, exists: bool = True) -> Transaction:
        """A condition: the key is there, or is not."""
        self._conditions.append((key, "exists", "==", exists))
        return self

    def set(self, key: str, value: Any) -> Transaction:
        """A step: set a key."""
        self._steps.append(("set", key, encode(value)))
        return self

    def delete(self, key: str) -> Transaction:
        """A step: delete a key."""
        self._steps.append(("delete", key))
        return self

    def get(self, key: str) -> Transaction:
        """A step: read a key."""
        self._steps.append(("get", key))
        return self

    def add(self, key: str, number: int) -> Transaction:
        """A step: add to a decimal number. An absent key is 0."""
        self._steps.append(("add", key, number))
        return self

    def otherwise(self) -> Transaction:
        """The steps that follow are done if a condition does not hold."""
        self._steps = self._otherwise
        return self

    async def commit(self) -> Committed:
        """Does it."""
        steps = (self._conditions, self._then, self._otherwise)
        return await self._native.call("transact", *steps)  # type: ignore[no-any-return]


class Lease:
    """A lease that this program keeps. With ``async with``, it ends with the block, and its keys with it."""

    def __init__(self, native: _native.Object, id: str) -> None:
        self._native, self.id = native, id

    async def lost(self) -> None:
        """Waits until the lease is lost, and then raises :class:`Conflict`."""
        await self._native.call("lost")

    async def revoke(self) -> None:
        """Ends the lease, and deletes its keys."""
        await self._native.call("revoke")

    async def __aenter__(self) -> Lease:
        return self

    async def __aexit__(self, *_error: object) -> None:
        await self.revoke()


class Queue:
    """A queue of work. ``async for message in queue`` takes one message after the other: see :meth:`messages`."""

    def __init__(self, native: _native.Object) -> None:
        self._native = native

    async def enqueue(
        self,
        data: Any,
        *,
        delay: Optional[float] = None,
        group: Optional[str] = None,
        deduplication_id: Optional[str] = None,
    ) -> int:
        """Adds a message, and returns its number.

        Messages of a ``group`` are delivered in order, one at a time. A second message with the same
        ``deduplication_id`` is ignored for five minutes.
        """
        terms = (encode(data), delay, group, deduplication_id)
        return await self._native.call("enqueue", *terms)  # type: ignore[no-any-return]

    def messages(self, *, visibility: Optional[float] = None) -> Stream[Message]:
        """Takes one message after the other. Work on several at once with several loops.

        The program keeps a message until it acknowledges it, gives it back, or asks for the next one, however long
        that takes. If the program dies, others get the message after ``visibility`` seconds, 30 unless you say
        otherwise. Work inside the loop: after ``break``, nothing keeps the message, and others get it too.
        """
        return Stream(self._native.call("messages", visibility), most=1)

    async def dequeue(
        self, *, timeout: Optional[float] = None, visibility: Optional[float] = None
    ) -> Optional[Message]:
        """Waits for the next message. Returns ``None`` if none came within ``timeout`` seconds.

        Others get it after ``visibility`` seconds unless it is acknowledged by then: :meth:`extend` gives you more
        time. :meth:`messages` does so by itself.
        """
        messages = await self._native.call("dequeue", 1, timeout, visibility)
        return messages[0] if messages else None

    async def acknowledge(self, message: Message) -> None:
        """Removes a message that is done."""
        await self._native.call("acknowledge", message.receipt)

    async def retry(
        self, message: Message, *, delay: Optional[float] = None, reason: Optional[str] = None
    ) -> None:
        """Gives a message back, to be delivered again."""
        await self._native.call("retry", message.receipt, delay, reason)

    async def reject(self, message: Message, *, reason: Optional[str] = None) -> None:
        """Moves a message to the dead letters."""
        await self._native.call("reject", message.receipt, reason)

    async def extend(self, message: Message, time: float) -> None:
        """Keeps a message for so many seconds from now on."""
        await self._native.call("extend", message.receipt, time)

    async def status(self) -> Dict[str, int]:
        """How many messages are ``ready``, ``delayed``, ``in_flight`` and ``dead``."""
        return await self._native.call("status")  # type: ignore[no-any-return]

    def __aiter__(self) -> Stream[Message]:
        return self.messages()
