/** Locks and leases of a real cluster, as programs of JavaScript hold them. */

import assert from "node:assert/strict";
import { after, before, test } from "node:test";

import { Closed, connect, Conflict, InvalidArgument, NotFound, TimedOut } from "aspen-cluster";
import { background, finished, program, soon } from "./nodes.mjs";

let cluster;
let kv;
before(async () => {
  await assert.rejects(connect(), NotFound);
  cluster = await background(program("aspen"), ["dev"], "Ctrl-C stops");
  kv = await connect();
});
after(async () => {
  await kv?.close();
  await cluster?.stop();
});

test("a lock is held as long as its function runs", async () => {
  let first = 0;
  const result = await kv.withLock("deploy", async (lock) => {
    first = lock.fencingToken;
    await assert.rejects(kv.lock("deploy", { timeoutMs: 0 }), TimedOut);
    return "done";
  });
  assert.equal(result, "done");
  const failure = new Error("no space");
  await assert.rejects(kv.withLock("deploy", () => Promise.reject(failure)), failure);
  const lock = await kv.lock("deploy", { timeoutMs: 0 });
  assert.ok(lock.fencingToken > first);
  await lock.release();
  assert.throws(() => lock.check(), Closed);
  assert.equal(lock.signal.aborted, false);
});

test("who gives up does not get the lock", async () => {
  const lock = await kv.lock("shared");
  const controller = new AbortController();
  const waiting = kv.lock("shared", { signal: controller.signal });
  controller.abort();
  await assert.rejects(waiting, { name: "AbortError" });
  await lock.release();
  await (await kv.lock("shared", { timeoutMs: 10_000 })).release();
});

test("a lost lock ends its function", async () => {
  let signal;
  const lost = kv.withLock("lost", async (lock) => {
    signal = lock.signal;
    const words = ["lock", "release", "lost", String(lock.fencingToken)];
    assert.equal((await finished(program("aspen"), words)).code, 0);
    await new Promise(() => {});
  }, { ttlMs: 3000 });
  await assert.rejects(soon(lost), (error) => error instanceof Conflict && error.code === "LEASE_LOST");
  assert.ok(signal.reason instanceof Conflict);
});

test("a queue hands out one message after the other", async () => {
  const queue = kv.queue("mail");
  await queue.enqueue({ to: "Ann" });
  await queue.enqueue({ to: "Bob" });
  const names = [];
  for await (const message of queue) {
    names.push(message.json().to);
    await queue.acknowledge(message);
    if (names.length === 2) {
      break;
    }
  }
  assert.deepEqual(names, ["Ann", "Bob"]);
});

test("a message comes again once its worker is gone, or goes on", async () => {
  const queue = kv.queue("jobs");
  await queue.enqueue("first");
  await queue.enqueue("second");
  for await (const message of queue.messages({ visibilityMs: 1000 })) {
    assert.equal(message.text, "first");
    break;
  }
  const got = [];
  for await (const { text, attempts } of queue) {
    got.push([text, attempts]);
    if (text === "first") {
      break;
    }
  }
  assert.deepEqual(got, [["second", 1], ["first", 2]]);
  const signal = AbortSignal.timeout(100);
  const idle = (async () => {
    for await (const _ of kv.queue("idle").messages({ signal })) {
      assert.fail("there is no message");
    }
  })();
  await assert.rejects(idle, { name: "TimeoutError" });
});

test("values have any size", async () => {
  const film = Buffer.alloc(2_000_000, "film");
  await kv.set("film", film);
  assert.ok((await kv.get("film")).value.equals(film));
});

test("use after close is an error", async () => {
  await assert.rejects(connect("nothing"), InvalidArgument);
  await assert.rejects(connect(null, { token: "nothing" }), InvalidArgument);
  const closed = await connect();
  const waiting = (await closed.watch().started()).next();
  await closed.close();
  assert.equal((await soon(waiting)).done, true);
  await assert.rejects(closed.get("a"), Closed);
  assert.throws(() => closed.watch(), Closed);
  await assert.rejects(closed.lock("a"), Closed);
});
