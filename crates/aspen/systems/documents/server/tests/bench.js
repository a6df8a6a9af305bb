// The time from an edit until each other editor has it. All editors share one document and one process.
//
// Fifty real clients fill a core, and then the bench measures them. So it runs twice: with light editors, which
// speak the protocol but keep no document, and with real clients that edit a tenth as often.
//
// With the argument `marks`: the CPU time that a server spends on one bold word in a long document.
import { fork } from "node:child_process";
import { createHash, randomBytes } from "node:crypto";
import { once } from "node:events";
import { setTimeout as sleep } from "node:timers/promises";
import * as A from "@automerge/automerge";
import { generateAutomergeUrl } from "@automerge/automerge-repo";
import { Raw, address, children, connect, cpuMs, folder, form, token, until } from "./cluster.js";

const { EDITORS = 50, EDIT_MS = 2000, BENCH_SECONDS = 30, KEYSTROKES = 260_000 } = process.env;
// The last operation of each change, by its hash; and the number of each edit, by the start of its bytes.
const [lastOps, numbers] = [new Map(), new Map()];
const start = (change) => Buffer.from(change.subarray(0, 8)).toString("hex");

async function light(server, url, arrived) {
  const [raw, actor] = [await Raw.at(server), randomBytes(16).toString("hex")];
  let [shared, own, seq] = [[], [], 0];
  const heads = () => [...new Set([...shared, ...own])].sort();
  const sync = (changes) => raw.sync(url, heads(), changes, [{ lastSync: shared, bloom: new Uint8Array() }]);
  raw.onMessage = ({ data }) => {
    const message = A.decodeSyncMessage(data);
    for (const change of message.changes) arrived(numbers.get(start(change)));
    shared = message.heads;
    own = own.filter((hash) => !shared.includes(hash) && !message.changes.some((it) => hash.startsWith(start(it).slice(8))));
    if (message.changes.length) sync([]);
  };
  sync([]);
  await until("the document", () => shared.length);
  const edit = (number) => {
    const startOp = 1 + Math.max(...heads().map((hash) => lastOps.get(hash) ?? 1));
    const ops = [{ action: "set", obj: "_root", key: `${number}`, value: true, pred: [] }];
    const change = A.encodeChange({ actor, seq: ++seq, startOp, time: 0, message: null, deps: heads(), ops });
    own = [A.decodeChange(change).hash];
    lastOps.set(own[0], startOp);
    numbers.set(start(change), number);
    sync([change]);
  };
  return { edit, close: () => raw.socket.close() };
}

async function real(server, url, arrived) {
  const repo = await connect(server);
  const handle = await repo.find(url);
  handle.on("change", ({ patches }) => patches.forEach(({ path }) => arrived(path[0])));
  return { edit: (number) => handle.change((doc) => (doc[number] = true)), close: () => repo.shutdown() };
}

async function create(server) {
  const [raw, url, doc] = [await Raw.at(server), generateAutomergeUrl(), A.from({ bench: true })];
  raw.sync(url, A.getHeads(doc), A.getAllChanges(doc));
  await raw.next("sync", ({ data }) => A.decodeSyncMessage(data).heads.length);
  raw.socket.close();
  return url;
}

async function measure(name, servers, kind, pause) {
  const [url, editors, edits, times] = [await create(servers[0]), [], [], []];
  for (let index = 0; index < EDITORS; index++) {
    editors.push(await kind(servers[index % servers.length], url, (number) => {
      if (!edits[number] || edits[number].holders.has(index)) return;
      edits[number].holders.add(index);
      times.push(performance.now() - edits[number].at);
    }));
  }
  const [before, end] = [performance.eventLoopUtilization(), Date.now() + 1000 * BENCH_SECONDS];
  await Promise.all(editors.map(async ({ edit }, index) => {
    for (let due = Date.now() + Math.random() * pause; due < end; due += (0.5 + Math.random()) * pause) {
      await sleep(Math.max(0, due - Date.now()));
      edit(edits.push({ holders: new Set([index]), at: performance.now() }) - 1);
    }
  }));
  const busy = Math.round(100 * performance.eventLoopUtilization(before).utilization);
  await until("all edits", () => times.length === edits.length * (EDITORS - 1));
  times.sort((a, b) => a - b);
  const at = (share) => times[Math.floor(share * times.length)].toFixed(1);
  console.log(`${name}, ${EDITORS} ${kind.name} editors: p50 ${at(0.5)} ms, p99 ${at(0.99)} ms; ${edits.length} edits, clients ${busy}% busy`);
  await Promise.all(editors.map(({ close }) => close()));
  return Number(at(0.5));
}

async function both(name, servers) {
  const median = await measure(name, servers, light, EDIT_MS);
  await measure(name, servers, real, 10 * EDIT_MS);
  return median;
}

// A text with one change for each keystroke. Encoding the changes is much faster than typing them.
function typed(count) {
  const actor = randomBytes(16).toString("hex");
  const changes = [];
  for (let seq = 1, deps = []; seq <= count; seq++) {
    const op = seq === 1
      ? { action: "makeText", obj: "_root", key: "text" }
      : { action: "set", obj: `1@${actor}`, elemId: seq === 2 ? "_head" : `${seq - 1}@${actor}`, insert: true, value: "word "[seq % 5] };
    changes.push(A.encodeChange({ actor, seq, startOp: seq, time: 0, message: null, deps, ops: [{ ...op, pred: [] }] }));
    deps = [createHash("sha256").update(changes.at(-1).subarray(8)).digest("hex")];
  }
  return A.save(A.applyChanges(A.init(), changes)[0]);
}

async function boldWord(name, server, processes, saved) {
  const [raw, url, words] = [await Raw.at(server), generateAutomergeUrl(), 10];
  let doc = A.load(saved);
  const send = async (bytes) => {
    const heads = A.getHeads(doc);
    raw.sync(url, heads, [bytes], [{ lastSync: heads, bloom: new Uint8Array() }]);
    await raw.next("sync", ({ data }) => `${A.decodeSyncMessage(data).heads}` === `${heads}`);
  };
  const bold = (word) => {
    doc = A.change(doc, (it) => A.mark(it, ["text"], { start: 50 * word, end: 50 * word + 4 }, "bold", true));
    return send(A.getLastLocalChange(doc));
  };
  // Waits until the server has finished its work in the background.
  const used = async () => {
    const total = () => processes.reduce((sum, it) => sum + cpuMs(it), 0);
    await until("an idle server", async () => total() + 100 > (await sleep(2000), total()));
    return total();
  };
  await send(saved);
  await bold(0);
  const before = await used();
  for (let word = 1; word <= words; word++) await bold(word);
  const each = ((await used()) - before) / words;
  console.log(`${name}: ${each} ms of CPU for a bold word after ${KEYSTROKES} keystrokes`);
  return each;
}

children.server = fork("server.js", [`${folder}/server`]);
const [port] = await once(children.server, "message");
const isMarks = process.argv[2] === "marks";
const saved = isMarks && typed(Number(KEYSTROKES));
const run = (name, servers, processes) => (isMarks ? boldWord(name, servers[0], processes, saved) : both(name, servers));
const base = await run("automerge-repo's server", [`ws://127.0.0.1:${port}`], ["server"]);
children.server.kill();
await form();
const shown = await token("doc-write:");
const ours = await run("three nodes", [1, 2, 3].map((n) => address(n, shown)), [1, 2, 3]);
// The line that `bench all` reads has the light editors.
const name = isMarks ? "document-mark" : "document-edit";
console.log(JSON.stringify({ name, unit: "ms", ours, base_name: "automerge-repo's server", base }));
process.exit(0);
