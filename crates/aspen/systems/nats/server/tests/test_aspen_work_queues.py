"""Only Aspen: acknowledged messages stay in a work queue for a while, and must not be delivered again."""

import asyncio

from case import Case, fetch, retry, texts
from servers import WAIT


class WorkQueues(Case):
    async def test_a_wider_filter_gets_the_earlier_messages_of_a_work_queue(self):
        await self.add_stream(retention="workqueue")
        await self.fill("ba")
        await (await fetch(await self.pull(filter_subject=f"{self.name}.a"), 1))[0].ack_sync(WAIT)
        await self.fill("c")
        messages = await fetch(await self.pull(filter_subject=f"{self.name}.*"), 2)
        self.assertEqual(texts(messages), ["b", "c"])

    async def test_the_work_of_a_deleted_consumer_outlasts_all_servers(self):
        await self.js.add_stream(name=self.stream, subjects=[f"{self.name}.>"], retention="workqueue")
        await self.fill("abc")
        await (await fetch(await self.pull(), 3))[1].ack_sync(WAIT)
        await self.js.delete_consumer(self.stream, "worker")
        for server in range(3):
            self.cluster.kill(server)
        await asyncio.to_thread(self.cluster.restore)
        self.js = await self.jetstream(0)
        worker = await retry(lambda: self.pull("next"))
        self.assertEqual(texts(await fetch(worker, 2)), ["a", "c"])
