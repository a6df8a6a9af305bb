// The clients for Node.js: the features that the READMEs of nats-core, jetstream and kv show.
// Each case gets `nc` and `other`, which are clients of two servers, and a `name` for its subjects.
const assert = require("node:assert/strict");
const { setTimeout: pause } = require("node:timers/promises");
const { connect, createInbox, headers, tokenAuthenticator, Empty } = require("@nats-io/transport-node");
const { jetstream, jetstreamManager } = require("@nats-io/jetstream");
const { Kvm } = require("@nats-io/kv");
const { WAIT_MS, runCases } = require("./cases.js");

const { NATS_URLS, NATS_TOKEN, NATS_CA, NATS_SIDE } = process.env;
const urls = NATS_URLS.split(",");
const patient = { timeout: WAIT_MS };
const same = assert.deepEqual;

function open(server, options = { token: NATS_TOKEN }) {
  // Without `host`, the client expects the certificate of an IP address to name localhost.
  const tls = { caFile: NATS_CA, host: new URL(urls[server]).hostname };
  return connect({ servers: urls[server], tls, ignoreClusterUpdates: true, ...patient, ...options });
}

async function until(look, wanted = true) {
  for (const end = Date.now() + WAIT_MS; ; await pause(50)) {
    try {
      return same(await look(), wanted);
    } catch (error) {
      if (Date.now() > end) throw error;
    }
  }
}

/** Waits until the publisher's server knows all subscriptions. Aspen promises that after a flush. */
async function settle(subscriber, publisher) {
  await subscriber.flush();
  if (NATS_SIDE === "aspen") return;
  const probe = subscriber.subscribe(createInbox("settle"), { callback: (_, message) => message.respond() });
  await until(async () => Boolean(await publisher.request(probe.getSubject())));
  probe.unsubscribe();
}

/** Breaks the connection, and waits until the server has the subscriptions again. */
async function reconnect(client) {
  const events = client.status();
  const back = (async () => {
    for await (const event of events) if (event.type === "reconnect") return;
  })();
  await client.reconnect();
  await back;
  await client.flush();
}

/** Maps the first items of an iterator, or all of them, and ends it. */
async function take(iterator, count = Infinity, map = (message) => message.string()) {
  const items = [];
  for await (const item of iterator) {
    if (items.push(await map(item)) === count) break;
  }
  return items;
}

function acknowledge(message) {
  message.ack();
  return message.seq;
}

const range = (first, last) => Array.from({ length: last - first + 1 }, (_, index) => first + index);

/** A stream with messages on the subjects NAME.a and NAME.b in turn, and the consumer `worker`. */
async function filled({ nc, other, name }, count) {
  const manager = await jetstreamManager(nc, patient);
  await manager.streams.add({ name, subjects: [`${name}.*`] });
  const js = jetstream(nc, patient);
  await Promise.all(range(1, count).map((number) => js.publish(`${name}.${"ba"[number % 2]}`, `${number}`)));
  await manager.consumers.add(name, { durable_name: "worker", ack_policy: "explicit", ack_wait: 600e9 });
  const remote = jetstream(other, patient);
  await until(async () => Boolean(await remote.consumers.get(name, "worker")));
  return { manager, js, remote, worker: await remote.consumers.get(name, "worker") };
}

const isDone = (worker) =>
  until(() => worker.info().then((info) => [info.num_pending, info.num_ack_pending]), [0, 0]);

const cases = {
  async "core: publish, wildcards, JSON and headers"({ nc, other, name }) {
    const one = other.subscribe(`${name}.*.x`, { max: 1 });
    const all = other.subscribe(`${name}.>`);
    await settle(other, nc);
    const sent = headers();
    sent.append("Id", "1");
    sent.append("Id", "2");
    nc.publish(`${name}.a`);
    nc.publish(`${name}.a.x`, JSON.stringify({ n: 1 }), { headers: sent, reply: "back" });
    same(await take(one, Infinity, (it) => [it.json(), it.headers.values("Id"), it.reply]), [
      [{ n: 1 }, ["1", "2"], "back"],
    ]);
    same(await take(all, 2, (it) => it.subject), [`${name}.a`, `${name}.a.x`]);
  },

  async "core: requests, with and without a shared inbox"({ nc, other, name }) {
    other.subscribe(name, { callback: (_, message) => message.respond(`${message.string()}!`) });
    other.subscribe(name, { queue: "echo", callback: (_, message) => message.respond(`${message.string()}!`) });
    await settle(other, nc);
    same((await nc.request(name, "a", patient)).string(), "a!");
    same((await nc.request(name, "b", { ...patient, noMux: true, reply: `${name}.back` })).string(), "b!");
    const many = await nc.requestMany(name, "c", { strategy: "count", maxMessages: 2, maxWait: WAIT_MS });
    same(await take(many), ["c!", "c!"]);
  },

  async "core: no responders, and timeouts"({ nc, name }) {
    await assert.rejects(nc.request(name, Empty, patient), (error) => error.isNoResponders());
    await assert.rejects(take(nc.subscribe(name, { timeout: 100 })), { name: "TimeoutError" });
  },

  async "core: a queue group, and drain"({ nc, other, name }) {
    const members = range(1, 3).map(() => other.subscribe(name, { queue: "workers" }));
    const reading = Promise.all(members.map((member) => take(member, Infinity, (it) => it.json())));
    await settle(other, nc);
    range(1, 90).forEach((number) => nc.publish(name, `${number}`));
    await nc.drain();
    await until(() => members.reduce((sum, member) => sum + member.getReceived(), 0), 90);
    await members[0].drain();
    await other.drain();
    same((await reading).flat().sort((a, b) => a - b), range(1, 90));
    same(await other.closed(), undefined);
  },

  async "core: authentication, and the events of a reconnect"() {
    await assert.rejects(open(0, { token: "wrong" }), { name: "AuthorizationError" });
    const client = await open(0, { authenticator: tokenAuthenticator(NATS_TOKEN), reconnectTimeWait: 50 });
    await reconnect(client);
    assert.ok((await client.rtt()) >= 0);
    await client.close();
  },

  async "streams: manage"(context) {
    const { name } = context;
    const { manager } = await filled(context, 10);
    assert.ok((await take(manager.streams.list(), Infinity, (it) => it.config.name)).includes(name));
    same(await manager.streams.find(`${name}.a`), name);
    const { config } = await manager.streams.info(name);
    config.subjects.push(`${name}.more.*`);
    same((await manager.streams.update(name, config)).config.subjects, config.subjects);
    const stored = await manager.streams.getMessage(name, { seq: 2 });
    same([stored.seq, stored.subject, stored.string()], [2, `${name}.b`, "2"]);
    same(await manager.streams.getMessage(name, { seq: 11 }), null);
    same((await manager.streams.purge(name, { seq: 4 })).purged, 3);
    same((await manager.streams.purge(name, { keep: 5 })).purged, 2);
    same((await manager.streams.purge(name)).purged, 5);
    same((await manager.consumers.list(name).next()).map((it) => it.name), ["worker"]);
    same((await manager.consumers.update(name, "worker", { max_deliver: 4 })).config.max_deliver, 4);
    assert.ok(await manager.consumers.delete(name, "worker"));
    await assert.rejects(manager.consumers.info(name, "worker"), { name: "ConsumerNotFoundError" });
    assert.ok(await manager.streams.delete(name));
    await assert.rejects(manager.streams.info(name), { name: "StreamNotFoundError" });
  },

  async "streams: publish with ids and expectations"(context) {
    const { name } = context;
    const { js } = await filled(context, 1);
    const publish = (options) => js.publish(`${name}.a`, Empty, options).then((it) => [it.seq, it.duplicate]);
    same(await publish({ msgID: "a" }), [2, false]);
    same(await publish({ msgID: "a" }), [2, true]);
    same(await publish({ expect: { lastMsgID: "a" } }), [3, false]);
    same(await publish({ expect: { lastSequence: 3 } }), [4, false]);
    same(await publish({ expect: { streamName: name } }), [5, false]);
    same(await publish({ expect: { lastSubjectSequence: 5 } }), [6, false]);
    await assert.rejects(publish({ expect: { lastSequence: 3 } }), { code: 10071 });
  },

  async "consumers: next, and each kind of acknowledgement"(context) {
    const { worker } = await filled(context, 2);
    const first = await worker.next({ expires: WAIT_MS });
    same([first.seq, first.redelivered, first.info.pending], [1, false, 1]);
    first.working();
    (await worker.next({ expires: WAIT_MS })).term("invalid order");
    first.nak(100);
    const again = await worker.next({ expires: WAIT_MS });
    same([again.seq, again.redelivered, again.info.deliveryCount], [1, true, 2]);
    assert.ok(await again.ackAck(patient));
    same(await worker.next({ expires: 1000 }), null);
    await isDone(worker);
  },

  async "consumers: fetch"(context) {
    const { worker } = await filled(context, 6);
    const batch = async (options) => take(await worker.fetch(options), Infinity, acknowledge);
    same(await batch({ max_messages: 4, expires: WAIT_MS }), [1, 2, 3, 4]);
    same(await batch({ max_messages: 4, expires: 3000 }), [5, 6]);
    await isDone(worker);
  },

  async "consumers: consume with limits by count and by bytes"(context) {
    const { manager, remote } = await filled(context, 250);
    for (const [index, options] of [{}, { max_messages: 1 }, { max_bytes: 2048 }].entries()) {
      await manager.consumers.add(context.name, { durable_name: `w${index}`, ack_policy: "explicit" });
      await until(async () => Boolean(await remote.consumers.get(context.name, `w${index}`)));
      const worker = await remote.consumers.get(context.name, `w${index}`);
      same(await take(await worker.consume(options), 250, acknowledge), range(1, 250));
      await isDone(worker);
      assert.ok(await worker.delete());
    }
  },

  async "consumers: two callbacks share the work, and get heartbeats"(context) {
    const { js, worker } = await filled(context, 40);
    const got = [];
    const options = { max_messages: 2, idle_heartbeat: 1000, callback: (it) => void got.push(acknowledge(it)) };
    const second = await js.consumers.get(context.name, "worker");
    const loops = [await worker.consume(options), await second.consume(options)];
    for await (const event of loops[0].status()) if (event.type === "heartbeat") break;
    await js.publish(`${context.name}.a`);
    await until(() => got.sort((a, b) => a - b), range(1, 41));
    await Promise.all(loops.map((loop) => loop.close()));
  },

  async "consumers: ordered"(context) {
    const { name } = context;
    const { remote } = await filled(context, 10);
    const sequence = (message) => message.seq;
    same(await take(await (await remote.consumers.get(name)).consume(), 10, sequence), range(1, 10));
    const odd = await remote.consumers.get(name, { filter_subjects: [`${name}.a`], opt_start_seq: 2 });
    same((await odd.next()).seq, 3);
    same(await take(await odd.fetch({ max_messages: 2 }), Infinity, sequence), [5, 7]);
    same((await odd.next()).seq, 9);
  },

  async "consumers: push"(context) {
    const { name } = context;
    const { manager, js } = await filled(context, 5);
    const config = { durable_name: "pushed", deliver_subject: `to.${name}`, ack_policy: "explicit" };
    await manager.consumers.add(name, config);
    const pushed = await js.consumers.getPushConsumer(name, "pushed");
    same(await take(await pushed.consume(), 5, acknowledge), range(1, 5));
    await isDone(pushed);
  },

  async "buckets: create, watch, read, list and remove"({ nc, name }) {
    const buckets = new Kvm(jetstream(nc, patient));
    const bucket = await buckets.create(name);
    assert.ok((await take(buckets.list(), Infinity, (it) => it.bucket)).includes(name));
    const first = await bucket.create("hello.world", "hi");
    await assert.rejects(bucket.create("hello.world", "again"), { code: 10071 });
    const seen = [];
    const watch = await bucket.watch();
    const watching = take(watch, Infinity, (it) => seen.push(`${it.operation} ${it.key} ${it.string()}`));
    await until(() => seen, ["PUT hello.world hi"]);

    const second = await bucket.update("hello.world", "world", first);
    const entry = await (await buckets.open(name)).get("hello.world");
    same([entry.string(), entry.revision], ["world", second]);
    same(await bucket.get("missing"), null);
    await bucket.put("bye", "1");
    same(await take(await bucket.keys(), Infinity, String), ["hello.world", "bye"]);
    same(await take(await bucket.keys("hello.*"), Infinity, String), ["hello.world"]);
    same(await take(await bucket.history({ key: "hello.world" })), ["world"]);
    same((await bucket.status()).values, 2);

    await bucket.delete("hello.world");
    await until(() => seen.slice(1), ["PUT hello.world world", "PUT bye 1", "DEL hello.world "]);
    watch.stop();
    await watching;
    await bucket.purge("bye");
    same(await take(await bucket.keys(), Infinity, String), []);
    assert.ok((await bucket.create("bye", "2")) > second);
    assert.ok(await bucket.destroy());
  },

  async "buckets: a watch continues after a reconnect"({ nc, other, name }) {
    const bucket = await new Kvm(jetstream(nc, patient)).create(name);
    await bucket.put("a", "1");
    const seen = [];
    const watch = await bucket.watch();
    const watching = take(watch, Infinity, (it) => seen.push(it.string()));
    await until(() => seen, ["1"]);
    // nats-server loses what it delivers to the old connection, and the client may notice that only after minutes.
    await reconnect(nc);
    await (await new Kvm(jetstream(other, patient)).open(name)).put("b", "2");
    await until(() => seen, ["1", "2"]);
    watch.stop();
    await watching;
  },

  async "buckets: a watch of several keys, for updates only"({ nc, name }) {
    const bucket = await new Kvm(jetstream(nc, patient)).create(name);
    await bucket.put("a", "old");
    const watch = await bucket.watch({ key: ["a", "c.*"], include: "updates" });
    for (const key of ["b", "c.d", "a"]) await bucket.put(key, key);
    same(await take(watch, 2), ["c.d", "a"]);
    await bucket.destroy();
  },
};

runCases(cases, async (body, name) => {
  const nc = await open(0);
  const other = await open(1);
  try {
    await body({ nc, other, name });
  } finally {
    await Promise.all([nc.close(), other.close()]);
  }
}).then((passed) => process.exit(passed ? 0 : 1));
