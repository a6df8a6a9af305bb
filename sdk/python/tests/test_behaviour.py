"""The behaviour that all languages share, by ../../vectors/behaviour.json, with asyncio and without."""

import asyncio
import json
import os
import re
import shutil
import tempfile
import threading
import time
import unittest
from pathlib import Path

import aspen
import aspen.blocking
from aspen import _native
from aspen._json import encode
from nodes import FOLDER, WAIT_TIMEOUT, Program, new_mesh, program

VECTORS = Path(__file__).parents[2] / "vectors"
CASES = json.loads((VECTORS / "behaviour.json").read_text())
#: Operations that were used, as "Class.operation".
USED = set()


@aspen.tool
def add(a: int, b: int) -> int:
    """Adds two numbers."""
    return a + b


class Counter:
    """Counts events."""

    def __init__(self):
        self.total = 0

    def process(self, event):
        self.total += 1
        yield {"total": self.total}

    def snapshot(self):
        return self.total

    def restore(self, state):
        self.total = state


class Spy:
    """An object of the engine that notes its operations."""

    def __init__(self, native):
        self.native, self.name = native, re.fullmatch(r"<aspen (\w+)>", repr(native))[1]

    def call(self, operation, *arguments):
        USED.add(f"{self.name}.{operation}")
        return SpyResult(self.native.call(operation, *arguments))

    def call_blocking(self, operation, *arguments):
        USED.add(f"{self.name}.{operation}")
        return spied(self.native.call_blocking(operation, *arguments))


class SpyResult:
    """The result of an operation, in which objects are spied on as well."""

    def __init__(self, pending):
        self.pending = pending

    def __await__(self):
        return spied((yield from self.pending.__await__()))

    def __getattr__(self, name):
        return getattr(self.pending, name)

    def result(self):
        return spied(self.pending.result())


def spied(result):
    if isinstance(result, _native.Object):
        return Spy(result)
    return [spied(item) for item in result] if isinstance(result, list) else result


class Functions:
    """What the nodes serve."""

    def __init__(self, is_async):
        self.cancelled = 0
        names = ["double", "count", "total", "squares", "refuse", "wait", "caller"]
        self.all = {name: getattr(self, f"{name}_{'async' if is_async else 'blocking'}", None) for name in names}
        self.all = {name: function or getattr(self, name) for name, function in self.all.items()}

    def double(self, number):
        return 2 * number

    def caller(self, _):
        return aspen.caller.get()

    def refuse(self, _):
        raise aspen.CallFailed("whom shall I greet?", code="no_name")

    def count(self, end):
        yield from range(end)

    @aspen.takes_stream
    async def total_async(self, numbers):
        return sum([number async for number in numbers])

    @aspen.takes_stream
    def total_blocking(self, numbers):
        return sum(numbers)

    @aspen.takes_stream
    async def squares_async(self, numbers):
        async for number in numbers:
            yield number**2

    @aspen.takes_stream
    def squares_blocking(self, numbers):
        for number in numbers:
            yield number**2

    async def wait_async(self, _):
        try:
            await asyncio.Event().wait()
        finally:
            self.cancelled += 1

    def wait_blocking(self, _):
        # A thread cannot be cancelled from outside. It is no more than late.
        time.sleep(1)
        self.cancelled += 1


class Steps:
    """Runs the steps of a case; subclasses say how to wait."""

    def __init__(self, package, functions, folder):
        self.package, self.functions = package, functions
        self.folder = folder
        self.known = {}

    def filled(self, value):
        """An argument or result with what was kept."""
        if isinstance(value, str) and value.startswith("$"):
            name, *fields = value[1:].split(".")
            found = self.known[name]
            for field in fields:
                found = getattr(found, field)
            return found
        if isinstance(value, str):
            return value.replace("{folder}", self.folder)
        if isinstance(value, list):
            return [self.filled(item) for item in value]
        if isinstance(value, dict):
            if set(value) == {"seconds"}:
                return value["seconds"]
            return {name: self.filled(item) for name, item in value.items()}
        return value

    def begin(self, what, step):
        owner, _, method = what.partition(".")
        found = getattr(self.known[owner], method)
        arguments = self.filled(step.get("with", []))
        return found(*arguments, **self.filled(step.get("options", {}))) if callable(found) else found

    def check(self, step, result):
        if "as" in step:
            self.known[step["as"]] = result
        if "gives" not in step:
            return
        expected = self.filled(step["gives"])
        if expected == "TOOLS_OPENAI":
            expected = json.loads((VECTORS / "tools-openai.json").read_text())
        if not is_same(expected, result):
            raise AssertionError(f"{result!r} instead of {expected!r}")

    def check_error(self, step, error):
        expected = getattr(aspen, step["raises"])
        if not isinstance(error, expected) or step.get("code", getattr(error, "code", "")) != error.code:
            raise error


def is_same(expected, found):
    if isinstance(found, bytes):
        found = found.decode()
    if isinstance(expected, dict) and not isinstance(found, dict):
        return found is not None and all(is_same(value, getattr(found, key)) for key, value in expected.items())
    if isinstance(expected, dict):
        return all(is_same(value, found.get(key)) for key, value in expected.items())
    if isinstance(expected, list):
        return len(expected) == len(found) and all(map(is_same, expected, found))
    return expected == found


class AsyncSteps(Steps):
    async def wait(self, awaitable):
        is_ready = not (asyncio.isfuture(awaitable) or hasattr(awaitable, "__await__"))
        return awaitable if is_ready else await asyncio.wait_for(awaitable, WAIT_TIMEOUT)

    async def start(self, name):
        storage = os.path.join(self.folder, "..", "storage") if name == "a" else None
        self.known[name] = await aspen.start(storage=storage)

    async def step(self, step):
        if "next" in step:
            return await self.wait(self.known[step["next"]].__anext__())
        if "end" in step:
            try:
                raise AssertionError(f"another item: {await self.wait(self.known[step['end']].__anext__())}")
            except StopAsyncIteration:
                return None
        if "enter" in step:
            return await self.wait(self.begin(step["enter"], step).__aenter__())
        if "leave" in step:
            return await self.wait(self.known[step["leave"]].__aexit__(None, None, None))
        if "serve" in step:
            return self.known[step["serve"]].serve(step["service"], **self.functions.all)
        if "serve_tools" in step:
            return self.known[step["serve_tools"]].serve_tools(add)
        if "host_daemons" in step:
            return self.known[step["host_daemons"]].host_daemons(counter=Counter)
        if "cancelled" in step:
            while not self.functions.cancelled:
                await asyncio.sleep(0.01)
            self.functions.cancelled = 0
            return None
        if "restart" in step:
            await self.known[step["restart"]].close()
            return await self.start(step["restart"])
        if "begin" in step:
            self.known[step["begin"]] = asyncio.ensure_future(self.begin(step["do"], step))
            return await asyncio.sleep(0.1)
        if "cancel" in step:
            self.known[step["cancel"]].cancel()
            return None
        if "finish" in step:
            return await self.wait(self.known[step["finish"]])
        return await self.wait(self.begin(step["do"], step))

    async def run_step(self, step):
        if os.environ.get("TIMES"): print(round(time.monotonic(),2), step)
        end = time.monotonic() + WAIT_TIMEOUT
        while True:
            try:
                result = await self.step(step)
            except aspen.Error as error:
                if "raises" not in step:
                    raise
                return self.check_error(step, error)
            if "raises" in step:
                raise AssertionError(f"{result!r} instead of {step['raises']}")
            try:
                return self.check(step, result)
            except AssertionError:
                if "soon" not in step or time.monotonic() > end:
                    raise
                await asyncio.sleep(0.05)


class BlockingSteps(Steps):
    def start(self, name):
        storage = os.path.join(self.folder, "..", "storage") if name == "a" else None
        self.known[name] = aspen.blocking.start(storage=storage)

    def in_thread(self, step):
        """Something that can be waited for, and not cancelled."""
        done = []

        def work():
            try:
                done.append((self.begin(step["do"], step), None))
            except aspen.Error as error:
                done.append((None, error))

        thread = threading.Thread(target=work, daemon=True)
        thread.start()
        return thread, done

    def step(self, step):
        if "next" in step:
            return next(self.known[step["next"]])
        if "end" in step:
            if (item := next(self.known[step["end"]], self)) is not self:
                raise AssertionError(f"another item: {item}")
            return None
        if "enter" in step:
            entered = self.begin(step["enter"], step).__enter__()
            entered.check()
            return entered
        if "leave" in step:
            return self.known[step["leave"]].__exit__(None, None, None)
        if "serve" in step:
            return self.known[step["serve"]].serve(step["service"], **self.functions.all)
        if "serve_tools" in step:
            return self.known[step["serve_tools"]].serve_tools(add)
        if "host_daemons" in step:
            return self.known[step["host_daemons"]].host_daemons(counter=Counter)
        if "cancelled" in step or "cancel" in step:
            return None
        if "restart" in step:
            self.known[step["restart"]].close()
            return self.start(step["restart"])
        if "begin" in step:
            self.known[step["begin"]] = self.in_thread(step)
            return time.sleep(0.1)
        if "finish" in step:
            thread, done = self.known[step["finish"]]
            thread.join(WAIT_TIMEOUT)
            result, error = done[0]
            if error is not None:
                raise error
            return result
        return self.begin(step["do"], step)

    def run_step(self, step):
        end = time.monotonic() + WAIT_TIMEOUT
        while True:
            try:
                result = self.step(step)
            except aspen.Error as error:
                if "raises" not in step:
                    raise
                return self.check_error(step, error)
            if "raises" in step:
                raise AssertionError(f"{result!r} instead of {step['raises']}")
            try:
                return self.check(step, result)
            except AssertionError:
                if "soon" not in step or time.monotonic() > end:
                    raise
                time.sleep(0.05)


class Behaviour(unittest.IsolatedAsyncioTestCase):
    async def all_cases(self, steps):
        new_mesh(self)
        folder = os.path.join(tempfile.mkdtemp(dir=FOLDER.name), "files")
        os.mkdir(folder)
        steps.folder = folder
        real = _native.engine
        _native.engine = lambda: Spy(real())
        self.addCleanup(setattr, _native, "engine", real)
        with Program(program("aspen"), "dev", ready="Ctrl-C stops"):
            for name in "ab":
                if isinstance(steps, AsyncSteps):
                    await steps.start(name)
                else:
                    await asyncio.to_thread(steps.start, name)
            connected = steps.package.connect()
            steps.known["kv"] = await connected if isinstance(steps, AsyncSteps) else connected
            for case in CASES:
                for step in case["steps"]:
                    with self.subTest(case["name"], step=step):
                        if isinstance(steps, AsyncSteps):
                            await steps.run_step(step)
                        else:
                            await asyncio.to_thread(steps.run_step, step)
            for name in "ab":
                closed = steps.known[name].close()
                if isinstance(steps, AsyncSteps):
                    await closed
        shutil.rmtree(os.path.dirname(folder))

    async def test_with_asyncio(self):
        asyncio.get_running_loop().slow_callback_duration = WAIT_TIMEOUT
        await self.all_cases(AsyncSteps(aspen, Functions(True), ""))

    async def test_without_asyncio_and_all_operations_together(self):
        asyncio.get_running_loop().slow_callback_duration = WAIT_TIMEOUT
        await self.all_cases(BlockingSteps(aspen.blocking, Functions(False), ""))
        classes = json.loads((VECTORS / "surface.json").read_text())["classes"]
        everything = {f"{name}.{operation}" for name, operations in classes.items() for operation in operations}
        self.assertEqual(everything - USED, set())


class Values(unittest.TestCase):
    def test_values_travel_as_the_same_bytes(self):
        for case in json.loads((VECTORS / "values.json").read_text()):
            encoded = encode(case["value"])
            encoded = encoded.encode() if isinstance(encoded, str) else encoded
            self.assertEqual(encoded.hex(), case["hex"])

    def test_records_have_the_fields_of_the_engine(self):
        for name, fields in json.loads((VECTORS / "surface.json").read_text())["records"].items():
            self.assertEqual(getattr(aspen, name)._fields, tuple(fields))


if __name__ == "__main__":
    unittest.main()
