// The drills of `clients`.
import assert from "node:assert/strict";
import { execSync } from "node:child_process";
import { createHash, randomBytes } from "node:crypto";
import fs from "node:fs";
import { setTimeout as sleep } from "node:timers/promises";
import * as A from "@automerge/automerge";
import { Repo, generateAutomergeUrl } from "@automerge/automerge-repo";
import { WebSocketClientAdapter } from "@automerge/automerge-repo-network-websocket";
import esbuild from "esbuild";
import { chromium } from "playwright-core";
import { AspenAdapter } from "./aspen-adapter.js";
import { Raw, address, cli, connect, folder, form, kill, leader, log, metric, node, peakMiB, start, token, until } from "./cluster.js";
import { randomEdit, seeded } from "./honest.js";

await form();
const writer = await token("doc-write:team/");
const repos = [];
const create = async (name, content = {}) => (await cli("doc", "create", name, JSON.stringify(content))).url;
const get = async (...words) => (await cli("doc", "get", ...words)).value;
const find = async (n, url, shown) => (await editor(n, shown)).find(url);
const hasHeads = (doc) => (message) => A.decodeSyncMessage(message.data).heads.includes(A.getHeads(doc)[0]);
const goOffline = (repo) => repo.networkSubsystem.adapters.filter((it) => it.socket).forEach((it) => it.disconnect());
const goOnline = (repo, n) => repo.networkSubsystem.addNetworkAdapter(new WebSocketClientAdapter(address(n, writer)));
const closeAll = () => repos.splice(0).forEach(goOffline);

async function editor(n, shown = writer) {
  const repo = await connect(address(n, shown));
  repos.push(repo);
  return repo;
}

// An editor with Aspen's adapter. `reaches` waits until a watcher has heard a state, and returns the status.
function watched(n, shown = writer) {
  const network = new AspenAdapter(address(n, shown));
  const repo = new Repo({ network: [network] });
  repos.push(repo);
  const reaches = async (handle, state) => {
    let status;
    const stop = network.watch(handle, (it) => (status = it));
    await until(state, () => status.state === state || (state === "saved" && assert.notEqual(status.state, "refused", status.reason)));
    stop();
    return status;
  };
  return { network, repo, reaches, find: async (url) => (await until("the peer", () => repo.peers.length), repo.find(url)) };
}

const drills = {
  async "two editors, one offline, and a killed leader"() {
    const [url, doomed] = [await create("team/notes", { text: "middle" }), await until("a leader", leader)];
    const [ann, bob] = await Promise.all([1, 2, 3].filter((n) => n !== doomed).map((n) => editor(n)));
    const [hers, his] = [await ann.find(url), await bob.find(url)];
    goOffline(bob);
    his.change((doc) => A.splice(doc, ["text"], 6, 0, " end"));
    await kill(doomed);
    hers.change((doc) => A.splice(doc, ["text"], 0, 0, "start "));
    let confirmed;
    hers.on("remote-heads", ({ heads }) => (confirmed = heads));
    await until("the confirmation", () => `${confirmed}` === `${hers.heads()}`);
    assert.equal(await get("team/notes", "text"), "start middle");
    await start(doomed);
    goOnline(bob, doomed);
    await until("both edits", () => [hers, his].every((it) => it.doc().text === "start middle end"));
    await cli("doc", "set", "team/notes", "title", "Plan");
    await until("the title", () => his.doc().title === "Plan");
  },

  async "the example in Chromium, from another origin"() {
    const pages = await esbuild.context({});
    const { port } = await pages.serve({ servedir: "dist", host: "127.0.0.1", port: 0 });
    const browser = await chromium.launch({ executablePath: execSync("command -v chromium").toString().trim() });
    const [ann, bob] = [await browser.newPage(), await browser.newPage()];
    const shows = (page, text) => until(text, async () => (await page.inputValue("textarea")) === text);
    for (const page of [ann, bob]) page.on("pageerror", console.error);
    await ann.goto(`http://127.0.0.1:${port}/#token=${writer}&node=${node(1)}`);
    await ann.fill("textarea", "middle");
    const url = new URLSearchParams(new URL(ann.url()).hash).get("doc");
    await bob.goto(`http://127.0.0.1:${port}/#token=${writer}&node=${node(2)}&doc=${url}`);
    await shows(bob, "middle");
    await kill(2);
    await bob.getByText("offline").waitFor();
    await bob.fill("textarea", "middle end");
    await ann.fill("textarea", "start middle");
    await start(2);
    for (const page of [ann, bob]) await shows(page, "start middle end");
    assert.equal(await get(url.replace("automerge:", "team/"), "text"), "start middle end");
    await ann.getByText("saved").waitFor();
    await bob.goto("about:blank");
    await bob.goto(`http://127.0.0.1:${port}/#token=${await token("doc-read:team/")}&node=${node(2)}&doc=${url}`);
    await shows(bob, "start middle end");
    await bob.fill("textarea", "a reader types");
    await bob.getByText("refused, because the token may only read").waitFor();
    await Promise.all([browser.close(), pages.dispose()]);
  },

  async "busy editors at all members, through snapshots"() {
    const url = await create("team/busy", { text: "" });
    const handles = await Promise.all([1, 2, 3, 1, 2, 3].map((n) => find(n, url)));
    await Promise.all(handles.map(async (handle, index) => {
      for (let edit = 0; edit < 300; edit++, await sleep(Math.random() * 200)) {
        handle.change((doc) => A.splice(doc, ["text"], doc.text.length >> 1, 0, `${index}`));
      }
    }));
    await until("all edits", () => handles.every((it) => it.doc().text.length === 1800));
    assert.equal(await get("team/busy", "text"), handles[0].doc().text);
  },

  async "all types of values pass the node's checks"() {
    const url = await create("team/types");
    const [hers, his] = [await find(1, url), await find(2, url)];
    for (const edit of [
      (doc) => Object.assign(doc, { text: "a😀bcd", count: new A.Counter(1), list: [1.5, null, new Date(5), Uint8Array.of(1)] }),
      (doc) => A.mark(doc, ["text"], { start: 0, end: 3, expand: "both" }, "bold", true),
      (doc) => A.splitBlock(doc, ["text"], 4, { type: new A.ImmutableString("paragraph") }),
      (doc) => (doc.count.increment(2), doc.list.shift(), A.unmark(doc, ["text"], { start: 0, end: 1 }, "bold")),
    ]) {
      hers.change(edit);
      await until("the edit", () => `${his.heads()}` === `${hers.heads()}`);
    }
    assert.deepEqual(await get("team/types"), { text: "a😀b\ufffccd", count: 3, list: [null, 5, "AQ=="] });
  },

  async "honest editors with marks, blocks and old versions are never refused"() {
    for (let seed = 1; seed <= 9; seed++) {
      const [random, editors] = [seeded(seed), [1, 2, 3].map((n) => watched(n))];
      const first = editors[0].repo.create({ text: "hello world", list: [], count: new A.Counter(0) });
      const before = first.heads();
      first.change((doc) => A.mark(doc, ["text"], { start: 0, end: 5, expand: "none" }, "link", "x"));
      first.changeAt(before, (doc) => A.splice(doc, ["text"], 5, 0, "!"));
      await editors[0].reaches(first, "saved");
      const handles = await Promise.all(editors.map(({ find }) => find(first.url)));
      const versions = handles.map((it) => [it.heads()]);
      for (let step = 0; step < 100; step++, await sleep(random(20))) {
        const [who, edit] = [random(3), (doc) => randomEdit(doc, random)];
        if (random(3)) handles[who].change(edit);
        else handles[who].changeAt(versions[who].at(-1 - random(Math.min(4, versions[who].length))), edit);
        versions[who].push(handles[who].heads());
      }
      await Promise.all(editors.map(({ reaches }, who) => reaches(handles[who], "saved")));
      const late = await find(2, first.url);
      await until("equal heads", () => handles.every((it) => `${it.heads()}` === `${late.heads()}`));
      closeAll();
    }
  },

  async "refusals reach the editor, the log, a metric and doc ls"() {
    const [url, shown] = [await create("team/refusals"), await token("doc-read:team/", "--capability", "doc-write:team/me/")];
    const counted = () => metric(2, 'aspen_documents_refusals_total{cause="forbidden"}');
    const [before, { network, repo, find, reaches }] = [await counted(), watched(2, shown)];
    const [own, foreign] = [repo.create({ a: 1 }), await find(url)];
    for (const handle of [own, foreign]) await reaches(handle, "saved");
    own.change((doc) => (doc.a = 2));
    assert.equal(network.status(own).state, "saving");
    await reaches(own, "saved");
    assert.equal(await get(`team/me/${own.documentId}`, "a"), 2);
    foreign.change((doc) => (doc.a = 1));
    assert.match((await reaches(foreign, "refused")).reason, /may only read/);
    await until("doc ls", async () => (await cli("doc", "ls", "team/refusals")).items[0].refused === "forbidden");
    assert.match(log(2), /WARN.*refused an editor's changes.*team\/refusals/);
    assert.equal(await counted(), before + 1);
    await cli("doc", "rm", "--yes", `team/me/${own.documentId}`);
    assert.equal((await reaches(own, "refused")).code, "removed");
    const undecided = watched(1, await token("doc-write:a/", "--capability", "doc-write:b/"));
    assert.match((await undecided.reaches(undecided.repo.create({ a: 1 }), "refused")).reason, /prefix=/);
    // A pending attempt to reconnect would outlive the drill.
    network.retryInterval = 0;
    await cli("token", "revoke", shown);
    await until("the revocation", () => /revoked/.test(network.status(foreign).reason));
  },

  async "open editors receive a restore, and hear of a compaction"() {
    const { repo, find, reaches } = watched(3);
    const handle = repo.create({ text: "one two", count: new A.Counter(1), day: new Date(5) });
    // The time in a change does not count.
    handle.change((doc) => A.mark(doc, ["text"], { start: 4, end: 7 }, "bold", true), { time: 4e9 });
    handle.change((doc) => A.splitBlock(doc, ["text"], 0, { type: new A.ImmutableString("heading") }));
    await reaches(handle, "saved");
    const content = (it) => [A.spans(it.doc(), ["text"]), it.doc().count.value, it.doc().day];
    const [name, wanted] = [`team/${handle.documentId}`, content(handle)];
    const at = new Date((await cli("doc", "show", name)).updated_at_ms).toISOString();
    handle.change((doc) => (A.splice(doc, ["text"], 0, 8, "gone"), doc.count.increment(5), delete doc.day), { time: 0 });
    await reaches(handle, "saved");
    await cli("doc", "restore", name, "--at", at);
    await until("the restore", () => handle.doc().day);
    assert.deepEqual(content(handle), wanted);
    const { url } = await cli("doc", "compact", name, "--yes");
    assert.equal((await reaches(handle, "refused")).url, url);
    const visitor = watched(2);
    await until("the peer", () => visitor.repo.peers.length);
    const open = (link) => visitor.repo.find(link, { allowableStates: ["ready", "unavailable"] });
    assert.equal((await visitor.reaches(await open(handle.url), "refused")).url, url);
    await visitor.reaches(await open(generateAutomergeUrl()), "unavailable");
    assert.deepEqual(content(await find(url)), wanted);
  },

  async "ephemeral messages reach all members"() {
    const [url, heard] = [await create("team/cursors"), new Set()];
    const [sender, ...others] = await Promise.all([2, 1, 2, 3].map((n) => find(n, url)));
    others.forEach((it, index) => it.on("ephemeral-message", ({ message }) => message.at === 7 && heard.add(index)));
    await until("the cursor", () => (sender.broadcast({ at: 7 }), heard.size === 3));
  },

  async "rights: a reader, a neighbour, and tokens that end"() {
    const [url, reader, forged] = [await create("team/rules"), await token("doc-read:team/"), A.from({ forged: true })];
    const raw = await Raw.open(2, reader);
    raw.sync(url, A.getHeads(forged), A.getAllChanges(forged));
    assert(!hasHeads(forged)(await raw.next("sync")));
    raw.sync(generateAutomergeUrl(), A.getHeads(forged), A.getAllChanges(forged));
    await raw.next("doc-unavailable");
    const handle = await find(3, url, reader);
    handle.change((doc) => (doc.forged = true));
    await cli("doc", "set", "team/rules", "real", "true");
    await until("the real change", () => handle.doc().real);
    assert.deepEqual(await get("team/rules"), { real: true });
    await assert.rejects(find(1, url, await token("doc-write:other/")), /unavailable/);
    await assert.rejects(Raw.open(1, `${writer}&prefix=other/`), /403/);
    closeAll();
    await cli("token", "revoke", reader);
    await until("the revocation", () => raw.closed === 1008);
    const brief = await Raw.open(3, await token("doc-read:", "--expires-in", "10s"));
    await until("the expiry", () => brief.closed === 1008);
  },

  async "rights: grants change while a connection lives"() {
    const url = await create("team/shared");
    const change = (verb, role) => cli("token", "user", verb, "ann", `doc-${role}:team/shared`);
    const shown = (await cli("token", "user", "create", "ann")).token;
    const [raw, repo] = [await Raw.open(2, shown), await editor(2, shown)];
    const socket = repo.networkSubsystem.adapters[0].socket;
    raw.sync(url);
    await raw.next("doc-unavailable");
    await change("grant", "read");
    await raw.next("sync");
    const handle = await repo.find(url);
    await change("grant", "write");
    // The member has the grant once it has a later change.
    await cli("doc", "set", "team/shared", "open", "true");
    await until("the change", () => handle.doc().open);
    handle.change((doc) => (doc.by = "ann"));
    await until("the edit", async () => (await get("team/shared")).by === "ann");
    await change("revoke", "write");
    await cli("doc", "set", "team/shared", "private", "true");
    await raw.next("doc-unavailable");
    await create("team/later").then(async (later) => {
      await cli("token", "user", "grant", "ann", "doc-read:team/later");
      await repo.find(later);
    });
    assert.deepEqual([handle.doc().private, raw.closed, socket.readyState], [undefined, undefined, 1]);
    raw.socket.close();
  },

  async "a node is killed after each confirmation"() {
    const url = await create("team/kills");
    for (let round = 0; round < 6; round++) {
      const [n, doc] = [round % 2 ? await until("a leader", leader) : 1 + round / 2, A.from({ [round]: true })];
      const raw = await Raw.open(n, writer);
      raw.sync(url, A.getHeads(doc), A.getAllChanges(doc));
      await new Promise((done) => (raw.onMessage = (message) => hasHeads(doc)(message) && done()));
      await kill(n);
      assert.equal(Object.keys((await find((n % 3) + 1, url)).doc()).length, round + 1);
      closeAll();
      await start(n);
    }
  },

  async "created on one node, found on another at once"() {
    const [raw, repo] = [await Raw.open(1, writer), await editor(2)];
    for (let round = 0; round < 50; round++) {
      const [url, doc] = [generateAutomergeUrl(), A.from({ round })];
      raw.sync(url, A.getHeads(doc), [A.save(doc)]);
      await new Promise((done) => (raw.onMessage = (message) => hasHeads(doc)(message) && done()));
      assert.equal((await repo.find(url)).doc().round, round);
    }
    raw.socket.close();
  },

  async "an outage makes no document unavailable"() {
    const [url, raw] = [await create("team/outage"), await Raw.open(1, writer)];
    await Promise.all([kill(2), kill(3)]);
    for (const wanted of [url, generateAutomergeUrl()]) raw.sync(wanted);
    await sleep(15_000);
    assert.deepEqual([raw.heard, raw.closed], [[], undefined]);
    await Promise.all([start(2), start(3)]);
    await until("both answers", () => `${raw.heard.map((it) => it.type).sort()}` === "doc-unavailable,sync");
  },

  async "a removed document stays removed"() {
    const [url, doc, raw] = [generateAutomergeUrl(), A.from({ a: 1 }), await Raw.open(3, writer)];
    raw.sync(url, A.getHeads(doc), [A.save(doc)]);
    await raw.next("sync", hasHeads(doc));
    await cli("doc", "rm", "--yes", url.replace("automerge:", "team/"));
    await raw.next("doc-unavailable");
    raw.sync(url, A.getHeads(doc), [A.save(doc)]);
    await raw.next("doc-unavailable");
  },

  async "a large document of almost 16 MiB"() {
    const [url, raw] = [generateAutomergeUrl(), await Raw.open(((await until("a leader", leader)) % 3) + 1, writer)];
    let doc = A.from({ bytes: new Uint8Array(randomBytes((16 << 20) - 20_000)) });
    raw.sync(url, A.getHeads(doc), [A.save(doc)]);
    await raw.next("sync", hasHeads(doc));
    await cli("doc", "export", url.replace("automerge:", "team/"), `${folder}/large`);
    assert.deepEqual(A.getHeads(A.load(fs.readFileSync(`${folder}/large`))), A.getHeads(doc));
    const copy = await cli("doc", "import", "team/large", `${folder}/large`);
    assert.deepEqual(A.getHeads((await find(3, copy.url)).doc()), A.getHeads(doc));
    doc = A.change(doc, (it) => (it.more = new Uint8Array(randomBytes(30_000))));
    raw.sync(url, A.getHeads(doc), [A.getLastLocalChange(doc)]);
    assert.match((await raw.next("error")).message, /16 MiB/);
  },

  async "a hostile document"() {
    // A change whose column of actions is one run of 2^35 entries.
    const body = [0, 1, 7, 1, 1, 0, 0, 0, 1, 66, 7, 0x80, 0x80, 0x80, 0x80, 0x80, 1, 1];
    const typed = Buffer.from([1, body.length, ...body]);
    const bomb = Buffer.concat([Buffer.from("856f4a83", "hex"), createHash("sha256").update(typed).digest().subarray(0, 4), typed]);
    const [url, raw] = [await create("team/target"), await Raw.open(2, writer)];
    raw.sync(url, [], [bomb]);
    assert.match((await raw.next("error")).message, /memory/);
    raw.socket.send(Buffer.concat([Buffer.from("a16161", "hex"), Buffer.alloc(1 << 20, 0x81)]));
    await until("the end after nested lists", () => raw.closed);
    assert.deepEqual((await find(2, url)).doc(), {});
  },

  async "many documents, which leave memory"() {
    const [count, doc] = [Number(process.env.DOCUMENTS ?? 100_000), A.from({ text: "a small document" })];
    const [heads, saved] = [A.getHeads(doc), A.save(doc)];
    for (let made = 0; made < count; made += 500) {
      const raw = await Raw.open((made % 3) + 1, `${writer}&prefix=team/many/`);
      for (let index = 0; index < 500; index++) raw.sync(generateAutomergeUrl(), heads, [saved]);
      await until("the documents", () => raw.heard.length >= 500);
      raw.socket.close();
    }
    assert.equal((await cli("doc", "ls", "team/many/")).count, Math.ceil(count / 500) * 500);
    console.log(`  peak memory of the nodes: ${[1, 2, 3].map(peakMiB).join(", ")} MiB`);
    for (const n of [1, 2, 3]) {
      assert(peakMiB(n) < 1536);
      await until("no loaded document", async () => (await sleep(1000), !(await metric(n, "aspen_documents_loaded_bytes"))));
    }
  },
};

const chosen = Object.entries(drills).filter(([name]) => new RegExp(process.argv[2] ?? "").test(name));
assert(chosen.length, "no drill has this name");
for (const [name, drill] of chosen) {
  console.log(name);
  await drill().catch((error) => {
    for (const n of [1, 2, 3]) console.error(`node ${n}:\n${log(n).slice(-1000)}`);
    throw error;
  });
  closeAll();
}
for (const n of [1, 2, 3]) assert(!log(n).includes(writer) && !log(n).includes("panicked"), log(n));
console.log("all drills passed");
process.exit(0);
