/**
 * JSON has no dates, bigints, or bytes, so Kron writes them in one of two styles. Plain JSON is for programs that
 * expect ordinary JSON. Tagged JSON is lossless, and is for data that Kron will read again.
 *
 *              plain                        tagged
 *     Date     "2026-01-01T00:00:00.000Z"   { "$datetime": "2026-01-01T00:00:00.000Z" }
 *     bigint   "9007199254740993"           { "$int64": "9007199254740993" }
 *     bytes    "aGk="                       { "$bytes": "aGk=" }
 *
 * In tagged JSON, `{ "$object": { … } }` escapes an object whose only key is one of these four tags.
 */

import { KronError } from "../../primitives/errors.ts";
import { isPlainObject } from "../../primitives/guards.ts";
import { asBuffer, createDate, isDate, parseBase64 } from "./built-ins.ts";
import { maxValueDepth } from "./plain-data.ts";

/** How JSON represents dates, bigints, and bytes. */
export type JsonStyle = "plain" | "tagged";

/** The HTTP request header that selects a `JsonStyle` for both the request and its response. */
export const jsonStyleHeader = "kron-json";

/** The nesting limit for JSON. Every level of a value may be wrapped in `$object`, and a request adds a few more. */
export const maxJsonDepth = 2 * maxValueDepth + 8;

const tags: ReadonlySet<string> = new Set(["$datetime", "$int64", "$bytes", "$object"]);

/** Serializes plain data. */
export function stringifyJson(value: unknown, style: JsonStyle): string {
  return JSON.stringify(toJsonValue(value, style));
}

/** Converts plain data to a value that JSON can represent. Returns the same value if nothing has to change. */
export function toJsonValue(value: unknown, style: JsonStyle): unknown {
  const wrap = (tag: string, content: unknown): unknown => (style === "tagged" ? { [tag]: content } : content);

  const convert = (item: unknown): unknown => {
    if (typeof item === "bigint") return wrap("$int64", item.toString());
    if (typeof item !== "object" || item === null) return item;
    if (item instanceof Uint8Array) return wrap("$bytes", asBuffer(item).toString("base64"));
    if (isDate(item)) return wrap("$datetime", item.toJSON());

    const converted = mapChildren(item, convert);
    return tagOf(item) === undefined ? converted : wrap("$object", converted);
  };

  return convert(value);
}

/**
 * Restores the values in parsed, tagged JSON. Throws `KRON_PAYLOAD_INVALID` for a malformed tag, and leaves other
 * validation to `encodeValue`.
 */
export function fromTaggedJson(value: unknown, depth = 0): unknown {
  if (typeof value !== "object" || value === null) return value;
  if (depth > maxJsonDepth)
    throw new KronError("KRON_PAYLOAD_INVALID", `Payload is nested too deeply (limit: ${maxValueDepth} levels)`);

  const fields = value as Readonly<Record<string, unknown>>;
  const restore = (child: unknown): unknown => fromTaggedJson(child, depth + 1);
  switch (tagOf(fields)) {
    case "$datetime":
      return parseDateTime(fields.$datetime);
    case "$int64":
      return parseInt64(fields.$int64);
    case "$bytes":
      return parseBytes(fields.$bytes);
    case "$object":
      if (isPlainObject(fields.$object)) return mapChildren(fields.$object, restore);
      throw invalidTagError("$object", "an object");
    default:
      return mapChildren(fields, restore);
  }
}

function tagOf(value: object): string | undefined {
  const names = Array.isArray(value) ? [] : Object.keys(value);
  return names.length === 1 && tags.has(names[0] as string) ? names[0] : undefined;
}

/** Converts an array's elements or an object's properties, and only makes a copy if one of them changes. */
function mapChildren(container: object, convert: (child: unknown) => unknown): object {
  if (Array.isArray(container)) {
    const elements = container.map((element) => convert(element));
    return elements.some((element, index) => element !== container[index]) ? elements : container;
  }

  let copy: Record<string, unknown> | undefined;
  for (const name of Object.keys(container)) {
    const child = (container as Readonly<Record<string, unknown>>)[name];
    const converted = convert(child);
    if (converted === child) continue;

    // Spreading defines own properties, so assigning to a `__proto__` key can't change the prototype.
    copy ??= { ...container };
    copy[name] = converted;
  }
  return copy ?? container;
}

function parseDateTime(text: unknown): object {
  // Without an offset, the date would depend on this process's time zone.
  const isIso = typeof text === "string" && /^[+-]?\d{4,6}-\d\d-\d\dT[\d:.]+(Z|[+-]\d\d:\d\d)$/.test(text);
  const date = createDate(isIso ? text : Number.NaN);
  if (!Number.isNaN(date.getTime())) return date;
  throw invalidTagError("$datetime", 'a time with an offset, such as "2026-01-01T09:00:00Z"');
}

function parseInt64(text: unknown): bigint {
  // A 64-bit integer has at most 20 digits.
  if (typeof text === "string" && /^-?\d{1,20}$/.test(text)) return BigInt(text);
  throw invalidTagError("$int64", 'an integer string, such as "42"');
}

function parseBytes(text: unknown): Uint8Array {
  const bytes = typeof text === "string" ? parseBase64(text) : undefined;
  if (bytes !== undefined) return bytes;
  throw invalidTagError("$bytes", "padded base64");
}

function invalidTagError(tag: string, expected: string): KronError {
  return new KronError("KRON_PAYLOAD_INVALID", `Expected ${tag} in a payload to be ${expected}`, {
    hint: 'To use that name as an object\'s only key, wrap the object: { "$object": { … } }',
  });
}
