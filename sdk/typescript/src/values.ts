/** Values as JSON text and as bytes, times and paths as the engine takes them. */

import { fileURLToPath } from "node:url";

import { InvalidArgument } from "./errors.js";

/** Options of everything that waits. */
export interface WaitOptions {
  /** Gives up when it is aborted: the promise is rejected with its reason. */
  signal?: AbortSignal | undefined;
}

/** Refuses a mistyped option, which would otherwise be ignored. @internal */
export function checkNames(options: object, known: readonly string[]): void {
  const name = Object.keys(options).find((name) => !known.includes(name));
  if (name !== undefined) {
    throw new InvalidArgument(`unknown option ${name}`, { hint: `Use ${known.join(", ")}` });
  }
}

/** A file or folder. */
export type Path = string | URL;

/** A value as JSON text. @internal */
export function toJson(value: unknown): string {
  let text: string | undefined;
  try {
    text = JSON.stringify(value);
  } catch (error) {
    throw new InvalidArgument(`a value has no form in JSON: ${(error as Error).message}`);
  }
  if (text === undefined) {
    throw new InvalidArgument(`${typeof value} has no form in JSON`, { hint: "Use null for nothing" });
  }
  return text;
}

/** The bytes of an event or of a key's value: text and bytes as they are, everything else as JSON. @internal */
export function encode(value: unknown): string | Uint8Array {
  if (typeof value === "string" || value instanceof Uint8Array) {
    return value;
  }
  if (ArrayBuffer.isView(value)) {
    return new Uint8Array(value.buffer, value.byteOffset, value.byteLength);
  }
  return value instanceof ArrayBuffer ? new Uint8Array(value) : toJson(value);
}

/** A time as the engine takes it. @internal */
export function seconds(ms: number | undefined): number | undefined {
  return ms === undefined ? undefined : ms / 1000;
}

/** A path as the engine takes it. @internal */
export function pathOf(path: Path | undefined): string | undefined {
  return path instanceof URL ? fileURLToPath(path) : path;
}

/** Options as JSON text, with the names that the engine has: `drainFor` becomes `drain_for`. @internal */
export function optionsJson({ signal: _, ...options }: WaitOptions & Record<string, unknown>): string {
  const renamed = (name: string): string => name.replace(/[A-Z]/g, (letter) => `_${letter.toLowerCase()}`);
  return toJson(Object.fromEntries(Object.entries(options).map(([name, value]) => [renamed(name), value])));
}
