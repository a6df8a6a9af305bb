/** The event bus. */

import { buses, type NativeObject, now, run } from "./engine.js";
import { BusEvent } from "./records.js";
import { encode, optionsJson, type Path, pathOf, seconds, toJson, type WaitOptions } from "./values.js";

/** How a bus stores its events. */
export interface BusOptions extends WaitOptions {
  /** Its name on the server. */
  name?: string;
  /** One for each core by default. */
  shards?: number;
  /** What a full shard does; `wait` by default. */
  whenFull?: "wait" | "drop_newest" | "drop_oldest" | "fail_producer" | `sample:${number}`;
  /** Events that each shard keeps, in memory or in Redis. */
  maxEvents?: number;
  /** Bytes that each shard keeps, in memory or in JetStream. */
  maxBytes?: number;
  /** Copies in JetStream. */
  replicas?: number;
  /** A file that remembers what the server has acknowledged. */
  known?: Path;
}

/** Which JSON events are wanted. A path is such as `user.id`. */
export type BusFilter =
  | { eq: { path: string; value: unknown } }
  | { and: BusFilter[] }
  | { or: BusFilter[] }
  | { not: BusFilter };

/** What a consumer gets. */
export interface BusPage {
  events: BusEvent[];
  /** Where the next poll continues. You can store it. */
  cursor: string;
  hasMore: boolean;
  /** Events that were deleted before you read them. */
  missing: number;
  /** Why shards could not be read. Their events come later. */
  faults: string[];
}

/** The counts of a bus: `ingested = dispatched + dropped + pending`. */
export interface BusStats {
  ingested: number;
  dispatched: number;
  dropped: number;
  pending: number;
  shards: number;
  /** Where a dispatched event is. */
  ack: "memory" | "disk";
  last_loss: string | null;
  shutdown_was_lossy: boolean;
}

/** Events as one buffer: each is its length and its bytes. */
function packed(events: readonly unknown[]): Buffer {
  const payloads = events.map(encode);
  const all = Buffer.alloc(payloads.reduce((sum, payload) => sum + 4 + Buffer.byteLength(payload), 0));
  let at = 0;
  for (const payload of payloads) {
    const length = Buffer.byteLength(payload);
    at = all.writeUInt32LE(length, at);
    if (typeof payload === "string") {
      all.write(payload, at);
    } else {
      all.set(payload, at);
    }
    at += length;
  }
  return all;
}

/** Collects events from many producers, and stores them in batches. Queued events are lost unless it is closed. */
export class Bus implements AsyncDisposable {
  readonly #native: NativeObject;

  /** @internal */
  constructor(native: NativeObject) {
    this.#native = native;
  }

  /** Starts a bus in memory, or on a server: `nats://HOST:PORT` or `redis://HOST:PORT`. It needs no mesh. */
  static async start(server?: string | null, options: BusOptions = {}): Promise<Bus> {
    const json = optionsJson({ ...options, server, known: pathOf(options.known) });
    return new Bus(await run(buses, "start", [json], options));
  }

  /** Returns whether the event is queued. Text and bytes are stored as they are, other values as JSON. */
  async ingest(event: unknown, options?: WaitOptions & { key?: string }): Promise<boolean> {
    return (await this.ingestMany([event], options)) === 1;
  }

  /** Returns how many events are queued. Events with one `key` keep their order, if you await each call. */
  async ingestMany(events: readonly unknown[], options: WaitOptions & { key?: string } = {}): Promise<number> {
    return await run(this.#native, "ingest", [packed(events), options.key], options);
  }

  /** Waits for the queued events, 30 seconds by default. Throws `Unavailable` after a loss since the last flush. */
  async flush(
    options: WaitOptions & { timeoutMs?: number } = {},
  ): Promise<{ acknowledged: number; lost: number; pending: number; is_synced: boolean }> {
    return await run(this.#native, "flush", [seconds(options.timeoutMs)], options);
  }

  /** The oldest stored events behind a cursor, 1,000 by default. It does not wait for new events. */
  async poll(from?: string | null, options: WaitOptions & { limit?: number; filter?: BusFilter } = {}): Promise<BusPage> {
    const values = [from, options.limit ?? 1000, toJson(options.filter ?? null)];
    const [rows, cursor, hasMore, missing, faults] = await run<any[]>(this.#native, "poll", values, options);
    const event = ([data, shard, sequence, time]: any[]) => new BusEvent(data, shard, sequence, new Date(time * 1000));
    return { events: rows.map(event), cursor, hasMore, missing, faults };
  }

  /** The counts, and the reason of the last loss. */
  stats(): BusStats {
    return now(this.#native, "stats");
  }

  /** Continues with a server that has lost acknowledged events. */
  acceptLoss(): void {
    now(this.#native, "accept_loss");
  }

  /** Stores the queued events, for up to five seconds, and returns the last counts. Throws as `flush` does. */
  async close(): Promise<BusStats> {
    return await run(this.#native, "close");
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await this.close();
  }
}
