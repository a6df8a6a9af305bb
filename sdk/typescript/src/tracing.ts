/** Joins the program's OpenTelemetry. Without it, nothing is traced. */

/** The headers of an event. */
export type Headers = Readonly<Record<string, string>>;

/** OpenTelemetry's API registers itself here when a program starts an SDK. */
const REGISTRY = Symbol.for("opentelemetry.js.api.1");
let api: any;

function load(): unknown {
  try {
    return require("@opentelemetry/api");
  } catch {
    return false;
  }
}

/** Runs work in a span, and gives it the span's W3C headers. `parent` has those of another program. @internal */
export function span<T>(
  kind: "CLIENT" | "SERVER" | "PRODUCER" | "CONSUMER",
  name: string,
  work: (trace?: Headers) => T,
  parent?: Headers,
): T | Promise<Awaited<T>> {
  if (!(REGISTRY in globalThis) || !(api ??= load())) {
    return work();
  }
  const context = parent === undefined ? api.context.active() : api.propagation.extract(api.ROOT_CONTEXT, parent);
  return api.trace.getTracer("aspen").startActiveSpan(name, { kind: api.SpanKind[kind] }, context, async (own: any) => {
    const trace = {};
    api.propagation.inject(api.context.active(), trace);
    try {
      return await work(trace);
    } catch (error) {
      own.setStatus({ code: api.SpanStatusCode.ERROR, message: String(error) });
      throw error;
    } finally {
      own.end();
    }
  });
}

/** The subject, key and headers of an event, as the engine takes them. @internal */
export function metadata(
  { subject, key, headers }: { subject?: string; key?: string | number; headers?: Headers },
  trace: Headers | undefined,
): unknown {
  const isPlain = (subject ?? key ?? headers ?? trace) === undefined;
  return isPlain ? null : [subject, key?.toString(), Object.entries({ ...trace, ...headers })];
}
