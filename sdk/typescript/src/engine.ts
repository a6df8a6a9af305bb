/**
 * The way to the engine: operations of its objects, and functions that it calls.
 *
 * Invariants: the event loop never waits; the process runs as long as an operation is under way or a function
 * is served, and ends by itself otherwise.
 */

import { setInterval } from "node:timers";

import { errors, InternalError } from "./errors.js";
import { records } from "./records.js";
import { offAbort, onAbort } from "./signal.js";

// Node.js 20 has them since 20.4.
for (const name of ["dispose", "asyncDispose"]) {
  if (!(name in Symbol)) {
    Object.defineProperty(Symbol, name, { value: Symbol(`Symbol.${name}`) });
  }
}

/** Something with operations, which the classes of this package call by name. @internal */
export interface NativeObject {
  /** What it is. */
  readonly className: string;
  /** Begins an operation. Returns its result or an error, or `undefined` if that comes later. */
  call(number: number, operation: string, values: readonly unknown[]): unknown;
}

interface Bridge {
  engine(): NativeObject;
  buses(): NativeObject;
  cancel(number: number): void;
  answer(call: number, result: string): void;
  fail(call: number, className: string, message: string, code: string): void;
}

interface Native {
  connect(deliver: (messages: unknown[]) => void, make: (name: string, fields: any) => unknown): Bridge;
}

/** A call that a function answers. @internal */
export interface Incoming {
  /** Answers with JSON text. */
  answer(result: string): void;
  /** Answers with an error of a class. */
  fail(className: string, message: string, code: string): void;
  /** Is called when no one waits for the answer any more. */
  onGivenUp: () => void;
}

/** A function that answers calls, as an argument of an operation. @internal */
export interface Shared {
  function: number;
}

type CallHandler = (call: Incoming, values: any[]) => void;

function load(): Native {
  try {
    return require("./engine.node") as Native;
  } catch (error) {
    throw new InternalError(`cannot load the engine of aspen-cluster: ${(error as Error).message}`, {
      hint: `Build the package on ${process.platform} ${process.arch}, as its README says`,
    });
  }
}

/** Operations under way, by their numbers. */
const waiting = new Map<number, (result: unknown) => void>();
/** Functions that the engine may call. */
const functions = new Map<number, CallHandler>();
/** Calls that have no answer yet. */
const calls = new Map<number, Incoming>();
let lastNumber = 0;

/** Keeps the process running while something is held. */
const keeper = setInterval(() => {}, 2 ** 31 - 1).unref();
let held = 0;

function hold(): void {
  if (held++ === 0) {
    keeper.ref();
  }
}

function release(): void {
  if (--held === 0) {
    keeper.unref();
  }
}

const failures = new WeakSet<object>();

/** Whether an error says that an operation of this package failed, and not the program's own. @internal */
export function isOfEngine(error: object): boolean {
  return failures.has(error);
}

/** Makes what the engine names: records, errors, and values of JSON. */
function make(name: string, fields: any): unknown {
  if (name === "Json") {
    return JSON.parse(fields);
  }
  const record = records[name];
  if (record !== undefined) {
    return record(...fields);
  }
  const [message, hint, code] = fields;
  const error = new errors[name]!(message, { hint, code });
  failures.add(error);
  return error;
}

/** A call can arrive after its function was released, while the connection closes. */
function refuse(call: Incoming): void {
  call.fail("Closed", "the program is closing", "CLOSED");
}

/** Takes messages of the engine: for each a kind, a number and a value. */
function deliver(messages: any[]): void {
  for (let index = 0; index < messages.length; index += 3) {
    const number: number = messages[index + 1];
    const value = messages[index + 2];
    switch (messages[index]) {
      case 0:
        waiting.get(number)?.(value);
        break;
      case 1:
        (functions.get(value[0]) ?? refuse)(incoming(number), value.slice(1));
        break;
      case 2:
        calls.get(number)?.onGivenUp();
        calls.delete(number);
        break;
      default:
        functions.delete(number);
        release();
    }
  }
}

const bridge = load().connect(deliver, make);

/** The object where everything begins. @internal */
export const engine = bridge.engine();

/** The object that starts event buses. @internal */
export const buses = bridge.buses();

function incoming(number: number): Incoming {
  const call: Incoming = {
    answer(result) {
      calls.delete(number);
      bridge.answer(number, result);
    },
    fail(className, message, code) {
      calls.delete(number);
      bridge.fail(number, className, message, code);
    },
    onGivenUp() {},
  };
  calls.set(number, call);
  return call;
}

function nextNumber(): number {
  do {
    lastNumber = (lastNumber + 1) >>> 0;
  } while (waiting.has(lastNumber) || functions.has(lastNumber));
  return lastNumber;
}

/** How an operation is begun. @internal */
export interface BeginOptions {
  signal?: AbortSignal | undefined;
  /** Whether the process may end before the operation does. */
  isIdle?: boolean;
}

/**
 * Begins an operation. Returns its result if that is there at once, and throws errors that are known at once.
 * @internal
 */
export function begin<T>(
  object: NativeObject,
  operation: string,
  values: readonly unknown[],
  { signal, isIdle = false }: BeginOptions = {},
): T | Promise<T> {
  signal?.throwIfAborted();
  const number = nextNumber();
  const begun = object.call(number, operation, values);
  if (begun instanceof Error) {
    throw begun;
  }
  if (begun !== undefined) {
    return begun as T;
  }
  return new Promise((resolve, reject) => {
    const end = (): void => {
      waiting.delete(number);
      offAbort(signal, giveUp);
      if (!isIdle) {
        release();
      }
    };
    const giveUp = (): void => {
      end();
      bridge.cancel(number);
      reject(signal?.reason);
    };
    waiting.set(number, (result) => {
      end();
      if (result instanceof Error) {
        reject(result);
      } else {
        resolve(result as T);
      }
    });
    onAbort(signal, giveUp);
    if (!isIdle) {
      hold();
    }
  });
}

/** Does an operation, and returns its result. @internal */
export async function run<T>(
  object: NativeObject,
  operation: string,
  values: readonly unknown[] = [],
  options?: BeginOptions,
): Promise<T> {
  try {
    return await begin<T>(object, operation, values, options);
  } catch (error) {
    if (error instanceof Error && error !== options?.signal?.reason) {
      // The error comes from the event loop. The stack of who waits for it says more.
      Error.captureStackTrace(error, run);
    }
    throw error;
  }
}

/** Does an operation that does not wait. @internal */
export function now<T>(object: NativeObject, operation: string, ...values: unknown[]): T {
  return begin<T>(object, operation, values) as T;
}

/** Has the engine call a function, until it needs it no more. @internal */
export function share(answer: CallHandler): Shared {
  const number = nextNumber();
  functions.set(number, answer);
  hold();
  return { function: number };
}
