/** Submitting jobs, and asking about them. */

import { type NativeObject, run } from "./engine.js";
import { InvalidArgument, AspenError } from "./errors.js";
import type { JobInfo, JobStatus, Priority } from "./records.js";
import { type Stream, stream } from "./stream.js";
import { span } from "./tracing.js";
import { seconds, toJson, type WaitOptions } from "./values.js";

/** How often and how long a job is tried. */
export interface JobPolicy {
  /** Further attempts after a failure or a timeout. Default: none. */
  retries?: number;
  /** Time for one attempt. Default: unlimited. */
  timeoutMs?: number;
  /** Wait before the first retry; it doubles with each further retry. Default: one second. */
  backoffMs?: number;
  /** The longest wait before a retry. Default: ten minutes. */
  maxBackoffMs?: number;
  /** Lost workers in a row after which the job fails. They use up no retry. Default: 3. */
  maxCrashes?: number;
}

/** How a job is submitted. Its policy replaces that of the worker. */
export interface SubmitOptions extends JobPolicy, WaitOptions {
  /** Which jobs a worker gets first. */
  priority?: Priority;
  /** Time until the job may start. */
  delayMs?: number;
  /** When the job may start. */
  at?: Date;
  /** Words by which you find it, such as `customer=42`. */
  tags?: readonly string[];
  /** The jobs that it waits for. */
  after?: readonly (Job<unknown> | string)[];
  /** If one of them fails or is cancelled, this job fails (the default), is cancelled (`skip`) or runs. */
  ifFailed?: "fail" | "skip" | "continue";
  /** While the cluster keeps a job of this type with this key, you get that job instead. */
  idempotencyKey?: string | number;
  /** Jobs of one type with the same key run one at a time, in order. */
  orderKey?: string | number;
  /** If a job with the order key is unfinished, you get that job instead. */
  skipIfBusy?: boolean;
  /** Jobs of one type with the same key share the limit of `aspen job limit --per-key`. */
  limitKey?: string | number;
}

/** Which jobs are listed. */
export interface ListJobsOptions extends WaitOptions {
  status?: JobStatus;
  tag?: string;
}

/** A job has failed or was cancelled. `code` is `JOB_FAILED` or `JOB_CANCELLED`. */
export class JobFailed extends AspenError {
  override readonly name = "JobFailed";

  /** `job` is the job, with its `error`. */
  constructor(readonly job: JobInfo) {
    const message = `the job ${job.id} ${job.status === "failed" ? "failed" : "was cancelled"}`;
    super(job.error ? `${message}: ${job.error}` : message, { code: `JOB_${job.status.toUpperCase()}` });
  }
}

/** A policy as the engine takes it. @internal */
export function policyOf({ retries, timeoutMs, backoffMs, maxBackoffMs, maxCrashes }: JobPolicy): unknown[] {
  return [retries, seconds(timeoutMs), seconds(backoffMs), seconds(maxBackoffMs), maxCrashes];
}

/** The value of JSON text; `null` if the text is empty. @internal */
export function fromJson(text: Buffer, what: string): any {
  try {
    return text.length === 0 ? null : JSON.parse(text.toString());
  } catch (error) {
    throw new InvalidArgument(`${what} is no JSON: ${(error as Error).message}`);
  }
}

/** The jobs of a cluster. A `Worker` runs them. */
export class Jobs {
  /** @internal */
  readonly native: NativeObject;

  /** @internal */
  constructor(native: NativeObject) {
    this.native = native;
  }

  /** Stores a job with JSON data, and returns it. `T` is the type of its result. */
  async submit<T = any>(jobType: string, data: unknown = null, options: SubmitOptions = {}): Promise<Job<T>> {
    const { priority, tags = [], ifFailed, idempotencyKey, orderKey, skipIfBusy = false } = options;
    const start = [seconds(options.delayMs), seconds(options.at?.getTime())];
    const after = (options.after ?? []).map((job) => (job instanceof Job ? job.id : job));
    const terms = [...start, tags, after, ifFailed, idempotencyKey, orderKey, skipIfBusy, options.limitKey];
    const values = [jobType, toJson(data), policyOf(options), priority, ...terms];
    const [id, admission] = await span("PRODUCER", `submit ${jobType}`, (trace) =>
      run<[string, Job["admission"]]>(this.native, "submit", [...values, trace?.["traceparent"]], options),
    );
    return new Job(this.native, id, admission);
  }

  /** A job by its id, such as `resize-42`. Its methods fail with `NotFound` if it does not exist. */
  get<T = any>(id: string): Job<T> {
    return new Job(this.native, id, null);
  }

  /** The jobs that this program may see, the newest first: all, or those of a type. */
  list(jobType?: string | null, options: ListJobsOptions = {}): Stream<JobInfo> {
    return stream<JobInfo>(this.native, "list", [jobType, options.status, options.tag], options);
  }
}

/** A job of the cluster. */
export class Job<T = any> {
  readonly #native: NativeObject;
  /** Its type and its number, such as `resize-42`. */
  readonly id: string;
  /** What `submit` did: `created` the job, found a `duplicate`, or `skipped` the submit. */
  readonly admission: "created" | "duplicate" | "skipped" | null;

  /** @internal */
  constructor(native: NativeObject, id: string, admission: Job["admission"]) {
    this.#native = native;
    this.id = id;
    this.admission = admission;
  }

  /**
   * Waits until the job is finished, also through outages, and returns its result.
   *
   * Fails with `JobFailed` if the job has failed or was cancelled, and with `TimedOut` after `timeoutMs`. The job
   * continues then.
   */
  async result(options: WaitOptions & { timeoutMs?: number } = {}): Promise<T> {
    const values = [this.id, seconds(options.timeoutMs)];
    const [info, result] = await run<[JobInfo, Buffer]>(this.#native, "wait", values, options);
    if (info.status !== "completed") {
      throw new JobFailed(info);
    }
    return fromJson(result, `the result of ${this.id}`);
  }

  /** How the job is doing now. */
  async status(options?: WaitOptions): Promise<JobInfo> {
    return await run<JobInfo>(this.#native, "status", [this.id], options);
  }

  /** What all its attempts have logged so far. The cluster keeps the newest 4 MiB. */
  async logs(options?: WaitOptions): Promise<string> {
    let text = "";
    for await (const part of stream<string>(this.#native, "log", [this.id, false], options)) {
      text += part;
    }
    return text;
  }

  /** Its log from the start, in parts as they come, until the job is finished. */
  followLogs(options?: WaitOptions): Stream<string> {
    return stream<string>(this.#native, "log", [this.id, true], options);
  }

  /**
   * Cancels the job. A running job is cancelled once its function has stopped, or completes if that is too late.
   *
   * Fails with `Conflict` if the job has completed or failed.
   */
  async cancel(reason?: string, options?: WaitOptions): Promise<JobInfo> {
    return await run<JobInfo>(this.#native, "cancel", [this.id, reason], options);
  }

  /** Gives a failed or cancelled job all its attempts again. A job that waits for its time starts now. */
  async retry(options?: WaitOptions): Promise<JobInfo> {
    return await run<JobInfo>(this.#native, "retry", [this.id], options);
  }

  /** Removes a finished job with its result, its log and its idempotency key. */
  async remove(options?: WaitOptions): Promise<void> {
    await run(this.#native, "remove", [this.id], options);
  }
}
