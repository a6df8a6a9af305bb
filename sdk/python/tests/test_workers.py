"""Workers whose functions hang, crash, fork and print."""

import asyncio
import contextlib
import datetime
import decimal
import io
import os
import signal
import subprocess
import unittest
import uuid
from dataclasses import dataclass

import aspen
from aspen import Worker
from nodes import WAIT_TIMEOUT, program, python
from test_jobs import JobTest, setUpModule, tearDownModule  # noqa: F401

WORKER = """
import asyncio, logging, multiprocessing, os, signal, socket, subprocess, sys, time, aspen, aspen.blocking
prefix, options = sys.argv[1], eval(sys.argv[2])
worker = aspen.Worker(**options)

@worker.around
def around(job):
    print("before", job.job_type)
    try:
        yield
    finally:
        print("after")

def hang():
    ends = socket.socketpair()
    ends[0].recv(1)

def is_gone(id):
    try:
        with open(f"/proc/{id}/stat") as file:
            return ") Z " in file.read()
    except OSError:
        return True

@worker.job(prefix + ".def")
def act(what, job):
    if what == "hang":
        sessions = [False, True] if options.get("processes") else []
        job.log("ids:", os.getpid(), *(subprocess.Popen(["sleep", "3600"], start_new_session=new).pid for new in sessions))
        hang()
    if what == "leave":
        if job.attempt == 1:
            job.log("ids:", subprocess.Popen(["sleep", "3600"], start_new_session=True).pid)
            raise OSError("no")
        with aspen.blocking.connect() as cluster:
            return is_gone(cluster.jobs.get(job.id).logs().split("ids:")[1].split()[0])
    if what == "spin":
        job.log("spinning")
        # This holds the interpreter's lock.
        sum(range(1 << 60))
    if what == "sleep":
        job.log("sleeping")
        job.sleep(3600)
    if what == "crash":
        os.kill(os.getpid(), signal.SIGKILL)
    if what == "raise":
        raise aspen.DoNotRetry("no")
    if what == "log":
        job.progress(50, "half")
        logging.getLogger("shop").warning("low on %s", "tea")
    if what == "pool":
        with multiprocessing.get_context("fork").Pool(1) as pool:
            pool.map_async(time.sleep, [3600] * 3, 1)
        child = multiprocessing.get_context("fork").Process(target=time.sleep, args=[3600])
        child.start()
        child.terminate()
        child.join()
        return child.exitcode
    if what == "connect":
        with aspen.blocking.connect() as cluster:
            return cluster.jobs.get(job.id).status().status
    if what == "again":
        if job.attempt == 1:
            raise aspen.RunAgain(0.01)
        return job.scheduled_at.year
    if what == "stop":
        worker.stop()
    if what == "parent":
        return os.getppid()
    if isinstance(what, int):
        return is_gone(what)
    return os.getpid()

@worker.job(prefix + ".async")
async def wait(job):
    try:
        job.log("waiting")
        await asyncio.Event().wait()
    finally:
        job.log("cleanup after", job.interruption)

worker.run()
"""


class WorkerTest(JobTest):
    def start(self, **options):
        self.prefix = self.id().rpartition(".")[2][-60:] + str(len(options))
        return self.process("-W", "ignore", "-c", WORKER, self.prefix, repr(options))

    async def submit(self, what=None, **options):
        return await self.jobs.submit(f"{self.prefix}.def", what, **options)

    async def result(self, what=None, **options):
        return await (await self.submit(what, **options)).result(timeout=WAIT_TIMEOUT)

    async def hanging(self, **options):
        """A job that hangs, and its processes."""
        job = await self.submit("hang", **options)
        await self.logged(job, "ids:")
        return job, [int(word) for word in (await job.logs()).splitlines()[1].split()[1:]]

    async def assert_end(self, processes):
        def is_gone(id):
            with contextlib.suppress(OSError), open(f"/proc/{id}/stat") as file:
                return ") Z " in file.read()
            return True

        async def wait():
            while not all(map(is_gone, processes)):
                await asyncio.sleep(0.01)

        await self.soon(wait())

    async def ended(self, worker):
        """The exit code of a worker, and what it has written."""
        said, _ = await asyncio.to_thread(worker.communicate, timeout=WAIT_TIMEOUT)
        return worker.returncode, said


class Processes(WorkerTest):
    async def test_a_time_limit_ends_a_function_before_the_next_job_of_its_key_starts(self):
        self.start(processes=True, slots=3)
        spinning = await self.submit("spin", timeout=1)
        job, processes = await self.hanging(timeout=1, order_key="k")
        self.assertIs(await self.result(processes[-1], order_key="k"), True)
        for failed in (job, spinning):
            self.assertEqual((await self.failure(failed)).job.error, "timeout after 1s")
        self.assertRegex(await job.logs(), r"in hang\n(.*\n)*\[timeout: .* its process was killed\]")
        await self.assert_end(processes)

    async def test_the_children_of_a_failed_attempt_end_before_its_retry(self):
        self.start(processes=True)
        self.assertIs(await self.result("leave", retries=1, backoff=0.01), True)

    async def test_functions_of_both_kinds_can_stop_by_themselves(self):
        self.start(processes=True)
        before = await self.result()
        for job_type, text, rest in [("def", "sleeping\n", ""), ("async", "waiting\n", "cleanup after cancelled\n")]:
            job = await self.jobs.submit(f"{self.prefix}.{job_type}", "sleep")
            await self.logged(job, text)
            await job.cancel()
            self.assertEqual((await self.failure(job)).code, "JOB_CANCELLED")
            self.assertEqual(await job.logs(), f"before {self.prefix}.{job_type}\n{text}{rest}after\n")
        self.assertNotEqual(await self.result(), before)

    async def test_a_process_is_replaced_after_its_jobs_and_after_a_crash(self):
        worker = self.start(processes=True, jobs_per_process=2)
        first, second, third = [await self.result("x" * 2_000_000) for _ in range(3)]
        self.assertTrue(worker.pid != first == second != third)
        failed = await self.failure(await self.submit("crash"))
        self.assertIn("signal 9", failed.job.error)
        failed = await self.failure(await self.submit("raise", retries=3))
        self.assertEqual((failed.job.error, failed.job.attempts), ("aspen.DoNotRetry: no", 1))
        self.assertEqual(await self.result("connect"), "running")
        self.assertGreater(await self.result("again"), 2000)
        await self.result("stop")
        self.assertEqual((await self.ended(worker))[0], 0)

    async def test_processes_end_with_their_worker(self):
        for number in (signal.SIGKILL, signal.SIGTERM):
            worker = self.start(processes=True, grace=0, lease=3600)
            job, processes = await self.hanging()
            worker.send_signal(number)
            await self.assert_end(processes)
        self.assertEqual((await self.ended(worker))[0], 0)
        self.assertEqual((await job.status()).status, "pending")

    async def test_a_worker_that_cannot_start_processes_gives_its_job_back_and_ends(self):
        worker = self.start(processes=True, jobs_per_process=2)
        os.kill(await self.result("parent"), signal.SIGKILL)
        await self.submit()
        job = await self.submit()
        code, said = await self.ended(worker)
        self.assertEqual((code, (await job.status()).status), (1, "pending"))
        self.assertIn("Start the worker again", said)


class Threads(WorkerTest):
    async def test_stuck_functions_keep_their_order_keys_and_end_a_worker_without_other_slots(self):
        worker = self.start(slots=2, grace=0)
        first, _ = await self.hanging(timeout=0.5, order_key="k")
        second = await self.submit(order_key="k")
        await self.logged(first, "the next job of its order key waits for it")
        await self.result()
        self.assertEqual(((await first.status()).status, (await second.status()).attempts), ("running", 0))
        limit = [program("aspen"), "-q", "job", "limit", f"{self.prefix}.def", "--per-key", "--running", "1"]
        await asyncio.to_thread(subprocess.run, limit, check=True, capture_output=True)
        limited = await self.submit("hang", timeout=0.1, limit_key="k")
        code, said = await self.ended(worker)
        self.assertIn("it keeps its slot in the limit on running jobs", await limited.logs())
        self.assertEqual(code, 1)
        self.assertRegex(said, rf"(?s){first.id} is stuck.*in hang\n.*in all its slots")
        self.assertEqual((await first.status()).error, "timeout after 500ms")


class Both(WorkerTest):
    async def test_children_of_a_function_end_on_sigterm(self):
        for options in ({}, {"processes": True}):
            self.start(**options)
            self.assertEqual(await self.result("pool"), -signal.SIGTERM)

    async def test_print_and_logging_reach_the_log_of_the_job(self):
        for options in ({}, {"processes": True}, {"slots": 1, "capture_output": False}):
            worker = self.start(**options)
            job = await self.submit("log")
            await job.result(timeout=WAIT_TIMEOUT)
            expected = f"before {self.prefix}.def\nWARNING shop: low on tea\nafter\n"
            self.assertEqual(await job.logs(), expected if options.get("capture_output", True) else "")
            worker.terminate()
            _, said = await self.ended(worker)
            self.assertEqual((said.count("low on tea"), said.count("after\n")), (1, 1))


FORKING = """
import gc, os, sys, aspen, aspen.blocking

def greet():
    with aspen.blocking.start() as server, aspen.blocking.start() as client:
        server.serve(f"echo{os.getpid()}", echo=lambda text: text)
        print(client.client(f"echo{os.getpid()}").call("echo", "hello"), flush=True)

greet()
with aspen.blocking.connect() as cluster, aspen.blocking.start() as node:
    cluster.set("fork", "parent")
    if not os.fork():
        try:
            cluster.get("fork")
        except aspen.Closed as error:
            print(error.hint)
        with aspen.blocking.connect() as own:
            own.set("fork", "child")
        greet()
        sys.exit()
    print(os.wait()[1], cluster.get("fork").text, flush=True)
    greet()
"""


class Forks(unittest.TestCase):
    def test_a_child_connects_again_and_leaves_the_connections_of_its_parent_alone(self):
        ended = python("import warnings; warnings.simplefilter('ignore')" + FORKING)
        expected = ["hello", "Connect again after the fork", "hello", "0 child", "hello"]
        self.assertEqual((ended.stdout.splitlines(), ended.stderr), (expected, ""))


@dataclass
class Invoice:
    id: uuid.UUID
    sum: decimal.Decimal
    sent: datetime.datetime
    due: datetime.date
    term: datetime.timedelta


INVOICE = Invoice(
    uuid.UUID(int=7),
    decimal.Decimal("0.10"),
    datetime.datetime(2030, 1, 31, 12, tzinfo=datetime.timezone.utc),
    datetime.date(2030, 2, 1),
    datetime.timedelta(days=1),
)


class Values(JobTest):
    async def test_times_ids_and_decimals_travel_and_a_dead_letter_has_its_data(self):
        worker = Worker(grace=datetime.timedelta(seconds=1))

        @worker.job("invoice", timeout=datetime.timedelta(minutes=1))
        def echo(invoice: Invoice):
            return invoice

        self.serve(worker)
        job = await self.jobs.submit("invoice", INVOICE, delay=datetime.timedelta(milliseconds=1))
        self.assertEqual(await job.result(returns=Invoice, timeout=WAIT_TIMEOUT), INVOICE)
        with self.assertRaises(aspen.NotFound):
            await job.data()
        data = {**await job.result(), "sent": "2030-01-31T12:00:00Z", "sum": "much" * 500_000}
        job = await self.jobs.submit("invoice", data)
        self.assertIn("sum must be a decimal number", (await self.failure(job)).job.error)
        self.assertTrue(await job.data() == data)


class Schedules(JobTest):
    async def test_a_schedule_is_set_runs_and_is_removed(self):
        worker, runs = Worker(), asyncio.Queue()

        @worker.job("tick")
        async def tick(data):
            runs.put_nowait(data)

        self.serve(worker)
        await self.jobs.schedule("clock", "tick", "old", cron="0 3 1 1 *", timezone="Europe/Berlin")
        await self.jobs.schedule("clock", "tick", "new", every=datetime.timedelta(seconds=1))
        self.assertEqual(await self.soon(runs.get()), "new")
        await self.jobs.remove_schedule("clock")
        with self.assertRaises(aspen.NotFound):
            await self.jobs.remove_schedule("clock")
        for times in [{}, {"cron": "@daily", "every": 5}, {"every": 5, "timezone": "UTC"}, {"cron": "x" * 9_999}]:
            with self.assertRaises(aspen.InvalidArgument, msg=times):
                await self.jobs.schedule("clock", "tick", **times)


class Trials(unittest.TestCase):
    def test_a_function_runs_without_a_cluster(self):
        worker = Worker()

        @worker.around
        def swallow(job):
            with contextlib.suppress(KeyError):
                yield

        @worker.job("due")
        async def due(invoice: Invoice, job):
            job.log(job.id)
            return invoice.due

        worker.job("fail")(lambda data: data["absent"])
        with contextlib.redirect_stdout(io.StringIO()) as said:
            self.assertEqual(worker.test("due", INVOICE), "2030-02-01")
        self.assertEqual(said.getvalue(), "due-1\n")
        self.assertRaises(KeyError, worker.test, "fail", {})
        self.assertRaises(aspen.NotFound, worker.test, "other")
        self.assertRaises(aspen.InvalidArgument, worker.around, lambda job: None)
        self.assertRaises(aspen.InvalidArgument, Worker, jobs_per_process=1)


if __name__ == "__main__":
    unittest.main()
