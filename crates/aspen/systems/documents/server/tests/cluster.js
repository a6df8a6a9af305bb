// Three nodes that require tokens, and two kinds of clients.
import { execFile, spawn } from "node:child_process";
import { randomInt } from "node:crypto";
import { once } from "node:events";
import fs from "node:fs";
import { tmpdir } from "node:os";
import { setTimeout as sleep } from "node:timers/promises";
import { promisify } from "node:util";
import * as A from "@automerge/automerge";
import { Repo, cbor } from "@automerge/automerge-repo";
import { WebSocketClientAdapter } from "@automerge/automerge-repo-network-websocket";
import WebSocket from "ws";

export const folder = fs.mkdtempSync(`${tmpdir()}/documents-`);
export const children = {};
// Below the ports that the system hands out, so that a node gets its port back after a restart.
const firstPort = randomInt(20_000, 30_000);
const read = (name) => fs.readFileSync(`${folder}/${name}`, "utf8");

process.on("exit", () => {
  for (const child of Object.values(children)) child.kill("SIGKILL");
  fs.rmSync(folder, { recursive: true, force: true, maxRetries: 5 });
});
for (const signal of ["SIGINT", "SIGTERM"]) process.on(signal, () => process.exit(1));

export async function until(what, look) {
  for (const end = Date.now() + 180_000; Date.now() < end; await sleep(10)) {
    const found = await look();
    if (found) return found;
  }
  throw new Error(`timeout: ${what}`);
}

export async function cli(...words) {
  const access = ["--ticket", `${folder}/1/cluster-ticket.txt`, "--token", `${folder}/root`, "--json", "--timeout", "120s"];
  return JSON.parse((await promisify(execFile)("aspen", [...access, ...words], { maxBuffer: 1 << 28 })).stdout);
}

export const log = (n) => read(`${n}.log`);
export const node = (n) => `ws://127.0.0.1:${firstPort + n}`;
export const address = (n, token) => `${node(n)}/documents?token=${token}`;
export const leader = async () => Number((await cli("cluster", "status")).items.find((it) => it.is_leader)?.node_id);
export const peakMiB = (n) => fs.readFileSync(`/proc/${children[n].pid}/status`, "utf8").match(/VmHWM:\s+(\d+)/)[1] >> 10;

export async function token(right, ...flags) {
  return (await cli("token", "create", "--key-file", `${folder}/1/node_key`, "--capability", right, ...flags)).token;
}

/** The CPU time of a process so far, in milliseconds. */
export function cpuMs(name) {
  const fields = fs.readFileSync(`/proc/${children[name].pid}/stat`, "utf8").split(") ").at(-1).split(" ");
  return 10 * (Number(fields[11]) + Number(fields[12]));
}

export async function metric(n, name) {
  const text = await (await fetch(`http://127.0.0.1:${firstPort + n}/metrics`)).text();
  return Number(text.match(new RegExp(`^${name}\\S* (.*)`, "m"))[1]);
}

export async function start(n, ...flags) {
  const [out, before] = [fs.openSync(`${folder}/${n}.log`, "a"), log(n).length];
  flags.push("--data-dir", `${folder}/${n}`, "--node-id", n, "--http-port", firstPort + n, "--require-token-auth");
  children[n] = spawn("aspen", ["start", ...flags], { stdio: ["ignore", out, out], env: { ...process.env, HOME: folder } });
  await until(`node ${n}`, () => {
    if (children[n].exitCode !== null) throw new Error(log(n));
    return log(n).includes(" serving ", before);
  });
}

export async function kill(n) {
  children[n].kill("SIGKILL");
  await once(children[n], "exit");
}

export async function form() {
  await start(1, "--output-root-token", `${folder}/root`);
  for (const n of [2, 3]) {
    await start(n, "--ticket", `${folder}/1/cluster-ticket.txt`);
    const [, addr] = await until("the address", () => log(n).match(/add-learner .*--addr '(.*)'/));
    await cli("cluster", "add-learner", "--node-id", n, "--addr", addr);
  }
  await cli("cluster", "change-membership", "1", "2", "3");
  // The members learn the key that signs tokens.
  const shown = await token("doc-read:");
  for (const n of [1, 2, 3]) (await until("a connection", () => Raw.open(n, shown).catch(() => null))).socket.close();
}

// The unchanged client.
export async function connect(url) {
  const repo = new Repo({ network: [new WebSocketClientAdapter(url)] });
  await until("the peer", () => repo.peers.length);
  return repo;
}

// A client that shows each message.
export class Raw {
  heard = [];
  id = `raw-${randomInt(2 ** 40)}`;

  static open = (n, token) => Raw.at(address(n, token));

  static async at(url) {
    const raw = new Raw();
    raw.socket = new WebSocket(url);
    await once(raw.socket, "open");
    raw.socket.on("message", (bytes) => raw.onMessage(cbor.decode(bytes))).on("close", (code) => (raw.closed = code));
    raw.send({ type: "join", peerMetadata: {}, supportedProtocolVersions: ["1"] });
    raw.server = (await raw.next("peer")).senderId;
    return raw;
  }

  onMessage = (message) => this.heard.push(message);
  send = (message) => this.socket.send(cbor.encode({ senderId: this.id, targetId: this.server, ...message }));

  sync(url, heads = [], changes = [], have = []) {
    const data = A.encodeSyncMessage({ heads, need: [], have, changes });
    this.send({ type: "sync", documentId: url.slice("automerge:".length), data });
  }

  async next(type, fits = () => true) {
    const found = await until(type, () => this.heard.find((it) => it.type === type && fits(it)));
    this.heard.splice(0, this.heard.indexOf(found) + 1);
    return found;
  }
}
