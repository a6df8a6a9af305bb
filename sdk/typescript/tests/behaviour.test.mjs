/** The behaviour that all languages share, by `vectors/behaviour.json`. */

import assert from "node:assert/strict";
import { mkdirSync, readFileSync } from "node:fs";
import { createRequire } from "node:module";
import { join } from "node:path";
import { after, before, test } from "node:test";

import * as sdk from "aspen-cluster";
import { background, FOLDER, program, soon, until } from "./nodes.mjs";

const read = (name) => JSON.parse(readFileSync(join(process.env.NET_MESH_SDK, "vectors", name)));
const surface = read("surface.json");

/** Operations that were used, as `Class.operation`. */
const used = new Set();
const engine = createRequire(import.meta.resolve("aspen-cluster"))("./engine.node");
const { call } = engine.NativeObject.prototype;
engine.NativeObject.prototype.call = function (number, operation, values) {
  used.add(`${this.className}.${operation}`);
  return call.call(this, number, operation, values);
};

/** How often the function `wait` was given up. */
let givenUp = 0;
const functions = {
  double: (number) => 2 * number,
  caller: (_, { caller }) => caller,
  *count(end) {
    for (let number = 0; number < end; number++) {
      yield number;
    }
  },
  total: sdk.takesStream(async (numbers) => {
    let total = 0;
    for await (const number of numbers) {
      total += number;
    }
    return total;
  }),
  squares: sdk.takesStream(async function* (numbers) {
    for await (const number of numbers) {
      yield number ** 2;
    }
  }),
  refuse() {
    throw new sdk.CallFailed("whom shall I greet?", { code: "no_name" });
  },
  wait: (_, { signal }) =>
    new Promise((_, reject) => {
      signal.addEventListener("abort", () => {
        givenUp += 1;
        reject(signal.reason);
      });
    }),
};

const numbers = { a: { type: "integer" }, b: { type: "integer" } };
const inputSchema = { type: "object", properties: numbers, additionalProperties: false, required: ["a", "b"] };
const add = sdk.tool({ name: "add", description: "Adds two numbers.", inputSchema }, ({ a, b }) => a + b);

/** Counts events. */
class Counter {
  total = 0;

  *process() {
    yield { total: ++this.total };
  }

  snapshot() {
    return this.total;
  }

  restore(state) {
    this.total = state;
  }
}

const known = {};
const folder = join(FOLDER, "files", "in");

async function start(name) {
  known[name] = await sdk.start({ storage: name === "a" ? join(FOLDER, "storage") : undefined });
}

let cluster;
before(async () => {
  mkdirSync(folder, { recursive: true });
  cluster = await background(program("aspen"), ["dev"], "Ctrl-C stops");
  await start("a");
  await start("b");
  known.kv = await sdk.connect();
});
after(async () => {
  await Promise.all([known.a?.close(), known.b?.close(), cluster?.stop()]);
});

function camel(name) {
  return name.replace(/_(.)/g, (_, letter) => letter.toUpperCase());
}

function isTime(value) {
  return value !== null && typeof value === "object" && "seconds" in value;
}

/** An argument or result with what was kept. */
function filled(value) {
  if (typeof value === "string" && value.startsWith("$")) {
    const [name, ...fields] = value.slice(1).split(".");
    return fields.reduce((found, field) => found[camel(field)], known[name]);
  }
  if (typeof value === "string") {
    return value.replace("{folder}", folder);
  }
  if (Array.isArray(value)) {
    return value.map(filled);
  }
  if (value === null || typeof value !== "object") {
    return value;
  }
  if (isTime(value)) {
    return 1000 * value.seconds;
  }
  return Object.fromEntries(Object.entries(value).map(([name, item]) => [name, filled(item)]));
}

function optionsOf(options = {}) {
  const named = ([name, value]) => [camel(name) + (isTime(value) ? "Ms" : ""), filled(value)];
  return Object.fromEntries(Object.entries(options).map(named));
}

function begin(what, step, signal) {
  const [owner, method] = what.split(".");
  const found = known[owner][camel(method)];
  if (typeof found !== "function") {
    return found;
  }
  const values = filled(step.with ?? []);
  if (step.options !== undefined || signal !== undefined) {
    // The request has a default, and comes before the options.
    values.length = method === "call" ? 2 : values.length;
    values.push({ ...optionsOf(step.options), ...(signal && { signal }) });
  }
  return found.apply(known[owner], values);
}

/** Whether a result is as expected: bytes as text, and of a record only the fields that are named. */
function check(found, expected) {
  if (found instanceof Uint8Array) {
    found = found.toString();
  }
  if (Array.isArray(expected)) {
    assert.equal(found?.length, expected.length);
    expected.forEach((item, index) => check(found[index], item));
  } else if (expected !== null && typeof expected === "object") {
    assert.ok(found);
    for (const [name, value] of Object.entries(expected)) {
      check(found[name] ?? found[camel(name)], value);
    }
  } else {
    assert.equal(found ?? null, expected);
  }
}

async function next(name) {
  return soon(known[name].next());
}

/** What a step is, and how it is done. */
const kinds = {
  async next(step) {
    const { done, value } = await next(step.next);
    assert.equal(done, false);
    return value;
  },
  async end(step) {
    assert.deepEqual(await next(step.end), { done: true, value: undefined });
  },
  async enter(step) {
    const entered = await soon(begin(step.enter, step));
    entered.check();
    return entered;
  },
  leave: (step) => soon(known[step.leave].release()),
  serve: (step) => known[step.serve].serve(step.service, functions),
  serve_tools: (step) => known[step.serve_tools].serveTools(add),
  host_daemons: (step) => known[step.host_daemons].hostDaemons({ counter: Counter }),
  async cancelled() {
    await until(() => givenUp > 0);
    givenUp = 0;
  },
  async restart(step) {
    await known[step.restart].close();
    await start(step.restart);
  },
  async begin(step) {
    const controller = new AbortController();
    const result = begin(step.do, step, controller.signal);
    result.catch(() => {});
    known[step.begin] = { controller, result };
    // It reaches the other side.
    await new Promise((resolve) => setTimeout(resolve, 100));
  },
  async cancel(step) {
    const { controller, result } = known[step.cancel];
    controller.abort();
    await assert.rejects(result, { name: "AbortError" });
  },
  finish: (step) => soon(known[step.finish].result),
  do: (step) => soon(begin(step.do, step)),
};

async function run(step) {
  const kind = Object.keys(kinds).find((kind) => kind in step);
  if ("raises" in step) {
    const isExpected = (error) => {
      assert.ok(error instanceof sdk[step.raises], `${error.stack}`);
      assert.equal(error.code, step.code ?? error.code);
      return true;
    };
    await assert.rejects(async () => kinds[kind](step), isExpected);
    return;
  }
  const result = await kinds[kind](step);
  if ("as" in step) {
    known[step.as] = result;
  }
  if ("gives" in step) {
    check(result, step.gives === "TOOLS_OPENAI" ? read("tools-openai.json") : filled(step.gives));
  }
}

for (const { name, steps } of read("behaviour.json")) {
  test(name, async () => {
    for (const step of steps) {
      try {
        if ("soon" in step) {
          await until(() => run(step).then(() => true, (error) => {
            if (error.code !== "ERR_ASSERTION") {
              throw error;
            }
          }));
        } else {
          await run(step);
        }
      } catch (error) {
        error.message = `${JSON.stringify(step)}: ${error.message}`;
        throw error;
      }
    }
  });
}

test("all operations were used", () => {
  const all = Object.entries(surface.classes).flatMap(([name, operations]) =>
    Object.keys(operations).map((operation) => `${name}.${operation}`),
  );
  assert.deepEqual(all.filter((operation) => !used.has(operation)), []);
});
