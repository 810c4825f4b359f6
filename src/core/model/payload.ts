/**
 * Payloads and results must be plain data that survives a round trip through the log.
 *
 * That means null, booleans, finite numbers, 64-bit bigints, strings, `Uint8Array`s, arrays without holes, and plain objects with no symbol
 * or `__proto__` keys. Undefined properties are dropped, as in JSON. Anything else is rejected with its path, including `Date`, `Map`,
 * `Set`, and class instances, which would lose their type. `-0` becomes `0`, and a lone surrogate becomes U+FFFD because UTF-8 can't
 * represent it.
 */

import { utf8Length } from "../../primitives/bytes.ts";
import { describe, quote } from "../../primitives/describe.ts";
import { KronError } from "../../primitives/errors.ts";
import { isPlainObject, optionError } from "../options/option-parser.ts";

/** The payload size limit, in msgpack bytes. */
export const maxPayloadBytes = 256 * 1024;

/** The size limit for a result stored in the history, in msgpack bytes. */
export const maxResultBytes = 16 * 1024;

/** The nesting limit for arrays and objects. A frame allows 40 levels, which leaves room for the structures around the payload. */
export const maxPayloadDepth = 28;

const plainDataHint = "Use only null, booleans, numbers, strings, Uint8Arrays, arrays, and plain objects";
const minBigint = -(2n ** 63n);
const maxBigint = 2n ** 64n - 1n;

interface Traversal {
  readonly label: string;
  readonly maxBytes: number;
  /** Bytes counted so far. */
  bytes: number;
  /** The keys and indexes from the root to the current value. */
  readonly path: (string | number)[];
  /** The containers that enclose the current value, outermost first. */
  readonly ancestors: object[];
}

/**
 * Validates that `value` is plain data, and returns its msgpack size without encoding, copying, or changing it. Undefined properties are
 * skipped, since `copyPayload` drops them.
 *
 * Throws `KRON_PAYLOAD_INVALID`, with the offending path, at the first invalid value or exceeded limit. The work is bounded by `maxBytes`.
 */
export function checkPayload(value: unknown, label: string, maxBytes: number = maxPayloadBytes): number {
  const traversal: Traversal = { label, maxBytes, bytes: 0, path: [], ancestors: [] };
  visit(value, traversal);
  return traversal.bytes;
}

function visit(value: unknown, traversal: Traversal): void {
  if (typeof value !== "object" || value === null || value instanceof Uint8Array)
    add(traversal, leafBytes(value, traversal));
  else visitContainer(value, traversal);
}

function leafBytes(value: unknown, traversal: Traversal): number {
  if (typeof value === "string") return stringBytes(value, traversal);
  if (typeof value === "boolean" || value === null) return 1;
  if (value instanceof Uint8Array) return headerBytes(value.length, 0) + value.length;
  if (typeof value === "number") {
    if (Number.isFinite(value)) return numberBytes(value);
    throw typeError(traversal, "a finite number", value);
  }
  if (typeof value !== "bigint") throw typeError(traversal, "plain data", value);
  if (value >= minBigint && value <= maxBigint) return 9;
  throw typeError(traversal, "an integer of at most 64 bits", value);
}

function stringBytes(text: string, traversal: Traversal): number {
  // A string has at least as many bytes as code units, so there's no need to scan one that's obviously too long.
  const bytes = text.length > traversal.maxBytes ? text.length : utf8Length(text.toWellFormed());
  return headerBytes(bytes, 32) + bytes;
}

function visitContainer(value: object, traversal: Traversal): void {
  if (traversal.ancestors.length === maxPayloadDepth) throw tooDeepError(value, traversal);
  traversal.ancestors.push(value);
  if (Array.isArray(value)) visitElements(value, traversal);
  else visitProperties(value as Readonly<Record<string, unknown>>, traversal);
  traversal.ancestors.pop();
}

function visitElements(elements: readonly unknown[], traversal: Traversal): void {
  add(traversal, containerBytes(elements.length));
  for (let index = 0; index < elements.length; index++) {
    traversal.path.push(index);
    visit(elements[index], traversal);
    traversal.path.pop();
  }
}

function visitProperties(properties: Readonly<Record<string, unknown>>, traversal: Traversal): void {
  if (!isPlainObject(properties)) throw typeError(traversal, "plain data", properties);
  if (Object.getOwnPropertySymbols(properties).length > 0)
    throw invalidPayload(traversal, "to have no symbol keys", plainDataHint);
  const keys = Object.keys(properties);
  add(traversal, containerBytes(keys.length));
  for (const key of keys) {
    if (properties[key] === undefined) continue;
    traversal.path.push(key);
    if (key === "__proto__")
      throw invalidPayload(traversal, "to have a different name", "JavaScript treats __proto__ specially");
    add(traversal, stringBytes(key, traversal));
    visit(properties[key], traversal);
    traversal.path.pop();
  }
}

function add(traversal: Traversal, bytes: number): void {
  traversal.bytes += bytes;
  if (traversal.bytes <= traversal.maxBytes) return;
  throw new KronError(
    "KRON_PAYLOAD_INVALID",
    `The ${traversal.label} is too large (limit: ${traversal.maxBytes} bytes)`,
    {
      hint: "Store large data elsewhere and pass a reference to it",
      details: { path: currentPath(traversal), maxBytes: traversal.maxBytes },
    },
  );
}

function numberBytes(value: number): number {
  if (!Number.isInteger(value) || value > 0xffffffff || value < -0x80000000) return 9;
  if (value >= 0) return value < 0x80 ? 1 : value < 0x100 ? 2 : value < 0x10000 ? 3 : 5;
  return value >= -0x20 ? 1 : value >= -0x80 ? 2 : value >= -0x8000 ? 3 : 5;
}

/** The size of a string or binary header. Lengths below `shortLimit` fit in the type byte. */
function headerBytes(length: number, shortLimit: number): number {
  return length < shortLimit ? 1 : length < 0x100 ? 2 : length < 0x10000 ? 3 : 5;
}

function containerBytes(count: number): number {
  return count < 16 ? 1 : count < 0x10000 ? 3 : 5;
}

function tooDeepError(value: object, traversal: Traversal): KronError {
  // Circular values end up here too, since they're infinitely deep.
  const ancestors = [...traversal.ancestors, value];
  const cycleIndex = ancestors.findIndex((ancestor, index) => ancestors.indexOf(ancestor) < index);
  if (cycleIndex < 0)
    return invalidPayload(traversal, `to be nested at most ${maxPayloadDepth} levels deep`, "Flatten the data");
  traversal.path.length = cycleIndex;
  return invalidPayload(
    traversal,
    "not to be a circular reference",
    "Break the cycle, for example by passing IDs instead of objects",
  );
}

function typeError(traversal: Traversal, expected: string, got: unknown): KronError {
  return invalidPayload(traversal, `to be ${expected}, got ${describe(got)}`, hintFor(got));
}

function invalidPayload(traversal: Traversal, expected: string, hint: string): KronError {
  const path = currentPath(traversal);
  return new KronError("KRON_PAYLOAD_INVALID", `Expected ${path} ${expected}`, { hint, details: { path } });
}

function hintFor(got: unknown): string {
  switch (describe(got)) {
    case "undefined":
      return "Use null";
    case "a Date":
      return "Use toISOString() or getTime()";
    case "a Map":
      return "Use Object.fromEntries(map)";
    case "a Set":
      return "Use [...set]";
    default:
      return plainDataHint;
  }
}

function currentPath({ label, path }: Traversal): string {
  return formatPath(label, path);
}

/** Formats a path as it would be written in code, such as `payload.items[3].fn`. */
function formatPath(label: string, path: readonly PropertyKey[]): string {
  // `quote` truncates long keys.
  return path.reduce<string>((text, step) => {
    if (typeof step === "number") return `${text}[${step}]`;
    const key = String(step);
    return /^[A-Za-z_$][\w$]{0,59}$/.test(key) ? `${text}.${key}` : `${text}[${quote(key)}]`;
  }, label);
}

/** Returns a frozen deep copy of data that has passed `checkPayload`. Byte arrays are copied, but can't be frozen. */
export function copyPayload(value: unknown): unknown {
  if (typeof value === "string") return value.toWellFormed();
  if (typeof value !== "object" || value === null) return value;
  if (value instanceof Uint8Array) return Uint8Array.from(value);
  if (Array.isArray(value)) return Object.freeze(value.map(copyPayload));
  const copy: Record<string, unknown> = {};
  // `Object.entries` is several times slower.
  for (const key of Object.keys(value)) {
    const property = (value as Readonly<Record<string, unknown>>)[key];
    if (property !== undefined) copy[key.toWellFormed()] = copyPayload(property);
  }
  return Object.freeze(copy);
}

/**
 * Converts a payload or result to its logged form. In the log, null means "none", so an actual null is stored as NaN, which is never a
 * valid payload. `fromLoggedPayload` is the inverse.
 */
export function toLoggedPayload(payload: unknown): unknown {
  return payload === null ? Number.NaN : copyPayload(payload);
}

/** Marks a run that has no payload, even though its timer has since been given one. Infinity is never a valid payload. */
export const noPayload = Number.POSITIVE_INFINITY;

/** Returns a run's logged payload, falling back to its timer's. Returns undefined if there's none. */
export function payloadOfRun(runPayload: unknown, timerPayload: unknown): unknown {
  return runPayload === noPayload ? undefined : (runPayload ?? timerPayload);
}

/** Converts a logged payload back to a copy of what the user passed. */
export function fromLoggedPayload(logged: unknown): unknown {
  return Number.isNaN(logged) ? null : copyPayload(logged);
}

/** Returns the size of a logged payload in bytes, or 0 if there's none. Throws as `checkPayload` does. */
export function loggedPayloadBytes(logged: unknown, maxBytes?: number): number {
  return logged === null || logged === undefined || logged === noPayload || Number.isNaN(logged)
    ? 0
    : checkPayload(logged, "payload", maxBytes);
}

/** A copy of a result with its size in bytes, or the reason it can't be stored. */
export type StoredResult = { readonly value: unknown; readonly bytes: number } | { readonly note: string };

/** Validates and copies a handler's return value. Returns undefined if there's no result. Never throws. */
export function toStoredResult(result: unknown): StoredResult | undefined {
  if (result === undefined) return undefined;
  try {
    checkPayload(result, "result", maxResultBytes);
    const value = copyPayload(result);
    // Check the copy too, because a getter can return a different value each time.
    return { value, bytes: checkPayload(value, "result", maxResultBytes) };
  } catch (error) {
    return { note: error instanceof KronError ? error.message : "The result could not be read" };
  }
}

/** Deep equality for plain data. Null equals undefined, byte arrays compare by value, and key order is ignored. */
export function isEqualPayload(a: unknown, b: unknown): boolean {
  // `Object.is` handles NaN, which stands for a null payload. See `toLoggedPayload`.
  if (Object.is(a, b) || a === b) return true;
  if (a === null || a === undefined) return b === null || b === undefined;
  if (typeof a !== "object" || typeof b !== "object" || b === null) return false;
  if (a instanceof Uint8Array || b instanceof Uint8Array) return isEqualBytes(a, b);
  if (Array.isArray(a) || Array.isArray(b)) return isEqualArray(a, b);
  return isEqualObject(a as Record<string, unknown>, b as Record<string, unknown>);
}

function isEqualBytes(a: object, b: object): boolean {
  if (!(a instanceof Uint8Array && b instanceof Uint8Array) || a.length !== b.length) return false;
  return a.every((byte, i) => byte === b[i]);
}

function isEqualArray(a: object, b: object): boolean {
  if (!(Array.isArray(a) && Array.isArray(b)) || a.length !== b.length) return false;
  return a.every((item, i) => isEqualPayload(item, b[i]));
}

function isEqualObject(a: Record<string, unknown>, b: Record<string, unknown>): boolean {
  const keys = Object.keys(a);
  if (keys.length !== Object.keys(b).length) return false;
  return keys.every((key) => Object.hasOwn(b, key) && isEqualPayload(a[key], b[key]));
}

// Payload validation with zod, valibot, arktype, or any other library that implements standardschema.dev.

/** A schema from any library that implements standardschema.dev. It accepts an `Input` and returns an `Output`. */
export type StandardSchema<Input = unknown, Output = Input> = {
  readonly "~standard": {
    readonly version: 1;
    readonly vendor: string;
    readonly validate: (value: unknown) => SchemaResult<Output> | Promise<SchemaResult<Output>>;
    readonly types?: { readonly input: Input; readonly output: Output } | undefined;
  };
};

/** The validated value, or the validation issues. */
export type SchemaResult<Output> =
  | { readonly value: Output; readonly issues?: undefined }
  | { readonly issues: readonly SchemaIssue[] };

/** A single validation issue. */
export interface SchemaIssue {
  readonly message: string;
  /** The path to the invalid value. Each segment is a key or index, optionally wrapped as `{ key }`. */
  readonly path?: readonly (PropertyKey | { readonly key: PropertyKey })[] | undefined;
}

/** The type that the schema accepts. */
export type SchemaInput<Schema extends StandardSchema> = NonNullable<Schema["~standard"]["types"]>["input"];

/** The type that the schema returns. */
export type SchemaOutput<Schema extends StandardSchema> = NonNullable<Schema["~standard"]["types"]>["output"];

/** The most issues to include in an error's details. */
const maxIssues = 20;

/** Validates a task's `payload` option. Throws `KRON_OPTION_INVALID`. */
export function parseSchemaOption(schema: unknown): StandardSchema {
  // Some schemas are functions.
  const isObject = (typeof schema === "object" && schema !== null) || typeof schema === "function";
  const standard = isObject ? (schema as Partial<StandardSchema>)["~standard"] : undefined;
  if (typeof standard?.validate === "function") return schema as StandardSchema;
  const got = isPlainObject(schema) ? "an object without ~standard" : describe(schema);
  const hint =
    "Use payload: z.object({ to: z.string() }), or the equivalent in valibot, arktype, or another Standard Schema library";
  throw optionError("payload", `Expected the task's payload option to be a schema, got ${got}`, hint);
}

/**
 * Validates a payload for `task` and returns the schema's output, or a promise if the schema is async. Throws or rejects with
 * `KRON_PAYLOAD_INVALID`.
 */
export function parsePayload(schema: StandardSchema, payload: unknown, task: string): unknown {
  const result = schema["~standard"].validate(payload);
  return "then" in result ? result.then((settled) => outputOf(settled, task)) : outputOf(result, task);
}

function outputOf(result: SchemaResult<unknown>, task: string): unknown {
  if (result.issues === undefined) return result.value;
  const issues = result.issues.slice(0, maxIssues).map(({ message, path = [] }) => {
    const keys = path.map((step) => (typeof step === "object" ? step.key : step));
    return { path: formatPath("payload", keys), message };
  });
  const { path, message } = issues[0] ?? { path: "payload", message: "no reason given" };
  throw new KronError("KRON_PAYLOAD_INVALID", `Expected ${path} to match the schema for task "${task}": ${message}`, {
    details: { path, issues },
  });
}
