/**
 * Converts payloads to JSON and back without loss. Values that JSON lacks become an object with one member.
 *
 *     { "$int64": "9007199254740993" }     a 64-bit integer (a BigInt)
 *     { "$bytes": "aGk=" }                 bytes, in base64
 *     { "$object": { … } }                 an object whose only member has one of these three names
 */

import { payloadDepthMax } from "../core/model/payload.ts";
import { isPlainObject } from "../core/options/option-parser.ts";
import { KronError } from "../primitives/errors.ts";

/** Twice the limit of `checkPayload`, as each level may be wrapped. */
const depthMax = 2 * payloadDepthMax;

const tags: ReadonlySet<string> = new Set(["$int64", "$bytes", "$object"]);

/** `value`, which `checkPayload` has accepted, as data for JSON. */
export function taggedPayload(value: unknown): unknown {
  if (typeof value === "bigint") return { $int64: value.toString() };
  if (typeof value !== "object" || value === null) return value;
  if (value instanceof Uint8Array) {
    return { $bytes: Buffer.from(value.buffer, value.byteOffset, value.byteLength).toString("base64") };
  }
  if (Array.isArray(value)) return value.map(taggedPayload);
  const members = Object.entries(value).map(([name, member]) => [name, taggedPayload(member)] as const);
  const copy = Object.fromEntries(members);
  return tagOf(copy) === undefined ? copy : { $object: copy };
}

/** Reverses `taggedPayload`. Throws `KRON_PAYLOAD_INVALID` for a wrong tag; `checkPayload` checks the rest. */
export function untaggedPayload(value: unknown, depth = 0): unknown {
  if (typeof value !== "object" || value === null) return value;
  if (depth > depthMax) throw new KronError("KRON_PAYLOAD_INVALID", `Expected a payload of at most ${depthMax} levels`);
  if (Array.isArray(value)) return value.map((element) => untaggedPayload(element, depth + 1));
  const members = value as Readonly<Record<string, unknown>>;
  switch (tagOf(members)) {
    case "$int64":
      return readInteger(members.$int64);
    case "$bytes":
      return readBytes(members.$bytes);
    case "$object":
      if (isPlainObject(members.$object)) return untaggedMembers(members.$object, depth + 1);
      throw invalid("$object", "an object");
    default:
      return untaggedMembers(members, depth);
  }
}

function tagOf(members: Readonly<Record<string, unknown>>): string | undefined {
  const [name, ...others] = Object.keys(members);
  return name !== undefined && others.length === 0 && tags.has(name) ? name : undefined;
}

/** `fromEntries` defines members, so one with the name `__proto__` stays a member, and is refused later. */
function untaggedMembers(members: Readonly<Record<string, unknown>>, depth: number): unknown {
  const untagged = Object.entries(members).map(([name, member]) => [name, untaggedPayload(member, depth + 1)] as const);
  return Object.fromEntries(untagged);
}

function readInteger(text: unknown): bigint {
  // Longer ones are not 64-bit integers.
  if (typeof text === "string" && /^-?\d{1,20}$/.test(text)) return BigInt(text);
  throw invalid("$int64", 'an integer as text, such as "42"');
}

function readBytes(text: unknown): Uint8Array {
  const bytes = typeof text === "string" ? Buffer.from(text, "base64") : undefined;
  // Node skips invalid characters, so only text that is the same after decoding and encoding is accepted.
  if (bytes?.toString("base64") === text && bytes !== undefined) return Uint8Array.from(bytes);
  throw invalid("$bytes", "base64 with its padding");
}

function invalid(tag: string, expected: string): KronError {
  return new KronError("KRON_PAYLOAD_INVALID", `Expected ${tag} in a payload to hold ${expected}`, {
    hint: 'Wrap an object whose only member is named so: { "$object": { … } }',
  });
}
