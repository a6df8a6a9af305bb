"""Jobs and workers of a real cluster."""

import asyncio
import datetime
import json
import os
import signal
import subprocess
import sys
import tempfile
import threading
import unittest
from dataclasses import dataclass
from pathlib import Path

import aspen
import aspen.blocking
from aspen import JobContext, JobFailed, Worker
from nodes import WAIT_TIMEOUT, MeshTest, Program, program, python

SDK = Path(__file__).parents[2]
EXAMPLE = str(SDK / "examples/worker.py")
CLUSTER = None


def setUpModule():
    global CLUSTER
    CLUSTER = Program(program("aspen"), "dev", ready="Ctrl-C stops")


def tearDownModule():
    CLUSTER.__exit__()


@dataclass
class Size:
    width: int


class JobTest(MeshTest):
    async def asyncSetUp(self):
        self.be_patient()
        self.cluster = await self.enter(await aspen.connect())
        self.jobs = self.cluster.jobs
        # Failures are expected here.
        aspen._job_functions.log.disabled = True

    def serve(self, worker):
        """Runs a worker until the test ends."""
        serving = asyncio.ensure_future(worker.serve(self.cluster))

        async def stop():
            if not serving.done():
                worker.stop()
                worker.stop()
                await self.soon(serving)

        self.addAsyncCleanup(stop)
        return serving

    def process(self, *words):
        """Starts a worker in a process of its own."""
        worker = Program(sys.executable, "-W", "error", *words, ready="takes jobs")
        self.addCleanup(worker.process.communicate)
        self.addCleanup(worker.process.kill)
        return worker.process

    async def failure(self, job):
        with self.assertRaises(JobFailed) as failed:
            await job.result(timeout=WAIT_TIMEOUT)
        return failed.exception

    async def logged(self, job, text):
        """Waits until the log of a job has a text."""

        async def follow():
            log = ""
            async with job.follow_logs() as parts:
                async for part in parts:
                    if text in (log := log + part):
                        return
            self.fail(f"the job has ended with the log {log!r}")

        await self.soon(follow())


class Functions(JobTest):
    async def test_the_example_runs_jobs_of_a_blocking_program(self):
        worker = self.process(EXAMPLE)
        with aspen.blocking.connect() as cluster:
            job = cluster.jobs.submit("resize", {"width": 200})
            self.assertEqual(job.result(timeout=WAIT_TIMEOUT), {"width": 200, "height": 150})
            self.assertEqual(job.logs(), "resizing to 200\n")
            with self.assertRaisesRegex(JobFailed, "DoNotRetry: the width must be positive") as failed:
                cluster.jobs.submit("resize", {"width": 0}).result(timeout=WAIT_TIMEOUT)
            self.assertEqual(failed.exception.job.attempts, 1)
            self.assertEqual([job.status for job in cluster.jobs.list("resize")], ["failed", "completed"])
        worker.send_signal(signal.SIGINT)
        self.assertEqual(worker.wait(WAIT_TIMEOUT), 0)

    async def test_data_and_results_have_types_and_may_be_large(self):
        worker = Worker()

        @worker.job("double")
        async def double(context: JobContext, size: Size) -> Size:
            return Size(2 * size.width * context.attempt)

        worker.job("echo")(lambda data: data)
        worker.job("no-json")(lambda: object())
        self.serve(worker)
        job = await self.jobs.submit("double", Size(2))
        self.assertEqual(await job.result(returns=Size, timeout=WAIT_TIMEOUT), Size(4))
        large = "é" * 1_000_000
        self.assertTrue(await (await self.jobs.submit("echo", large)).result(timeout=WAIT_TIMEOUT) == large)
        for job_type, error in [("double", "width must be a whole number"), ("no-json", "invalid result")]:
            failed = await self.failure(await self.jobs.submit(job_type, {"width": "2"}, retries=3))
            self.assertIn(error, failed.job.error)
            self.assertEqual(failed.job.attempts, 1)

    async def test_a_job_runs_again_without_a_retry_and_knows_its_time(self):
        worker = Worker()

        @worker.job("poll", max_crashes=9)
        def poll(job):
            if job.attempt < 3:
                raise aspen.RunAgain(0.01)
            return [job.attempt, job.scheduled_at.isoformat()]

        self.serve(worker)
        at = datetime.datetime(2020, 1, 2, tzinfo=datetime.timezone.utc)
        job = await self.jobs.submit("poll", at=at, limit_key="a")
        self.assertEqual(await job.result(timeout=WAIT_TIMEOUT), [3, at.isoformat()])
        self.assertRaises(aspen.InvalidArgument, aspen.RunAgain, -1)

    async def test_retries_end_in_a_dead_letter_that_can_return(self):
        worker = Worker()

        @worker.job("flaky", retries=2, backoff=0.01)
        def flaky(job):
            if job.attempt <= 3:
                raise ValueError(f"attempt {job.attempt}")
            return job.id

        self.serve(worker)
        job = await self.jobs.submit("flaky", tags=["team=a"])
        failed = await self.failure(job)
        self.assertEqual((failed.code, failed.job.error), ("JOB_FAILED", "ValueError: attempt 3"))
        self.assertEqual((await job.logs()).count(", in flaky\n"), 3)
        self.assertEqual([info.id async for info in self.jobs.list(status="failed", tag="team=a")], [job.id])
        await self.jobs.get(job.id).retry()
        self.assertEqual(await job.result(timeout=WAIT_TIMEOUT), job.id)
        await job.remove()
        with self.assertRaises(aspen.NotFound):
            await job.status()

    async def test_progress_and_logs_arrive_while_the_job_runs(self):
        worker, may_end = Worker(name="ann"), threading.Event()

        @worker.job("film")
        def film(job):
            job.progress(40.4, "cutting")
            job.log("scene", 1)
            may_end.wait()
            job.log("the end \udcff")

        self.serve(worker)
        job = await self.jobs.submit("film")
        await self.logged(job, "scene 1\n")
        info = await job.status()
        self.assertEqual((info.status, info.percent, info.message, info.worker), ("running", 40, "cutting", "ann"))
        with self.assertRaises(aspen.TimedOut):
            await job.result(timeout=0.01)
        may_end.set()
        self.assertEqual("".join([part async for part in job.follow_logs()]), "scene 1\nthe end \\udcff\n")

    async def test_timeouts_and_cancellations_stop_both_kinds_of_functions(self):
        worker = Worker(slots=2)

        @worker.job("wait.async")
        async def wait_async(job):
            try:
                job.log("waiting")
                await asyncio.Event().wait()
            finally:
                job.log("cleanup after", job.interruption)

        @worker.job("wait.thread")
        def wait_thread(job):
            try:
                job.log("waiting")
                job.sleep(3600)
            finally:
                job.log("cleanup after", job.interruption)

        self.serve(worker)
        for job_type in ("wait.async", "wait.thread"):
            job = await self.jobs.submit(job_type, timeout=0.3, retries=1, backoff=0)
            failed = await self.failure(job)
            self.assertEqual((failed.job.error, failed.job.attempts), ("timeout after 300ms", 2))
            self.assertIn("cleanup after timeout\nTraceback", await job.logs())
            job = await self.jobs.submit(job_type, retries=1)
            await self.logged(job, "waiting")
            await job.cancel("not needed")
            failed = await self.failure(job)
            self.assertEqual((failed.code, failed.job.error), ("JOB_CANCELLED", "not needed"))
            self.assertEqual(await job.logs(), "waiting\ncleanup after cancelled\n")

    async def test_a_thread_that_ignores_its_timeout_loses_the_job_and_keeps_its_slot(self):
        worker, may_end = Worker(), threading.Event()
        worker.job("deaf")(lambda: may_end.wait())
        self.serve(worker)
        first, second = await self.jobs.submit("deaf", timeout=0.1), await self.jobs.submit("deaf")
        self.assertEqual((await self.failure(first)).job.error, "timeout after 100ms")
        self.assertIn("the function did not stop", await first.logs())
        self.assertEqual((await second.status()).status, "pending")
        may_end.set()
        self.assertIs(await second.result(timeout=WAIT_TIMEOUT), True)
        self.assertEqual((await first.status()).status, "failed")

    async def test_slots_run_jobs_at_the_same_time(self):
        worker, barrier = Worker(slots=3), threading.Barrier(3)
        worker.job("meet")(lambda: barrier.wait(WAIT_TIMEOUT))
        self.serve(worker)
        jobs = [await self.jobs.submit("meet") for _ in range(3)]
        self.assertEqual({await job.result(timeout=WAIT_TIMEOUT) for job in jobs}, {0, 1, 2})


class Submits(JobTest):
    async def test_options_decide_when_jobs_run(self):
        worker, order, submit = Worker(), [], self.jobs.submit
        worker.job("step")(lambda data: order.append(data))
        later = await submit("step", "later", delay=3600, order_key="k")
        tomorrow = await submit("step", "tomorrow", at=datetime.datetime.now() + datetime.timedelta(days=1))
        low = await submit("step", "low", priority="low", idempotency_key="once")
        last = await submit("step", "last", priority="critical", after=[low, tomorrow.id], if_failed="continue")
        await submit("step", "high", priority="high")
        again = await submit("step", "again", idempotency_key="once")
        busy = await submit("step", "busy", order_key="k", skip_if_busy=True)
        self.assertEqual((again.id, again.admission), (low.id, "duplicate"))
        self.assertEqual((busy.id, busy.admission), (later.id, "skipped"))
        statuses = [(await job.status()).status for job in (later, tomorrow, last)]
        self.assertEqual(statuses, ["scheduled", "scheduled", "waiting"])
        await tomorrow.cancel()
        self.serve(worker)
        await last.result(timeout=WAIT_TIMEOUT)
        self.assertEqual(order, ["high", "low", "last"])

    async def test_invalid_options_are_rejected(self):
        for options in [
            {"priority": "urgent"},
            {"retries": -1},
            {"tags": "one"},
            {"tags": ["a"] * 9},
            {"after": ["nothing"]},
            {"order_key": "k" * 257},
            {"delay": 1, "at": datetime.datetime.now()},
        ]:
            with self.assertRaises(aspen.InvalidArgument, msg=options):
                await self.jobs.submit("invalid", **options)


SLOW_WORKER = """
import sys, time, aspen
job_type, grace = sys.argv[1], float(sys.argv[2])
worker = aspen.Worker(slots=3, lease=float(sys.argv[3]), grace=grace)

@worker.job(job_type)
def slow(data, job):
    job.log("started")
    while data == "finish" and not worker._stops:
        time.sleep(0.01)
    if data == "hang":
        time.sleep(3600)
    return "first worker"

worker.run()
"""


class Ends(JobTest):
    async def hanging(self, job_type, *, grace, lease=3600):
        """A worker process, and its job that never ends."""
        process = self.process("-c", SLOW_WORKER, job_type, str(grace), str(lease))
        job = await self.jobs.submit(job_type, "hang")
        await self.logged(job, "started")
        return process, job

    async def assert_completes_elsewhere(self, job_type, job):
        worker = Worker()
        worker.job(job_type)(lambda job: job.attempt)
        self.serve(worker)
        self.assertGreater(await job.result(timeout=WAIT_TIMEOUT), 1)

    async def test_the_job_of_a_killed_worker_completes_elsewhere(self):
        process, job = await self.hanging("kill", grace=0, lease=2)
        process.kill()
        await self.assert_completes_elsewhere("kill", job)

    async def test_sigterm_gives_jobs_back_after_the_grace_time(self):
        process, job = await self.hanging("grace", grace=0.2)
        process.terminate()
        self.assertEqual(await asyncio.to_thread(process.wait, WAIT_TIMEOUT), 0)
        await self.assert_completes_elsewhere("grace", job)

    async def test_a_signal_lets_jobs_finish_and_a_second_one_gives_them_back(self):
        process, hanging = await self.hanging("twice", grace=3600)
        finishing = await self.jobs.submit("twice", "finish")
        await self.logged(finishing, "started")
        process.terminate()
        self.assertEqual(await finishing.result(timeout=WAIT_TIMEOUT), "first worker")
        self.assertEqual((await hanging.status()).status, "running")
        late = await self.jobs.submit("twice")
        process.send_signal(signal.SIGINT)
        self.assertEqual(await asyncio.to_thread(process.wait, WAIT_TIMEOUT), 0)
        self.assertEqual((await late.status()).status, "pending")
        await self.assert_completes_elsewhere("twice", hanging)

    async def test_cancelling_serve_gives_jobs_back(self):
        worker = Worker(lease=3600, grace=3600)

        @worker.job("embedded")
        async def wait(job):
            job.log("started")
            await asyncio.Event().wait()

        serving, job = self.serve(worker), await self.jobs.submit("embedded")
        await self.logged(job, "started")
        serving.cancel()
        with self.assertRaises(asyncio.CancelledError):
            await self.soon(serving)
        self.assertEqual((await job.status()).status, "pending")

    async def test_a_closed_connection_ends_its_worker(self):
        worker = Worker()
        worker.job("closed")(lambda: None)
        serving = self.serve(worker)
        await (await self.jobs.submit("closed")).result(timeout=WAIT_TIMEOUT)
        await self.cluster.close()
        with self.assertRaises(aspen.Closed):
            await self.soon(serving)


class Tokens(MeshTest):
    async def asyncSetUp(self):
        self.be_patient()
        folder = tempfile.TemporaryDirectory()
        self.addCleanup(folder.cleanup)
        self.ticket, self.key = (os.path.join(folder.name, name) for name in ("cluster-ticket.txt", "node_key"))
        options = ["--data-dir", folder.name, "--require-token-auth", "--output-root-token", f"{folder.name}/root"]
        self.node = Program(program("aspen"), "start", *options, ready=" serving ")
        self.addCleanup(self.node.__exit__)

    def token(self, capability):
        create = [program("aspen"), "token", "create", "--key-file", self.key, "--capability", capability]
        return subprocess.run(create, check=True, capture_output=True, text=True).stdout.strip()

    async def test_workers_and_submitters_have_rights_of_their_own(self):
        works, submits = self.token("worker:mail."), self.token("job:mail.")

        def worker(job_type, token):
            worker = Worker(self.ticket, token=token, grace=3600)
            worker.job(job_type)(lambda data: data.upper())
            return worker

        for denied in (worker("resize", works), worker("mail.send", submits)):
            with self.assertRaises(aspen.Denied):
                await self.soon(denied.serve())
        async with aspen.connect(self.ticket, token=works) as cluster:
            with self.assertRaises(aspen.Denied):
                await cluster.jobs.submit("mail.send")
        allowed = worker("mail.send", works)
        serving = asyncio.ensure_future(allowed.serve())
        async with aspen.connect(self.ticket, token=submits) as cluster:
            job = await cluster.jobs.submit("mail.send", "a" * 2_000_000)
            self.assertTrue(await job.result(timeout=WAIT_TIMEOUT) == "A" * 2_000_000)
        # An idle worker stops although the cluster is gone, and does not use its grace time.
        self.node.process.kill()
        allowed.stop()
        await self.soon(serving)


class Registration(unittest.TestCase):
    def test_mistakes_fail_at_once(self):
        def generator(data):
            yield data

        def no_json(data: threading.Thread):
            pass

        worker = Worker()
        for register, words in [
            (lambda: worker.job(generator), "needs the type"),
            (lambda: worker.job("a b"), "invalid job type"),
            (lambda: worker.job("a", retries=1.5), "retries must be a whole number"),
            (lambda: worker.job("a", timeout="60"), "timeout must be a number"),
            (lambda: worker.job("a")(lambda width, height: 0), "cannot have the parameter height"),
            (lambda: worker.job("a")(lambda data, *, size: 0), "cannot have the parameter size"),
            (lambda: worker.job("a")(generator), "is a generator"),
            (lambda: worker.job("a")(no_json), "has no form in JSON"),
            (lambda: Worker(slots=0), "slots must be"),
            (lambda: asyncio.run(worker.serve()), "has no functions"),
        ]:
            self.assertRaisesRegex(aspen.InvalidArgument, words, register)
        worker.job("a")(lambda data, job, extra=1: 0)
        self.assertRaises(aspen.Conflict, worker.job("a"), lambda: 0)

    def test_registering_starts_no_thread_so_that_programs_can_fork(self):
        ended = python(f"import os, runpy; runpy.run_path({EXAMPLE!r}); print(len(os.listdir('/proc/self/task')))")
        self.assertEqual((ended.stdout, ended.stderr), ("1\n", ""))

    def test_records_have_the_fields_of_the_engine(self):
        records = json.loads((SDK / "vectors/surface.json").read_text())["jobs"]["records"]
        self.assertEqual(records, {"JobInfo": list(aspen.JobInfo._fields)})


if __name__ == "__main__":
    unittest.main()
