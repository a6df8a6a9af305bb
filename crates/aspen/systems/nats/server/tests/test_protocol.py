"""The bytes on the wire, and input that no library sends."""

from case import Case, take, texts
from servers import WAIT


class Protocol(Case):
    async def test_info(self):
        wire = self.wire()
        wanted = {"proto": 1, "max_payload": 1 << 20}
        wanted |= dict.fromkeys(["headers", "jetstream", "tls_required", "auth_required"], True)
        self.assertEqual({name: wire.info.get(name) for name in wanted}, wanted)
        self.assertNotEqual(wire.info["server_id"], self.wire(1).info["server_id"])

    async def test_a_missing_or_wrong_token_is_rejected(self):
        for token in "", "wrong":
            wire = self.wire(auth_token=token)
            self.assertEqual([wire.line(), wire.line()], ["-ERR 'Authorization Violation'", ""])

    async def test_verbose_mode_confirms_each_command(self):
        lines = self.wire(verbose=True).exchange(f"SUB {self.name} 1\r\nUNSUB 1\r\nPUB {self.name} 0\r\n\r\n")
        self.assertEqual(lines, ["+OK"] * 4)

    async def test_commands_may_have_lower_case_and_tabs_and_come_in_pieces(self):
        wire = self.wire()
        for character in f"sub\t{self.name}  seven\r\npub {self.name}\tback 2\r\nhi\r\n":
            wire.send(character)
        self.assertEqual([wire.line(), wire.line()], [f"MSG {self.name} seven back 2", "hi"])

    async def test_unsubscribe_at_once_and_after_a_count(self):
        wire = self.wire()
        publish = f"PUB {self.name} 1\r\nx\r\n"
        lines = wire.exchange(f"SUB {self.name} 1\r\n{publish}UNSUB 1 2\r\n{publish * 3}")
        self.assertEqual(lines, [f"MSG {self.name} 1 1", "x"] * 2)
        self.assertEqual(wire.exchange(f"SUB {self.name} 2\r\nUNSUB 2\r\nUNSUB 99\r\n{publish}"), [])

    async def test_repeated_headers_keep_their_order(self):
        receiver, sender = self.wire(1), self.wire(1)
        receiver.exchange(f"SUB {self.name} 1\r\n")
        sender.exchange(f"HPUB {self.name} 30 32\r\nNATS/1.0\r\nB: 2\r\nB: 1\r\nA: 3\r\n\r\nhi\r\n")
        wanted = [f"HMSG {self.name} 1 30 32", "NATS/1.0", "B: 2", "B: 1", "A: 3", "", "hi"]
        self.assertEqual([receiver.line() for _ in wanted], wanted)

    async def test_a_client_without_headers_gets_only_the_data(self):
        wire = self.wire(headers=False)
        wire.exchange(f"SUB {self.name} 1\r\n")
        await self.nc.publish(self.name, b"hi", headers={"A": "b"})
        await self.nc.flush(WAIT)
        self.assertEqual([wire.line(), wire.line()], [f"MSG {self.name} 1 2", "hi"])

    async def test_an_invalid_subscription_keeps_the_connection(self):
        wire = self.wire()
        for subject in "a..b", "a.>.b", ".a":
            self.assertEqual(wire.exchange(f"SUB {subject} 1\r\n"), ["-ERR 'Invalid Subject'"])

    async def test_malformed_input_ends_only_its_connection(self):
        subscription = await self.nc.subscribe(self.name)
        inputs = {
            "HELLO\r\n": "-ERR 'Unknown Protocol Operation'",
            "\0\xff\xfe\r\n": "-ERR 'Unknown Protocol Operation'",
            "PUB a 1048577\r\n": "-ERR 'Maximum Payload Violation'",
            "PUB a 1\r\ntoo long\r\n": "-ERR",
            f"SUB {'a' * 5000} 1\r\n": "-ERR",
            # nats-server closes these connections without an error.
            "PUB a -1\r\n": "",
            "PUB a 99999999999999999999999\r\n": "",
            "PUB\t\r\n": "",
            "HPUB a 9 3\r\n": "",
            "SUB a\r\n": "",
        }
        for text, error in inputs.items():
            with self.subTest(text[:40]):
                wire = self.wire()
                wire.exchange("")
                wire.send(text)
                line = wire.line()
                self.assertTrue(line.startswith(error), line)
                if line:
                    self.assertEqual((line[:4], wire.line()), ("-ERR", ""))
        await self.nc.publish(self.name, b"alive")
        self.assertEqual(texts(await take(subscription, 1)), ["alive"])

    async def test_invalid_json_gets_an_api_error(self):
        answer = await self.nc.request(f"$JS.API.STREAM.CREATE.{self.stream}", b"{", timeout=WAIT)
        self.assertIn(b'"err_code":10025', answer.data)
