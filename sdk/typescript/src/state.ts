/**
 * Converts the state of a daemon to JSON and back, with its types.
 *
 * JSON values stay as they are, so other languages can read them. Any other value becomes `{ $type, value }`.
 */

type Codec = [takeApart: (value: any) => unknown, build: (parts: any) => unknown];

const base64 = (bytes: Uint8Array): string => Buffer.from(bytes).toString("base64");

/** The codecs, by the name of the constructor. */
const CODECS = new Map<string, Codec>([
  ["undefined", [() => null, () => undefined]],
  ["Number", [String, Number]],
  ["BigInt", [String, BigInt]],
  ["Object", [Object.entries, Object.fromEntries]],
  ["Map", [(map) => [...map], (entries) => new Map(entries)]],
  ["Set", [(set) => [...set], (items) => new Set(items)]],
  ["Date", [Number, (time) => new Date(time)]],
  ["Buffer", [base64, (text) => Buffer.from(text, "base64")]],
  ["Uint8Array", [base64, (text) => new Uint8Array(Buffer.from(text, "base64"))]],
]);

function codec(name: string): Codec {
  const found = CODECS.get(name);
  if (found === undefined) {
    throw new TypeError(`a state cannot hold a ${name}. Use plain objects, arrays, Map, Set or Date`);
  }
  return found;
}

function mapValues(object: object, convert: (value: unknown) => unknown): object {
  return Object.fromEntries(Object.entries(object).map(([key, value]) => [key, convert(value)]));
}

/** A state as a JSON value. Throws for a value that `decodeState` could not build again. @internal */
export function encodeState(value: any): unknown {
  if (value === null || typeof value === "string" || typeof value === "boolean" || Number.isFinite(value)) {
    return value;
  }
  if (Array.isArray(value)) {
    return Array.from(value, encodeState);
  }
  const $type = value === undefined ? "undefined" : (Object.getPrototypeOf(value)?.constructor.name ?? "Object");
  if ($type === "Object" && !("$type" in value)) {
    return mapValues(value, encodeState);
  }
  return { $type, value: encodeState(codec($type)[0](value)) };
}

/** The state that `encodeState` got. @internal */
export function decodeState(value: any): unknown {
  if (Array.isArray(value)) {
    return value.map(decodeState);
  }
  if (value === null || typeof value !== "object") {
    return value;
  }
  return "$type" in value ? codec(value.$type)[1](decodeState(value.value)) : mapValues(value, decodeState);
}
