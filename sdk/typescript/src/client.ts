/** Calls of services. Requests and responses are JSON values. */

import { type NativeObject, run } from "./engine.js";
import { Stream, stream } from "./stream.js";
import { span } from "./tracing.js";
import { seconds, toJson, type WaitOptions } from "./values.js";

/** How a method is called. */
export interface CallOptions extends WaitOptions {
  /** Time after which the call fails with `TimedOut`, 30 seconds unless you say otherwise. */
  timeoutMs?: number;
  /** Whether the call may run twice. If its server dies, it then goes to another server. */
  idempotent?: boolean;
}

/** Calls the methods of a service, at any node that serves it. */
export class Client {
  readonly #node: NativeObject;
  readonly #service: string;
  readonly #where: string | undefined;

  /** @internal */
  constructor(node: NativeObject, service: string, where: string | undefined) {
    this.#node = node;
    this.#service = service;
    this.#where = where;
  }

  /** Calls a method, and returns its response. */
  async call<T = any>(method: string, request: unknown = null, options: CallOptions = {}): Promise<T> {
    const values = [this.#service, method, toJson(request), seconds(options.timeoutMs), this.#where, options.idempotent];
    return await span("CLIENT", `${this.#service}.${method}`, (trace) =>
      run<T>(this.#node, "call", [...values, trace && Object.entries(trace)], options),
    );
  }

  /** Calls a method with many responses. */
  stream<T = any>(method: string, request: unknown = null, options?: WaitOptions): Stream<T> {
    return stream<T>(this.#node, "call_stream", [this.#service, method, toJson(request), this.#where], options);
  }

  /** Calls a method with many requests and one response. */
  async upload<T = any>(method: string, options?: WaitOptions): Promise<Upload<T>> {
    return new Upload<T>(await run(this.#node, "upload", [this.#service, method, this.#where], options));
  }

  /** Calls a method with many requests and many responses. */
  async duplex<T = any>(method: string, options?: WaitOptions): Promise<Duplex<T>> {
    const halves = await run<[NativeObject, NativeObject]>(
      this.#node, "duplex", [this.#service, method, this.#where], options,
    );
    return new Duplex<T>(...halves, options);
  }
}

/** A call with many requests and one response. */
export class Upload<T = any> implements AsyncDisposable {
  readonly #native: NativeObject;

  /** @internal */
  constructor(native: NativeObject) {
    this.#native = native;
  }

  /** Sends a request, as soon as the server has space for it. */
  async send(request: unknown, options?: WaitOptions): Promise<void> {
    await run(this.#native, "send", [toJson(request)], options);
  }

  /** Ends the requests, and returns the response. */
  async finish(options?: WaitOptions): Promise<T> {
    return await run<T>(this.#native, "finish", [], options);
  }

  /** Gives up the call, unless it is finished. */
  async cancel(): Promise<void> {
    await run(this.#native, "cancel");
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await this.cancel();
  }
}

/** A call with many requests and many responses. The responses are its items. */
export class Duplex<T = any> extends Stream<T> {
  readonly #sender: NativeObject;

  /** @internal */
  constructor(sender: NativeObject, responses: NativeObject, options?: WaitOptions) {
    super(responses, options);
    this.#sender = sender;
  }

  /** Sends a request, as soon as the server has space for it. */
  async send(request: unknown, options?: WaitOptions): Promise<void> {
    await run(this.#sender, "send", [toJson(request)], options);
  }

  /** Ends the requests. Responses may follow. */
  async finish(): Promise<void> {
    await run(this.#sender, "finish");
  }
}
