"""Publishes and calls so many times, and fails if the memory grows: memory.py COUNT"""

import asyncio
import gc
import sys
import time

import aspen
import nodes  # noqa: F401  (a mesh of its own)

STEPS = 10
AT_ONCE = 100
#: Bytes by which the memory may grow after the first steps.
MOST_GROWTH = 24 << 20


def resident() -> int:
    with open("/proc/self/statm") as file:
        return int(file.read().split()[1]) * 4096


async def main(count: int) -> None:
    async with await aspen.start() as node, await aspen.start() as other:

        async def echo(value):
            return value

        node.serve("memory", echo=echo)
        client, received = other.client("memory"), 0

        async def read(events):
            nonlocal received
            async for event in events:
                received += 1 + event.lost

        async def work(number):
            await node.publish("memory", {"number": number})
            await client.call("echo", {"number": number})

        reading = asyncio.create_task(read(other.subscribe("memory")))
        begun, sizes = time.monotonic(), []
        for step in range(1, STEPS + 1):
            for done in range(0, count // STEPS, AT_ONCE):
                await asyncio.gather(*(work(done + index) for index in range(AT_ONCE)))
            gc.collect()
            sizes.append(resident())
            print(f"{step * count // STEPS} calls and events in {time.monotonic() - begun:.1f} s: {sizes[-1] >> 20} MiB")
    await reading
    growth = sizes[-1] - min(sizes[2:5])
    if received < count or growth > MOST_GROWTH:
        sys.exit(f"{received} events arrived, and the memory grew by {growth >> 20} MiB")


asyncio.run(main(int(sys.argv[1])))
