/** What operations return: plain objects with typed fields. */

import { isUtf8 } from "node:buffer";

import type { Headers } from "./tracing.js";

const NO_HEADERS: Headers = Object.freeze({});

/** Bytes with two ways to read them. */
abstract class Data {
  /** The bytes as text. */
  abstract get text(): string;

  /** The bytes as JSON. */
  json<T = any>(): T {
    return JSON.parse(this.text) as T;
  }
}

/** The data of an event. */
abstract class EventData extends Data {
  abstract readonly data: Buffer;

  get text(): string {
    return this.data.toString();
  }
}

/** The data of a log's event. */
abstract class LogData extends EventData {
  abstract readonly headers: Headers;

  /** The data as a JSON value. Other data comes as text, or else as bytes. */
  get value(): any {
    if (this.headers["Content-Type"] === "text/plain") {
      return this.text;
    }
    try {
      return isUtf8(this.data) ? this.json() : this.data;
    } catch {
      return this.text;
    }
  }
}

/** An event of a channel. */
export class Event extends EventData {
  constructor(
    readonly channel: string,
    /** What was published. */
    readonly data: Buffer,
    /** The identity of the node that published it. */
    readonly publisher: string,
    /** Its number among the events of this publisher on this channel. */
    readonly sequence: number,
    /** Events that the program missed before this one, because it was too slow or cut off. */
    readonly lost: number,
    /** Such as `orders.eu.new`. */
    readonly subject: string | null = null,
    readonly headers: Headers = NO_HEADERS,
  ) {
    super();
  }
}

/** An event of a bus. */
export class BusEvent extends Data {
  constructor(
    readonly data: Buffer,
    readonly shard: number,
    /** Its number in this shard. */
    readonly sequence: number,
    /** When the bus took it. */
    readonly time: Date,
  ) {
    super();
  }

  get text(): string {
    return this.data.toString();
  }
}

/** A key of the cluster and what it holds. */
export class Entry extends Data {
  constructor(
    readonly key: string,
    readonly value: Buffer,
    /** The revision that wrote the value. */
    readonly revision: number,
  ) {
    super();
  }

  get text(): string {
    return this.value.toString();
  }
}

/** A change of a key. */
export class Change extends Data {
  constructor(
    readonly kind: "set" | "deleted" | "expired" | "revoked",
    readonly key: string,
    /** What was set, or `null`. */
    readonly value: Buffer | null,
    readonly revision: number,
    /** What the key held before, if `watch` was asked for it. */
    readonly previous: Buffer | null = null,
  ) {
    super();
  }

  /** The value as text, empty if the key is gone. */
  get text(): string {
    return this.value?.toString() ?? "";
  }

  /** The value as JSON, `null` if the key is gone. */
  override json<T = any>(): T {
    return this.value === null ? (null as T) : super.json<T>();
  }
}

/** What a transaction did. */
export class Committed {
  constructor(
    /** Whether all conditions held, so that the steps before `otherwise()` were done. */
    readonly succeeded: boolean,
    /**
     * For each step: `null` for `set`, whether the key was there for `delete`, the entry or `null` for `get`,
     * the sum for `add`.
     */
    readonly results: (null | boolean | number | Entry)[],
    /** The revision after the transaction. */
    readonly revision: number,
  ) {}
}

/** A message of a queue, which this program works on. */
export class Message extends Data {
  constructor(
    readonly id: number,
    /** What was enqueued. */
    readonly data: Buffer,
    /** Proves to the queue which delivery the program means. */
    readonly receipt: string,
    /** How often it was delivered, this time included. */
    readonly attempts: number,
    /** Messages of a group are delivered in order. */
    readonly group: string | null,
  ) {
    super();
  }

  get text(): string {
    return this.data.toString();
  }
}

/** Where a job stands. The last three are final. */
export type JobStatus =
  | "pending" | "scheduled" | "waiting" | "running" | "retrying"
  | "completed" | "failed" | "cancelled";

/** Which jobs a worker gets first. */
export type Priority = "low" | "normal" | "high" | "critical";

/** How a job is doing. */
export class JobInfo {
  constructor(
    readonly id: string,
    readonly jobType: string,
    readonly status: JobStatus,
    readonly priority: Priority,
    readonly tags: string[],
    /** Attempts that have begun. */
    readonly attempts: number,
    /** The progress of its last attempt, from 0 to 100. */
    readonly percent: number | null,
    /** What the attempt said about its progress. */
    readonly message: string | null,
    /** Why its last attempt failed, or why it was cancelled. */
    readonly error: string | null,
    /** The name of the worker of its last attempt. */
    readonly worker: string | null,
    readonly created: Date,
    /** When its last attempt began. */
    readonly started: Date | null,
    readonly finished: Date | null,
  ) {}
}

/** An event of a log. */
export class LogEvent extends LogData {
  constructor(
    /** Its number, from 0 without gaps. */
    readonly sequence: number,
    /** When it was appended. */
    readonly time: Date,
    readonly data: Buffer,
    /** Events before this one that the log dropped before they were read. */
    readonly lost: number,
    /** Such as `orders.eu.new`. */
    readonly subject: string | null = null,
    readonly headers: Headers = NO_HEADERS,
    /** A consumer group handles events with the same key in order. */
    readonly key: string | null = null,
  ) {
    super();
  }
}

/** An event of a log that a daemon reads. */
export class InputEvent extends LogData {
  constructor(
    /** Which of the daemon's logs, from 0 in the order of its settings. */
    readonly input: number,
    /** Its number in this log. */
    readonly sequence: number,
    readonly data: Buffer,
    /** When it was appended. */
    readonly time: Date,
    readonly subject: string | null = null,
    readonly headers: Headers = NO_HEADERS,
    readonly key: string | null = null,
  ) {
    super();
  }
}

/** Something to do. */
export class Task {
  constructor(
    readonly id: number,
    readonly title: string,
    readonly done: boolean,
    readonly created: Date,
    /** When it changed last. */
    readonly updated: Date,
  ) {}
}

/** Something that agents remember. */
export class Memory {
  constructor(
    readonly id: number,
    readonly content: string,
    readonly tags: string[],
    readonly source: string,
    readonly pinned: boolean,
    readonly created: Date,
    /** When it changed last. */
    readonly updated: Date,
  ) {}
}

/** A file or folder that nodes store. */
export class Blob {
  constructor(
    /** 64 hex digits that follow from its contents. */
    readonly hash: string,
    /** Bytes of its files. */
    readonly size: number,
    readonly isFolder: boolean,
    /** The names that keep it. */
    readonly names: string[],
    /** Nodes that store it. */
    readonly replicas: number,
  ) {}
}

/** A node of the mesh. */
export class Member {
  constructor(
    readonly identity: string,
    /** Sessions between this node and it; 0 for this node itself. */
    readonly hops: number,
    /** Time there in milliseconds. */
    readonly latencyMs: number,
    readonly addresses: string[],
  ) {}
}

/** What a node can do. */
export class Offer {
  constructor(
    readonly identity: string,
    readonly state: "available" | "busy" | "draining" | "unhealthy",
    readonly tags: string[],
    readonly metadata: Record<string, string>,
  ) {}
}

/** A time of the engine, which is in seconds. */
function date(seconds: number): Date {
  return new Date(1000 * seconds);
}

/** Makes records of their fields, by the names that the engine has for them. @internal */
export const records: Record<string, (...fields: any[]) => object> = {
  Event: (channel, data, publisher, sequence, lost, subject, headers) =>
    new Event(channel, data, publisher, sequence, lost, subject, headers),
  Entry: (key, value, revision) => new Entry(key, value, revision),
  Change: (kind, key, value, revision, previous) => new Change(kind, key, value, revision, previous),
  Committed: (succeeded, results, revision) => new Committed(succeeded, results, revision),
  Message: (id, data, receipt, attempts, group) => new Message(id, data, receipt, attempts, group),
  JobInfo: (id, type, status, priority, tags, attempts, percent, message, error, worker, created, started, finished) =>
    new JobInfo(
      id, type, status, priority, tags, attempts, percent, message, error, worker,
      date(created), started === null ? null : date(started), finished === null ? null : date(finished),
    ),
  LogEvent: (sequence, time, data, lost, subject, headers, key) =>
    new LogEvent(sequence, date(time), data, lost, subject, headers, key),
  InputEvent: (input, sequence, data, time, subject, headers, key) =>
    new InputEvent(input, sequence, data, date(time), subject, headers, key),
  Task: (id, title, done, created, updated) => new Task(id, title, done, date(created), date(updated)),
  Memory: (id, content, tags, source, pinned, created, updated) =>
    new Memory(id, content, tags, source, pinned, date(created), date(updated)),
  Blob: (hash, size, isFolder, names, replicas) => new Blob(hash, size, isFolder, names, replicas),
  Member: (identity, hops, latency, addresses) => new Member(identity, hops, 1000 * latency, addresses),
  Offer: (identity, state, tags, metadata) => new Offer(identity, state, tags, metadata),
};
