"""Only Aspen: each option that Aspen lacks gets an error that names the option."""

from case import Case
from nats.js.errors import APIError


class Unsupported(Case):
    async def assert_rejected(self, word, path, body):
        with self.subTest(word):
            error = (await self.api(path, body)).get("error", {})
            self.assertRegex(error.get("description", "accepted"), f"(?i){word}")
            self.assertRegex(error["description"], "(?i)support")
            self.assertIsInstance(error["err_code"], int)

    async def test_options_of_streams(self):
        options = {
            "subject": {"max_msgs_per_subject": 5},
            "discard": {"discard": "new", "max_msgs": 5},
            "interest": {"retention": "interest"},
            "mirror": {"mirror": {"name": "OTHER"}, "subjects": []},
            "source": {"sources": [{"name": "OTHER"}]},
            "republish": {"republish": {"src": ">", "dest": "copy.>"}},
            "transform": {"subject_transform": {"src": f"{self.name}.>", "dest": "new.>"}},
        }
        base = {"name": self.stream, "subjects": [f"{self.name}.>"]}
        for word, option in options.items():
            await self.assert_rejected(word, f"STREAM.CREATE.{self.stream}", base | option)
        with self.fails(404, 10059):
            await self.js.stream_info(self.stream)
        await self.add_stream()
        for word, option in options.items():
            await self.assert_rejected(word, f"STREAM.UPDATE.{self.stream}", base | option)

    async def test_messages_leave_only_from_the_front(self):
        await self.add_stream()
        await self.fill("abc")
        by_subject = {"filter": f"{self.name}.b"}
        await self.assert_rejected("subject|filter", f"STREAM.PURGE.{self.stream}", by_subject)
        await self.assert_rejected("delet", f"STREAM.MSG.DELETE.{self.stream}", {"seq": 2})
        self.assertEqual(await self.state(), (3, 1, 3))

    async def test_options_of_consumers(self):
        await self.add_stream()
        options = {
            "replay": {"replay_policy": "original"},
            "rate": {"rate_limit_bps": 1000, "deliver_subject": f"to.{self.name}"},
            "pause": {"pause_until": "2100-01-01T00:00:00Z"},
            "priority": {"priority_groups": ["a"], "priority_policy": "overflow"},
        }
        for word, option in options.items():
            config = {"durable_name": "worker", "ack_policy": "explicit"} | option
            body = {"stream_name": self.stream, "config": config}
            await self.assert_rejected(word, f"CONSUMER.CREATE.{self.stream}.worker", body)
        self.assertEqual(await self.js.consumers_info(self.stream), [])
        await self.pull()
        await self.assert_rejected("pause", f"CONSUMER.PAUSE.{self.stream}.worker", options["pause"])

    async def test_options_of_buckets_and_object_stores(self):
        calls = {
            "history": lambda: self.js.create_key_value(bucket=self.name, history=2),
            "bytes": lambda: self.js.create_key_value(bucket=self.name, max_bytes=1 << 20),
            "object": lambda: self.js.create_object_store(self.name),
        }
        for word, call in calls.items():
            with self.subTest(word), self.assertRaisesRegex(APIError, f"(?is)(?=.*support).*{word}"):
                await call()
