/** The event bus, in memory and on a real server. */

import assert from "node:assert/strict";
import { test } from "node:test";

import { Bus, Closed, InvalidArgument } from "aspen-cluster";

import { background } from "./nodes.mjs";

test("events are read by cursor and filter", async () => {
  await assert.rejects(Bus.start(null, { colour: "red" }), InvalidArgument);
  const bus = await Bus.start(null, { whenFull: "drop_newest" });
  assert.equal(await bus.ingest({ kind: "order" }, { key: "a" }), true);
  assert.equal(await bus.ingestMany(["thé", Buffer.from("b"), ""], { key: "a" }), 3);
  assert.equal((await bus.flush()).pending, 0);
  const { cursor } = await bus.poll(null, { limit: 1 });
  assert.deepEqual((await bus.poll(cursor)).events.map((event) => event.text), ["thé", "b", ""]);
  const orders = await bus.poll(null, { filter: { eq: { path: "kind", value: "order" } } });
  assert.deepEqual(orders.events.map((event) => event.json()), [{ kind: "order" }]);
  assert.equal(await bus.ingestMany(Array(70_000).fill("x")), 65_536);
  assert.equal(bus.stats().dropped, 4_464);
  await bus.close();
  await assert.rejects(bus.ingest("late"), Closed);
});

test("events on a server outlast their bus", async (context) => {
  const words = ["--bind", "127.0.0.80", "--port", "16379", "--save", ""];
  context.after((await background("redis-server", words, "Ready to accept")).stop);
  const start = () => Bus.start("redis://127.0.0.80:16379", { name: "orders" });
  const first = await start();
  await first.ingestMany([1, 2]);
  await first.close();
  const second = await start();
  assert.deepEqual((await second.poll()).events.map((event) => event.json()), [1, 2]);
  await second.close();
});
