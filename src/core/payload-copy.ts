import { KronError } from "./errors.ts";
import { checkPayload, resultBytesMax } from "./payload.ts";

/** A frozen deep copy of data that `checkPayload` has accepted. Bytes are copied too, but cannot be frozen. */
export function copyPayload(value: unknown): unknown {
  if (typeof value !== "object" || value === null) return value;
  if (value instanceof Uint8Array) return Uint8Array.from(value);
  if (Array.isArray(value)) return Object.freeze(value.map(copyPayload));
  const copy: Record<string, unknown> = {};
  for (const [key, member] of Object.entries(value)) if (member !== undefined) copy[key] = copyPayload(member);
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
