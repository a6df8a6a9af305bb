/** The commands of operators, aggregators, and what they show of a program. */

import assert from "node:assert/strict";
import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { after, test } from "node:test";

import { connect, describe, NotFound, start } from "aspen-cluster";

import { background, FOLDER, program, until } from "./nodes.mjs";

const running = await background(program("aspen"), ["mesh", "start", "--listen", "127.0.0.1:0"], "To add a node");
const node = await start({ identity: "ops" });
after(async () => {
  await node.close();
  await running.stop();
});

test("an operator repairs a member of a cluster", async (context) => {
  context.after((await background(program("aspen"), ["dev"], "Ctrl-C stops")).stop);
  const cluster = await connect();
  const operator = cluster.operator({ program: program("aspen") });
  await until(async () => (await operator.health()).status === "healthy");
  assert.ok((await operator.overview()).nodes.length > 0);
  assert.equal((await operator.enterMaintenance("2", { for: "1h", drainFor: "1m", force: true })).state, "maintenance");
  assert.equal((await operator.exitMaintenance("2")).state, "in service");
  await operator.freeze("a preview", { preview: true });
  assert.equal((await operator.freeze("bad deploy")).state, "frozen");
  assert.equal((await operator.thaw()).state, "not frozen");
  let audit = "";
  for await (const line of operator.audit()) {
    audit += line.what;
  }
  assert.ok(audit.includes("bad deploy") && !audit.includes("a preview"), audit);
  await assert.rejects(operator.cordon("no-such-machine"), NotFound);
  await cluster.close();
});

test("a method is found by its schema, and called by its hardware", async (context) => {
  const run = describe({ version: "1.2.0", request: { properties: { prompt: {} } } }, () => 7);
  const service = node.serve("infer", { run, other: () => 0 });
  context.after(() => service.close());
  const operator = node.operator({ program: program("aspen") });
  const found = await until(async () => (await operator.run(["rpc", "ls"], { field: "prompt" })).items[0]);
  assert.deepEqual([found.service, found.version], ["infer.run", "1.2.0"]);
  assert.equal(await node.client("infer", { where: "cpu_cores >= 1" }).call("run"), 7);
  await assert.rejects(node.client("infer", { where: "cpu_cores < 1" }).call("run", null, { timeoutMs: 200 }), NotFound);
});

test("a group of aggregators sums up the mesh", async (context) => {
  const settings = join(FOLDER, "aggregator.toml");
  writeFileSync(settings, `
    key_file = "${FOLDER}/key"
    secret_file = "${FOLDER}/net/secret"
    listen = "127.0.0.1:0"
    operators = ["${node.identity}"]
    [templates.all]
  `);
  const one = await background(program("net-aggregator-daemon"), ["--config", settings, "--print-bootstrap"], "@127");
  context.after(one.stop);
  const aggregators = await node.aggregators(one.said.match(/\w+@\S+/)[0]);
  await until(() => node.find("nrpc:aggregator.own").length);
  await aggregators.create("mesh", "all");
  assert.equal((await aggregators.scale("mesh", 1)).template, "all");
  await until(() => node.find("metadata.summary.mesh.nodes").length);
  assert.ok((await aggregators.show("mesh")).values.nodes >= 1);
  await aggregators.remove("mesh");
  assert.deepEqual((await aggregators.list()).groups, []);
});

test("a daemon is forked, explained and scaled", async (context) => {
  class Echo {
    process = (event) => [event.text];
    snapshot = () => 0;
    restore() {}
  }
  const host = await start({ configDir: join(FOLDER, "other"), storage: join(FOLDER, "data") });
  context.after(() => host.close());
  host.hostDaemons({ echo: Echo });
  const { daemons } = host;
  await host.log("words").append("a");
  await daemons.run("echo", "native:echo", { inputs: ["words"], output: "said" });
  await until(async () => (await daemons.show("echo")).lag === 0);
  await daemons.fork("echo", "trial", { output: "tried" });
  assert.deepEqual((await daemons.lineage("trial")).map(({ name, fault }) => [name, fault]), [["echo", null]]);
  assert.equal((await daemons.why("echo")).host, host.identity);
  await assert.rejects(daemons.skip("echo", 0), /crash/);
  await daemons.unpin("echo");
  await daemons.run("group", "native:echo", { inputs: ["clicks"], replicas: 2, key: "user" });
  assert.equal((await daemons.show("group")).settings.key, "user");
  await daemons.scale("echo", 2);
  await until(async () => (await daemons.show("echo")).settings.replicas === 2);
});
