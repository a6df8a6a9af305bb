"""Events and calls between real nodes."""

import asyncio
import gc
import subprocess
import threading
import time
from dataclasses import dataclass, field
from typing import AsyncIterator, List, TypedDict

import aspen
import pydantic
from nodes import MeshTest, Program, program, python


class Events(MeshTest):
    async def test_values_of_every_kind_arrive_in_order(self):
        events = self.other.subscribe("sensors/")
        await self.node.publish("sensors/temperature", {"c": 21.5})
        await self.node.publish("sensors/temperature", "warm")
        await self.node.publish("sensors/temperature", b"\xff\x00")
        await self.node.publish("sensors/temperature", bytearray(b"a"))
        got = [await self.soon(events.__anext__()) for _ in range(4)]
        self.assertEqual(got[0].json(), {"c": 21.5})
        with self.assertRaises(aspen.InvalidArgument):
            got[1].json()
        self.assertEqual([event.data for event in got[1:]], [b"warm", b"\xff\x00", b"a"])
        self.assertEqual([event.sequence for event in got], [0, 1, 2, 3])
        self.assertEqual({event.publisher for event in got}, {self.node.identity})

    async def test_a_cancelled_reader_loses_no_event(self):
        events = self.other.subscribe("numbers")
        await self.node.publish("numbers", 0)
        got = []
        for number in range(1, 200):
            await self.node.publish("numbers", number)
            reader = asyncio.ensure_future(events.__anext__())
            # The event comes before, while or after the reader is cancelled.
            for _ in range(number % 7):
                await asyncio.sleep(0)
            reader.cancel()
            try:
                got.append((await reader).json())
            except asyncio.CancelledError:
                pass
        while len(got) < 200:
            got.append((await self.soon(events.__anext__())).json())
        self.assertEqual(got, list(range(200)))

    async def test_programs_of_the_command_line_take_part(self):
        with Program(program("aspen"), "mesh", "start", ready="listens on"):
            events = self.node.subscribe("notes")
            command = [program("aspen"), "channel", "pub", "notes", "hello"]
            process = await asyncio.create_subprocess_exec(*command, stdout=subprocess.DEVNULL)
            self.assertEqual((await self.soon(events.__anext__())).text, "hello")
            self.assertEqual(await process.wait(), 0)

            self.node.serve("greeter", hello=lambda request: f"Hello, {request['name']}!")
            # The node is asked where the service is, and hears of it a moment later.
            self.assertEqual(await self.other.client("greeter").call("hello", {"name": "Ann"}), "Hello, Ann!")
            command = [program("aspen"), "rpc", "call", "greeter.hello", '{"name": "Bob"}']
            said = b""
            while not said:
                process = await asyncio.create_subprocess_exec(
                    *command, stdout=subprocess.PIPE, stderr=subprocess.DEVNULL
                )
                said, _ = await self.soon(process.communicate())
            self.assertEqual(said, b"Hello, Bob!\n")


class Calls(MeshTest):
    async def test_functions_of_both_kinds_answer(self):
        def thread(request):
            time.sleep(0.01)
            return [request, threading.current_thread() is threading.main_thread()]

        async def loop(request):
            await asyncio.sleep(0)
            return [request, threading.current_thread() is threading.main_thread()]

        self.node.serve("kinds", thread=thread, loop=loop)
        client = self.other.client("kinds")
        self.assertEqual(await client.call("thread", {"ä": 1}), [{"ä": 1}, False])
        self.assertEqual(await client.call("loop"), [None, True])

    async def test_many_calls_at_once(self):
        async def double(number):
            return 2 * number

        self.node.serve("numbers", double=double)
        client = self.other.client("numbers")
        answers = await asyncio.gather(*(client.call("double", n) for n in range(500)))
        self.assertEqual(answers, [2 * n for n in range(500)])

    async def test_a_cancelled_call_cancels_its_handler(self):
        begun, ended = asyncio.Event(), asyncio.Event()

        async def wait(_):
            begun.set()
            try:
                await asyncio.Event().wait()
            finally:
                ended.set()

        self.node.serve("slow", wait=wait)
        call = asyncio.ensure_future(self.other.client("slow").call("wait"))
        await self.soon(begun.wait())
        call.cancel()
        await self.soon(ended.wait())
        with self.assertRaises(asyncio.CancelledError):
            await call

    async def test_errors_are_classes(self):
        def refuse(name):
            raise aspen.CallFailed("whom shall I greet?", code="no_name")

        def fail(_):
            return 1 / 0

        service = self.node.serve("errors", refuse=refuse, fail=fail)
        client = self.other.client("errors")
        with self.assertRaises(aspen.CallFailed) as refused:
            await client.call("refuse")
        self.assertEqual(refused.exception.code, "no_name")
        self.assertEqual(str(refused.exception), "errors.refuse: whom shall I greet?")
        with self.assertLogs("aspen", "ERROR"), self.assertRaises(aspen.Error) as failed:
            await client.call("fail")
        self.assertEqual(failed.exception.message, "errors.fail: internal error")
        service.close()
        with self.assertRaises(aspen.NotFound) as missing:
            await client.call("nothing", timeout=0.1)
        self.assertIn("Start the program", missing.exception.hint)
        for wrong in [self.node.publish("a b", 1), client.call("", 1)]:
            with self.assertRaises(aspen.InvalidArgument):
                await wrong
        with self.assertRaises(ValueError):
            self.node.subscribe("a b")
        for wrong in [object(), float("nan"), {"a": b"bytes"}]:
            with self.assertRaises(aspen.InvalidArgument):
                await self.node.publish("a", wrong)


@dataclass
class Person:
    name: str
    languages: List[str] = field(default_factory=list)


class Answer(TypedDict):
    text: str


class Animal(pydantic.BaseModel):
    name: str
    age: int


class Types(MeshTest):
    async def test_functions_and_callers_get_the_types_that_they_name(self):
        def hello(person: Person) -> Answer:
            return {"text": f"Hello, {person.name}!"}

        @aspen.takes_stream
        async def names(people: AsyncIterator[Person]):
            async for person in people:
                yield person.name

        self.node.serve("typed", hello=hello, names=names, same=lambda value: value)
        client = self.other.client("typed")
        ann = Person("Ann", ["Python"])
        answer = await client.call("hello", ann, returns=Answer)
        self.assertEqual(answer["text"], "Hello, Ann!")
        self.assertEqual(await client.call("same", [ann], returns=List[Person]), [ann])
        duplex = await client.duplex("names")
        await duplex.send(ann)
        self.assertEqual(await self.soon(duplex.__anext__()), "Ann")
        await duplex.finish()
        with self.assertRaises(aspen.InvalidArgument) as wrong:
            await client.call("hello", {"name": 1})
        self.assertIn("name must be text", wrong.exception.message)
        with self.assertRaises(aspen.InvalidArgument) as wrong:
            await client.call("same", {"text": None}, returns=Answer)
        self.assertIn("a response of same is no Answer: text must be text, and is null", wrong.exception.message)

    async def test_models_of_pydantic_check_themselves(self):
        def older(animal: Animal) -> Animal:
            return animal.model_copy(update={"age": animal.age + 1})

        self.node.serve("zoo", older=older)
        client = self.other.client("zoo")
        tom = Animal(name="Tom", age=3)
        self.assertEqual(await client.call("older", tom, returns=Animal), Animal(name="Tom", age=4))
        with self.assertRaises(aspen.InvalidArgument) as wrong:
            await client.call("older", {"name": "Tom"})
        self.assertEqual(wrong.exception.message, "zoo.older: the request is no Animal: age: Field required")

    async def test_functions_that_cannot_answer_are_refused_at_once(self):
        def health():
            return "ok"

        def later(request: "Missing"):  # noqa: F821
            return request

        for wrong in [health, later, lambda a, b: a, "hello", {}]:
            with self.assertRaises(aspen.InvalidArgument):
                self.node.serve("wrong", method=wrong)
        with self.assertRaises(aspen.InvalidArgument):
            self.node.host_daemons(counter=dict)

    async def test_errors_of_operations_inside_a_function_stay_there(self):
        async def ask(_):
            return await self.node.client("nothing").call("secret", timeout=0.1)

        self.node.serve("inner", ask=ask, same=lambda _: object())
        client = self.other.client("inner")
        for method in ("ask", "same"):
            with self.assertLogs("aspen", "ERROR"), self.assertRaises(aspen.InternalError) as failed:
                await client.call(method)
            self.assertEqual(failed.exception.message, f"inner.{method}: internal error")


class Ends(MeshTest):
    async def test_use_after_close_is_an_error(self):
        events, client = self.node.subscribe("a"), self.node.client("b")
        waiting = asyncio.ensure_future(events.__anext__())
        await asyncio.sleep(0)
        await self.node.close()
        await self.node.close()
        with self.assertRaises(StopAsyncIteration):
            await self.soon(waiting)
        self.assertEqual([event async for event in events], [])
        for use in [
            lambda: self.node.publish("a", 1),
            lambda: client.call("c"),
            lambda: self.node.subscribe("a").__anext__(),
        ]:
            with self.assertRaises(aspen.Closed):
                await use()
        with self.assertRaises(aspen.Closed):
            self.node.serve("a", b=print)

    async def test_a_closed_stream_ends_its_readers(self):
        events = self.node.subscribe("a")
        waiting = asyncio.ensure_future(events.__anext__())
        await asyncio.sleep(0)
        await events.close()
        with self.assertRaises(StopAsyncIteration):
            await self.soon(waiting)

    async def test_what_is_forgotten_is_closed(self):
        forgotten = await aspen.start(identity="forgotten")
        with self.assertRaises(aspen.Conflict):
            await aspen.start(identity="forgotten")
        identity = forgotten.identity
        del forgotten
        # The event loop holds what this task awaited last until it waits again.
        await asyncio.sleep(0)
        gc.collect()
        async with aspen.start(identity="forgotten") as again:
            self.assertEqual(again.identity, identity)

    def test_an_interpreter_ends_with_work_under_way(self):
        ended = python(
            "import asyncio, aspen\n"
            "async def main():\n"
            "    node = await aspen.start()\n"
            "    node.serve('a', b=print)\n"
            "    events = node.subscribe('a')\n"
            "    asyncio.ensure_future(events.__anext__())\n"
            "    await asyncio.sleep(0)\n"
            "asyncio.run(main())\n"
        )
        self.assertEqual((ended.returncode, ended.stdout, ended.stderr), (0, "", ""))
