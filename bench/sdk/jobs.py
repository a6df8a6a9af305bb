"""One end of a measurement of jobs: jobs.py work|submit aspen|celery PLACE, with a ticket file or the URL of Redis.

Both systems store each result. `submit` reads commands, and answers each with a number:

    flood SECONDS     16 threads submit one job after the other, and wait for their last result; the number of jobs
    rate              checks all results of the flood; jobs/s from the first submit to the last completion
    workers           processes that have run jobs so far
    latency SECONDS   submits one job at a time to idle workers; the median time to its start, in ms
    count, p99        the number of all these times, and their 99th percentile
"""

import itertools
import os
import statistics
import sys
import time
from concurrent.futures import ThreadPoolExecutor

ROLE, SYSTEM, PLACE = sys.argv[1:]
WORKERS = SUBMITTERS = 16
WAIT_TIMEOUT = 120


def empty(number):
    """The processes of a machine share this clock."""
    return [number, time.monotonic(), os.getpid()]


def aspen():
    """Runs one worker process, or returns how to submit a job and how to get its result."""
    import aspen.blocking

    if ROLE == "work":
        import logging

        logging.basicConfig(level=logging.WARNING)
        worker = aspen.Worker(PLACE)
        worker.job("empty")(empty)
        sys.exit(worker.run())
    jobs = aspen.blocking.connect(PLACE).jobs
    return (lambda number: jobs.submit("empty", number)), (lambda job: job.result(timeout=WAIT_TIMEOUT))


def celery():
    """The same with a pool of processes. Celery has its defaults, without the traffic between workers."""
    from celery import Celery

    app = Celery(broker=PLACE, backend=PLACE)
    app.conf.broker_pool_limit = SUBMITTERS
    task = app.task(name="empty")(empty)
    if ROLE == "work":
        options = ["--without-gossip", "--without-mingle", "--without-heartbeat", "--loglevel=ERROR"]
        sys.exit(app.worker_main(["--quiet", "worker", f"--concurrency={WORKERS}", *options]))
    # A submit would also subscribe to its result, which doubles its cost. Our submit does not do that.
    type(app.backend).on_task_call = lambda *_: None
    return task.delay, (lambda job: job.get(timeout=WAIT_TIMEOUT))


class Submitter:
    def __init__(self, submit, result):
        self.submit, self.result = submit, result
        # A result of Celery belongs to the thread that has submitted the job.
        self.threads = [ThreadPoolExecutor(1) for _ in range(SUBMITTERS)]
        self.numbers, self.pids, self.latencies = itertools.count(), set(), []

    def in_threads(self, function, arguments):
        running = [thread.submit(function, argument) for thread, argument in zip(self.threads, arguments)]
        return [future.result() for future in running]

    def checked(self, number, job):
        """When a job ran."""
        returned, ran, pid = self.result(job)
        assert returned == number
        self.pids.add(pid)
        return ran

    def flood(self, seconds):
        def submit_until(end):
            jobs = []
            while not jobs or time.monotonic() < end:
                number = next(self.numbers)
                jobs.append((number, self.submit(number)))
            self.checked(*jobs[-1])
            return jobs

        self.begun = time.monotonic()
        self.jobs = self.in_threads(submit_until, [self.begun + seconds] * SUBMITTERS)
        self.ended = time.monotonic()
        return sum(map(len, self.jobs))

    def rate(self):
        def check(jobs):
            return max(self.checked(*jobs.pop()) for _ in range(len(jobs)))

        count = sum(map(len, self.jobs))
        return count / (max(self.ended, *self.in_threads(check, self.jobs)) - self.begun)

    def workers(self):
        return len(self.pids)

    def latency(self, seconds):
        end, times = time.monotonic() + seconds, []
        while (begun := time.monotonic()) < end:
            number = next(self.numbers)
            times.append(1000 * (self.checked(number, self.submit(number)) - begun))
            time.sleep(0.005)
        self.latencies += times
        return statistics.median(times)

    def count(self):
        return len(self.latencies)

    def p99(self):
        return sorted(self.latencies)[len(self.latencies) * 99 // 100]


submitter = Submitter(*{"aspen": aspen, "celery": celery}[SYSTEM]())
for line in sys.stdin:
    command, *numbers = line.split()
    print(getattr(submitter, command)(*map(float, numbers)), flush=True)
