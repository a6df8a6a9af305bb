/** Real nodes, in processes of their own, for the tests. */

import { spawn } from "node:child_process";
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";

export const FOLDER = mkdtempSync(join(tmpdir(), "aspen-"));
process.on("exit", () => {
  try {
    rmSync(FOLDER, { recursive: true, force: true });
  } catch {
    // A node that was not closed may write there until the process has ended.
  }
});
// All programs of a test share a mesh and a cluster with each other, and with no one else.
Object.assign(process.env, { NET_CONFIG_DIR: join(FOLDER, "net"), XDG_RUNTIME_DIR: FOLDER, HOME: FOLDER });
for (const name of ["ASPEN_TICKET", "ASPEN_TOKEN", "ASPEN_CONTEXT", "XDG_CONFIG_HOME"]) {
  delete process.env[name];
}
/** Waits for something that works have an end, so that a fault does not hang the tests. */
const PATIENCE_MS = 30_000;

/** The result of something that comes soon. */
export async function soon(promise) {
  let timer;
  const late = new Promise((_, reject) => {
    const error = new Error("nothing happened");
    timer = setTimeout(() => reject(error), PATIENCE_MS);
  });
  return Promise.race([promise, late]).finally(() => clearTimeout(timer));
}

/** Repeats something until it gives a result. */
export async function until(look) {
  const end = Date.now() + PATIENCE_MS;
  for (;;) {
    const found = await look();
    if (found) {
      return found;
    }
    if (Date.now() > end) {
      throw new Error(`nothing came of ${look}`);
    }
    await new Promise((resolve) => setTimeout(resolve, 20));
  }
}

export function program(name) {
  return join(process.env.NET_MESH_PROGRAMS, name);
}

/** Starts a program, and waits until it says that it is ready. */
export async function background(command, args, ready) {
  const child = spawn(command, args, { stdio: ["ignore", "pipe", "pipe"] });
  let said = "";
  const ended = new Promise((resolve) => child.on("close", resolve));
  const isReady = new Promise((resolve) => {
    for (const output of [child.stdout, child.stderr]) {
      output.on("data", (data) => {
        said += data;
        if (said.includes(ready)) {
          resolve(true);
        }
      });
    }
  });
  if (!(await soon(Promise.race([isReady, ended.then(() => false)])))) {
    throw new Error(`${command} ended: ${said}`);
  }
  return {
    /** What it has printed until it was ready. */
    said,
    /** Its exit code. */
    ended,
    signal: (name) => child.kill(name),
    async stop() {
      child.kill();
      await ended;
    },
  };
}

/** Runs a program to its end, with an input. */
export async function finished(command, args, input = "") {
  const child = spawn(command, args);
  const result = { code: null, out: "", error: "" };
  child.stdout.on("data", (data) => (result.out += data));
  child.stderr.on("data", (data) => (result.error += data));
  child.stdin.end(input);
  const ended = new Promise((resolve) => child.on("close", (code, signal) => resolve(code ?? signal)));
  try {
    result.code = await soon(ended);
  } finally {
    child.kill("SIGKILL");
  }
  return result;
}

/** Runs a module to its end. */
export function module(text) {
  return finished(process.execPath, ["--input-type=module", "-e", text]);
}
