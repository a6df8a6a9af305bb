"""Publishes events of 64 bytes, 1,000 at once. Reads seconds, and answers with events/s."""

import asyncio
import sys
import time

import aspen


async def main():
    async with aspen.start() as node:
        events = [bytes(64)] * 1000
        await node.publish_many("bench/events", events)
        while line := await asyncio.to_thread(sys.stdin.readline):
            begun, count = time.perf_counter(), 0
            while time.perf_counter() < begun + float(line):
                await node.publish_many("bench/events", events)
                count += len(events)
            print(count / (time.perf_counter() - begun), flush=True)


asyncio.run(main())
