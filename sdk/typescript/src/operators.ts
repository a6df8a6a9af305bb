/** The commands of operators, and aggregators. */

import { type NativeObject, run } from "./engine.js";
import { type Stream, stream } from "./stream.js";
import { optionsJson, type WaitOptions } from "./values.js";

/** The options of a command: `drainFor: "30s"` is `--drain-for 30s`. */
export interface CommandOptions extends WaitOptions {
  /** Returns what the command would affect, and changes nothing. */
  preview?: boolean;
  [option: string]: unknown;
}

/** The commands of operators. It runs `aspen`, and returns what they print with `--json`. */
export class Operator {
  readonly #native: NativeObject;

  /** @internal */
  constructor(native: NativeObject) {
    this.#native = native;
  }

  /** Runs any command, such as `run(["daemon", "why", "resize"])`, and returns its last result. */
  async run<T = any>(words: readonly (string | number)[], options: CommandOptions = {}): Promise<T> {
    return await run<T>(this.#native, "run", [words.map(String), optionsJson(options)], options);
  }

  /** Runs a command with many results, such as `stream(["daemon", "logs", "resize"], { follow: true })`. */
  stream<T = any>(words: readonly (string | number)[], options: CommandOptions = {}): Stream<T> {
    return stream<T>(this.#native, "stream", [words.map(String), optionsJson(options)], options);
  }

  /** The verdict about all nodes and data: its `status`, the `reasons` for people, and all `faults`. */
  async health(options?: WaitOptions): Promise<any> {
    return await run(this.#native, "health", [], options);
  }

  /** The nodes, daemons, logs and failures that `top --overview` shows. */
  async overview(options?: WaitOptions): Promise<any> {
    return await this.run(["top"], { ...options, overview: true });
  }

  /** Who did what. With `follow`, it waits for more. */
  audit(options?: WaitOptions & { who?: string; follow?: boolean }): Stream<any> {
    return this.stream(["admin", "audit"], { ...options });
  }

  /** Gives a node nothing new. */
  async cordon(node: string, options?: CommandOptions): Promise<any> {
    return await this.run(["admin", "cordon"], { ...options, node: String(node), yes: true });
  }

  /** Ends a cordon or a drain. */
  async uncordon(node: string, options?: CommandOptions): Promise<any> {
    return await this.run(["admin", "uncordon"], { ...options, node: String(node), yes: true });
  }

  /** Moves all daemons off a node, and cordons it. */
  async drain(node: string, options?: CommandOptions): Promise<any> {
    return await this.run(["admin", "drain"], { ...options, node: String(node), yes: true });
  }

  /** Prepares a node for a repair, and returns once you can stop it. */
  async enterMaintenance(node: string, options?: CommandOptions): Promise<any> {
    return await this.run(["admin", "enter-maintenance"], { ...options, node: String(node), yes: true });
  }

  /** Ends a maintenance. */
  async exitMaintenance(node: string, options?: CommandOptions): Promise<any> {
    return await this.run(["admin", "exit-maintenance"], { ...options, node: String(node), yes: true });
  }

  /** Stops all moves and repairs. If a second operator must sign, the result has the `id` for {@link sign}. */
  async freeze(reason: string, options?: CommandOptions): Promise<any> {
    return await this.run(["admin", "freeze"], { ...options, reason, yes: true });
  }

  /** Ends a freeze. */
  async thaw(options?: CommandOptions): Promise<any> {
    return await this.run(["admin", "thaw"], { ...options, yes: true });
  }

  /** Signs the command of another operator. `run(["admin", "status"])` lists the commands that wait. */
  async sign(id: string, options?: CommandOptions): Promise<any> {
    return await this.run(["admin", "sign", id], { ...options, yes: true });
  }
}

/** A group, with its aggregators by node id. */
export interface AggregatorGroup {
  name: string;
  template: string;
  replicas: Record<string, { generation: number; fault: string | null }>;
}

/** The summaries of subnets. For changes, the aggregators must list this node's identity as an operator. */
export class Aggregators {
  readonly #native: NativeObject;

  /** @internal */
  constructor(native: NativeObject) {
    this.#native = native;
  }

  /** The groups, and how many other aggregators are refused. */
  async list(options?: WaitOptions): Promise<{ groups: AggregatorGroup[]; refused: number }> {
    return await run(this.#native, "list", [], options);
  }

  /** The latest summary of a group, with its time in Unix milliseconds. */
  async show(group: string, options?: WaitOptions): Promise<{ at: number; values: Record<string, number> }> {
    return await run(this.#native, "show", [group], options);
  }

  /** Creates a group from a template in the settings of the aggregators. */
  async create(group: string, template: string, options?: WaitOptions & { replicas?: number }): Promise<AggregatorGroup> {
    return await run(this.#native, "create", [group, template, options?.replicas ?? 1], options);
  }

  /** Changes the number of aggregators of a group. */
  async scale(group: string, replicas: number, options?: WaitOptions): Promise<AggregatorGroup> {
    return await run(this.#native, "scale", [group, replicas], options);
  }

  /** Removes a group. */
  async remove(group: string, options?: WaitOptions): Promise<void> {
    await run(this.#native, "remove", [group], options);
  }
}
