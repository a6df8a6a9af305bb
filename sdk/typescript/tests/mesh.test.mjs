/** What is particular to JavaScript: values, promises, signals, and how programs end. */

import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { join } from "node:path";
import { after, before, mock, test } from "node:test";
import { setFlagsFromString } from "node:v8";
import { runInNewContext } from "node:vm";

import * as sdk from "aspen-cluster";
import { background, finished, module, program, soon, until } from "./nodes.mjs";

let node;
let other;
before(async () => {
  node = await sdk.start();
  other = await sdk.start();
});
after(async () => {
  await node.close();
  await other.close();
});

test("values of every kind arrive in order", async () => {
  const events = other.subscribe("kinds/");
  const numbers = new Uint16Array([1, 2]);
  const bytes = [Buffer.from([255, 0]), numbers, numbers.buffer, new Uint8Array(0)];
  const values = [{ c: 21.5 }, "wärm", ...bytes, null];
  for (const value of values) {
    await node.publish("kinds/all", value);
  }
  const got = [];
  for await (const event of events) {
    got.push(event);
    if (got.length === values.length) {
      break;
    }
  }
  assert.deepEqual(got[0].json(), { c: 21.5 });
  assert.equal(got[1].text, "wärm");
  const found = got.slice(2).map((event) => event.data.toString("hex"));
  assert.deepEqual(found, ["ff00", "01000200", "01000200", "", "6e756c6c"]);
  assert.deepEqual(got.map((event) => event.sequence), [0, 1, 2, 3, 4, 5, 6]);
  assert.deepEqual(await events.next(), { done: true, value: undefined });
});

test("values travel as the same bytes in all languages", async () => {
  const vectors = JSON.parse(readFileSync(join(process.env.NET_MESH_SDK, "vectors/values.json")));
  const events = other.subscribe("vectors");
  for (const { value, hex } of vectors) {
    await node.publish("vectors", value);
    assert.equal((await soon(events.next())).value.data.toString("hex"), hex);
  }
  await events.close();
});

test("many calls at once have their own answers", async () => {
  keep(node.serve("numbers", { double: async (number) => 2 * number }));
  const client = other.client("numbers");
  const numbers = Array.from({ length: 500 }, (_, number) => number);
  const warn = mock.method(process, "emitWarning", () => {});
  const { signal } = new AbortController();
  const answers = await soon(Promise.all(numbers.map((number) => client.call("double", number, { signal }))));
  assert.deepEqual(answers, numbers.map((number) => 2 * number));
  assert.equal(warn.mock.callCount(), 0);
  warn.mock.restore();
});

const services = [];
function keep(service) {
  services.push(service);
}
after(() => services.forEach((service) => service.close()));

test("a signal ends a call at both sides", async () => {
  const begun = deferred();
  const ended = deferred();
  keep(node.serve("slow", {
    wait: (_, { signal }) =>
      new Promise(() => {
        signal.addEventListener("abort", ended.resolve);
        begun.resolve();
      }),
  }));
  const controller = new AbortController();
  const call = other.client("slow").call("wait", null, { signal: controller.signal });
  await soon(begun.promise);
  const reason = new Error("enough");
  controller.abort(reason);
  await assert.rejects(call, reason);
  await soon(ended.promise);
  await assert.rejects(node.publish("a", 1, { signal: controller.signal }), reason);
  await assert.rejects(other.client("slow").call("wait", 1, { signal: AbortSignal.timeout(50) }), {
    name: "TimeoutError",
  });
});

function deferred() {
  const made = {};
  made.promise = new Promise((resolve, reject) => Object.assign(made, { resolve, reject }));
  return made;
}

test("a signal or close() ends a stream and its readers", async () => {
  const controller = new AbortController();
  const events = node.subscribe("nothing", { signal: controller.signal });
  const readers = [events.next(), events.next()];
  controller.abort();
  for (const reader of readers) {
    await assert.rejects(soon(reader), { name: "AbortError" });
  }
  const closed = node.subscribe("nothing");
  const waiting = closed.next();
  await closed.close();
  assert.equal((await soon(waiting)).done, true);
});

test("errors are classes that keep their code and say where they happened", async () => {
  const service = node.serve("errors", {
    refuse() {
      throw new sdk.CallFailed("whom shall I greet?", { code: "no_name" });
    },
    fail: () => null.name,
    stream: () => (async function* () {})(),
    value: () => () => 1,
    inner: () => node.client("nothing").call("secret", null, { timeoutMs: 100 }),
  });
  const client = other.client("errors");
  const refused = await client.call("refuse").catch((error) => error);
  assert.ok(refused instanceof sdk.CallFailed && refused instanceof sdk.AspenError);
  assert.deepEqual([refused.name, refused.code], ["CallFailed", "no_name"]);
  assert.equal(refused.message, "errors.refuse: whom shall I greet?");
  assert.match(refused.stack, /^CallFailed: errors.refuse.*mesh\.test\.mjs/s);

  const log = mock.method(console, "error", () => {});
  const reasons = {
    fail: /Cannot read properties of null/,
    stream: /Write it as a generator/,
    value: /it returned a function/,
    inner: /no node serves nothing.secret/,
  };
  for (const method of Object.keys(reasons)) {
    const failed = await client.call(method).catch((error) => error);
    assert.ok(failed instanceof sdk.InternalError);
    assert.equal(failed.message, `errors.${method}: internal error`);
  }
  const logged = log.mock.calls.map((call) => call.arguments[1].message);
  log.mock.restore();
  Object.values(reasons).forEach((reason, index) => assert.match(logged[index], reason));
  service.close();
  const missing = await client.call("nothing", 1, { timeoutMs: 100 }).catch((error) => error);
  assert.ok(missing instanceof sdk.NotFound);
  assert.match(missing.hint, /Start the program/);
});

test("misuse is an error, and nothing worse", async () => {
  const { InvalidArgument } = sdk;
  for (const wrong of [
    () => node.publish("a b", 1),
    () => node.publish("a", undefined),
    () => node.publish("a", { n: 1n }),
    () => node.publish(Symbol("a"), 1),
    () => node.publish({ a: 1 }, 1),
    () => node.publish(2n ** 64n, 1),
    () => node.client("").call("a"),
    () => node.client("a").call("b", 1, { timeoutMs: -1 }),
    () => node.client("a").call("b", 1, { timeoutMs: Infinity }),
  ]) {
    await assert.rejects(wrong, InvalidArgument, `${wrong}`);
  }
  for (const wrong of [
    () => node.subscribe("a b"),
    () => node.serve("a", {}),
    () => node.serve("a", { b: 1 }),
    () => node.serve("a", { b: (request, call, more) => more }),
    () => node.serve("a b", { b: () => 1 }),
    () => node.announce("="),
  ]) {
    assert.throws(wrong, InvalidArgument, `${wrong}`);
  }
  assert.throws(() => new sdk.Node(), TypeError);
});

test("a node that is forgotten is closed, unless it serves something or is read from", async () => {
  setFlagsFromString("--expose-gc");
  const collect = runInNewContext("gc");
  const start = async () => {
    await new Promise(setImmediate);
    collect();
    return sdk.start({ identity: "forgotten" }).catch((error) => assert.ok(error instanceof sdk.Conflict));
  };
  const begin = async () => {
    const forgotten = await sdk.start({ identity: "forgotten" });
    return [forgotten.serve("kept", { a: () => 1 }), forgotten.subscribe("kept")];
  };
  const use = async () => {
    const [service, events] = await begin();
    assert.equal(await start(), undefined);
    assert.equal(await other.client("kept").call("a"), 1);
    service.close();
    const next = events.next();
    await node.publish("kept", "word");
    assert.equal((await soon(next)).value.text, "word");
  };
  await use();
  await (await until(start)).close();
});

test("use after close is an error", async () => {
  const closed = await sdk.start();
  const [events, client] = [closed.subscribe("a"), closed.client("b")];
  const waiting = events.next();
  await closed.close();
  await closed.close();
  assert.equal((await soon(waiting)).done, true);
  await assert.rejects(closed.publish("a", 1), sdk.Closed);
  await assert.rejects(client.call("c"), sdk.Closed);
  assert.throws(() => closed.subscribe("a"), sdk.Closed);
  assert.throws(() => closed.serve("a", { b: () => 1 }), sdk.Closed);
  assert.throws(() => closed.tasks, sdk.Closed);
});

test("programs of the command line take part", async () => {
  const machine = await background(program("aspen"), ["mesh", "start"], "listens on");
  keep(node.serve("greeter", { hello: ({ name }) => `Hello, ${name}!` }));
  const said = await until(async () => {
    const called = await finished(program("aspen"), ["rpc", "call", "greeter.hello", '{"name": "Bob"}']);
    return called.out;
  });
  assert.equal(said, "Hello, Bob!\n");
  await machine.stop();
});

/** Has a program run in a process of its own, and expects that it ends well. */
async function endsWell(text, out = "") {
  const ended = await module(`import * as sdk from "aspen-cluster";\n${text}`);
  assert.deepEqual(ended, { code: 0, out, error: "" });
}

test("a program ends when it has nothing left to do, and delivers what it published", async () => {
  const events = other.subscribe("last");
  await endsWell(`
    const node = await sdk.start();
    await node.publish("last", "words");
    node.serve("a", { b: () => 1 }).close();
    void node.subscribe("a");
  `);
  assert.equal((await soon(events.next())).value.text, "words");
  await events.close();
});

test("a program runs on while it waits for an event or serves a function", async () => {
  const client = other.client("ending");
  const ended = endsWell(`
    const node = await sdk.start();
    let hasEvent = false;
    const stopped = new Promise((resolve) => {
      const service = node.serve("ending", { heard: () => hasEvent, end: () => { service.close(); resolve(); } });
    });
    stopped.then(() => console.log("stopped"));
    for await (const event of node.subscribe("ending")) {
      console.log(event.text);
      break;
    }
    hasEvent = true;
  `, "now\nstopped\n");
  await until(() => client.call("heard").then(() => true, () => false));
  await node.publish("ending", "now");
  // The call could overtake the event, which comes from another node.
  await until(() => client.call("heard"));
  await client.call("end");
  await ended;
});

test("a program can end with work under way", async () => {
  await endsWell(`
    const node = await sdk.start();
    node.serve("a", { b: () => 1 });
    void node.subscribe("a").next();
    void node.client("nothing").call("c").catch(() => {});
    void node.publish("b", 1);
    process.exit();
  `);
});

test("a worker has its own nodes, and can be ended at any time", async () => {
  await endsWell(`
    import { once } from "node:events";
    import { Worker } from "node:worker_threads";
    const text = \`
      import { parentPort } from "node:worker_threads";
      import { start } from "aspen-cluster";
      const node = await start();
      node.serve("worker", { echo: (value) => value });
      void node.subscribe("a").next();
      parentPort.postMessage("ready");
    \`;
    const worker = new Worker(text, { eval: true });
    await once(worker, "message");
    const node = await sdk.start();
    const client = node.client("worker");
    console.log(await client.call("echo", 1));
    await worker.terminate();
    for (;;) {
      const error = await client.call("echo", 1, { timeoutMs: 1000 }).catch((error) => error);
      if (error instanceof sdk.NotFound) break;
    }
  `, "1\n");
});
