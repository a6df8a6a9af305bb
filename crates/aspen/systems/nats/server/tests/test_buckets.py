"""Buckets of keys. The cases compare revisions only with each other, since Aspen's are not dense."""

import asyncio
from contextlib import suppress

from case import Case, until
from nats.js import errors
from servers import WAIT


async def changes(watcher, count):
    """The next entries as (key, value), with None for the marker after the initial values."""
    entries = [await watcher.updates(WAIT) for _ in range(count)]
    return [entry and (entry.key, entry.operation or entry.value.decode()) for entry in entries]


class Buckets(Case):
    async def bucket(self, **options):
        bucket = await self.js.create_key_value(bucket=self.name, **options)
        self.addAsyncCleanup(self.delete_stream, f"KV_{self.name}")
        return bucket

    async def remote(self):
        """This case's bucket, through another server."""
        return await (await self.jetstream(1)).key_value(self.name)

    async def value(self, bucket, key):
        with suppress(errors.KeyNotFoundError):
            return (await bucket.get(key)).value or b""

    async def test_put_and_get(self):
        for direct in False, True:
            with self.subTest(direct=direct):
                self.name += "x"
                bucket = await self.bucket(direct=direct)
                first = await bucket.put("a.b/c-d_e=F", b"1")
                second = await bucket.put("a.b/c-d_e=F", b"\0\xff")
                self.assertGreater(second, first)
                entry = await (await self.remote()).get("a.b/c-d_e=F")
                self.assertEqual((entry.key, entry.value, entry.revision), ("a.b/c-d_e=F", b"\0\xff", second))
                await bucket.put("empty", b"")
                self.assertEqual(await self.value(bucket, "empty"), b"")
                self.assertIsNone(await self.value(bucket, "missing"))

    async def test_get_by_revision(self):
        bucket = await self.bucket()
        old = await bucket.put("a", b"1")
        new = await bucket.put("a", b"2")
        other = await bucket.put("b", b"3")
        self.assertEqual((await bucket.get("a", new)).value, b"2")
        for revision in old, other:
            with self.assertRaises(errors.KeyNotFoundError):
                await bucket.get("a", revision)

    async def test_create_and_update(self):
        bucket = await self.bucket()
        first = await bucket.create("a", b"1")
        with self.assertRaises(errors.KeyWrongLastSequenceError):
            await bucket.create("a", b"2")
        second = await bucket.update("a", b"2", last=first)
        with self.assertRaises(errors.KeyWrongLastSequenceError) as caught:
            await bucket.update("a", b"3", last=first)
        self.assertIn(f"wrong last sequence: {second}", str(caught.exception))
        self.assertEqual(await self.value(bucket, "a"), b"2")

    async def test_updates_through_all_servers_lose_no_increment(self):
        async def count(server):
            own = await (await self.jetstream(server)).key_value(self.name)
            done = 0
            while done < 10:
                entry = await own.get("counter")
                with suppress(errors.KeyWrongLastSequenceError):
                    await own.update("counter", b"%d" % (int(entry.value) + 1), last=entry.revision)
                    done += 1

        bucket = await self.bucket()
        await bucket.put("counter", b"0")
        await asyncio.gather(*map(count, range(3)))
        self.assertEqual(await self.value(bucket, "counter"), b"30")

    async def test_delete_and_purge(self):
        bucket = await self.bucket()
        for remove in bucket.delete, bucket.purge:
            await bucket.create("a", b"1")
            await remove("a")
            self.assertIsNone(await self.value(bucket, "a"))
        await bucket.delete("missing")
        old = await bucket.create("a", b"1")
        new = await bucket.put("a", b"2")
        with self.fails(400, 10071):
            await bucket.delete("a", last=old)
        await bucket.delete("a", last=new)
        self.assertIsNone(await self.value(bucket, "a"))

    async def test_keys_and_history(self):
        bucket = await self.bucket()
        with self.assertRaises(errors.NoKeysError):
            await bucket.keys()
        names = [f"k{number:03}" for number in range(120)]
        for name in [*names, "gone", "k000"]:
            await bucket.put(name, name.encode())
        await bucket.delete("gone")
        self.assertEqual(sorted(await (await self.remote()).keys()), names)
        self.assertEqual([entry.value for entry in await bucket.history("k000")], [b"k000"])

    async def test_a_watch_has_initial_values_a_marker_and_changes(self):
        bucket = await self.bucket()
        for key, value in ("a", b"0"), ("b", b"1"), ("a", b"2"):
            await bucket.put(key, value)
        watcher = await (await self.remote()).watchall()
        self.assertEqual(await changes(watcher, 3), [("b", "1"), ("a", "2"), None])
        revision = await bucket.put("c", b"3")
        entry = await watcher.updates(WAIT)
        self.assertEqual((entry.key, entry.value, entry.revision), ("c", b"3", revision))
        await bucket.delete("a")
        self.assertEqual(await changes(watcher, 1), [("a", "DEL")])
        await bucket.purge("b")
        self.assertIn(await changes(watcher, 1), ([("b", "DEL")], [("b", "PURGE")]))
        await watcher.stop()

    async def test_a_watch_with_wildcards(self):
        bucket = await self.bucket()
        await bucket.put("other", b"0")
        remote = await self.remote()
        wanted = {"eu.*": ["eu.a", "eu.end"], "eu.>": ["eu.a", "eu.a.b", "eu.end"], "eu.end": ["eu.end"]}
        wanted["*.a"] = ["eu.a", "us.a"]
        watchers = {pattern: await remote.watch(pattern) for pattern in wanted}
        for key in "eu", "eu.a", "eu.a.b", "us.a", "europe.b", "eu.end":
            await bucket.put(key, b"1")
        for pattern, keys in wanted.items():
            got = await changes(watchers[pattern], 1 + len(keys))
            self.assertEqual(got, [None, *((key, "1") for key in keys)], pattern)

    async def test_a_watch_without_values_and_deletes(self):
        bucket = await self.bucket()
        await bucket.put("a", b"1")
        watcher = await bucket.watchall(meta_only=True, ignore_deletes=True)
        self.assertEqual(await changes(watcher, 2), [("a", ""), None])
        await bucket.delete("a")
        await bucket.put("b", b"2")
        self.assertEqual(await changes(watcher, 1), [("b", "")])

    async def test_the_keys_of_a_bucket_expire(self):
        bucket = await self.bucket(ttl=1)
        self.assertEqual((await bucket.status()).ttl, 1)
        await bucket.put("a", b"1")
        await until(lambda: self.value(bucket, "a"), None)
        await bucket.create("a", b"2")

    async def test_a_new_ttl_applies_to_existing_keys(self):
        bucket = await self.bucket()
        await bucket.put("a", b"1")
        config = (await bucket.status()).stream_info.config
        for seconds in 3600, 0:
            await self.js.update_stream(config, max_age=seconds, duplicate_window=1)
        self.assertEqual(await self.value(bucket, "a"), b"1")
        await self.js.update_stream(config, max_age=1, duplicate_window=1)
        await until(lambda: self.value(bucket, "a"), None)

    async def test_one_key_expires(self):
        bucket = await self.bucket(limit_marker_ttl=60)
        await bucket.create("lasting", b"1")
        await bucket.create("renewed", b"1", msg_ttl=1)
        await bucket.put("renewed", b"2")
        await bucket.create("brief", b"1", msg_ttl=2)
        await until(bucket.keys, ["lasting", "renewed"])
        # On nats-server, nats-py returns the marker of the expiry as an empty value.
        self.assertFalse(await self.value(bucket, "brief"))

    async def test_max_value_size(self):
        bucket = await self.bucket(max_value_size=100)
        await bucket.put("a", b"x" * 100)
        with self.fails(400, 10054):
            await bucket.put("a", b"x" * 101)

    async def test_status_list_and_delete(self):
        bucket = await self.bucket(description="settings", replicas=3)
        for key in "aba":
            await bucket.put(key, b"1")
        status = await bucket.status()
        self.assertEqual((status.bucket, status.values, status.history), (self.name, 2, 1))
        self.assertEqual(status.stream_info.config.description, "settings")
        self.assertIn(f"KV_{self.name}", [info.config.name for info in await self.js.streams_info()])
        self.assertTrue(await self.js.delete_key_value(self.name))
        with self.assertRaises(errors.BucketNotFoundError):
            await self.js.key_value(self.name)
        self.assertIsNone(await self.value(await self.bucket(), "a"))
