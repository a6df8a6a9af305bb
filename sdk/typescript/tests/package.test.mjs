/** The documents of the package say what it does, and its types fit. */

import assert from "node:assert/strict";
import { readFileSync, writeFileSync } from "node:fs";
import { createRequire } from "node:module";
import { dirname, join } from "node:path";
import { after, before, test } from "node:test";
import { fileURLToPath } from "node:url";

import { background, finished, program } from "./nodes.mjs";

const sources = join(process.env.NET_MESH_SDK, "typescript");
const readme = readFileSync(join(sources, "README.md"), "utf8");
const programs = Object.fromEntries(
  [...readme.matchAll(/```js\n\/\/ (\w+)\.mjs\n(.*?)```/gs)].map(([, name, text]) => [name, text]),
);
const here = dirname(fileURLToPath(import.meta.url));

before(() => {
  for (const [name, text] of Object.entries(programs)) {
    writeFileSync(join(here, `${name}.mjs`), text);
  }
});

test("the programs of the README run", async () => {
  const running = [
    await background(process.execPath, ["greeter.mjs"], "ready"),
    await background(program("aspen"), ["dev"], "Ctrl-C stops"),
  ];
  running.push(await background(process.execPath, ["worker.mjs"], "takes jobs"));
  after(async () => {
    for (const one of running.reverse()) {
      await one.stop();
    }
  });
  const expected = {
    hello: "Hello, Ann!\ntoo slow\n",
    orders: "3\n",
    sensors: "sensors/temperature 21.5\n",
    store: "0 tea\nBuy milk\nremember the milk\n",
    guests: "Ann is number 1\n",
    tools: "5\n(From another node) Adds two numbers.\n",
    jobs: "{ width: 200, height: 150 }\nresizing to 200\n",
    state: "hello\nset jobs/1 Ann\ndeploying\nBen\n",
  };
  assert.deepEqual(Object.keys(programs).sort(), ["greeter", "worker", ...Object.keys(expected)].sort());
  for (const [name, out] of Object.entries(expected)) {
    assert.deepEqual(await finished(process.execPath, [`${name}.mjs`]), { code: 0, out, error: "" });
  }
});

test("programs in CommonJS and those in modules share the package", async () => {
  const source = `
    const { NotFound, start } = require("aspen-cluster");
    import("aspen-cluster").then(async (sdk) => {
      const node = await start();
      const error = await node.client("a").call("b", 1, { timeoutMs: 1 }).catch((error) => error);
      console.log(sdk.start === start, error instanceof NotFound);
      await node.close();
    });
  `;
  writeFileSync(join(here, "common.cjs"), source);
  assert.deepEqual(await finished(process.execPath, ["common.cjs"]), { code: 0, out: "true true\n", error: "" });
});

test("the chat of the examples runs", async () => {
  const chat = join(here, "chat.mjs");
  writeFileSync(chat, readFileSync(join(sources, "../../examples/chat/chat.mjs")));
  const talk = (name) => finished(process.execPath, [chat, name], `I am ${name}\n`);
  assert.deepEqual(await talk("Ann"), { code: 0, out: "Ann is in the room\n", error: "" });
});

test("the types accept the programs, and refuse wrong ones", async () => {
  const compiler = join(sources, "node_modules/.bin/tsc");
  const types = join(sources, "node_modules/@types");
  const words = ["--noEmit", "--strict", "--checkJs", "--allowJs", "--module", "nodenext", "--target", "es2022"];
  // Programs in JavaScript name no types.
  words.push("--noImplicitAny", "false", "--typeRoots", types, "--types", "node");
  const compile = (...files) => finished(compiler, [...words, ...files]);
  writeFileSync(join(here, "right.mts"), `
    import { connect, type Entry, type Stream, start, takesStream, tool, Worker } from "aspen-cluster";
    await using node = await start({ identity: "ann" });
    using service = node.serve("math", {
      total: takesStream(async (numbers: AsyncIterable<number>) => {
        let total = 0;
        for await (const number of numbers) total += number;
        return total;
      }),
    });
    node.serveTools(tool({ name: "add", description: "Adds." }, ({ a, b }: { a: number; b: number }) => a + b));
    const total: number = await (await node.client("math").upload<number>("total")).finish();
    const kv = await connect();
    const entries: Stream<Entry> = kv.scan();
    await kv.withLock("a", async (lock): Promise<number> => lock.fencingToken + total);
    const worker = new Worker({ slots: 2 }).job("half", { retries: 1 }, (n: number, job) => n / 2 + job.attempt);
    const half: number = await (await kv.jobs.submit<number>("half", 4, { priority: "high" })).result();
    await worker.serve({ cluster: kv, signal: AbortSignal.timeout(half) });
  `);
  writeFileSync(join(here, "right.cts"), `
    import { connect, type Node, start } from "aspen-cluster";
    async function main(): Promise<void> {
      const node: Node = await start();
      const kv = await connect("cluster-ticket.txt", { token: "app.token" });
      const answer = await node.client("greeter").call<{ text: string }>("hello", { name: "Ann" });
      for await (const message of kv.queue("mail").messages({ visibilityMs: 5000 })) {
        await kv.set(answer.text, message.data);
      }
    }
    void main();
  `);
  const files = [...Object.keys(programs).map((name) => `${name}.mjs`), "right.mts", "right.cts"];
  assert.deepEqual(await compile(...files), { code: 0, out: "", error: "" });
  writeFileSync(join(here, "wrong.mts"), `
    import { start } from "aspen-cluster";
    const node = await start({ storage: 1 });
    const name: number = node.identity;
  `);
  const { out } = await compile("wrong.mts");
  assert.equal(out.match(/error TS2322/g)?.length, 2, out);
});

test("records have the fields of the engine", () => {
  const surface = JSON.parse(readFileSync(join(sources, "../vectors/surface.json")));
  const fields = { ...surface.records, ...surface.jobs.records };
  const require = createRequire(import.meta.resolve("aspen-cluster"));
  const text = readFileSync(require.resolve("./records.d.ts"), "utf8");
  for (const [name, names] of Object.entries(fields)) {
    const [, body] = text.match(new RegExp(`class ${name} [^{]*{(.*?)\\n}`, "s"));
    const described = [...body.matchAll(/^ {4}readonly (\w+)/gm)].map(([, field]) => field.replace(/Ms$/, ""));
    assert.deepEqual(described, names.map((field) => field.replace(/_(.)/g, (_, c) => c.toUpperCase())), name);
  }
});
