"""The classes of aspen for programs without asyncio.

Made of ``_aio_streams.py`` by ``sdk/python/make-blocking``: change that file.
"""

from __future__ import annotations

from collections import deque
from typing import Any, Iterator, Callable, Deque, Generic, Optional, TypeVar

from ._blocking_help import forget, keep

_Item = TypeVar("_Item")
#: Items that a stream gets at once.
_MOST = 1024


class Stream(Iterator[_Item], Generic[_Item]):
    """Items for ``for``, as they come.

    A stream starts when it is made. ``with`` waits until it has started, and closes it at the end. 
    """

    def __init__(
        self, starting: Any, *, read: Optional[Callable[[Any], _Item]] = None, most: int = _MOST
    ) -> None:
        self._starting, self._read, self._most = starting, read, most
        self._items: Deque[Any] = deque()
        self._fetching: Any = None
        self._is_over = False

    def __iter__(self) -> Stream[_Item]:
        return self

    def __next__(self) -> _Item:
        while not self._items:
            if self._is_over:
                raise StopIteration
            if self._fetching is None:
                source = keep(self._starting)
                if self._fetching is None:
                    self._fetching = source.call_blocking("next", self._most)
            fetching = self._fetching
            # A reader that is cancelled here leaves the items to the next one.
            try:
                items = keep(fetching)
            except Exception:
                self._fetching, self._is_over = None, True
                raise
            if self._fetching is fetching:
                self._fetching = None
                self._items.extend(items)
                self._is_over = not items
        item: _Item = self._items.popleft()
        return item if self._read is None else self._read(item)

    def close(self) -> None:
        """Ends the stream, and with it each ``for`` over it."""
        self._is_over = True
        self._items.clear()
        source = keep(self._starting)
        source.call_blocking("close")

    def __enter__(self) -> Stream[_Item]:
        keep(self._starting)
        return self

    def __exit__(self, *_error: object) -> None:
        self.close()

    def __del__(self) -> None:
        forget(self._fetching)
