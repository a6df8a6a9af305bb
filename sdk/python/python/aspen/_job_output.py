"""Copies what the function of a job prints or logs to the job's log."""

from __future__ import annotations

import contextlib
import contextvars
import logging
import os
import sys
import threading
from typing import Any, Callable, Iterable, Iterator, Optional

#: Appends text to the log of the job that this thread or task runs.
_append: contextvars.ContextVar[Optional[Callable[[str], None]]] = contextvars.ContextVar("append", default=None)
_lock = threading.Lock()
_workers = 0


class _Copy:
    """Stands for ``sys.stdout`` or ``sys.stderr``."""

    def __init__(self, stream: Any) -> None:
        self.original = stream

    def write(self, text: str) -> Any:
        written = self.original.write(text)
        if append := _append.get():
            append(text)
        return written

    def writelines(self, lines: Iterable[str]) -> None:
        for line in lines:
            self.write(line)

    def __getattr__(self, name: str) -> Any:
        return getattr(self.original, name)


class _Handler(logging.Handler):
    """Gets the records of the root logger."""

    def emit(self, record: logging.LogRecord) -> None:
        others = []
        logger: Optional[logging.Logger] = logging.getLogger(record.name)
        while logger:
            others += [handler for handler in logger.handlers if handler is not self]
            logger = logger.parent
        # Python writes warnings to stderr only if it finds no handler, and it has found this one.
        if not others and logging.lastResort:
            others.append(logging.lastResort)
            if record.levelno >= logging.lastResort.level:
                with copied_to(None):
                    logging.lastResort.handle(record)
        elif any(isinstance(getattr(other, "stream", None), _Copy) for other in others):
            return
        if append := _append.get():
            try:
                append(self.format(record) + "\n")
            except Exception:
                self.handleError(record)


_HANDLER = _Handler()
_HANDLER.setFormatter(logging.Formatter("%(levelname)s %(name)s: %(message)s"))


@contextlib.contextmanager
def copied_to(append: Optional[Callable[[str], None]]) -> Iterator[None]:
    """Names the log for the output of this thread or task. It counts while a worker is :func:`capturing`."""
    token = _append.set(append)
    try:
        yield
    finally:
        _append.reset(token)


@contextlib.contextmanager
def capturing() -> Iterator[None]:
    """Watches the output of the program. Output still goes where it went before."""
    global _workers
    with _lock:
        _workers += 1
        logging.root.addHandler(_HANDLER)
        for name in ("stdout", "stderr"):
            if (stream := getattr(sys, name)) is not None and not isinstance(stream, _Copy):
                setattr(sys, name, _Copy(stream))
    try:
        yield
    finally:
        with _lock:
            _workers -= 1
            if not _workers:
                logging.root.removeHandler(_HANDLER)
                for name in ("stdout", "stderr"):
                    if isinstance(stream := getattr(sys, name), _Copy):
                        setattr(sys, name, stream.original)


def _in_child() -> None:
    """A child of a function cannot reach the job's log."""
    global _lock
    _lock = threading.Lock()
    _append.set(None)


os.register_at_fork(after_in_child=_in_child)
