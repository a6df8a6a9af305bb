"""The classes for asyncio.

``_blocking_streams.py`` is made of this file by ``sdk/python/make-blocking``: what is written here works in both.
"""

from __future__ import annotations

from collections import deque
from typing import Any, AsyncIterator, Callable, Deque, Generic, Optional, TypeVar

from ._async_help import forget, keep

_Item = TypeVar("_Item")
#: Items that a stream gets at once.
_MOST = 1024


class Stream(AsyncIterator[_Item], Generic[_Item]):
    """Items for ``async for``, as they come.

    A stream starts when it is made. ``async with`` waits until it has started, and closes it at the end. A reader
    that is cancelled loses no item.
    """

    def __init__(
        self, starting: Any, *, read: Optional[Callable[[Any], _Item]] = None, most: int = _MOST
    ) -> None:
        self._starting, self._read, self._most = starting, read, most
        self._items: Deque[Any] = deque()
        self._fetching: Any = None
        self._is_over = False

    def __aiter__(self) -> Stream[_Item]:
        return self

    async def __anext__(self) -> _Item:
        while not self._items:
            if self._is_over:
                raise StopAsyncIteration
            if self._fetching is None:
                source = await keep(self._starting)
                if self._fetching is None:
                    self._fetching = source.call("next", self._most)
            fetching = self._fetching
            # A reader that is cancelled here leaves the items to the next one.
            try:
                items = await keep(fetching)
            except Exception:
                self._fetching, self._is_over = None, True
                raise
            if self._fetching is fetching:
                self._fetching = None
                self._items.extend(items)
                self._is_over = not items
        item: _Item = self._items.popleft()
        return item if self._read is None else self._read(item)

    async def close(self) -> None:
        """Ends the stream, and with it each ``async for`` over it."""
        self._is_over = True
        self._items.clear()
        source = await keep(self._starting)
        await source.call("close")

    async def __aenter__(self) -> Stream[_Item]:
        await keep(self._starting)
        return self

    async def __aexit__(self, *_error: object) -> None:
        await self.close()

    def __del__(self) -> None:
        forget(self._fetching)
