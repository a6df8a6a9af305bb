"""What all loads share: the pace, the counts, and the check that acknowledged data is there."""

import collections
import itertools
import os
import subprocess
import time

from members import Failed, NotFound


class Lost(Exception):
    """The cluster has returned other data than it has acknowledged."""


def expect(found, wanted):
    if found != wanted:
        raise Lost(f"expected {wanted!r:.80}, found {found!r:.80}")


def noise(size):
    """A text that no earlier call has returned."""
    return os.urandom(size // 2).hex()


class Load:
    """Repeats `step` in a thread of its own. The amount of live data must not depend on the number of steps."""

    per_second = 0.2
    # Whether the load needs WebAssembly or the SQL engine.
    needs_full_build = False

    def __init__(self, cluster):
        self.cluster, self.cli, self.json = cluster, cluster.cli, cluster.json
        self.name = type(self).__name__.lower()
        # The end of each successful step, and its duration in seconds.
        self.done = []
        self.failures, self.losses = [], []
        self.followers = {}

    def prepare(self):
        """Runs once, before the first fault."""

    def step(self, number):
        raise NotImplementedError

    def verify(self):
        """Runs once, after the last fault."""

    def follow(self, *words):
        """Keeps a command running, such as a worker or a watch. Each step starts it again if it has ended."""
        with (self.cluster.output / "followers.log").open("a") as log:
            quiet = {"stdin": subprocess.DEVNULL, "stdout": subprocess.DEVNULL, "stderr": log}
            self.followers[words] = self.cluster.spawn("aspen", *words, **quiet)

    def attempt(self, work, *arguments):
        """Whether the work has succeeded."""
        try:
            work(*arguments)
            return True
        except Exception as error:
            line = f"{time.strftime('%H:%M:%S', time.gmtime())} {self.name}: {error!r}"
            (self.losses if isinstance(error, Lost) else self.failures).append(line)
            with (self.cluster.output / "errors.log").open("a") as log:
                print(line, file=log)
            return False

    def repeat(self, stop, pace):
        for number in itertools.count():
            for words in [words for words, process in self.followers.items() if process.poll() is not None]:
                self.attempt(self.restart, words)
            begin = time.monotonic()
            if self.attempt(self.step, number):
                self.done.append((time.monotonic(), time.monotonic() - begin))
            if stop.wait(begin + 1 / (self.per_second * pace) - time.monotonic()):
                return

    def restart(self, words):
        self.follow(*words)
        raise Failed(f"aspen {' '.join(words)} has ended")


class Slots(Load):
    """Overwrites a fixed number of values in turn. Each step first reads the value of the last round."""

    slots = 4
    value_bytes = 100

    def __init__(self, cluster):
        super().__init__(cluster)
        self.acknowledged = {}
        # A failed write may take effect at any later time.
        self.uncertain = collections.defaultdict(set)

    def write(self, slot, value):
        raise NotImplementedError

    def read(self, slot):
        raise NotImplementedError

    def step(self, number):
        slot, value = number % self.slots, noise(self.value_bytes)
        if slot in self.acknowledged:
            self.check(slot)
        self.uncertain[slot].add(value)
        self.write(slot, value)
        self.uncertain[slot].remove(value)
        self.acknowledged[slot] = value

    def check(self, slot):
        try:
            found = self.read(slot)
        except NotFound as error:
            found = error
        if found not in self.uncertain[slot]:
            # The slot is forgotten after a loss, so that the loss is reported once.
            wanted = self.acknowledged.pop(slot)
            expect(found, wanted)
            self.acknowledged[slot] = wanted

    def verify(self):
        for slot in list(self.acknowledged):
            self.check(slot)
