"""The processes in which a worker runs its functions, as the worker sees them.

Invariant: unless an attempt completes without an interruption, its process and all children are dead when it ends.
So the next attempt never runs beside them.
"""

from __future__ import annotations

import asyncio
import contextlib
import os
import pickle
import signal
import socket
from typing import Any, Callable, List, Optional, Tuple

from ._job_functions import encoded, log
from ._job_process import NUMBER, REPORTS, START, TRACE_TIME, MakeAttempt, flush, frame, kill, run_template
from ._types import Error, Unavailable

#: Seconds for a function to return after an interruption, and when the worker stops. The engine waits a little
#: longer before it ends the attempt itself.
_STOP_TIME, _SHUTDOWN_TIME = TRACE_TIME + 1, 0.5
#: Seconds for which a worker keeps a job for which it has no process. The job may come straight back.
_BACKOFF = 1.0


class _Process:
    def __init__(self, id: int, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        self.id, self.reader, self.writer, self.jobs = id, reader, writer, 0


class Processes:
    """Runs each job in a process that has no other job. ``stop`` stops the worker."""

    def __init__(self, make: MakeAttempt, most_jobs: Optional[int], stop: Callable[[], None]) -> None:
        self._most_jobs, self._stop = most_jobs, stop
        self._idle: List[_Process] = []
        self._asking = asyncio.Lock()
        #: Why no process can start any more.
        self.failure: Optional[Error] = None
        self._requests, theirs = socket.socketpair()
        worker = os.getpid()
        flush()
        with theirs:
            try:
                self._template = os.fork()
            except OSError as error:
                self._requests.close()
                raise Unavailable(f"cannot start a process for jobs: {error.strerror}") from None
            if not self._template:
                self._requests.close()
                run_template(theirs, worker, make)
        self._requests.setblocking(False)

    async def close(self) -> None:
        """Ends all processes. No job may run."""
        for process in self._idle:
            process.writer.close()
        with self._requests, contextlib.suppress(OSError):
            self._requests.shutdown(socket.SHUT_WR)
            while await asyncio.get_running_loop().sock_recv(self._requests, NUMBER.size):
                pass
        with contextlib.suppress(ChildProcessError):
            os.waitpid(self._template, 0)

    async def run(self, running: Any, values: List[Any]) -> None:
        """Runs one attempt. ``values`` are what the engine has given with the job."""
        try:
            process = await self._take()
        except OSError as error:
            log.error("%s goes back: cannot start a process: %s", values[0], error)
            await running.call("interrupted", _BACKOFF)
            running.call("release")
            return
        process.writer.write(frame("job", values))
        relaying = asyncio.ensure_future(self._relay(process, running))
        try:
            await self._wait(process, running, relaying)
        except asyncio.CancelledError:
            process.writer.close()
            raise
        finally:
            outcome = relaying.result() if relaying.done() else None
            relaying.cancel()
        reason = running.call("interruption").result()
        process.jobs += 1
        # A function that has not completed may have left anything behind.
        if outcome and outcome[0] == "complete" and not reason and process.jobs != self._most_jobs:
            self._idle.append(process)
        else:
            end = await self._end(process)
            if not outcome:
                text = f"{reason}: the function did not stop, so its process was killed" if reason else end
                log.error("%s: %s", values[0], text)
                running.call("log", encoded(f"[{text}]\n"))
                outcome = ("fail", encoded(text), False)
        running.call(*outcome)

    async def _wait(self, process: _Process, running: Any, relaying: asyncio.Future[Any]) -> None:
        """Waits until the function has returned, or has ignored an interruption."""

        async def interrupt() -> None:
            reason = await running.call("interrupted")
            process.writer.write(frame("interrupt", reason))
            await asyncio.sleep(_SHUTDOWN_TIME if reason == "shutdown" else _STOP_TIME)

        interrupting = asyncio.ensure_future(interrupt())
        try:
            await asyncio.wait([relaying, interrupting], return_when=asyncio.FIRST_COMPLETED)
        finally:
            interrupting.cancel()

    async def _relay(self, process: _Process, running: Any) -> Optional[Tuple[Any, ...]]:
        """Passes reports on. Returns the call that ends the attempt, or nothing if the process has died."""
        with contextlib.suppress(asyncio.IncompleteReadError, ConnectionError):
            while True:
                (size,) = NUMBER.unpack(await process.reader.readexactly(NUMBER.size))
                message: Tuple[Any, ...] = pickle.loads(await process.reader.readexactly(size))
                if message[0] == "stop":
                    self._stop()
                elif message[0] in REPORTS:
                    running.call(*message)
                else:
                    return message
        return None

    async def _take(self) -> _Process:
        while self._idle:
            process = self._idle.pop()
            # A process that has died between two jobs must not fail the next one.
            if not process.reader.at_eof() and not process.reader.exception():
                return process
            await self._end(process)
        ours, theirs = socket.socketpair()
        with theirs, contextlib.ExitStack() as unless_started:
            unless_started.enter_context(ours)
            id = await self._ask(START, theirs.fileno())
            if id < 0:
                raise OSError(-id, os.strerror(-id))
            unless_started.pop_all()
        return _Process(id, *await asyncio.open_unix_connection(sock=ours))

    async def _end(self, process: _Process) -> str:
        """Kills a process with its children, and says how it has ended."""
        try:
            code = await self._ask(process.id)
        except OSError:
            kill(process.id)
            code = -signal.SIGKILL
        finally:
            process.writer.transport.abort()
        how = f"exit code {code}" if code >= 0 else f"signal {-code} ({signal.strsignal(-code)})"
        return f"the process of the function has ended with {how}"

    async def _ask(self, number: int, *files: int) -> int:
        async with self._asking:
            try:
                socket.send_fds(self._requests, [NUMBER.pack(number)], files)
                answer = await asyncio.get_running_loop().sock_recv(self._requests, NUMBER.size)
            except ConnectionError:
                answer = b""
        if answer:
            return int(*NUMBER.unpack(answer))
        if not self.failure:
            self.failure = Unavailable("the process that starts job processes was killed", "Start the worker again")
            self._stop()
        raise OSError(self.failure.message)
