/** Functions that answer calls. */

import { type Incoming, isOfEngine, type NativeObject, now, run, type Shared, share } from "./engine.js";
import { InvalidArgument, AspenError } from "./errors.js";
import { Stream } from "./stream.js";
import { span } from "./tracing.js";

/** What a function knows of the call that it answers. */
export interface Call {
  /** The identity of the node that calls; empty for tools. */
  readonly caller: string;
  /** Is aborted when the caller gives up. */
  readonly signal: AbortSignal;
}

/**
 * Answers calls with a value or a promise. A generator, `async` or not, has many responses.
 *
 * A caller gets the errors of this package that a function throws, such as `CallFailed`. All others are an "internal
 * error" for it, and their details go to stderr.
 *
 * Requests and responses are JSON values.
 */
export type Handler = (request: any, call: Call) => unknown;

const takers = new WeakSet<Handler>();

/** Has a function get an `AsyncIterable` of many requests, instead of one request. */
export function takesStream<T, R>(handler: (requests: AsyncIterable<T>, call: Call) => R): typeof handler {
  takers.add(handler);
  return handler;
}

/** What a method announces. Calls are not checked against it. */
export interface MethodDescription {
  /** Such as `1.2.0`. */
  version?: string;
  /** The JSON schema of a request. */
  request?: object;
  /** The JSON schema of a response. */
  response?: object;
}

/** @internal */
export const descriptions = new WeakMap<Handler, MethodDescription>();

/** Has a method announce its version and its JSON schemas. */
export function describe<H extends Handler>(description: MethodDescription, handler: H): H {
  descriptions.set(handler, description);
  return handler;
}

/** The call for a function. Few functions need a signal. */
class Context implements Call {
  #controller: AbortController | undefined;
  isGivenUp = false;

  constructor(readonly caller: string) {}

  get signal(): AbortSignal {
    this.#controller ??= new AbortController();
    if (this.isGivenUp) {
      this.#controller.abort();
    }
    return this.#controller.signal;
  }

  giveUp(): void {
    this.isGivenUp = true;
    this.#controller?.abort();
  }
}

/** Whether a function is a generator, `async` or not. @internal */
export function isGenerator(handler: unknown): boolean {
  const kind = Object.prototype.toString.call(handler);
  return kind === "[object GeneratorFunction]" || kind === "[object AsyncGeneratorFunction]";
}

/**
 * A function for the engine, with the kind of calls that it answers. If it `isPrivate`, only this program calls it, and
 * errors need not hide how the program works. @internal
 */
export function serveFunction(
  name: string,
  handler: Handler,
  isPrivate = false,
): [shape: string, shared: Shared] {
  if (typeof handler !== "function") {
    throw new InvalidArgument(`${name} must be a function, and is ${typeof handler}`);
  }
  if (handler.length > 2) {
    throw new InvalidArgument(`${name} must take a request and a call, and has ${handler.length} parameters`);
  }
  const [hasMany, takesMany] = [isGenerator(handler), takers.has(handler)];
  const shape = hasMany ? (takesMany ? "duplex" : "server_stream") : takesMany ? "client_stream" : "unary";
  return [shape, share((call, values) => void answer(name, handler, call, values, isPrivate))];
}

async function answer(
  name: string,
  handler: Handler,
  call: Incoming,
  values: any[],
  isPrivate: boolean,
): Promise<void> {
  const [request, caller = "", sender = null, trace = {}] = values;
  const context = new Context(caller);
  call.onGivenUp = () => context.giveUp();
  try {
    const given = takers.has(handler) ? new Stream(request) : request;
    const work = (): unknown => handler(given, context);
    const result = isPrivate || sender !== null ? work() : span("SERVER", name, work, trace);
    if (sender !== null) {
      await sendAll(result as AsyncIterable<unknown>, sender, context);
      call.answer("null");
      return;
    }
    const response = (await result) ?? null;
    if (typeof (response as any)?.[Symbol.asyncIterator] === "function") {
      throw new TypeError("it returned a stream. Write it as a generator: async function* name()");
    }
    call.answer(responseOf(response));
  } catch (error) {
    fail(name, call, context, error, isPrivate);
  }
}

/** A response as JSON text. Without one, it is the function that is wrong, and not its caller. */
function responseOf(value: unknown): string {
  const text: string | undefined = JSON.stringify(value ?? null);
  if (text === undefined) {
    throw new TypeError(`it returned a ${typeof value}, which has no form in JSON`);
  }
  return text;
}

async function sendAll(
  responses: AsyncIterable<unknown>,
  sender: NativeObject,
  context: Context,
): Promise<void> {
  for await (const response of responses) {
    if (context.isGivenUp) {
      return;
    }
    await run(sender, "send", [responseOf(response)]);
  }
}

function fail(name: string, call: Incoming, context: Context, error: unknown, isPrivate: boolean): void {
  if (error instanceof AspenError && !isOfEngine(error)) {
    call.fail(error.name, error.message, error.code);
    return;
  }
  if (!context.isGivenUp) {
    console.error(`aspen: the function ${name} failed:`, error);
  }
  call.fail("InternalError", isPrivate ? String(error) : "internal error", "exception");
}

/** Functions that a node serves. */
export class Service implements Disposable {
  readonly #native: NativeObject;

  /** @internal */
  constructor(native: NativeObject) {
    this.#native = native;
  }

  /** Stops serving. Calls under way finish. */
  close(): void {
    now(this.#native, "close");
  }

  [Symbol.dispose](): void {
    this.close();
  }
}
