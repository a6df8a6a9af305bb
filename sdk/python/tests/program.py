"""A program with types, for the checkers. It does not run."""

import asyncio
from dataclasses import dataclass
from typing import AsyncIterator, List, Optional, TypedDict

import aspen
import aspen.blocking


@dataclass
class Person:
    name: str


class Greeting(TypedDict):
    text: str


def hello(person: Person) -> Greeting:
    return {"text": f"Hello, {person.name}, from {aspen.caller.get()}!"}


@aspen.takes_stream
async def total(numbers: AsyncIterator[int]) -> int:
    return sum([number async for number in numbers])


@aspen.tool
def add(a: int, b: int) -> int:
    """Adds two numbers."""
    return a + b


worker = aspen.Worker(slots=2)


@worker.job("greet", retries=3, timeout=60)
def greet(person: Person, job: aspen.JobContext) -> Greeting:
    job.progress(50, f"attempt {job.attempt}")
    return hello(person)


async def main() -> None:
    async with aspen.start(identity="ann") as node, aspen.connect(token="app.token") as kv:
        node.serve("greeter", hello=hello, total=total)
        node.serve_tools(add)
        greeter = node.client("greeter")
        greeting = await greeter.call("hello", Person("Ann"), returns=Greeting, timeout=5)
        text: str = greeting["text"]
        people: List[Person] = await greeter.call("people", returns=List[Person])
        async for person in greeter.stream("people", returns=Person):
            people.append(person)
        entry: Optional[aspen.Entry] = await kv.get(text)
        found: Optional[Person] = entry.json(Person) if entry else None
        print(people, found)
        async with await greeter.upload("names") as upload:
            await upload.send("Ann")
            names: List[str] = await upload.finish(returns=List[str])
        chat = await greeter.duplex("chat", returns=Greeting)
        print(names, (await chat.__anext__())["text"])
        queue = kv.queue("mail")
        async for message in queue:
            await queue.acknowledge(message)
        job: aspen.Job = await kv.jobs.submit("greet", Person("Ann"), priority="high")
        print((await job.result(returns=Greeting))["text"], [info.status async for info in kv.jobs.list()])
        await worker.serve(kv)
        async with kv.lock("deploy") as lock:
            print(lock.fencing_token)
    other: aspen.Node = await aspen.start()
    try:
        await other.publish("news", {"a": 1})
    except aspen.Unavailable as error:
        print(error.hint)


def plain() -> None:
    with aspen.blocking.start() as node, aspen.blocking.connect() as kv:
        print(node.client("greeter").call("hello", Person("Bob"), returns=Greeting)["text"])
        for message in kv.queue("mail").messages(visibility=5):
            print(message.text)
        job: aspen.blocking.Job = kv.jobs.submit("greet", Person("Bob"))
        print(job.result(returns=Greeting)["text"], [part.upper() for part in job.follow_logs()])


asyncio.run(main())
