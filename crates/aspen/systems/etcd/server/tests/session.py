"""Uses the etcd API as Python programs with aetcd do: session.py PORT."""

import asyncio
import sys

import aetcd
import grpc


async def changes(client, events):
    """Writes while a watch looks on."""
    watch = await client.watch_prefix(b"py/watched/")
    await client.put(b"py/watched/a", b"1")
    await client.delete(b"py/watched/a")
    async for event in watch:
        events.append((str(event.kind), event.kv.key))
        if len(events) == 2:
            await watch.cancel()


async def is_serving():
    """Asks as load balancers do."""
    async with grpc.aio.insecure_channel(f"127.0.0.1:{sys.argv[1]}") as channel:
        answer = await channel.unary_unary("/grpc.health.v1.Health/Check")(b"")
    return answer == b"\x08\x01"


async def main():
    assert await is_serving()
    async with aetcd.Client(port=int(sys.argv[1])) as client:
        await client.put(b"py/a", b"1")
        assert (await client.get(b"py/a")).value == b"1"
        assert await client.get(b"py/missing") is None
        assert await client.replace(b"py/a", b"1", b"2")
        assert not await client.replace(b"py/a", b"1", b"3")
        keys = [pair.key for pair in await client.get_prefix(b"py/")]
        assert keys == [b"py/a"], keys

        txn = client.transactions
        done, answers = await client.transaction(
            compare=[txn.value(b"py/a") == b"2", txn.version(b"py/a") > 1],
            success=[txn.put(b"py/b", b"x"), txn.get(b"py/a")],
            failure=[txn.delete(b"py/a")],
        )
        assert done and answers[1][0][0] == b"2", (done, answers)

        lease = await client.lease(30)
        await client.put(b"py/leased", b"1", lease=lease)
        assert await lease.keys() == [b"py/leased"]
        assert (await lease.refresh()).TTL == 30
        await lease.revoke()
        assert await client.get(b"py/leased") is None

        async with client.lock(b"py-lock", ttl=30) as lock:
            assert await lock.is_acquired()

        events = []
        await asyncio.wait_for(changes(client, events), 10)
        assert events == [("PUT", b"py/watched/a"), ("DELETE", b"py/watched/a")], events

        assert [member.client_urls async for member in client.members()]
        assert (await client.status()).leader
        await client.delete_prefix(b"py/")
    print("aetcd: passed")


asyncio.run(main())
