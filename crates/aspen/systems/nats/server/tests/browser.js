// The JavaScript clients in headless Chromium, over secure WebSockets, from a page of another origin.
const assert = require("node:assert/strict");
const { execSync } = require("node:child_process");
const { once } = require("node:events");
const { createServer } = require("node:http");
const { buildSync } = require("esbuild");
const { chromium } = require("playwright-core");
const { WAIT_MS, runCases } = require("./cases.js");

const { NATS_WEBSOCKETS, NATS_TOKEN, NATS_USER_TOKEN, NATS_SIDE, NODE_PATH } = process.env;

// `run` is evaluated in the page, where it has the libraries and the functions of `prepare`.
const cases = {
  "publish, subscribe and requests": {
    async run(name) {
      const nc = await connectTo(0);
      const other = await connectTo(1);
      const events = other.subscribe(`${name}.events.*`);
      other.subscribe(`${name}.size`, { callback: (_, it) => it.respond(`${it.data.length}`) });
      await other.flush();
      // An answer also shows that the first server knows both subscriptions.
      const size = await retry(() => nc.request(`${name}.size`, new Uint8Array(200000), patient));
      const headers = nats.headers();
      headers.set("From", "page");
      nc.publish(`${name}.events.click`, "grüß", { headers });
      const [event] = await take(events, 1);
      return [size.string(), event.string(), event.headers.get("From")];
    },
    wanted: ["200000", "grüß", "page"],
  },

  "a consumer": {
    async run(name) {
      const manager = await nats.jetstreamManager(await connectTo(2), patient);
      await manager.streams.add({ name, subjects: [`${name}.*`] });
      await manager.consumers.add(name, { durable_name: "page", ack_policy: "explicit" });
      const js = manager.jetstream();
      await js.publish(`${name}.new`, "tea");
      const messages = await (await js.consumers.get(name, "page")).consume();
      await js.publish(`${name}.new`, "milk");
      const got = await take(messages, 2);
      return Promise.all(got.map(async (it) => [it.seq, it.string(), await it.ackAck(patient)]));
    },
    wanted: [[1, "tea", true], [2, "milk", true]],
  },

  "a watch of a bucket": {
    async run(name) {
      const bucket = await new nats.Kvm(nats.jetstream(await connectTo(0), patient)).create(name);
      await bucket.put("colour", "red");
      const watch = (await bucket.watch())[Symbol.asyncIterator]();
      const next = () => watch.next().then(({ value }) => [value.operation, value.key, value.string()]);
      const seen = [await next()];
      await bucket.put("size", "7");
      seen.push(await next());
      await bucket.delete("colour");
      return [...seen, await next()];
    },
    wanted: [["PUT", "colour", "red"], ["PUT", "size", "7"], ["DEL", "colour", ""]],
  },

  "a wrong token is rejected": {
    run: () => connectTo(0, "wrong").catch((error) => error.name),
    wanted: "AuthorizationError",
  },
};

if (NATS_SIDE === "aspen") {
  cases["the short token of a user opens one room"] = {
    async run() {
      const nc = await connectTo(1, settings.userToken);
      const room = nc.subscribe("rooms.7.>");
      nc.publish("rooms.7.chat", "hello");
      const [message] = await take(room, 1);
      const denied = await take(nc.subscribe("rooms.8.>"), 1).catch((error) => error.name);
      return [message.string(), denied];
    },
    wanted: ["hello", "PermissionViolationError"],
  };
}

function prepare(settings) {
  window.settings = settings;
  window.patient = { timeout: settings.waitMs };
  window.connectTo = (server, token = settings.token) =>
    nats.wsconnect({ servers: settings.urls[server], token, reconnect: false, ...patient });
  window.retry = (call) =>
    call().catch(() => new Promise((resolve) => setTimeout(resolve, 100)).then(() => retry(call)));
  window.take = async (iterator, count) => {
    const items = [];
    for await (const item of iterator) if (items.push(item) === count) break;
    return items;
  };
}

async function main() {
  const contents = `export { wsconnect, headers } from "@nats-io/nats-core";
    export { jetstream, jetstreamManager } from "@nats-io/jetstream";
    export { Kvm } from "@nats-io/kv";`;
  const options = { bundle: true, write: false, globalName: "nats", external: ["crypto", "node:crypto"] };
  const [library] = buildSync({ stdin: { contents, resolveDir: NODE_PATH }, ...options }).outputFiles;
  const site = createServer((_, response) => response.end("<!doctype html><title>shop</title>"));
  await once(site.listen(0, "127.0.0.1"), "listening");
  const executablePath = execSync("command -v chromium", { encoding: "utf8" }).trim();
  const browser = await chromium.launch({ executablePath, args: ["--disable-gpu"], timeout: 3 * WAIT_MS });
  const urls = NATS_WEBSOCKETS.split(",");
  const passed = await runCases(cases, async ({ run, wanted }, name) => {
    const page = await browser.newPage({ ignoreHTTPSErrors: true });
    await page.goto(`http://127.0.0.1:${site.address().port}/`, { timeout: WAIT_MS });
    await page.addScriptTag({ content: library.text });
    await page.evaluate(prepare, { urls, token: NATS_TOKEN, userToken: NATS_USER_TOKEN, waitMs: WAIT_MS });
    assert.deepEqual(await page.evaluate(run, name), wanted);
    await page.close();
  });
  await browser.close();
  process.exit(passed ? 0 : 1);
}

main();
