/** Jobs and workers of a real cluster. */

import assert from "node:assert/strict";
import { copyFileSync } from "node:fs";
import { join } from "node:path";
import { after, before, mock, test } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";

import {
  Closed, connect, Conflict, Denied, InvalidArgument, JobFailed, NotFound, RunAgain, TimedOut, Worker,
} from "aspen-cluster";
import { background, finished, FOLDER, program, soon } from "./nodes.mjs";

const HOUR = 3_600_000;
let node;
let cluster;
let jobs;
before(async () => {
  // Failures are expected here.
  mock.method(console, "error", () => {});
  node = await background(program("aspen"), ["dev"], "Ctrl-C stops");
  cluster = await connect();
  jobs = cluster.jobs;
});
after(async () => {
  await cluster?.close();
  await node?.stop();
});

/** Runs a worker until the test ends. */
function serve(t, worker) {
  const serving = worker.serve({ cluster });
  t.after(async () => {
    worker.stop();
    worker.stop();
    await soon(serving);
  });
}

/** Starts a worker in a process of its own. */
async function workerProcess(t, ...words) {
  const worker = await background(process.execPath, words, "takes jobs");
  t.after(() => worker.signal("SIGKILL"));
  return worker;
}

async function failure(job) {
  const error = await soon(job.result().then(() => null, (error) => error));
  assert.ok(error instanceof JobFailed, `${error}`);
  return error;
}

/** Waits until the log of a job has a text. */
async function logged(job, text) {
  let log = "";
  for await (const part of job.followLogs({ signal: AbortSignal.timeout(30_000) })) {
    if ((log += part).includes(text)) {
      return;
    }
  }
  assert.fail(`the job has ended with the log ${log}`);
}

async function all(items) {
  const found = [];
  for await (const item of items) {
    found.push(item);
  }
  return found;
}

/** A promise, and the function that resolves it. */
function gate() {
  let open;
  return [new Promise((resolve) => (open = resolve)), open];
}

test("the example runs jobs", async (t) => {
  copyFileSync(join(process.env.NET_MESH_SDK, "examples/worker.mjs"), "worker.mjs");
  const worker = await workerProcess(t, "worker.mjs");
  const job = await jobs.submit("resize", { width: 200 });
  assert.deepEqual(await soon(job.result()), { width: 200, height: 150 });
  assert.equal(await job.logs(), "resizing to 200\n");
  const failed = await failure(await jobs.submit("resize", { width: 0 }));
  assert.deepEqual([failed.job.error, failed.job.attempts], ["DoNotRetry: the width must be positive", 1]);
  worker.signal("SIGINT");
  assert.equal(await soon(worker.ended), 0);
});

test("a job runs again without a retry, and knows its time", async (t) => {
  serve(t, new Worker().job("poll", { maxCrashes: 9 }, (_, job) => {
    if (job.attempt < 3) {
      throw new RunAgain(10);
    }
    return [job.attempt, job.scheduledAt.toISOString()];
  }));
  const at = new Date("2020-01-02T00:00:00.500Z");
  const job = await jobs.submit("poll", null, { at, limitKey: "a" });
  assert.deepEqual(await soon(job.result()), [3, at.toISOString()]);
  assert.throws(() => new RunAgain(-1), /from 0 on/);
});

test("retries end in a dead letter that can return", async (t) => {
  serve(t, new Worker().job("flaky", { retries: 2, backoffMs: 10 }, function flaky(_, job) {
    if (job.attempt <= 3) {
      throw new RangeError(`attempt ${job.attempt}`);
    }
    return job.id;
  }));
  const job = await jobs.submit("flaky", null, { tags: ["team=a"] });
  const failed = await failure(job);
  assert.deepEqual([failed.code, failed.job.error], ["JOB_FAILED", "RangeError: attempt 3"]);
  assert.equal((await job.logs()).match(/at flaky /g).length, 3);
  assert.deepEqual(await all(jobs.list("flaky", { status: "failed", tag: "team=a" })), [failed.job]);
  await jobs.get(job.id).retry();
  assert.equal(await soon(job.result()), job.id);
  await job.remove();
  await assert.rejects(job.status(), NotFound);
});

test("a result that is no JSON is not retried", async (t) => {
  serve(t, new Worker().job("no-json", { retries: 3 }, () => 1n));
  const { job } = await failure(await jobs.submit("no-json"));
  assert.match(job.error, /no form in JSON/);
  assert.equal(job.attempts, 1);
});

test("progress and logs arrive while the job runs", async (t) => {
  const [mayEnd, end] = gate();
  serve(t, new Worker({ name: "ann" }).job("film", async (_, { log, progress }) => {
    progress(40.4, "cutting");
    log("scene %d", 1);
    await mayEnd;
    log("the end");
  }));
  const job = await jobs.submit("film");
  await logged(job, "scene 1\n");
  const { status, percent, message, worker, started, finished } = await job.status();
  assert.deepEqual([status, percent, message, worker, finished], ["running", 40, "cutting", "ann", null]);
  assert.ok(started instanceof Date);
  await assert.rejects(job.result({ timeoutMs: 10 }), TimedOut);
  end();
  assert.equal((await soon(all(job.followLogs()))).join(""), "scene 1\nthe end\n");
  assert.equal(await job.result(), null);
});

test("timeouts and cancellations abort the signal", async (t) => {
  serve(t, new Worker().job("wait", async (_, { log, signal }) => {
    log("waiting");
    await sleep(HOUR, null, { signal }).finally(() => log("cleanup after", signal.reason.interruption));
  }));
  let job = await jobs.submit("wait", null, { timeoutMs: 300, retries: 1, backoffMs: 0 });
  let failed = await failure(job);
  assert.deepEqual([failed.job.error, failed.job.attempts], ["timeout after 300ms", 2]);
  assert.match(await job.logs(), /cleanup after timeout/);
  job = await jobs.submit("wait", null, { retries: 1 });
  await logged(job, "waiting");
  await job.cancel("not needed");
  failed = await failure(job);
  assert.deepEqual([failed.code, failed.job.error], ["JOB_CANCELLED", "not needed"]);
  assert.equal(await job.logs(), "waiting\ncleanup after cancelled\n");
});

test("options decide when jobs run", async (t) => {
  const order = [];
  const later = await jobs.submit("step", "later", { delayMs: HOUR, orderKey: "k" });
  const tomorrow = await jobs.submit("step", "tomorrow", { at: new Date(Date.now() + 24 * HOUR) });
  const low = await jobs.submit("step", "low", { priority: "low", idempotencyKey: "once" });
  const dependent = { priority: "critical", after: [low, tomorrow.id], ifFailed: "continue" };
  const last = await jobs.submit("step", "last", dependent);
  await jobs.submit("step", "high", { priority: "high" });
  const again = await jobs.submit("step", "again", { idempotencyKey: "once" });
  const busy = await jobs.submit("step", "busy", { orderKey: "k", skipIfBusy: true });
  assert.deepEqual([again.id, again.admission, busy.id, busy.admission], [low.id, "duplicate", later.id, "skipped"]);
  const statuses = await Promise.all([later, tomorrow, last].map(async (job) => (await job.status()).status));
  assert.deepEqual(statuses, ["scheduled", "scheduled", "waiting"]);
  await tomorrow.cancel();
  serve(t, new Worker().job("step", (data) => order.push(data)));
  await soon(last.result());
  assert.deepEqual(order, ["high", "low", "last"]);
});

const SLOW_WORKER = `
  import { once } from "node:events";
  import { setTimeout as sleep } from "node:timers/promises";
  import { Worker } from "aspen-cluster";
  const [jobType, options] = process.argv.slice(1);
  await new Worker({ slots: 3, ...JSON.parse(options) }).job(jobType, async (data, job) => {
    job.log("started");
    while (data === "spin");
    await (data === "hang" ? sleep(${HOUR}) : once(process, "SIGTERM"));
    return "first worker";
  }).run();
`;

/** A worker process, and its job that never ends. */
async function hanging(t, jobType, options, data = "hang", policy = {}) {
  const terms = JSON.stringify({ leaseMs: HOUR, ...options });
  const worker = await workerProcess(t, "--input-type=module", "-e", SLOW_WORKER, jobType, terms);
  const job = await jobs.submit(jobType, data, policy);
  await logged(job, "started");
  return [worker, job];
}

async function assertCompletesElsewhere(t, jobType, job) {
  serve(t, new Worker().job(jobType, (_, job) => job.attempt));
  assert.ok((await soon(job.result())) > 1);
}

test("the job of a killed worker completes elsewhere", async (t) => {
  const [worker, job] = await hanging(t, "kill", { leaseMs: 2000 });
  worker.signal("SIGKILL");
  await assertCompletesElsewhere(t, "kill", job);
});

test("a blocked event loop keeps its lease, and loses the job after its timeout", async (t) => {
  const [, job] = await hanging(t, "spin", { leaseMs: 3000 }, "spin", { timeoutMs: 500 });
  const failed = await failure(job);
  assert.deepEqual([failed.job.error, failed.job.attempts], ["timeout after 500ms", 1]);
  assert.match(await job.logs(), /the function did not stop/);
});

test("SIGTERM gives jobs back after the grace time", async (t) => {
  const [worker, job] = await hanging(t, "grace", { graceMs: 200 });
  worker.signal("SIGTERM");
  assert.equal(await soon(worker.ended), 0);
  await assertCompletesElsewhere(t, "grace", job);
});

test("a signal lets jobs finish, and a second one gives them back", async (t) => {
  const [worker, job] = await hanging(t, "twice", { graceMs: HOUR });
  const finishing = await jobs.submit("twice", "finish");
  await logged(finishing, "started");
  worker.signal("SIGTERM");
  assert.equal(await soon(finishing.result()), "first worker");
  assert.equal((await job.status()).status, "running");
  const late = await jobs.submit("twice");
  worker.signal("SIGINT");
  assert.equal(await soon(worker.ended), 0);
  assert.equal((await late.status()).status, "pending");
  await assertCompletesElsewhere(t, "twice", job);
});

test("aborting serve gives jobs back, and a closed connection ends it", async () => {
  const worker = new Worker({ leaseMs: HOUR, graceMs: HOUR }).job("embedded", (_, { attempt, log, signal }) => {
    log("attempt", attempt);
    return sleep(HOUR, null, { signal });
  });
  const controller = new AbortController();
  const serving = worker.serve({ signal: controller.signal });
  const job = await jobs.submit("embedded");
  await logged(job, "attempt 1");
  controller.abort();
  await assert.rejects(soon(serving), { name: "AbortError" });
  assert.equal((await job.status()).status, "pending");
  const other = await connect();
  const closed = assert.rejects(soon(worker.serve({ cluster: other })), Closed);
  await logged(job, "attempt 2");
  await other.close();
  await closed;
});

test("workers and submitters have rights of their own", async (t) => {
  const folder = join(FOLDER, "tokens");
  const options = ["--data-dir", folder, "--require-token-auth", "--output-root-token", join(FOLDER, "root")];
  const guarded = await background(program("aspen"), ["start", ...options], " serving ");
  t.after(() => guarded.stop());
  const create = ["token", "create", "--key-file", join(folder, "node_key"), "--capability"];
  const token = async (capability) => (await finished(program("aspen"), [...create, capability])).out.trim();
  const [works, submits] = [await token("worker:mail."), await token("job:mail.")];
  const ticket = join(folder, "cluster-ticket.txt");
  const worker = (jobType, token) => new Worker({ ticket, token }).job(jobType, (text) => text.toUpperCase());
  await assert.rejects(soon(worker("resize", works).serve()), Denied);
  await assert.rejects(soon(worker("mail.send", submits).serve()), Denied);
  const allowed = worker("mail.send", works);
  const serving = allowed.serve();
  const submitter = await connect(ticket, { token: submits });
  await assert.rejects(submitter.jobs.submit("resize"), Denied);
  assert.equal(await soon((await submitter.jobs.submit("mail.send", "a")).result()), "A");
  allowed.stop();
  await soon(serving);
  await submitter.close();
});

test("mistakes fail at once", async () => {
  const worker = new Worker();
  for (const [register, message] of [
    [() => worker.job("a b", () => {}), /invalid job type/],
    [() => worker.job("a", { retries: 1.5 }, () => {}), /retries must be a whole number/],
    [() => worker.job("a", { timeout: 60 }, () => {}), /unknown option timeout/],
    [() => worker.job("a", () => {}, { retries: 1 }), /must be a function/],
    [() => worker.job("a", function* () {}), /must be a function/],
    [() => new Worker({ slots: 0 }), /slots must be/],
  ]) {
    assert.throws(register, { name: "InvalidArgument", message });
  }
  await assert.rejects(worker.serve(), /has no functions/);
  worker.job("a", () => {});
  assert.throws(() => worker.job("a", () => {}), Conflict);
  await assert.rejects(jobs.submit("a", null, { priority: "urgent" }), InvalidArgument);
});
