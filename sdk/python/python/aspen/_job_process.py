"""The processes in which a worker runs its functions, from the inside.

A worker forks one *template* before it connects. The template has no other threads and runs no job, so it can fork
safely at any time. Each *job process* is a copy of it, and runs one job after the other.

Invariants: all descendants of a job process end with it, on Linux also those that have left its process group; all
processes end with the worker.
"""

from __future__ import annotations

import asyncio
import concurrent.futures
import contextlib
import ctypes
import errno
import os
import pickle
import queue
import signal
import socket
import struct
import sys
import threading
import traceback
from typing import Any, Callable, Iterator, List, NoReturn, Optional, Set, Tuple

from . import _signals
from ._job_functions import Attempt, Done, encoded, stack_of
from ._types import Closed

#: The length of a message between a worker and a job process, or a request to the template and its answer.
NUMBER = struct.Struct("!q")
#: Asks the template for a process; the answer is its id, or a negative errno. Any other number is the id of a
#: process to end; the answer is its exit code, or a negative signal.
START = 0
#: Seconds after an interruption at which a function says where it hangs. The worker kills it a second later.
TRACE_TIME = 2.0
#: Calls of an attempt that do not end it.
REPORTS = ("log", "progress")

#: Makes an attempt of an object that stands for the job, and of the values that the engine has given with the job.
MakeAttempt = Callable[[Any, List[Any]], Attempt]


def frame(*message: Any) -> bytes:
    """A message with its length."""
    body = pickle.dumps(message)
    return NUMBER.pack(len(body)) + body


def flush() -> None:
    """Writes buffered output, which a fork would double and a kill would lose."""
    for stream in (sys.stdout, sys.stderr):
        with contextlib.suppress(AttributeError, OSError, ValueError):
            stream.flush()


def kill(process: int) -> None:
    """Kills a job process and its children."""
    for send in (os.kill, os.killpg):
        with contextlib.suppress(OSError):
            send(process, signal.SIGKILL)


def _adopt_orphans() -> None:
    """Makes this process the parent of its descendants whose parent ends (``PR_SET_CHILD_SUBREAPER``)."""
    if sys.platform == "linux":
        ctypes.CDLL(None).prctl(36, *map(ctypes.c_ulong, (1, 0, 0, 0)))


def _children() -> Set[int]:
    found, own = set(), os.getpid()
    for name in filter(str.isdigit, os.listdir("/proc") if sys.platform == "linux" else []):
        with contextlib.suppress(OSError, IndexError), open(f"/proc/{name}/stat", "rb") as file:
            # The name of the program may have any bytes.
            if int(file.read().rpartition(b")")[2].split()[1]) == own:
                found.add(int(name))
    return found


def _end_children(spared: Set[int]) -> None:
    """Kills the other children of this process, and then the orphans that they leave."""
    spared = set(spared)
    while children := _children() - spared:
        for child in children:
            try:
                os.kill(child, signal.SIGKILL)
                os.waitpid(child, 0)
            except PermissionError:
                # It runs as another user, as after sudo.
                spared.add(child)
            except (ProcessLookupError, ChildProcessError):
                pass


@contextlib.contextmanager
def _until_exit() -> Iterator[None]:
    """A fork must never return to the code of its parent."""
    try:
        # A service manager signals all processes. The worker decides how long jobs may still run.
        with _signals.handled(lambda *_: None, _DEFAULT_HANDLERS):
            yield
    except BaseException:
        traceback.print_exc()
    finally:
        os._exit(1)


_DEFAULT_HANDLERS = {signal.SIGINT: signal.default_int_handler, signal.SIGTERM: signal.SIG_DFL}


def run_template(requests: socket.socket, worker: int, make: MakeAttempt) -> None:
    """Starts and ends job processes until the worker ends. Never returns."""
    with _until_exit():
        os.setsid()
        _adopt_orphans()
        signal.set_wakeup_fd(-1)
        # The id of a process stays reserved until this one has waited for it.
        signal.signal(signal.SIGCHLD, signal.SIG_DFL)
        processes: Set[int] = set()
        requests.settimeout(1)
        try:
            # Another child of the worker may keep the socket open.
            while os.getppid() == worker:
                with contextlib.suppress(socket.timeout):
                    request, files, _, _ = socket.recv_fds(requests, NUMBER.size, 1)
                    (number,) = NUMBER.unpack(request)
                    answer = _start(requests, files, make, processes) if number == START else _end(number, processes)
                    requests.send(NUMBER.pack(answer))
        except (struct.error, ConnectionError):
            pass
        finally:
            for process in processes:
                kill(process)
            _end_children(set())


def _start(requests: socket.socket, files: List[int], make: MakeAttempt, processes: Set[int]) -> int:
    if not files:
        return -errno.EMFILE
    with socket.socket(fileno=files[0]) as channel:
        try:
            process = os.fork()
        except OSError as error:
            return -(error.errno or errno.EAGAIN)
        if not process:
            with _until_exit():
                os.setpgid(0, 0)
                _adopt_orphans()
                requests.close()
                JobProcess(channel).run(make)
    processes.add(process)
    return process


def _end(process: int, processes: Set[int]) -> int:
    kill(process)
    processes.remove(process)
    status = os.waitpid(process, 0)[1]
    _end_children(processes)
    return os.waitstatus_to_exitcode(status)


class JobProcess:
    """Runs functions on its main thread. Another thread listens to the worker."""

    #: The job process that this process is, if any.
    current: Optional[JobProcess] = None

    def __init__(self, channel: socket.socket) -> None:
        channel.setblocking(True)
        channel.set_inheritable(False)
        self._channel, self._sending, self._id = channel, threading.RLock(), os.getpid()
        self._jobs: queue.SimpleQueue[Tuple[_Job, List[Any]]] = queue.SimpleQueue()
        # The worker learns from the end of the channel that this process has died.
        os.register_at_fork(after_in_child=channel.close)

    def run(self, make: MakeAttempt) -> NoReturn:
        """Runs the jobs that the worker sends, until the process is killed."""
        JobProcess.current, loop = self, None
        threading.Thread(target=self._listen, name="aspen-listener", daemon=True).start()
        while True:
            attempt = make(*self._jobs.get())
            if attempt.is_async:
                # Functions may keep connections from one job to the next, which belong to a loop.
                loop = loop or asyncio.new_event_loop()
                loop.run_until_complete(attempt.run_async())
            else:
                attempt.run()
            del attempt
            # No other code waits for adopted processes.
            with contextlib.suppress(ChildProcessError):
                while os.waitpid(-1, os.WNOHANG)[0]:
                    pass

    def send(self, *message: Any) -> None:
        """Tells the worker something."""
        if os.getpid() != self._id:
            raise Closed("a forked process cannot use the job of its parent", "Return what the parent is to report")
        with self._sending:
            self._channel.sendall(frame(*message))

    def _read(self, count: int) -> bytearray:
        data = bytearray()
        while len(data) < count:
            part = self._channel.recv(min(count - len(data), 1 << 20))
            if not part:
                raise EOFError
            data += part
        return data

    def _listen(self) -> None:
        try:
            while True:
                kind, value = pickle.loads(self._read(*NUMBER.unpack(self._read(NUMBER.size))))
                if kind == "job":
                    job = _Job(self)
                    self._jobs.put((job, value))
                else:
                    job.interrupt(value)
                del value
        finally:
            # The worker is gone, and perhaps the template too.
            try:
                _end_children(set())
            finally:
                os.killpg(0, signal.SIGKILL)


class _Job:
    """Stands for the engine's object of a running job, which is in the worker."""

    def __init__(self, process: JobProcess) -> None:
        self._process, self._is_over = process, threading.Event()
        self._interruption: concurrent.futures.Future[str] = concurrent.futures.Future()

    def interrupt(self, reason: str) -> None:
        self._interruption.set_result(reason)
        if not self._is_over.wait(TRACE_TIME):
            self.call("log", encoded(stack_of(threading.main_thread())))

    def call(self, operation: str, *arguments: Any) -> Any:
        if operation == "interrupted":
            return asyncio.wrap_future(self._interruption)
        if operation == "interruption":
            return Done(self.call_blocking("interrupted", 0))
        # A thread that the function has left behind must not write to the log of the next job.
        if not self._is_over.is_set():
            if operation not in REPORTS:
                flush()
                self._is_over.set()
            self._process.send(operation, *arguments)
        return None

    def call_blocking(self, _interrupted: str, seconds: float) -> Optional[str]:
        with contextlib.suppress(concurrent.futures.TimeoutError):
            return self._interruption.result(seconds)
        return None
