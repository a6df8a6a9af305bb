"""A small application on FastStream."""

from case import Case, flush, until
from faststream.nats import JStream, KvWatch, NatsBroker, PullSub
from faststream.security import BaseSecurity
from servers import WAIT


class Application(Case):
    async def test_a_shop(self):
        security = BaseSecurity(ssl_context=self.cluster.tls())
        broker = NatsBroker(self.cluster.urls[1], token=self.cluster.token, security=security, logger=None)
        orders = JStream(self.stream, subjects=[f"{self.name}.orders.*"])
        seen = {"greeted": [], "billed": [], "shipped": [], "notified": [], "colours": []}

        @broker.subscriber(f"{self.name}.hello", queue="greeters")
        async def greet(name: str):
            seen["greeted"].append(name)

        @broker.subscriber(f"{self.name}.price")
        async def price(count: int) -> int:
            return 3 * count

        @broker.subscriber(f"{self.name}.orders.*", stream=orders, durable="billing", pull_sub=PullSub(10))
        async def bill(order: dict):
            seen["billed"].append(order["id"])

        @broker.subscriber(f"{self.name}.orders.*", stream=orders, queue="shipping")
        @broker.publisher(f"{self.name}.shipped")
        async def ship(order: dict) -> int:
            seen["shipped"].append(order["id"])
            return order["id"]

        @broker.subscriber(f"{self.name}.shipped")
        async def notify(number: int):
            seen["notified"].append(number)

        @broker.subscriber("colour", kv_watch=KvWatch(self.name))
        async def paint(colour: str):
            seen["colours"].append(colour)

        self.addAsyncCleanup(self.delete_stream, self.stream)
        self.addAsyncCleanup(self.delete_stream, f"KV_{self.name}")
        self.addAsyncCleanup(broker.stop)
        await broker.start()
        await flush(await broker.connect())

        await broker.publish("Ann", f"{self.name}.hello")
        answer = await broker.request(7, f"{self.name}.price", timeout=WAIT)
        self.assertEqual(await answer.decode(), 21)
        for number in range(3):
            await broker.publish({"id": number}, f"{self.name}.orders.new", stream=self.stream, timeout=WAIT)
        await (await broker.key_value(self.name)).put("colour", b"red")

        wanted = dict.fromkeys(["billed", "shipped", "notified"], [0, 1, 2])
        await until(lambda: seen, wanted | {"greeted": ["Ann"], "colours": ["red"]})
        for durable in "billing", "shipping":
            await until(lambda: self.counts(durable), (0, 0))
