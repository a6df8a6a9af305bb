/** Daemons lose no event to a bug or a restore. */

import assert from "node:assert/strict";
import { join } from "node:path";
import { test } from "node:test";

import { DropEvent, start } from "aspen-cluster";

import { FOLDER, until } from "./nodes.mjs";

test("an exception is a crash, DropEvent drops, and the state keeps its types", async (context) => {
  context.mock.method(console, "error", () => {});
  let hasBug = true;
  class Count {
    counts = new Map([[7, 0n]]);
    process({ text }) {
      if (text === "junk") throw new DropEvent("no order");
      if (text === "bug" && hasBug) text.lenght.toString();
      this.counts.set(7, this.counts.get(7) + 1n);
      return `total ${this.counts.get(7)}`;
    }
    snapshot = () => this.counts;
    restore = (state) => (this.counts = state);
  }
  const host = await start({ configDir: join(FOLDER, "daemons"), storage: join(FOLDER, "daemon-data") });
  context.after(() => host.close());
  host.hostDaemons({ count: Count });
  const { daemons } = host;
  await host.log("in").appendMany(["a", "junk", "bug"]);
  await daemons.run("count", "native:count", { inputs: ["in"], output: "out" });
  await until(async () => (await daemons.show("count")).crashes_at === 2);
  hasBug = false;
  const out = host.log("out");
  await until(async () => (await out.end()) === 2);
  assert.equal((await daemons.show("count")).dropped, 1);
  await daemons.rewind("count", { to: 2 });
  await until(async () => (await out.end()) === 3);
  const texts = [];
  for await (const event of out.read()) texts.push(event.text);
  assert.deepEqual(texts, ["total 1", "total 2", "total 1"]);
});
