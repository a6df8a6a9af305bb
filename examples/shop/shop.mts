// A shop with calls, a log with consumers, a lock, a job and a daemon. Run as many copies as you like.
import * as aspen from "aspen-cluster";

type Order = { id: string; user: string; cents: number };

/** A daemon: its state survives crashes, and counts each order once. */
class Totals {
  cents = 0;
  process(event: aspen.InputEvent) {
    this.cents += event.value.cents;
    return { cents: this.cents };
  }
  snapshot() {
    return this.cents;
  }
  restore(state: number) {
    this.cents = state;
  }
}

const cluster = await aspen.connect();
const orders = cluster.log("orders");

cluster.serve("shop", { order: (order: Order) => orders.append(order, { id: order.id, key: order.user }) });
cluster.serve("payments", {
  // Safe to repeat: the mark and the sum change together.
  async charge({ id, user, cents }: Order) {
    await cluster.transaction().ifExists(`paid/${id}`, false).set(`paid/${id}`, "").add(`spent/${user}`, cents).commit();
  },
});
cluster.hostDaemons({ totals: Totals });
await cluster.daemons.run("totals", "native:totals", { inputs: ["orders"], output: "revenue" });

const worker = new aspen.Worker({ slots: 4 }).job("receipt", { retries: 5 }, ({ id, user, cents }: Order) => {
  console.log(`receipt for ${id}: ${user} has paid ${cents} cents`);
});
const working = worker.serve({ cluster });

const messages = orders.consume("billing");
["SIGINT", "SIGTERM"].forEach((signal) => process.once(signal, () => messages.close()));
console.log("the shop is open");
for await (const message of messages) {
  // It acknowledges, or retries after an exception.
  await message.process((order: Order) =>
    cluster.withLock(order.user, async () => {
      await cluster.call("payments.charge", order, { idempotent: true });
      await cluster.jobs.submit("receipt", order, { idempotencyKey: order.id });
    }),
  );
}
worker.stop();
await working;
await cluster.close();
