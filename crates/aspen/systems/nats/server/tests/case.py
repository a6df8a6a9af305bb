"""The base of all cases in Python, and a client without a library."""

import asyncio
import json
import socket
import time
import unittest
from contextlib import contextmanager, suppress

import nats
from nats.js.errors import APIError, ServiceUnavailableError
from servers import IS_ASPEN, NUMBERS, WAIT, secure_cluster


async def until(look, wanted=True):
    """Calls `look` until it returns `wanted`. The function may be asynchronous."""
    end = time.monotonic() + WAIT
    while True:
        found = look()
        if asyncio.iscoroutine(found):
            found = await found
        if found == wanted:
            return
        assert time.monotonic() < end, f"got {found!r}, but waited for {wanted!r}"
        await asyncio.sleep(0.05)


async def retry(call, errors=(nats.errors.Error, asyncio.TimeoutError)):
    """Repeats a call until it succeeds."""
    end = time.monotonic() + WAIT
    while True:
        try:
            return await call()
        except errors:
            if time.monotonic() > end:
                raise
        await asyncio.sleep(0.1)


async def flush(client):
    """Waits until the server has handled all commands. The first PING of nats-py can overtake them."""
    await client.flush(WAIT)
    await client.flush(WAIT)


async def take(subscription, count):
    return [await subscription.next_msg(WAIT) for _ in range(count)]


async def fetch(subscription, count):
    """Pulls exactly `count` messages. One pull may return fewer."""
    messages = []
    # A nats-server may not know a consumer yet that was created through another server.
    unknown = () if IS_ASPEN else ServiceUnavailableError
    while len(messages) < count:
        messages += await retry(lambda: subscription.fetch(count - len(messages), timeout=WAIT), unknown)
    return messages


def texts(messages):
    return [message.data.decode() for message in messages]


def sequences(messages):
    return [message.metadata.sequence.stream for message in messages]


def collect(into):
    """A callback that appends its argument to a list."""

    async def callback(item):
        into.append(item)

    return callback


class Case(unittest.IsolatedAsyncioTestCase):
    """Each case has a `name` for its subjects and buckets, and a name for its `stream`.

    `nc` and `js` use the first server. `errors` has the errors that the clients report in the background.
    """

    maxDiff = None

    def setUp(self):
        self.cluster = secure_cluster()
        self.name = f"t{next(NUMBERS):04}"
        self.stream = self.name.upper()
        self.errors = []

    async def asyncSetUp(self):
        asyncio.get_running_loop().set_debug(False)
        self.nc = await self.connect(0)
        self.js = self.nc.jetstream(timeout=WAIT)

    async def connect(self, server, **options):
        """A client of a server, which is a number or a URL."""
        url = self.cluster.urls[server] if isinstance(server, int) else server
        defaults = {
            "tls": self.cluster.tls(),
            "token": self.cluster.token,
            "allow_reconnect": False,
            "connect_timeout": WAIT,
            "error_cb": collect(self.errors),
        }
        client = await nats.connect(url, **defaults | options)
        self.addAsyncCleanup(self.close, client)
        return client

    async def close(self, client):
        # Some cases make the server end the connection.
        with suppress(OSError):
            await client.close()

    async def jetstream(self, server, **options):
        return (await self.connect(server, **options)).jetstream(timeout=WAIT)

    async def settle(self, subscriber, *publishers):
        """Waits until the servers of the publishers know the subscriptions of a client."""
        await flush(subscriber)
        # Aspen promises this after a flush. nats-server forwards subscriptions later, but in order.
        if IS_ASPEN:
            return
        subject = f"settle.{next(NUMBERS)}"
        probe = await subscriber.subscribe(subject, cb=answer_empty)
        for publisher in publishers:
            await retry(lambda: publisher.request(subject, b"", timeout=1))
        await probe.unsubscribe()

    async def add_stream(self, **options):
        """Creates this case's stream, for all subjects below its name."""
        info = await self.js.add_stream(name=self.stream, subjects=[f"{self.name}.>"], **options)
        self.addAsyncCleanup(self.delete_stream, self.stream)
        return info

    async def delete_stream(self, name):
        with suppress(nats.js.errors.NotFoundError):
            await retry(lambda: self.js.delete_stream(name), errors=asyncio.TimeoutError)

    async def fill(self, words):
        """Publishes one message for each word. The word ends the subject, and is also the data."""
        for word in words:
            await self.js.publish(f"{self.name}.{word}", word.encode())

    async def state(self):
        """The number of messages in this case's stream, and its first and last sequence number."""
        state = (await self.js.stream_info(self.stream)).state
        return state.messages, state.first_seq, state.last_seq

    async def pull(self, durable="worker", js=None, **options):
        """Creates a pull consumer, and binds to it."""
        await self.js.add_consumer(self.stream, durable_name=durable, **options)
        return await (js or self.js).pull_subscribe_bind(durable, self.stream)

    async def counts(self, durable="worker"):
        """How many messages a consumer has yet to deliver, and how many wait for an acknowledgement."""
        info = await self.js.consumer_info(self.stream, durable)
        return info.num_pending, info.num_ack_pending

    async def api(self, path, body=None, client=None):
        """Calls the JetStream API without the library's checks."""
        data = b"" if body is None else json.dumps(body).encode()
        return json.loads((await (client or self.nc).request(f"$JS.API.{path}", data, timeout=WAIT)).data)

    @contextmanager
    def fails(self, code, err_code=None):
        """Expects an error of the JetStream API."""
        with self.assertRaises(APIError) as caught:
            yield
        error = caught.exception
        self.assertEqual((error.code, err_code and error.err_code), (code, err_code), error)

    def wire(self, server=0, **fields):
        wire = Wire(self.cluster, server, fields)
        self.addCleanup(wire.close)
        return wire


async def answer_empty(message):
    await message.respond(b"")


class Wire:
    """A blocking connection that has sent CONNECT with these fields."""

    def __init__(self, cluster, server, fields):
        host = cluster.hosts[server]
        plain = socket.create_connection((host, cluster.port), timeout=WAIT)
        with plain.makefile("rb") as lines:
            self.info = json.loads(lines.readline().removeprefix(b"INFO "))
        self.socket = cluster.tls().wrap_socket(plain, server_hostname=host)
        self.lines = self.socket.makefile("rb")
        defaults = {"verbose": False, "protocol": 1, "headers": True, "auth_token": cluster.token}
        self.send(f"CONNECT {json.dumps(defaults | fields)}\r\n")

    def send(self, text):
        self.socket.sendall(text.encode("latin-1"))

    def line(self):
        """The next line other than INFO and PING, or an empty text at the end of the connection."""
        while (line := self.lines.readline()).startswith((b"INFO ", b"PING")):
            pass
        return line.decode().removesuffix("\r\n")

    def exchange(self, text):
        """Sends commands, and returns all lines before the answer to a PING."""
        self.send(text + "PING\r\n")
        lines = []
        while (line := self.line()) != "PONG":
            lines.append(line)
            assert len(lines) < 100, f"no PONG after {lines[:5]}"
        return lines

    def is_closed(self):
        """Whether the server has ended the connection. Reads nothing."""
        try:
            self.send("PONG\r\n")
        except OSError:
            return True
        return False

    def close(self):
        self.lines.close()
        self.socket.close()
