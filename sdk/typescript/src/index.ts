/**
 * Events, calls and shared state for programs on an encrypted mesh.
 *
 * ```js
 * const node = await start();
 * await node.publish("sensors/temperature", { c: 21.5 });
 * const answer = await node.client("greeter").call("hello", { name: "Ann" });
 *
 * const kv = await connect();
 * await kv.set("greeting", "hello");
 * ```
 */

export { DoNotRetry, Interrupted, RunAgain, type Interruption, type JobContext, type JobFunction } from "./attempt.js";
export { Blobs, type PutOptions } from "./blobs.js";
export { Bus, type BusFilter, type BusOptions, type BusPage, type BusStats } from "./bus.js";
export { type CallOptions, Client, Duplex, Upload } from "./client.js";
export { Cluster, type ConnectOptions, type LockOptions, type SetOptions, type SqlOptions, type SqlResult } from "./cluster.js";
export { connect, start, type StartOptions } from "./cluster.js";
export { type Daemon, type DaemonOptions, Daemons, type DaemonStatus, DropEvent } from "./daemons.js";
export {
  CallFailed,
  Closed,
  Conflict,
  Denied,
  type ErrorDetails,
  InternalError,
  CallInterrupted,
  InvalidArgument,
  AspenError,
  NotFound,
  TimedOut,
  Unavailable,
} from "./errors.js";
export { Job, JobFailed, type JobPolicy, Jobs, type ListJobsOptions, type SubmitOptions } from "./jobs.js";
export { Lease, Lock } from "./lock.js";
export { Delivery, Log } from "./log.js";
export type { AppendOptions, ConsumeOptions, DeadLetter, GroupStatus, PublishOptions, ReadOptions } from "./log.js";
export { Node } from "./node.js";
export { type ListOptions, Memories, type MemoryOptions, Tasks } from "./notes.js";
export { type AggregatorGroup, Aggregators, type CommandOptions, Operator } from "./operators.js";
export { type DequeueOptions, type EnqueueOptions, type MessagesOptions, Queue, type QueueStatus } from "./queue.js";
export {
  Blob,
  BusEvent,
  Change,
  Committed,
  Entry,
  Event,
  InputEvent,
  JobInfo,
  type JobStatus,
  LogEvent,
  Member,
  Memory,
  Message,
  Offer,
  type Priority,
  Task,
} from "./records.js";
export { type Call, describe, type Handler, type MethodDescription, Service, takesStream } from "./serving.js";
export { Stream } from "./stream.js";
export { Tool, tool, type ToolDescription } from "./tools.js";
export { Transaction } from "./transaction.js";
export type { Path, WaitOptions } from "./values.js";
export { type ServeOptions, Worker, type WorkerOptions } from "./worker.js";
