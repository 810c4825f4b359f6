/**
 * Lossless conversion between payloads and JSON. Values that JSON can't represent become single-key tagged objects:
 *
 *     { "$int64": "9007199254740993" }     a 64-bit integer (a BigInt)
 *     { "$bytes": "aGk=" }                 bytes, in base64
 *     { "$object": { … } }                 escapes an object whose only key is one of these three tags
 */

import { maxPayloadDepth } from "../core/model/payload.ts";
import { isPlainObject } from "../core/options/option-parser.ts";
import { KronError } from "../primitives/errors.ts";

/** Twice `checkPayload`'s limit, since every level may be wrapped in `$object`. */
const maxDepth = 2 * maxPayloadDepth;

const tags: ReadonlySet<string> = new Set(["$int64", "$bytes", "$object"]);

/** Encodes a payload that has passed `checkPayload` as JSON-safe data. */
export function encodePayloadJson(value: unknown): unknown {
  if (typeof value === "bigint") return { $int64: value.toString() };
  if (typeof value !== "object" || value === null) return value;
  if (value instanceof Uint8Array) {
    return { $bytes: Buffer.from(value.buffer, value.byteOffset, value.byteLength).toString("base64") };
  }
  if (Array.isArray(value)) return value.map(encodePayloadJson);
  const fields = Object.entries(value).map(([name, field]) => [name, encodePayloadJson(field)] as const);
  const copy = Object.fromEntries(fields);
  return tagOf(copy) === undefined ? copy : { $object: copy };
}

/** Reverses `encodePayloadJson`. Throws `KRON_PAYLOAD_INVALID` for a malformed tag, and leaves other validation to `checkPayload`. */
export function decodePayloadJson(value: unknown, depth = 0): unknown {
  if (typeof value !== "object" || value === null) return value;
  if (depth > maxDepth)
    throw new KronError("KRON_PAYLOAD_INVALID", `Payload is nested too deeply (limit: ${maxPayloadDepth} levels)`);
  if (Array.isArray(value)) return value.map((element) => decodePayloadJson(element, depth + 1));
  const fields = value as Readonly<Record<string, unknown>>;
  switch (tagOf(fields)) {
    case "$int64":
      return parseInt64(fields.$int64);
    case "$bytes":
      return parseBytes(fields.$bytes);
    case "$object":
      if (isPlainObject(fields.$object)) return decodeFields(fields.$object, depth + 1);
      throw invalidTagError("$object", "an object");
    default:
      return decodeFields(fields, depth);
  }
}

function tagOf(fields: Readonly<Record<string, unknown>>): string | undefined {
  const [name, ...others] = Object.keys(fields);
  return name !== undefined && others.length === 0 && tags.has(name) ? name : undefined;
}

/** `fromEntries` defines own properties, so a `__proto__` key can't change the prototype. It's rejected later. */
function decodeFields(fields: Readonly<Record<string, unknown>>, depth: number): unknown {
  const untagged = Object.entries(fields).map(([name, field]) => [name, decodePayloadJson(field, depth + 1)] as const);
  return Object.fromEntries(untagged);
}

function parseInt64(text: unknown): bigint {
  // A 64-bit integer has at most 20 digits.
  if (typeof text === "string" && /^-?\d{1,20}$/.test(text)) return BigInt(text);
  throw invalidTagError("$int64", 'an integer string, such as "42"');
}

function parseBytes(text: unknown): Uint8Array {
  const bytes = typeof text === "string" ? Buffer.from(text, "base64") : undefined;
  // Node's decoder skips invalid characters, so require the text to survive a round trip.
  if (bytes?.toString("base64") === text && bytes !== undefined) return Uint8Array.from(bytes);
  throw invalidTagError("$bytes", "padded base64");
}

function invalidTagError(tag: string, expected: string): KronError {
  return new KronError("KRON_PAYLOAD_INVALID", `Expected ${tag} in a payload to be ${expected}`, {
    hint: 'To use that name as an object\'s only key, wrap the object: { "$object": { … } }',
  });
}
