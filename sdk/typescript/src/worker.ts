/** Workers: programs that run jobs. */

import { Attempt, type JobFunction } from "./attempt.js";
import { type Cluster, connect } from "./cluster.js";
import { type NativeObject, now, run } from "./engine.js";
import { Conflict, InvalidArgument } from "./errors.js";
import { type JobPolicy, policyOf } from "./jobs.js";
import { isGenerator } from "./serving.js";
import { offAbort, onAbort } from "./signal.js";
import { span } from "./tracing.js";
import { checkNames, seconds, type WaitOptions } from "./values.js";

/** How a worker connects, and how much it takes. */
export interface WorkerOptions {
  /** As for `connect`. */
  ticket?: string;
  /** As for `connect`. */
  token?: string;
  /** Jobs that it runs at the same time. Default: 1. */
  slots?: number;
  /** Time for its jobs to finish when it stops. Default: 25 seconds. */
  graceMs?: number;
  /** Time after which other workers get its jobs if it dies. Default: 20 seconds. */
  leaseMs?: number;
  /** For people. Default: the machine and the process id. */
  name?: string;
}

/** How a worker runs inside a larger program. Aborting the signal gives the running jobs back at once. */
export interface ServeOptions extends WaitOptions {
  /** A connection to use, instead of a connection of its own. */
  cluster?: Cluster;
}

/** The engine checks it again when the worker starts. */
const JOB_TYPE = /^[A-Za-z0-9._:/=-]{1,80}$/;
const SIGNALS = ["SIGINT", "SIGTERM"] as const;
/** Time for the program to clean up after `run()`, if a function that was given up keeps the process alive. */
const EXIT_MS = 1000;

/** Checks whole numbers against their least values. An option without one may be anything. */
function checkOptions(options: object, least: Record<string, number | null>): void {
  checkNames(options, Object.keys(least));
  for (const [name, value] of Object.entries(options)) {
    const limit = least[name] ?? null;
    if (limit !== null && value !== undefined && !(Number.isInteger(value) && value >= limit)) {
      throw new InvalidArgument(`${name} must be a whole number from ${limit} on, and is ${String(value)}`);
    }
  }
}

/**
 * Runs jobs with the functions that `job()` registers.
 *
 * ```js
 * const worker = new Worker({ slots: 4 });
 * worker.job("resize", { retries: 3, timeoutMs: 60_000 }, async (data, job) => { ... });
 * await worker.run();
 * ```
 */
export class Worker {
  readonly #options: WorkerOptions & { slots: number; graceMs: number };
  readonly #functions = new Map<string, { handler: JobFunction; policy: JobPolicy }>();
  #isServing = false;
  #native: NativeObject | undefined;
  #stops = 0;
  /** Functions that have not returned. */
  #running = 0;

  constructor(options: WorkerOptions = {}) {
    checkOptions(options, { ticket: null, token: null, slots: 1, graceMs: 0, leaseMs: 1000, name: null });
    this.#options = { ...options, slots: options.slots ?? 1, graceMs: options.graceMs ?? 25_000 };
  }

  /** Has a function run the jobs of a type. The policy counts for jobs that have none of their own. */
  job<Data = any>(jobType: string, handler: JobFunction<Data>): this;
  job<Data = any>(jobType: string, policy: JobPolicy, handler: JobFunction<Data>): this;
  job(jobType: string, ...rest: [JobFunction] | [JobPolicy, JobFunction]): this {
    const [policy, handler] = rest.length === 1 ? [{}, rest[0]] : rest;
    if (typeof jobType !== "string" || !JOB_TYPE.test(jobType)) {
      const hint = "Use 1 to 80 letters, digits and the characters . _ - : / =";
      throw new InvalidArgument(`invalid job type ${JSON.stringify(jobType)}`, { hint });
    }
    if (typeof handler !== "function" || handler.length > 2 || isGenerator(handler)) {
      const hint = `Write worker.job("${jobType}", { retries: 3 }, async (data, job) => result)`;
      throw new InvalidArgument(`the last argument must be a function of the data and the job`, { hint });
    }
    checkOptions(policy, { retries: 0, timeoutMs: 1, backoffMs: 0, maxBackoffMs: 0, maxCrashes: 1 });
    if (this.#functions.has(jobType)) {
      throw new Conflict(`the job type ${jobType} has a function already`);
    }
    if (this.#isServing) {
      throw new Conflict("the worker runs already", { hint: "Register all functions before you run it" });
    }
    this.#functions.set(jobType, { handler, policy });
    return this;
  }

  /**
   * Runs jobs until the worker is stopped. For scripts: SIGTERM and Ctrl-C call `stop()`, and notes go to stderr.
   *
   * If a function still runs although its job was given back, the process ends a second after this method.
   */
  async run(): Promise<void> {
    const unlisten = (): void => SIGNALS.forEach((signal) => process.off(signal, stop));
    const stop = (): void => {
      this.stop();
      if (this.#stops > 1) {
        // A third signal ends the process.
        return unlisten();
      }
      const grace = seconds(this.#options.graceMs);
      console.error(`stopping: running jobs have ${grace} s to finish. Press Ctrl-C again to give them back now`);
    };
    try {
      await this.#serve({}, (name) => {
        SIGNALS.forEach((signal) => process.on(signal, stop));
        const types = [...this.#functions.keys()].join(", ");
        console.error(`worker ${name} takes jobs: ${types} (${this.#options.slots} at a time)`);
      });
    } finally {
      unlisten();
      if (this.#running > 0 && !this.#isServing) {
        setTimeout(() => this.#running > 0 && process.exit(), EXIT_MS).unref();
      }
    }
  }

  /** Runs jobs until the worker is stopped, without handling the signals of the process. */
  async serve(options: ServeOptions = {}): Promise<void> {
    await this.#serve(options, () => {});
  }

  /**
   * Takes no more jobs. Jobs that still run after the grace time are interrupted, and go to other workers.
   *
   * A second call ends the grace time. It returns at once; `run()` and `serve()` end when the worker has stopped.
   */
  stop(): void {
    this.#stops += 1;
    if (this.#native !== undefined) {
      now(this.#native, "stop", this.#stops > 1);
    }
  }

  async #serve({ cluster, signal }: ServeOptions, onStart: (name: string) => void): Promise<void> {
    if (this.#functions.size === 0) {
      throw new InvalidArgument("the worker has no functions", { hint: "Register one with worker.job()" });
    }
    if (this.#isServing) {
      throw new Conflict("the worker runs already", { hint: "Use more slots to run more jobs at the same time" });
    }
    const { ticket, token, slots, name, leaseMs, graceMs } = this.#options;
    const offers = [...this.#functions].map(([jobType, { policy }]) => [jobType, policyOf(policy)]);
    let own: Cluster | undefined;
    this.#isServing = true;
    try {
      cluster ??= own = await connect(ticket, { token, signal });
      signal?.throwIfAborted();
      const terms = [offers, slots, name, seconds(leaseMs), seconds(graceMs)];
      const native = (this.#native = now<NativeObject>(cluster.jobs.native, "work", ...terms));
      onStart(now(native, "name"));
      await this.#take(native, signal);
      signal?.throwIfAborted();
    } finally {
      [this.#isServing, this.#native, this.#stops] = [false, undefined, 0];
      await own?.close();
    }
  }

  async #take(native: NativeObject, signal: AbortSignal | undefined): Promise<void> {
    const abort = (): void => void now(native, "stop", true);
    if (this.#stops > 0) {
      abort();
    }
    onAbort(signal, abort);
    try {
      type Next = [NativeObject, string, string, number, Buffer, number, string | null] | null;
      for (let next: Next; (next = await run<Next>(native, "next")); ) {
        const [running, id, jobType, attempt, data, scheduled, traceparent] = next;
        this.#running += 1;
        const { handler } = this.#functions.get(jobType)!;
        const traced: JobFunction = (...given) =>
          span("CONSUMER", `run ${jobType}`, () => handler(...given), traceparent === null ? {} : { traceparent });
        const scheduledAt = new Date(Math.round(1000 * scheduled));
        void new Attempt(running, id, attempt, scheduledAt).run(traced, data).finally(() => (this.#running -= 1));
      }
    } finally {
      offAbort(signal, abort);
    }
  }
}
