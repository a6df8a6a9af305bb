"""The classes for asyncio.

``_blocking_logs.py`` is made of this file by ``sdk/python/make-blocking``: what is written here works in both.
"""

from __future__ import annotations

import datetime
import re
import uuid
from typing import Any, Dict, List, Optional, Sequence, Tuple, Union

from . import _native, _running
from ._aio_streams import Stream
from ._async_help import keep, now
from ._json import encode
from ._serving import log
from ._tracing import Headers, LoopSpan, metadata, span
from ._types import LogEvent, Seconds

_Id = Union[str, int, uuid.UUID, None]
#: A sequence number, or a time.
_Since = Union[int, datetime.datetime, None]
_JSON_SCALAR = re.compile(r'\s*(-?\d[\d.eE+-]*|true|false|null|NaN|-?Infinity|".*")\s*')


def _text(id: _Id) -> Any:
    return str(id) if isinstance(id, (int, uuid.UUID)) else id


def _typed(events: Sequence[Any], headers: Headers) -> Headers:
    """Marks text such as ``"42"``, which ``value`` would otherwise read as a number."""
    is_text = isinstance(events, (list, tuple)) and all(isinstance(event, str) for event in events)
    if is_text and any(map(_JSON_SCALAR.fullmatch, events)):
        return {"Content-Type": "text/plain", **(headers or {})}
    return headers


def _position(since: _Since, last: Optional[int]) -> Tuple[Any, ...]:
    return (None, last, since.timestamp()) if isinstance(since, datetime.datetime) else (since, last, None)


class Log:
    """A log: events that nodes keep on disk, and that programs follow or consume."""

    def __init__(self, name: str, native: _native.Object) -> None:
        self.name, self._native = name, native

    async def append(
        self, event: Any, *, id: _Id = None, subject: Optional[str] = None, key: _Id = None, headers: Headers = None
    ) -> int:
        """Appends an event, and returns its number once most replicas have stored it.

        A repeat with the ``id`` of a recent append stores nothing, and returns the same number. Readers filter by
        ``subject``, such as ``orders.eu.new``. A group handles events with the same ``key`` one at a time, in order.
        """
        with span("PRODUCER", f"append {self.name}") as trace:
            terms = (metadata(subject, _text(key), _typed([event], headers), trace), _text(id))
            return await self._native.call("append", encode(event), *terms)  # type: ignore[no-any-return]

    async def append_many(
        self,
        events: Sequence[Any],
        *,
        id: _Id = None,
        subject: Optional[str] = None,
        key: _Id = None,
        headers: Headers = None,
    ) -> int:
        """Appends several events, all or none, and returns the number of the first."""
        with span("PRODUCER", f"append {self.name}") as trace:
            terms = (_native.Payloads(events), metadata(subject, _text(key), _typed(events, headers), trace), _text(id))
            return await self._native.call("append_many", *terms)  # type: ignore[no-any-return]

    def read(
        self, *, since: _Since = None, last: Optional[int] = None, subject: Optional[str] = None
    ) -> Stream[LogEvent]:
        """The events that are there now: ``since`` a number or a time, the ``last`` ones, or all.

        In the filter ``subject``, ``*`` matches one word, and a final ``>`` matches the rest.
        """
        return Stream(self._native.call("read", *_position(since, last), subject), read=self._checked)

    def tail(
        self, *, since: _Since = None, last: Optional[int] = None, subject: Optional[str] = None
    ) -> Stream[LogEvent]:
        """The events that are there, then each new one, also through outages. ``last=0`` begins with the next event."""
        return Stream(self._native.call("tail", *_position(since, last), subject), read=self._checked)

    def _checked(self, event: LogEvent) -> LogEvent:
        if event.lost:
            log.warning("the log %s has dropped %d events before they were read", self.name, event.lost)
        return event

    def consume(
        self,
        group: str,
        *,
        subject: Optional[str] = None,
        since: _Since = None,
        last: Optional[int] = None,
        ack_timeout: Optional[Seconds] = None,
        max_attempts: Optional[int] = None,
        backoff: Optional[Seconds] = None,
        max_backoff: Optional[Seconds] = None,
    ) -> Stream[Delivery]:
        """Shares the events with the other consumers of a group, which remembers what is done. Waits through outages.

        A new group begins at ``since`` or ``last``, or else at the oldest event. A message has failed if you do not
        acknowledge it within ``ack_timeout`` seconds (30). It comes again after ``backoff`` seconds (1), which double
        up to ``max_backoff`` (60). After ``max_attempts`` (10; 0 for no limit) it is a dead letter.
        """
        terms = (*_position(since, last), subject, ack_timeout, max_attempts, backoff, max_backoff)
        return _Consumer(self, self._native.call("consume", group, *terms))

    async def consumers(self) -> List[Dict[str, Any]]:
        """For each ``group``: its ``position``, ``lag``, ``in_flight``, ``retrying`` and ``dead_letters``."""
        return await self._native.call("consumers")  # type: ignore[no-any-return]

    async def reset_group(self, group: str, to: Union[int, datetime.datetime]) -> int:
        """Has a group continue at a number or a time, and returns the number."""
        since, _, time = _position(to, None)
        return await self._native.call("reset_group", group, since, time)  # type: ignore[no-any-return]

    async def remove_group(self, group: str) -> None:
        """Removes a group with its position and its dead letters."""
        await self._native.call("remove_group", group)

    async def dead_letters(self, group: str) -> List[Dict[str, Any]]:
        """The ``sequence``, ``attempts`` and ``reason`` of each event that a group has given up."""
        return await self._native.call("dead_letters", group)  # type: ignore[no-any-return]

    async def retry_dead_letters(self, group: str, sequence: Optional[int] = None) -> int:
        """Delivers one dead letter again, or all. Returns how many."""
        return await self._native.call("retry_dead_letters", group, sequence)  # type: ignore[no-any-return]

    async def end(self) -> int:
        """The number of the next event."""
        return await self._native.call("end")  # type: ignore[no-any-return]

    async def trim(self, before: int) -> int:
        """Drops old events, and returns the number of the first that is left."""
        return await self._native.call("trim", before)  # type: ignore[no-any-return]


class Delivery(LogEvent):
    """A message of a consumer group.

    ``async with message`` acknowledges it at the end of the block. An exception there is logged and causes a retry,
    and the loop continues.
    """

    #: The number of this delivery, from 1.
    attempt: int
    _consumer: _native.Object
    _batch: int
    _span: LoopSpan
    _is_settled = False

    def _settled(self, error: Optional[str] = None) -> Tuple[int, int]:
        self._is_settled = True
        self._span.end(error)
        return self.sequence, self._batch

    async def ack(self, *, wait: bool = True) -> None:
        """Says that the event is done, and waits until that is stored.

        ``wait=False`` is much faster. If the program is killed, its last events then come again.
        """
        await self._consumer.call("ack", *self._settled(), wait)

    async def retry(self, *, delay: Optional[Seconds] = None, reason: str = "") -> None:
        """Says that this attempt has failed. ``delay`` replaces the group's backoff."""
        await self._consumer.call("retry", *self._settled(reason), delay, reason)

    async def reject(self, reason: str = "") -> None:
        """Makes the event a dead letter at once."""
        await self._consumer.call("reject", *self._settled(reason), reason)

    async def extend(self) -> bool:
        """Starts the ``ack_timeout`` again. Returns false if it is over already."""
        return now(self._consumer.call("extend", self.sequence, self._batch))  # type: ignore[no-any-return]

    async def __aenter__(self) -> Delivery:
        return self

    async def __aexit__(self, kind: Any, error: Optional[BaseException], trace: Any) -> bool:
        if self._is_settled:
            return False
        if error is None:
            await self.ack()
        elif isinstance(error, Exception):
            log.error("event %d failed in attempt %d", self.sequence, self.attempt, exc_info=error)
            await self.retry(reason=f"{kind.__name__}: {error}".encode(errors="backslashreplace").decode())
        return isinstance(error, Exception)


class _Consumer(Stream[Any]):
    """The messages of one member of a group."""

    def __init__(self, source: Log, starting: Any) -> None:
        super().__init__(starting, most=1)
        self._log = source
        self._span: Optional[LoopSpan] = None
        self._is_busy = False
        self._is_stopping = False
        _running.tasks.add(self)

    def stop(self) -> None:
        """Ends the loop after the present message."""
        self._is_stopping = True

    async def __anext__(self) -> Delivery:
        if self._span:
            self._span.leave()
        self._is_busy = False
        if self._is_stopping:
            await self.close()
        event, attempt, batch = await super().__anext__()
        self._is_busy = True
        message = Delivery(*self._log._checked(event))
        message.attempt, message._batch, message._consumer = attempt, batch, await keep(self._starting)
        message._span = self._span = LoopSpan(f"process {self._log.name}", event.headers)
        return message

    def __del__(self) -> None:
        # After ``break``, this runs in the task of the loop.
        if self._span:
            self._span.leave()
        super().__del__()
