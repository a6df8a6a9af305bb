/**
 * Builds the package into `dist`: the engine with Cargo, the classes with tsc. `--profile NAME` builds the
 * engine with another profile of Cargo than `release`.
 */

import { spawnSync } from "node:child_process";
import { copyFileSync, mkdirSync, rmSync } from "node:fs";
import { fileURLToPath } from "node:url";

const here = fileURLToPath(new URL(".", import.meta.url));
const at = process.argv.indexOf("--profile");
const profile = at < 0 ? "release" : process.argv[at + 1];

function run(command, ...words) {
  const stdio = ["ignore", "pipe", "inherit"];
  const { error, status, stdout } = spawnSync(command, words, { cwd: here, stdio, maxBuffer: 2 ** 30 });
  if (error || status !== 0) {
    process.stderr.write(stdout ?? "");
    console.error(`${command} failed: ${error?.message ?? `it ended with ${status}`}`);
    process.exit(1);
  }
  return stdout.toString();
}

const manifest = "native/Cargo.toml";
const messages = run(
  "cargo", "build", "--manifest-path", manifest, "--profile", profile,
  "--message-format", "json-render-diagnostics",
);
const made = messages.split("\n").filter((line) => line.startsWith("{")).map((line) => JSON.parse(line));
const library = made.findLast(({ target }) => target?.name === "aspen_typescript").filenames[0];

rmSync(`${here}dist`, { recursive: true, force: true });
mkdirSync(`${here}dist`);
copyFileSync(library, `${here}dist/engine.node`);
run("node_modules/.bin/tsc");
