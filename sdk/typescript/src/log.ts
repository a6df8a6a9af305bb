/** Logs, and their consumer groups. */

import { type NativeObject, now, run } from "./engine.js";
import { LogEvent } from "./records.js";
import { type Stream, stream } from "./stream.js";
import { type Headers, metadata, span } from "./tracing.js";
import { checkNames, encode, seconds, type WaitOptions } from "./values.js";

/** What an event has beside its data. */
export interface PublishOptions extends WaitOptions {
  /** Such as `orders.eu.new`. Readers filter by it. */
  subject?: string;
  headers?: Headers;
}

/** How events are appended. */
export interface AppendOptions extends PublishOptions {
  /** A repeat with the id of a recent append stores nothing, and returns the same number. */
  id?: string | number;
  /** A group handles events with the same key one at a time, in order. */
  key?: string | number;
}

/** Which events a reader gets. By default it begins at the oldest event. */
export interface ReadOptions extends WaitOptions {
  /** The number or the time of the first event. */
  since?: number | Date;
  /** How many of the newest events. */
  last?: number;
  /** A filter, in which `*` matches one word, and a final `>` matches the rest. */
  subject?: string;
}

/** How a group consumes a log. `since` and `last` count only for a new group. */
export interface ConsumeOptions extends ReadOptions {
  /** A message that is not acknowledged within this time has failed. Default: 30 seconds. */
  ackTimeoutMs?: number;
  /** Attempts after which an event is a dead letter; 0 for no limit. Default: 10. */
  maxAttempts?: number;
  /** The wait before the first retry, which doubles with each further retry. Default: 1 second. */
  backoffMs?: number;
  /** The longest wait. Default: 1 minute. */
  maxBackoffMs?: number;
}

/** How far a group is, as `aspen log consumers` shows it. */
export interface GroupStatus {
  group: string;
  consumers: number;
  position: number;
  lag: number;
  inFlight: number;
  retrying: number;
  deadLetters: number;
  trimmed: number;
}

/** An event that a group has given up. */
export interface DeadLetter {
  sequence: number;
  attempts: number;
  reason: string;
}

const JSON_SCALAR = /^\s*(-?\d[\d.eE+-]*|true|false|null|".*")\s*$/;

/** Marks text such as `"42"`, which `value` would otherwise read as a number. */
function typed(events: readonly unknown[], options: AppendOptions): AppendOptions {
  const isText = events.every((event) => typeof event === "string");
  if (isText && events.some((event) => JSON_SCALAR.test(event as string))) {
    return { ...options, headers: { "Content-Type": "text/plain", ...options.headers } };
  }
  return options;
}

function selection(options: ReadOptions, ...otherNames: string[]): unknown[] {
  checkNames(options, ["since", "last", "subject", ...otherNames, "signal"]);
  const { since, last, subject } = options;
  return since instanceof Date ? [null, last, seconds(since.getTime()), subject] : [since, last, null, subject];
}

/** A log: events that nodes keep on disk, and that programs follow or consume. */
export class Log {
  readonly name: string;
  readonly #native: NativeObject;
  readonly #checked = (event: LogEvent): LogEvent => {
    if (event.lost > 0) {
      console.error(`aspen: the log ${this.name} has dropped ${event.lost} events before they were read`);
    }
    return event;
  };

  /** @internal */
  constructor(name: string, native: NativeObject) {
    this.name = name;
    this.#native = native;
  }

  /** Appends an event, and returns its number once most replicas have stored it. */
  async append(event: unknown, options: AppendOptions = {}): Promise<number> {
    return await this.#append("append", encode(event), typed([event], options));
  }

  /** Appends several events, all or none, and returns the number of the first. */
  async appendMany(events: readonly unknown[], options: AppendOptions = {}): Promise<number> {
    return await this.#append("append_many", events.map(encode), typed(events, options));
  }

  #append(operation: string, data: unknown, options: AppendOptions): Promise<number> {
    checkNames(options, ["id", "subject", "key", "headers", "signal"]);
    return span("PRODUCER", `append ${this.name}`, (trace) =>
      run<number>(this.#native, operation, [data, metadata(options, trace), options.id?.toString()], options),
    );
  }

  /** The events that are there now. */
  read(options: ReadOptions = {}): Stream<LogEvent> {
    return stream(this.#native, "read", selection(options), options, undefined, this.#checked);
  }

  /** The events that are there, then each new one, also through outages. `{ last: 0 }` begins with the next event. */
  tail(options: ReadOptions = {}): Stream<LogEvent> {
    return stream(this.#native, "tail", selection(options), options, undefined, this.#checked);
  }

  /** Shares the events with the other consumers of a group, which remembers what is done. Waits through outages. */
  consume(group: string, options: ConsumeOptions = {}): Stream<Delivery> {
    const retries = [options.maxAttempts, seconds(options.backoffMs), seconds(options.maxBackoffMs)];
    const events = selection(options, "ackTimeoutMs", "maxAttempts", "backoffMs", "maxBackoffMs");
    const values = [group, ...events, seconds(options.ackTimeoutMs), ...retries];
    return stream(this.#native, "consume", values, options, 1, ([event, attempt, batch], consumer) =>
      new Delivery(this.#checked(event), attempt, batch, consumer, this.name),
    );
  }

  /** The consumer groups of this log. */
  async consumers(options?: WaitOptions): Promise<GroupStatus[]> {
    const groups = await run<any[]>(this.#native, "consumers", [], options);
    return groups.map(({ in_flight: inFlight, dead_letters: deadLetters, ...rest }) => ({ ...rest, inFlight, deadLetters }));
  }

  /** Has a group continue at a number or a time, and returns the number. */
  async resetGroup(group: string, to: number | Date, options?: WaitOptions): Promise<number> {
    const [since, , time] = selection({ since: to });
    return await run<number>(this.#native, "reset_group", [group, since, time], options);
  }

  /** Removes a group with its position and its dead letters. */
  async removeGroup(group: string, options?: WaitOptions): Promise<void> {
    await run(this.#native, "remove_group", [group], options);
  }

  /** The events that a group has given up. */
  async deadLetters(group: string, options?: WaitOptions): Promise<DeadLetter[]> {
    return await run(this.#native, "dead_letters", [group], options);
  }

  /** Delivers all dead letters again, or that with the number `sequence`. Returns how many. */
  async retryDeadLetters(group: string, options: WaitOptions & { sequence?: number } = {}): Promise<number> {
    return await run<number>(this.#native, "retry_dead_letters", [group, options.sequence], options);
  }

  /** The number of the next event. */
  async end(options?: WaitOptions): Promise<number> {
    return await run<number>(this.#native, "end", [], options);
  }

  /** Drops old events, and returns the number of the first that is left. */
  async trim(before: number, options?: WaitOptions): Promise<number> {
    return await run<number>(this.#native, "trim", [before], options);
  }
}

/** A message of a consumer group. */
export class Delivery extends LogEvent {
  /** The number of this delivery, from 1. */
  readonly attempt: number;
  readonly #batch: number;
  readonly #consumer: NativeObject;
  readonly #log: string;
  #isSettled = false;

  /** @internal */
  constructor(event: LogEvent, attempt: number, batch: number, consumer: NativeObject, log: string) {
    super(event.sequence, event.time, event.data, event.lost, event.subject, event.headers, event.key);
    this.attempt = attempt;
    this.#batch = batch;
    this.#consumer = consumer;
    this.#log = log;
  }

  async #settle(operation: string, values: unknown[], options?: WaitOptions): Promise<void> {
    this.#isSettled = true;
    await run(this.#consumer, operation, [this.sequence, this.#batch, ...values], options);
  }

  /**
   * Says that the event is done, and waits until that is stored.
   *
   * `{ wait: false }` is much faster. If the program is killed, its last events then come again.
   */
  async ack(options: WaitOptions & { wait?: boolean } = {}): Promise<void> {
    await this.#settle("ack", [options.wait], options);
  }

  /** Says that this attempt has failed. `delayMs` replaces the group's backoff. */
  async retry(options: WaitOptions & { delayMs?: number; reason?: string } = {}): Promise<void> {
    await this.#settle("retry", [seconds(options.delayMs), options.reason], options);
  }

  /** Makes the event a dead letter at once. */
  async reject(reason = "", options?: WaitOptions): Promise<void> {
    await this.#settle("reject", [reason], options);
  }

  /** Starts the timeout for its acknowledgement again. Returns false if it is over already. */
  extend(): boolean {
    return now(this.#consumer, "extend", this.sequence, this.#batch);
  }

  /** Runs a function in the event's trace, and acknowledges the event. An exception is logged, and causes a retry. */
  async process(work: (value: any) => unknown): Promise<void> {
    try {
      await span("CONSUMER", `process ${this.#log}`, () => work(this.value), this.headers);
    } catch (error) {
      console.error(`event ${this.sequence} failed in attempt ${this.attempt}:`, error);
      await this.retry({ reason: String(error) });
    }
    if (!this.#isSettled) {
      await this.ack();
    }
  }
}
