/**
 * What can be a payload or a result: plain data that reads back as it was written.
 *
 * Allowed are null, booleans, finite numbers, 64-bit bigints, strings, `Uint8Array`, arrays without holes,
 * and plain objects whose keys are neither symbols nor `__proto__`. Members that are undefined are left out, as in JSON.
 * Everything else is refused with the path to it, also `Date`, `Map`, `Set` and class instances, as they would lose their
 * type. `-0` becomes `0`, and a lone surrogate becomes U+FFFD because UTF-8 can't represent it.
 */

import { utf8Length } from "../../primitives/bytes.ts";
import { describe, quote } from "../../primitives/describe.ts";
import { KronError } from "../../primitives/errors.ts";
import { isPlainObject, optionError } from "../options/option-parser.ts";

/** The largest payload of a timer, in bytes of msgpack. */
export const payloadBytesMax = 256 * 1024;

/** The largest result that history keeps, in bytes of msgpack. */
const resultBytesMax = 16 * 1024;

/**
 * The deepest nesting of arrays and objects. A frame allows 40 levels, which leaves room for whatever contains the payload.
 */
export const payloadDepthMax = 28;

const plainDataHint = "Use null, booleans, numbers, strings, Uint8Array, arrays and plain objects";
const bigintMin = -(2n ** 63n);
const bigintMax = 2n ** 64n - 1n;

interface Walk {
  readonly what: string;
  readonly bytesMax: number;
  /** Bytes counted so far. */
  bytes: number;
  /** Where the walk is: keys and indexes from the outermost value. */
  readonly path: (string | number)[];
  /** The containers around the current value, the outermost first. */
  readonly around: object[];
}

/**
 * Checks that `value` is plain data, and returns its size in msgpack. Nothing is encoded, copied or changed: `copyPayload`
 * leaves out what is undefined.
 *
 * Throws `KRON_PAYLOAD_INVALID` with the path of the first wrong member, or if a limit is passed. The work is bounded
 * by `bytesMax`.
 */
export function checkPayload(value: unknown, what: string, bytesMax: number = payloadBytesMax): number {
  const walk: Walk = { what, bytesMax, bytes: 0, path: [], around: [] };
  visit(value, walk);
  return walk.bytes;
}

function visit(value: unknown, walk: Walk): void {
  if (typeof value !== "object" || value === null || value instanceof Uint8Array) add(walk, leafBytes(value, walk));
  else visitContainer(value, walk);
}

function leafBytes(value: unknown, walk: Walk): number {
  if (typeof value === "string") return textBytes(value, walk);
  if (typeof value === "boolean" || value === null) return 1;
  if (value instanceof Uint8Array) return headerBytes(value.length, 0) + value.length;
  if (typeof value === "number") {
    if (Number.isFinite(value)) return numberBytes(value);
    throw refusal(walk, "a finite number", value);
  }
  if (typeof value !== "bigint") throw refusal(walk, "plain data", value);
  if (value >= bigintMin && value <= bigintMax) return 9;
  throw refusal(walk, "an integer of at most 64 bits", value);
}

function textBytes(text: string, walk: Walk): number {
  // A string has at least as many bytes as units, so one that is far too long need not be read.
  const bytes = text.length > walk.bytesMax ? text.length : utf8Length(text.toWellFormed());
  return headerBytes(bytes, 32) + bytes;
}

function visitContainer(value: object, walk: Walk): void {
  if (walk.around.length === payloadDepthMax) throw tooDeep(value, walk);
  walk.around.push(value);
  if (Array.isArray(value)) visitElements(value, walk);
  else visitMembers(value as Readonly<Record<string, unknown>>, walk);
  walk.around.pop();
}

function visitElements(elements: readonly unknown[], walk: Walk): void {
  add(walk, containerBytes(elements.length));
  for (let index = 0; index < elements.length; index++) {
    walk.path.push(index);
    visit(elements[index], walk);
    walk.path.pop();
  }
}

function visitMembers(members: Readonly<Record<string, unknown>>, walk: Walk): void {
  if (!isPlainObject(members)) throw refusal(walk, "plain data", members);
  if (Object.getOwnPropertySymbols(members).length > 0)
    throw problem(walk, "to have no symbols as keys", plainDataHint);
  const keys = Object.keys(members);
  add(walk, containerBytes(keys.length));
  for (const key of keys) {
    if (members[key] === undefined) continue;
    walk.path.push(key);
    if (key === "__proto__") throw problem(walk, "to have another name", "JavaScript treats this name as special");
    add(walk, textBytes(key, walk));
    visit(members[key], walk);
    walk.path.pop();
  }
}

function add(walk: Walk, bytes: number): void {
  walk.bytes += bytes;
  if (walk.bytes <= walk.bytesMax) return;
  throw new KronError(
    "KRON_PAYLOAD_INVALID",
    `Expected ${walk.what} to take at most ${walk.bytesMax} bytes, got more`,
    {
      hint: "Store large data elsewhere and pass a reference to it",
      details: { path: pathText(walk), bytesMax: walk.bytesMax },
    },
  );
}

function numberBytes(value: number): number {
  if (!Number.isInteger(value) || value > 0xffffffff || value < -0x80000000) return 9;
  if (value >= 0) return value < 0x80 ? 1 : value < 0x100 ? 2 : value < 0x10000 ? 3 : 5;
  return value >= -0x20 ? 1 : value >= -0x80 ? 2 : value >= -0x8000 ? 3 : 5;
}

/** Bytes in front of a string or binary; lengths below `shortMax` share the first byte with the type. */
function headerBytes(length: number, shortMax: number): number {
  return length < shortMax ? 1 : length < 0x100 ? 2 : length < 0x10000 ? 3 : 5;
}

function containerBytes(count: number): number {
  return count < 16 ? 1 : count < 0x10000 ? 3 : 5;
}

function tooDeep(value: object, walk: Walk): KronError {
  // A value that contains itself is refused here, as it is endlessly deep.
  const around = [...walk.around, value];
  const again = around.findIndex((one, index) => around.indexOf(one) < index);
  if (again < 0) return problem(walk, `to nest at most ${payloadDepthMax} levels deep`, "Keep the data flatter");
  walk.path.length = again;
  return problem(
    walk,
    "not to be an object that contains it",
    "Break the cycle, for instance by ids in place of objects",
  );
}

function refusal(walk: Walk, expected: string, got: unknown): KronError {
  return problem(walk, `to be ${expected}, got ${describe(got)}`, hintFor(got));
}

function problem(walk: Walk, expected: string, hint: string): KronError {
  const path = pathText(walk);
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

function pathText({ what, path }: Walk): string {
  return memberPath(what, path);
}

/** The place of a member as it would be written in code: `payload.items[3].fn`. `path` has the keys and indexes that lead to it. */
function memberPath(what: string, path: readonly PropertyKey[]): string {
  // Keys may be long; `quote` cuts those that would not fit a line.
  return path.reduce<string>((text, step) => {
    if (typeof step === "number") return `${text}[${step}]`;
    const key = String(step);
    return /^[A-Za-z_$][\w$]{0,59}$/.test(key) ? `${text}.${key}` : `${text}[${quote(key)}]`;
  }, what);
}

/** A frozen deep copy of data that `checkPayload` has accepted. Bytes are copied too, but cannot be frozen. */
export function copyPayload(value: unknown): unknown {
  if (typeof value === "string") return value.toWellFormed();
  if (typeof value !== "object" || value === null) return value;
  if (value instanceof Uint8Array) return Uint8Array.from(value);
  if (Array.isArray(value)) return Object.freeze(value.map(copyPayload));
  const copy: Record<string, unknown> = {};
  // `Object.entries` takes several times as long.
  for (const key of Object.keys(value)) {
    const member = (value as Readonly<Record<string, unknown>>)[key];
    if (member !== undefined) copy[key.toWellFormed()] = copyPayload(member);
  }
  return Object.freeze(copy);
}

/**
 * A payload or result as the log holds it. There, null means none. So null is logged as NaN, which no payload can be. `givenPayload` reverses
 * this.
 */
export function loggedPayload(payload: unknown): unknown {
  return payload === null ? Number.NaN : copyPayload(payload);
}

/** The own payload of a run that has none, although its timer has one now. No payload can be this. */
export const noPayload = Number.POSITIVE_INFINITY;

/** The payload of a run in its logged form, from its own and that of its timer; undefined for none. */
export function payloadOfRun(own: unknown, ofTimer: unknown): unknown {
  return own === noPayload ? undefined : (own ?? ofTimer);
}

/** A copy of a payload as its user gave it. */
export function givenPayload(logged: unknown): unknown {
  return Number.isNaN(logged) ? null : copyPayload(logged);
}

/** The bytes of a payload in its logged form, 0 for none. Throws as `checkPayload` does. */
export function loggedBytes(logged: unknown, bytesMax?: number): number {
  return logged === null || logged === undefined || logged === noPayload || Number.isNaN(logged)
    ? 0
    : checkPayload(logged, "payload", bytesMax);
}

/** A copy of a result with its size in bytes, or why the history cannot keep it. */
export type KeptResult = { readonly value: unknown; readonly bytes: number } | { readonly note: string };

/** Checks and copies what a function has returned. Undefined for no result. Never throws. */
export function keptResult(result: unknown): KeptResult | undefined {
  if (result === undefined) return undefined;
  try {
    checkPayload(result, "result", resultBytesMax);
    const value = copyPayload(result);
    // Checked after the copy, as getters may return another value each time.
    return { value, bytes: checkPayload(value, "result", resultBytesMax) };
  } catch (error) {
    return { note: error instanceof KronError ? error.message : "The result could not be read" };
  }
}

/** Deep equality of plain data: null and undefined are one, bytes compare by value, key order does not matter. */
export function isEqualPayload(a: unknown, b: unknown): boolean {
  // NaN is a payload that is null, see `loggedPayload`.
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

// Payloads that are checked by a schema of zod, valibot, arktype or any other library with the interface of standardschema.dev.

/** A schema of any library that follows standardschema.dev. It accepts an `Input` and returns an `Output`. */
export type StandardSchema<Input = unknown, Output = Input> = {
  readonly "~standard": {
    readonly version: 1;
    readonly vendor: string;
    readonly validate: (value: unknown) => SchemaResult<Output> | Promise<SchemaResult<Output>>;
    readonly types?: { readonly input: Input; readonly output: Output } | undefined;
  };
};

/** The value that the schema returned, or the errors. */
export type SchemaResult<Output> =
  | { readonly value: Output; readonly issues?: undefined }
  | { readonly issues: readonly SchemaIssue[] };

/** One thing that is wrong with a value. */
export interface SchemaIssue {
  readonly message: string;
  /** Keys and indexes from the value to the member, each perhaps as the `key` of an object. */
  readonly path?: readonly (PropertyKey | { readonly key: PropertyKey })[] | undefined;
}

/** The type that the schema accepts. */
export type SchemaInput<Schema extends StandardSchema> = NonNullable<Schema["~standard"]["types"]>["input"];

/** The type that the schema returns. */
export type SchemaOutput<Schema extends StandardSchema> = NonNullable<Schema["~standard"]["types"]>["output"];

/** Issues that an error has in its details. */
const issuesMax = 20;

/** Reads the option `payload` of a task. Throws `KRON_OPTION_INVALID`. */
export function readSchema(schema: unknown): StandardSchema {
  // Some schemas are functions.
  const isObject = (typeof schema === "object" && schema !== null) || typeof schema === "function";
  const standard = isObject ? (schema as Partial<StandardSchema>)["~standard"] : undefined;
  if (typeof standard?.validate === "function") return schema as StandardSchema;
  const got = isPlainObject(schema) ? "an object without ~standard" : describe(schema);
  const hint = "Write payload: z.object({ to: z.string() }), or the same with valibot, arktype, …";
  throw optionError("payload", `Expected a schema for the payloads of the task, got ${got}`, hint);
}

/** The value that the schema returns for a payload of `task`, or a promise of it. Throws or rejects with `KRON_PAYLOAD_INVALID`. */
export function parsePayload(schema: StandardSchema, payload: unknown, task: string): unknown {
  const result = schema["~standard"].validate(payload);
  return "then" in result ? result.then((settled) => outputOf(settled, task)) : outputOf(result, task);
}

function outputOf(result: SchemaResult<unknown>, task: string): unknown {
  if (result.issues === undefined) return result.value;
  const issues = result.issues.slice(0, issuesMax).map(({ message, path = [] }) => {
    const keys = path.map((step) => (typeof step === "object" ? step.key : step));
    return { path: memberPath("payload", keys), message };
  });
  const { path, message } = issues[0] ?? { path: "payload", message: "it gives no reason" };
  throw new KronError("KRON_PAYLOAD_INVALID", `Expected ${path} to fit the schema of the task "${task}": ${message}`, {
    details: { path, issues },
  });
}
