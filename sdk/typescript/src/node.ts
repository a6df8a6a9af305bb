/** Nodes of the mesh. */

import { Blobs } from "./blobs.js";
import { type CallOptions, Client } from "./client.js";
import { type Daemon, Daemons, hosting } from "./daemons.js";
import { type NativeObject, now, run } from "./engine.js";
import { InvalidArgument } from "./errors.js";
import { Log, type PublishOptions } from "./log.js";
import { Memories, Tasks } from "./notes.js";
import { Aggregators } from "./operators.js";
import type { Event, Member, Offer } from "./records.js";
import { descriptions, type Handler, serveFunction, Service } from "./serving.js";
import { type Stream, stream } from "./stream.js";
import { partsOf, type Tool } from "./tools.js";
import { metadata, span } from "./tracing.js";
import { checkNames, encode, seconds, toJson, type WaitOptions } from "./values.js";

/** The nodes that were not closed yet. */
const open = new Set<WeakRef<Node>>();

function closeAll(): void {
  for (const reference of open) {
    void reference.deref()?.close();
  }
  open.clear();
}

/**
 * The part of a `Cluster` that a mesh has too: events, calls, logs, files and daemons.
 *
 * The process runs as long as the node serves something or an operation is under way. Then the node closes,
 * unless the program has closed it.
 */
export class Node implements AsyncDisposable {
  /** The node's identity, as other nodes see it. */
  readonly identity: string;
  readonly #native: NativeObject;
  readonly #reference = new WeakRef<Node>(this);

  /** @internal */
  constructor(native: NativeObject) {
    this.#native = native;
    this.identity = now(native, "identity");
    if (!process.listeners("beforeExit").includes(closeAll)) {
      process.on("beforeExit", closeAll);
    }
    open.add(this.#reference);
  }

  /** Where a node of another machine can join this one: pass it to {@link connect} there. */
  get address(): string {
    return now(this.#native, "address");
  }

  /** Joins the mesh of a node by its address. Both need the same mesh secret. */
  async connect(address: string, options?: WaitOptions): Promise<void> {
    await run(this.#native, "connect", [address], options);
  }

  /** The nodes of the mesh that this one knows, itself included. */
  members(): Member[] {
    return now(this.#native, "members");
  }

  /**
   * Publishes an event, and returns how many subscribers have joined the channel so far.
   *
   * Text and bytes travel as they are, other values as JSON. A new channel keeps its first events for two seconds,
   * for subscribers that have yet to hear of it.
   */
  async publish(channel: string, event: unknown, options: PublishOptions = {}): Promise<number> {
    return await this.#publish("publish", channel, encode(event), options);
  }

  /** Publishes several events, faster than one by one. */
  async publishMany(channel: string, events: readonly unknown[], options: PublishOptions = {}): Promise<number> {
    return await this.#publish("publish_many", channel, events.map(encode), options);
  }

  #publish(operation: string, channel: string, data: unknown, options: PublishOptions): Promise<number> {
    checkNames(options, ["subject", "headers", "signal"]);
    return span("PRODUCER", "publish", (trace) =>
      run<number>(this.#native, operation, [channel, data, metadata(options, trace)], options),
    );
  }

  /**
   * Subscribes to a channel, or to all channels below a name that ends with a slash.
   *
   * In the filter `subject`, `*` matches one word, and a final `>` matches the rest. Subscribers with the same `group`
   * and filter share the events.
   */
  subscribe(channel: string, options: WaitOptions & { subject?: string; group?: string } = {}): Stream<Event> {
    checkNames(options, ["subject", "group", "signal"]);
    return stream<Event>(this.#native, "subscribe", [channel, options.subject, options.group], options);
  }

  /** Calls a method by its full name, such as `payments.charge`, and returns its response. */
  async call<T = any>(method: string, request: unknown = null, options?: CallOptions): Promise<T> {
    const dot = method.lastIndexOf(".");
    if (dot < 1) {
      throw new InvalidArgument(`"${method}" names no service`, { hint: "Write SERVICE.METHOD" });
    }
    return await this.client(method.slice(0, dot)).call<T>(method.slice(dot + 1), request, options);
  }

  /** A client of a service. With `where`, such as `gpu.memory_gb >= 40`, only such nodes answer. */
  client(service: string, options: { where?: string } = {}): Client {
    return new Client(this.#native, service, options.where);
  }

  /**
   * Serves methods, each with a function of its request.
   *
   * A generator has many responses. A function in `takesStream()` gets many requests. The methods are served
   * until the node or the service is closed.
   */
  serve(service: string, methods: Readonly<Record<string, Handler>>): Service {
    const served = Object.entries(methods);
    if (served.length === 0) {
      throw new InvalidArgument("a service needs at least one method", { hint: "serve(service, { method })" });
    }
    const functions = served.map(([name, handler]) => [name, ...serveFunction(`${service}.${name}`, handler)]);
    const described = Object.fromEntries(served.map(([name, handler]) => [name, descriptions.get(handler)]));
    return new Service(now(this.#native, "serve", service, functions, toJson(described)));
  }

  /** Offers functions to the AI agents of the mesh. A node offers one set of tools. */
  serveTools(...tools: Tool[]): Service {
    const offered = tools.map(({ description, run }) => [
      toJson(partsOf(description)),
      serveFunction(description.name, run)[1],
    ]);
    return new Service(now(this.#native, "serve_tools", offered));
  }

  /**
   * The tools of all other nodes.
   *
   * With a provider of models, each is written as the provider's API takes it.
   */
  async tools(
    provider?: "openai" | "anthropic" | "gemini" | "mcp" | null,
    options?: WaitOptions,
  ): Promise<Record<string, any>[]> {
    return await run(this.#native, "tools", [provider], options);
  }

  /** Calls a tool by the name that it has in a list of tools, and returns its result. */
  async callTool<T = any>(name: string, values: object = {}, options?: WaitOptions): Promise<T> {
    return await run<T>(this.#native, "call_tool", [name, toJson(values)], options);
  }

  /** Calls a tool, and returns what it tells meanwhile: its last event is `result` or `error`. */
  followTool(name: string, values: object = {}, options?: WaitOptions): Stream<Record<string, any>> {
    return stream(this.#native, "follow_tool", [name, toJson(values)], options);
  }

  /** Tells the mesh what this program can do, in place of what it told before: `gpu`, `region=eu`. */
  announce(...tags: string[]): void {
    now(this.#native, "announce", tags);
  }

  /** The nodes that can do something, such as `region=eu and gpu`; all nodes without a question. */
  find(question?: string | null): Offer[] {
    return now(this.#native, "find", question);
  }

  /**
   * A log by its name. Its first use creates it: by default with 3 replicas, and to keep its events for ever.
   * `keepMs` also changes a log that exists.
   */
  log(name: string, options: { replicas?: number; keepMs?: number } = {}): Log {
    checkNames(options, ["replicas", "keepMs"]);
    return new Log(name, now(this.#native, "log", name, options.replicas, seconds(options.keepMs)));
  }

  /** The names of all logs. */
  async logs(options?: WaitOptions): Promise<string[]> {
    return await run(this.#native, "logs", [], options);
  }

  /** Removes a log with all its events. */
  async removeLog(name: string, options?: WaitOptions): Promise<void> {
    await run(this.#native, "remove_log", [name], options);
  }

  /** The tasks that the programs of the mesh share. */
  get tasks(): Tasks {
    return new Tasks(now(this.#native, "tasks"));
  }

  /** What the agents of the mesh remember. */
  get memories(): Memories {
    return new Memories(now(this.#native, "memories"));
  }

  /** The files and folders that nodes of the mesh store. */
  get blobs(): Blobs {
    return new Blobs(now(this.#native, "blobs"));
  }

  /**
   * Runs daemons of these kinds in this program, each with a class like `Daemon`. A token needs `daemon:KIND`.
   * The program of such a daemon is `native:KIND`.
   */
  hostDaemons(kinds: Readonly<Record<string, new () => Daemon>>, options: { timeoutMs?: number } = {}): Service {
    const hosted = Object.entries(kinds).map(([name, kind]) => [name, serveFunction(name, hosting(kind), true)[1]]);
    return new Service(now(this.#native, "host_daemons", hosted, seconds(options.timeoutMs)));
  }

  /** The daemons of the mesh: programs with a state, which move between nodes. */
  get daemons(): Daemons {
    return new Daemons(now(this.#native, "daemons"));
  }

  /** The summaries of subnets, through the aggregator that prints this address with `--print-bootstrap`. */
  async aggregators(address: string, options?: WaitOptions): Promise<Aggregators> {
    return new Aggregators(await run(this.#native, "aggregators", [address], options));
  }

  /** Finishes running calls within `graceMs`, 10 seconds by default, delivers events, and disconnects. */
  async close(options: { graceMs?: number } = {}): Promise<void> {
    open.delete(this.#reference);
    await run(this.#native, "close", [seconds(options.graceMs)]);
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await this.close();
  }
}
