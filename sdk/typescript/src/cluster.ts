/** Clusters and their keys. */

import { engine, type NativeObject, now, run } from "./engine.js";
import { Jobs } from "./jobs.js";
import { Lease, Lock } from "./lock.js";
import { Node } from "./node.js";
import { Operator } from "./operators.js";
import { Queue } from "./queue.js";
import type { Change, Entry } from "./records.js";
import { type Stream, stream } from "./stream.js";
import { Transaction } from "./transaction.js";
import { encode, type Path, pathOf, seconds, toJson, type WaitOptions } from "./values.js";

/** How a query runs. */
export interface SqlOptions extends WaitOptions {
  /** Whether an incomplete answer is better than none. */
  partial?: boolean;
  /** Its time limit; 30 seconds unless it is set. */
  timeoutMs?: number;
}

/** The answer to a query. Times are RFC 3339, decimals are text, and bytes are base64. */
export interface SqlResult {
  /** The names of the columns, in their order. */
  columns: string[];
  /** An object for each row. Cast integers above 2^53 to text. */
  rows: Record<string, any>[];
  /** The data that a partial answer lacks. */
  missing: string[];
  /** Other remarks about the answer. */
  warnings: string[];
}

/** How to connect to a cluster. */
export interface ConnectOptions extends WaitOptions {
  /** An access token, for a cluster that requires tokens: its text, or a file with it that only you can read. */
  token?: string;
}

/** How a key is set. */
export interface SetOptions extends WaitOptions {
  /** The key ends after this time. */
  ttlMs?: number;
  /** The key ends with this lease. */
  lease?: Lease;
}

/** How a lock is held and waited for. */
export interface LockOptions extends WaitOptions {
  /** Time after which others get the lock if this program dies, 15 seconds unless you say otherwise. */
  ttlMs?: number;
  /** Time after which waiting fails with `TimedOut`. */
  timeoutMs?: number;
}

/** Which mesh a node joins, and as whom. */
export interface StartOptions extends WaitOptions {
  /** A name: the node then has the same identity in each run. Only one program at a time can use it. */
  identity?: string;
  /** The folder with the mesh secret, instead of `~/.config/net`. */
  configDir?: Path;
  /** A folder in which the node stores logs and blobs for the mesh. */
  storage?: Path;
}

/**
 * Connects to the cluster of `ASPEN_LOGIN`, or to the cluster or mesh of the current context.
 *
 * `ticket` is a login or a ticket, or a file with it that only you can read. `ASPEN_TICKET`, `ASPEN_TOKEN` and
 * `ASPEN_CONTEXT` count, as for the command line.
 */
export async function connect(ticket?: string | null, options: ConnectOptions = {}): Promise<Cluster> {
  return new Cluster(await run(engine, "connect", [ticket, options.token], options));
}

/** Joins the mesh of this machine, or starts one. */
export async function start(options: StartOptions = {}): Promise<Cluster> {
  const values = [options.identity, pathOf(options.configDir), pathOf(options.storage)];
  return new Cluster(await run(engine, "start", values, options));
}

/**
 * Everything that a program can use: the methods of `Node`, and keys, locks, queues, jobs and secrets.
 *
 * In a mesh, a method that needs a cluster fails with `Unavailable`. In values, text and bytes are stored as they
 * are, others as JSON.
 */
export class Cluster extends Node {
  readonly #native: NativeObject;

  /** @internal */
  constructor(native: NativeObject) {
    super(native);
    this.#native = native;
  }

  /** The value of a key, or `null`: the newest one, or the one at a revision. */
  async get(key: string, options: WaitOptions & { revision?: number } = {}): Promise<Entry | null> {
    return await run<Entry | null>(this.#native, "get", [key, options.revision], options);
  }

  /** Sets a key, and returns the revision of the write. */
  async set(key: string, value: unknown, options: SetOptions = {}): Promise<number> {
    const values = [key, encode(value), seconds(options.ttlMs), options.lease?.id];
    return await run<number>(this.#native, "set", values, options);
  }

  /** Deletes a key, and returns whether it was there. */
  async delete(key: string, options?: WaitOptions): Promise<boolean> {
    return await run<boolean>(this.#native, "delete", [key], options);
  }

  /**
   * Sets a key if it holds the expected value, and returns whether it did.
   *
   * `null` expects that the key is absent.
   */
  async compareAndSwap(
    key: string,
    expected: unknown,
    value: unknown,
    options?: WaitOptions,
  ): Promise<boolean> {
    const values = [key, expected === null ? null : encode(expected), encode(value)];
    return await run<boolean>(this.#native, "compare_and_swap", values, options);
  }

  /** The entries whose keys have a prefix, in order. */
  scan(prefix = "", options?: WaitOptions): Stream<Entry> {
    return stream<Entry>(this.#native, "scan", [prefix], options);
  }

  /**
   * The changes of keys that have a prefix, as they happen.
   *
   * With `since`, begins at that revision. Without it, begins soon after this call: `started()` waits for that.
   * With `previous`, changes say what the keys held before.
   */
  watch(
    prefix = "",
    options: WaitOptions & { since?: number; previous?: boolean } = {},
  ): Stream<Change> {
    return stream<Change>(this.#native, "watch", [prefix, options.since, options.previous], options);
  }

  /** Several reads and writes as one step. */
  transaction(): Transaction {
    return new Transaction(this.#native);
  }

  /**
   * Waits until no other program holds a lock, and holds it until it is released. {@link withLock} releases it
   * by itself.
   */
  async lock(name: string | number, options: LockOptions = {}): Promise<Lock> {
    const values = [name, seconds(options.ttlMs), seconds(options.timeoutMs)];
    return new Lock(await run(this.#native, "lock", values, options));
  }

  /**
   * Holds a lock as long as a function runs, and returns its result.
   *
   * If the lock is lost meanwhile, fails with `Conflict` at once: another program may hold the lock then. The
   * function sees that in `lock.signal`.
   */
  async withLock<T>(name: string | number, run: (lock: Lock) => T, options?: LockOptions): Promise<Awaited<T>> {
    const lock = await this.lock(name, options);
    const lost = new Promise<never>((_, reject) => {
      lock.signal.addEventListener("abort", () => reject(lock.signal.reason));
    });
    let result: Awaited<T>;
    try {
      result = await Promise.race([run(lock), lost]);
    } catch (error) {
      // What the function threw says more than a failed release.
      await lock.release().catch(() => {});
      throw error;
    }
    await lock.release();
    return result;
  }

  /** A lease, for keys that end with this program: `ttlMs` after it, if it dies. */
  async lease(ttlMs: number, options?: WaitOptions): Promise<Lease> {
    return new Lease(await run(this.#native, "lease", [seconds(ttlMs)], options));
  }

  /** The fields of a secret. The token needs a policy that allows it. */
  async secret(path: string, options: WaitOptions & { mount?: string } = {}): Promise<Record<string, any>> {
    return await run(this.#native, "secret", [path, options.mount], options);
  }

  /** Writes a new version of a secret, and returns its number. */
  async setSecret(path: string, fields: object, options: WaitOptions & { mount?: string } = {}): Promise<number> {
    return await run<number>(this.#native, "set_secret", [path, toJson(fields), options.mount], options);
  }

  /** A token for a user of this program, with `capabilities` and the user's grants. It lasts an hour at most. */
  async userToken(user: string, capabilities: string[] = [], options: WaitOptions & { ttlMs?: number } = {}): Promise<string> {
    return await run<string>(this.#native, "user_token", [user, capabilities, seconds(options.ttlMs)], options);
  }

  /** Gives a user rights to documents or channels, such as `doc-read:notes/plan`. Open connections follow. */
  async grant(user: string, capabilities: string[], options?: WaitOptions): Promise<void> {
    await run(this.#native, "grant", [user, capabilities], options);
  }

  /** Removes a user's grants for these documents or channels, whichever role they give. */
  async revoke(user: string, capabilities: string[], options?: WaitOptions): Promise<void> {
    await run(this.#native, "revoke", [user, capabilities], options);
  }

  /** The grants of a user, the oldest first. */
  async grants(user: string, options?: WaitOptions): Promise<string[]> {
    return await run<string[]>(this.#native, "grants", [user], options);
  }

  /** A queue of work, which exists as soon as it has a message. */
  queue(name: string): Queue {
    return new Queue(now(this.#native, "queue", name));
  }

  /** The jobs of the cluster: submit them, wait for their results, and list them. */
  get jobs(): Jobs {
    return new Jobs(now(this.#native, "jobs"));
  }

  /**
   * Runs one query. `parameters` are the values of `$1`, `$2` and so on. With `partial`, logs that cannot be read do not
   * fail it, and `missing` names them.
   */
  async sql(query: string, parameters: unknown[] = [], options: SqlOptions = {}): Promise<SqlResult> {
    const given = [query, toJson(parameters), options.partial, seconds(options.timeoutMs)];
    const answer: Omit<SqlResult, "rows"> & { rows: unknown[][] } = await run(this.#native, "sql", given, options);
    return { ...answer, rows: answer.rows.map((row) => Object.fromEntries(answer.columns.map((name, at) => [name, row[at]]))) };
  }

  /** The commands of operators, signed with a key file, or by an identity of a mesh. `program` is `aspen`. */
  operator(options: { key?: Path; identity?: string; program?: Path } = {}): Operator {
    return new Operator(now(this.#native, "operator", pathOf(options.key) ?? options.identity, pathOf(options.program)));
  }
}
