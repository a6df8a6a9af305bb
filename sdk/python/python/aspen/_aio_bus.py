"""The classes for asyncio.

``_blocking_bus.py`` is made of this file by ``sdk/python/make-blocking``: what is written here works in both.
"""

from __future__ import annotations

import os
from typing import Any, Dict, Iterable, Optional, Union

from . import _native
from ._async_help import Opening, now, opening
from ._json import to_json
from ._types import BusEvent, BusPage


class Bus:
    """Collects events from many producers, and stores them in batches. It needs no mesh.

    Use it as ``async with aspen.Bus.start() as bus``. Queued events are lost unless the bus is closed.
    """

    def __init__(self, native: _native.Object) -> None:
        self._native = native

    @staticmethod
    def start(
        server: Optional[str] = None,
        *,
        name: Optional[str] = None,
        shards: Optional[int] = None,
        when_full: str = "wait",
        max_events: Optional[int] = None,
        max_bytes: Optional[int] = None,
        replicas: Optional[int] = None,
        known: Union[str, os.PathLike[str], None] = None,
    ) -> Opening[Bus]:
        """Starts a bus in memory, or under a ``name`` on a server: ``nats://HOST:PORT`` or ``redis://HOST:PORT``.

        ``when_full`` is ``wait``, ``drop_newest``, ``drop_oldest``, ``fail_producer`` or ``sample:N``. ``max_events``
        and ``max_bytes`` limit what each shard keeps. The file ``known`` remembers what the server has acknowledged.
        """
        limits = {"shards": shards, "max_events": max_events, "max_bytes": max_bytes, "replicas": replicas}
        options = {"server": server, "name": name, "when_full": when_full, "known": known and os.fspath(known)}

        async def begin() -> Bus:
            return Bus(await _native.buses().call("start", to_json({**options, **limits})))

        return opening(begin())

    async def ingest(self, event: Any, *, key: Union[str, bytes, None] = None) -> bool:
        """Returns whether the event is queued. ``str`` and ``bytes`` are stored as they are, other values as JSON."""
        return await self.ingest_many((event,), key=key) == 1

    async def ingest_many(self, events: Iterable[Any], *, key: Union[str, bytes, None] = None) -> int:
        """Returns how many events are queued. Events with one ``key`` keep their order. ``bytes`` are fastest."""
        return await self._native.call("ingest", _native.Payloads.packed(events), key)  # type: ignore[no-any-return]

    async def flush(self, *, timeout: Optional[float] = None) -> Dict[str, Any]:
        """Waits for the queued events, 30 seconds by default. Counts ``acknowledged``, ``lost`` and ``pending``.

        Raises :class:`Unavailable` with the code ``EVENTS_LOST`` if events were lost since the last flush.
        """
        return await self._native.call("flush", timeout)  # type: ignore[no-any-return]

    async def poll(
        self, cursor: Optional[str] = None, *, limit: int = 1000, filter: Optional[Dict[str, Any]] = None
    ) -> BusPage:
        """The oldest stored events behind a cursor. It does not wait for new events.

        A filter is ``{"eq": {"path": "user.id", "value": 7}}``, or joins filters with ``and``, ``or`` and ``not``.
        """
        events, *rest = await self._native.call("poll", cursor, limit, to_json(filter))
        return BusPage([BusEvent(*event) for event in events], *rest)

    def stats(self) -> Dict[str, Any]:
        """The counts ``ingested``, ``dispatched``, ``dropped`` and ``pending``, and the reason of the ``last_loss``."""
        return now(self._native.call("stats"))  # type: ignore[no-any-return]

    def accept_loss(self) -> None:
        """Continues with a server that has lost acknowledged events."""
        now(self._native.call("accept_loss"))

    async def close(self) -> Dict[str, Any]:
        """Stores the queued events, for up to five seconds, and returns :meth:`stats`. Raises as :meth:`flush` does."""
        return await self._native.call("close")  # type: ignore[no-any-return]

    async def __aenter__(self) -> Bus:
        return self

    async def __aexit__(self, *_error: object) -> None:
        await self.close()
