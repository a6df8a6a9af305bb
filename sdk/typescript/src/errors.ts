/** Errors. The class says what the program can do. */

/** What an error says besides its message. */
export interface ErrorDetails {
  /** What a person can do. */
  hint?: string;
  /** A stable word for programs. */
  code?: string;
}

/**
 * An operation failed. The class says what the program can do, `message` what failed and why.
 */
export class AspenError extends Error {
  /** What a person can do, or an empty text. */
  readonly hint: string;
  /** A stable word of the service or the cluster, such as `NO_QUORUM`, or an empty text. */
  readonly code: string;

  constructor(message: string, { hint = "", code = "" }: ErrorDetails = {}) {
    super(message);
    this.hint = hint;
    this.code = code;
  }
}

/** An argument is invalid: correct it. */
export class InvalidArgument extends AspenError {}

/** What was named does not exist. */
export class NotFound extends AspenError {}

/** Another program uses or has changed it. */
export class Conflict extends AspenError {}

/** The program lacks a permission. */
export class Denied extends AspenError {}

/** No answer came in time. The work may have been done. */
export class TimedOut extends AspenError {}

/** The other side cannot be reached, or has too much to do: try again later. */
export class Unavailable extends AspenError {}

/**
 * The service answered with an error of its own. `code` names it.
 *
 * A function that answers calls throws it to answer so:
 * `throw new CallFailed("whom shall I greet?", { code: "no_name" })`.
 */
export class CallFailed extends AspenError {}

/** The server stopped or was lost during a call. The call may have run. */
export class CallInterrupted extends AspenError {}

/** The node or the connection is closed. */
export class Closed extends AspenError {}

/** A fault of this software or of the system below it. */
export class InternalError extends AspenError {}

/** The classes by their names, as the engine has them. @internal */
export const errors: Record<string, typeof AspenError> = {
  InvalidArgument,
  NotFound,
  Conflict,
  Denied,
  TimedOut,
  Unavailable,
  CallFailed,
  Closed,
  InternalError,
  CallInterrupted,
};

for (const [name, type] of Object.entries({ ...errors, AspenError })) {
  Object.defineProperty(type.prototype, "name", { value: name, configurable: true, writable: true });
}
