"""A chat without a server: python chat.py NAME [ROOM]"""

import asyncio
import sys

import aspen


async def listen(node: aspen.Node, room: str) -> None:
    async for event in node.subscribe(room):
        if event.publisher != node.identity:
            said = event.json()
            print(f"{said['from']}: {said['text']}", flush=True)


async def main(name: str, room: str = "lobby") -> None:
    async with aspen.start() as node:
        listening = asyncio.create_task(listen(node, f"chat/{room}"))
        await asyncio.sleep(0)
        print(f"{name} is in the room", flush=True)
        while line := await asyncio.to_thread(sys.stdin.readline):
            await node.publish(f"chat/{room}", {"from": name, "text": line.rstrip("\n")})
        listening.cancel()


if len(sys.argv) < 2:
    sys.exit("usage: chat.py NAME [ROOM]")
asyncio.run(main(*sys.argv[1:]))
