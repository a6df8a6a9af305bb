"""A shop with calls, a log with consumers, a lock, a job and a daemon. Run as many copies as you like."""
import asyncio

import aspen

worker = aspen.Worker(slots=4)

@worker.job("receipt", retries=5)
def send_receipt(order):
    print(f"receipt for {order['id']}: {order['user']} has paid {order['cents']} cents")

class Totals:
    """A daemon: its state survives crashes, and counts each order once."""
    def __init__(self):
        self.cents = 0
    def process(self, event):
        self.cents += event.value["cents"]
        return {"cents": self.cents}
    def snapshot(self):
        return self.cents
    def restore(self, state):
        self.cents = state

async def bill(cluster):
    async for message in cluster.log("orders").consume("billing"):
        async with message, cluster.lock(message.value["user"]):  # acknowledges, or retries after an exception
            await cluster.call("payments.charge", message.value, idempotent=True)
            await cluster.jobs.submit("receipt", message.value, idempotency_key=message.value["id"])

async def main():
    async with aspen.connect() as cluster:
        async def order(new):
            return await cluster.log("orders").append(new, id=new["id"], key=new["user"])

        async def charge(order):  # safe to repeat: the mark and the sum change together
            mark = f"paid/{order['id']}"
            once = cluster.transaction().if_exists(mark, False).set(mark, "")
            await once.add(f"spent/{order['user']}", order["cents"]).commit()

        cluster.serve("shop", order=order)
        cluster.serve("payments", charge=charge)
        cluster.host_daemons(totals=Totals)
        await cluster.daemons.run("totals", "native:totals", inputs=["orders"], output="revenue")
        print("the shop is open", flush=True)
        await asyncio.gather(bill(cluster), worker.serve(cluster))

aspen.run(main())  # after Ctrl-C or SIGTERM, it finishes its work first
