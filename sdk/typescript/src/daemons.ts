/** Daemons: programs with a state, which move between the nodes that can run them. */

import { type NativeObject, run } from "./engine.js";
import { CallFailed } from "./errors.js";
import type { InputEvent } from "./records.js";
import type { Handler } from "./serving.js";
import { decodeState, encodeState } from "./state.js";
import type { WaitOptions } from "./values.js";

/**
 * What the class of a daemon needs. It is made without arguments.
 *
 * If its node fails, another one makes a new daemon, gives it the last snapshot, and repeats the events after it. So
 * what it does must depend only on its state and on the event.
 */
export interface Daemon {
  /**
   * Handles an event. Returns one output or an array of outputs, or yields outputs: text or other JSON values.
   * An exception is a crash: the daemon gets the event again. Only {@link DropEvent} continues with the next event.
   */
  process(event: InputEvent): unknown;
  /** The whole state: JSON values, `Map`, `Set`, `Date`, `bigint` and bytes. */
  snapshot(): unknown;
  /** Replaces the state by one that `snapshot` returned, perhaps in an older version of the program. */
  restore(state: any): void;
}

/** Throw it in `process` to drop an invalid event. Health counts the event. Changes to the state stay. */
export class DropEvent extends CallFailed {
  constructor(message: string) {
    super(message, { code: "DROP_EVENT" });
  }
}

/** The outputs in a result of `process`. */
async function outputsOf(result: any): Promise<unknown[]> {
  if (!Array.isArray(result) && typeof result?.next !== "function") {
    return result === undefined || result === null ? [] : [result];
  }
  const outputs = [];
  for await (const output of result) {
    outputs.push(output);
  }
  return outputs;
}

/** The function by which the engine uses daemons of a kind. @internal */
export function hosting(kind: new () => Daemon): Handler {
  const daemons = new Map<number, Daemon>();
  return async ([operation, number, argument]: [string, number, any]) => {
    if (operation === "drop") {
      daemons.delete(number);
      return null;
    }
    let daemon = daemons.get(number);
    if (daemon === undefined) {
      daemons.set(number, (daemon = new kind()));
    }
    switch (operation) {
      case "process":
        return await outputsOf(await daemon.process(argument));
      case "restore":
        await daemon.restore(decodeState(argument));
        return null;
      default: {
        const state = await daemon.snapshot();
        return encodeState(state === daemon ? { ...daemon } : (state ?? null));
      }
    }
  };
}

/** What a daemon reads and writes. */
export interface DaemonOptions extends WaitOptions {
  /** The logs whose events it gets. */
  inputs: readonly string[];
  /** The log for its outputs. */
  output?: string;
  /** What its node must have, as a question for `Node.find`. */
  requires?: string;
  /** Replicas that share its events. */
  replicas?: number;
  /** Other nodes that keep its state ready. */
  standbys?: number;
  /** A field of JSON events. Events with equal values go to the same replica. */
  key?: string;
}

/** How a daemon is. */
export interface DaemonStatus {
  name: string;
  program: string;
  /** `running`, `starting`, `stopped`, `waiting`, `crash loop` or `failed`. */
  phase: string;
  /** The identity of its node. */
  host: string | null;
  /** What was wrong last. */
  reason: string | null;
  /** For each input, the number of the next event. */
  read: number[];
  /** Events that it has yet to read, if that is known. */
  lag?: number;
  /** The event at which it crashes. */
  crashes_at?: number;
  /** The number of events that it has dropped with `DropEvent`. */
  dropped: number;
}

/** The daemons of the mesh. They run on nodes that can run them, and continue elsewhere if their node fails. */
export class Daemons {
  readonly #native: NativeObject;

  /** @internal */
  constructor(native: NativeObject) {
    this.#native = native;
  }

  /**
   * Creates a daemon. Its program is `native:KIND` for a kind that programs host, or the hash of a blob with a
   * WebAssembly module.
   */
  async run(name: string, program: string, options: DaemonOptions): Promise<void> {
    const { inputs, output, requires, replicas, standbys, key } = options;
    await run(this.#native, "run", [name, program, inputs, output, requires, replicas, standbys, key], options);
  }

  /** Starts a new daemon with the present state and the inputs of `parent`. */
  async fork(parent: string, name: string, options?: WaitOptions & { program?: string; output?: string }): Promise<void> {
    await run(this.#native, "fork", [parent, name, options?.program, options?.output], options);
  }

  /** The ancestors of a fork, its parent first. An ancestor whose proof fails has a `fault`. */
  async lineage(name: string, options?: WaitOptions): Promise<Record<string, any>[]> {
    return await run(this.#native, "lineage", [name], options);
  }

  /** The `reason` why a daemon runs where it does, and the scores of the `nodes`. */
  async why(name: string, options?: WaitOptions): Promise<Record<string, any>> {
    return await run(this.#native, "why", [name], options);
  }

  /** Begins to change the number of replicas. */
  async scale(name: string, replicas: number, options?: WaitOptions & { standbys?: number }): Promise<void> {
    await run(this.#native, "scale", [name, replicas, options?.standbys], options);
  }

  /** Leaves out the event that {@link show} has as `crashes_at`. */
  async skip(name: string, event: number, options?: WaitOptions): Promise<void> {
    await run(this.#native, "skip", [name, event], options);
  }

  /** Discards the state, and handles the events from `to` on again. An array has a number for each input. */
  async rewind(name: string, options: WaitOptions & { to: number | readonly number[] }): Promise<void> {
    await run(this.#native, "rewind", [name, [options.to].flat()], options);
  }

  /** Lets the mesh choose the node of a daemon again, after {@link move}. */
  async unpin(name: string, options?: WaitOptions): Promise<void> {
    await run(this.#native, "unpin", [name], options);
  }

  /** Starts a daemon that was stopped, where it left off. */
  async start(name: string, options?: WaitOptions): Promise<void> {
    await run(this.#native, "start", [name], options);
  }

  /** Stops a daemon. Its state stays. */
  async stop(name: string, options?: WaitOptions): Promise<void> {
    await run(this.#native, "stop", [name], options);
  }

  /** Has another program continue with the state of a daemon. */
  async update(name: string, program: string, options?: WaitOptions): Promise<void> {
    await run(this.#native, "update", [name, program], options);
  }

  /** Moves a daemon to the node with an identity. */
  async move(name: string, identity: string, options?: WaitOptions): Promise<void> {
    await run(this.#native, "move_to", [name, identity], options);
  }

  /** Removes a daemon with its state. */
  async remove(name: string, options?: WaitOptions): Promise<void> {
    await run(this.#native, "remove", [name], options);
  }

  /** How a daemon is. */
  async show(name: string, options?: WaitOptions): Promise<DaemonStatus> {
    return await run<DaemonStatus>(this.#native, "show", [name], options);
  }

  /** How all daemons are. */
  async list(options?: WaitOptions): Promise<DaemonStatus[]> {
    return await run<DaemonStatus[]>(this.#native, "list", [], options);
  }
}
