"""One end of a measurement of unary calls: calls.py serve|call aspen|grpc. `call` reads how many calls run at
once and for how many seconds, and answers with calls/s."""

import asyncio
import sys
import time

PLACE = "127.0.0.1:50961"


async def until_told(call):
    """Calls one after the other, and 64 at once."""
    while line := await asyncio.to_thread(sys.stdin.readline):
        together, seconds = line.split()
        end, counts = time.perf_counter() + float(seconds), [0] * int(together)

        async def work(at):
            while time.perf_counter() < end:
                await call()
                counts[at] += 1

        await asyncio.gather(*map(work, range(len(counts))))
        print(sum(counts) / float(seconds), flush=True)


async def aspen(role):
    import aspen

    async with aspen.start() as node:
        if role == "serve":

            async def echo(request):
                return request

            node.serve("bench", echo=echo)
            print("ready", flush=True)
            await asyncio.Event().wait()
        client = node.client("bench")
        await until_told(lambda: client.call("echo", "x" * 30))


async def grpcio(role):
    import grpc

    if role == "serve":

        async def echo(request, _context):
            return request

        handler = grpc.unary_unary_rpc_method_handler(echo)
        server = grpc.aio.server()
        server.add_generic_rpc_handlers([grpc.method_handlers_generic_handler("bench", {"echo": handler})])
        server.add_insecure_port(PLACE)
        await server.start()
        print("ready", flush=True)
        await server.wait_for_termination()
    async with grpc.aio.insecure_channel(PLACE) as channel:
        call = channel.unary_unary("/bench/echo")
        await until_told(lambda: call(b"x" * 32))


asyncio.run({"aspen": aspen, "grpc": grpcio}[sys.argv[2]](sys.argv[1]))
