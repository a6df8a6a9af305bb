/** Publishes and calls so many times, and fails if the memory grows: `node --expose-gc memory.mjs COUNT` */

import { memoryUsage } from "node:process";

import { start } from "aspen-cluster";
import "./nodes.mjs";

const count = Number(process.argv[2]);
const STEPS = 10;
const AT_ONCE = 100;
/** Bytes by which the memory may grow after the first steps. */
const MOST_GROWTH = 24 * 2 ** 20;

const [node, other] = [await start(), await start()];
node.serve("memory", { echo: (value) => value });
const client = other.client("memory");
const events = other.subscribe("memory");
let received = 0;
const reading = (async () => {
  for await (const event of events) {
    received += 1 + event.lost;
  }
})();

async function work(number) {
  await node.publish("memory", { number });
  await client.call("echo", { number });
}

const begun = Date.now();
const sizes = [];
for (let step = 1; step <= STEPS; step++) {
  for (let done = 0; done < count / STEPS; done += AT_ONCE) {
    await Promise.all(Array.from({ length: AT_ONCE }, (_, index) => work(done + index)));
  }
  globalThis.gc();
  sizes.push(memoryUsage.rss());
  const seconds = ((Date.now() - begun) / 1000).toFixed(1);
  const size = (sizes.at(-1) / 2 ** 20).toFixed(1);
  console.log(`${(step * count) / STEPS} calls and events in ${seconds} s: ${size} MiB`);
}
await node.close();
await other.close();
await reading;
const growth = sizes.at(-1) - Math.min(...sizes.slice(2, 5));
if (received < count || growth > MOST_GROWTH) {
  console.error(`${received} events arrived, and the memory grew by ${(growth / 2 ** 20).toFixed(1)} MiB`);
  process.exitCode = 1;
}
