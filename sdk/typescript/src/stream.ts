/** Items that come one after the other: events, entries, changes, responses. */

import { begin, type NativeObject, run } from "./engine.js";
import { offAbort, onAbort } from "./signal.js";
import type { WaitOptions } from "./values.js";

/** Items that a stream gets at once. */
const MOST = 1024;

/** Converts an item of the engine. @internal */
type Reader<T> = (item: any, source: NativeObject) => T;

/**
 * Items for `for await`, as they come.
 *
 * A stream starts when it is made. Leaving the loop closes it.
 */
export class Stream<T> implements AsyncIterableIterator<T>, AsyncDisposable {
  readonly #source: Promise<NativeObject>;
  readonly #signal: AbortSignal | undefined;
  readonly #most: number;
  readonly #read: Reader<T> | undefined;
  readonly #abort = (): void => {
    this.#isAborted = true;
    void this.close();
  };
  #items: T[] = [];
  #position = 0;
  #fetching: Promise<void> | undefined;
  #isOver = false;
  #isAborted = false;

  /** @internal */
  constructor(source: NativeObject | Promise<NativeObject>, { signal }: WaitOptions = {}, most = MOST, read?: Reader<T>) {
    this.#source = Promise.resolve(source);
    // Readers see the error. Without a reader, it does not end the process.
    this.#source.catch(() => {});
    this.#signal = signal;
    this.#most = most;
    this.#read = read;
    onAbort(signal, this.#abort);
  }

  /** Waits until the stream has started: it then has everything that happens from now on. */
  async started(): Promise<this> {
    await this.#source;
    return this;
  }

  async next(): Promise<IteratorResult<T, undefined>> {
    while (this.#position === this.#items.length) {
      if (this.#isAborted) {
        throw this.#signal?.reason;
      }
      if (this.#isOver) {
        return { done: true, value: undefined };
      }
      await (this.#fetching ??= this.#fetch());
    }
    return { done: false, value: this.#items[this.#position++] as T };
  }

  async #fetch(): Promise<void> {
    try {
      const [source, read] = [await this.#source, this.#read];
      const items = await run<T[]>(source, "next", [this.#most]);
      if (items.length === 0) {
        this.#end();
      } else if (!this.#isOver) {
        this.#items = read === undefined ? items : items.map((item) => read(item, source));
        this.#position = 0;
      }
    } finally {
      this.#fetching = undefined;
    }
  }

  #end(): void {
    this.#isOver = true;
    this.#items = [];
    this.#position = 0;
    offAbort(this.#signal, this.#abort);
  }

  /** Ends the stream, and with it each `for await` over it. */
  async close(): Promise<void> {
    this.#end();
    const source = await this.#source.catch(() => undefined);
    if (source !== undefined) {
      await run(source, "close");
    }
  }

  async return(): Promise<IteratorResult<T, undefined>> {
    await this.close();
    return { done: true, value: undefined };
  }

  [Symbol.asyncIterator](): this {
    return this;
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await this.close();
  }
}

/** The stream that an operation returns. Throws errors that are known at once. @internal */
export function stream<T>(
  object: NativeObject,
  operation: string,
  values: readonly unknown[],
  options: WaitOptions = {},
  most?: number,
  read?: Reader<T>,
): Stream<T> {
  return new Stream<T>(begin<NativeObject>(object, operation, values, options), options, most, read);
}
