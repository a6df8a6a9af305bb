// The time from an edit until each other editor has it. All editors share one document and one process.
// The client waits up to 100 ms before it sends an edit, with either server.
import { fork } from "node:child_process";
import { once } from "node:events";
import { setTimeout as sleep } from "node:timers/promises";
import { address, children, connect, folder, form, token, until } from "./cluster.js";

const { EDITORS = 50, EDIT_MS = 5000, BENCH_SECONDS = 30 } = process.env;

async function measure(name, urls) {
  const repos = await Promise.all(Array.from({ length: EDITORS }, (_, index) => connect(urls[index % urls.length])));
  const { url } = repos[0].create({ title: "bench" });
  const handles = await Promise.all(repos.map((repo) => repo.find(url, { allowableStates: ["ready", "unavailable"] })));
  await Promise.all(handles.map((handle) => handle.whenReady()));
  const [edits, times, before] = [[], [], performance.eventLoopUtilization()];
  const end = Date.now() + 1000 * BENCH_SECONDS;
  await Promise.all(handles.map(async (handle, index) => {
    handle.on("change", ({ patches }) => {
      const foreign = patches.map(({ path }) => edits[path[0]]).filter((edit) => edit && edit.index !== index);
      times.push(...foreign.map(({ at }) => performance.now() - at));
    });
    for (await sleep(Math.random() * EDIT_MS); Date.now() < end; await sleep((0.5 + Math.random()) * EDIT_MS)) {
      handle.change((doc) => (doc[edits.push({ index, at: performance.now() }) - 1] = index));
    }
  }));
  const busy = Math.round(100 * performance.eventLoopUtilization(before).utilization);
  await until("all edits", () => times.length >= edits.length * (EDITORS - 1));
  times.sort((a, b) => a - b);
  const at = (share) => times[Math.floor(share * times.length)].toFixed(0);
  console.log(`${name}: p50 ${at(0.5)} ms, p99 ${at(0.99)} ms; ${EDITORS} editors, ${edits.length} edits, clients ${busy}% busy`);
  await Promise.all(repos.map((repo) => repo.shutdown()));
}

children.server = fork("server.js", [`${folder}/server`]);
const [port] = await once(children.server, "message");
await measure("automerge-repo, one process", [`ws://127.0.0.1:${port}`]);
children.server.kill();
await form();
const shown = await token("doc-write:");
await measure("aspen, three nodes", [1, 2, 3].map((n) => address(n, shown)));
process.exit(0);
