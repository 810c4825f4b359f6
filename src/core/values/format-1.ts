/**
 * Format 1 stored payloads and results inline rather than as encoded bytes. Since null means "none", it wrote an actual
 * null as NaN, and `noPayload` as Infinity.
 */

import { noPayload } from "../model/payload.ts";
import { decodeValue, type EncodedValue, encodeTrusted } from "./encoded-value.ts";

/** Returns the payload or result in a record or snapshot of the given format, or null if there's none. */
export function fromStoredField(field: unknown, format: number): EncodedValue | null {
  return format > 1 && field instanceof Uint8Array ? (field as EncodedValue) : fromFormat1(field);
}

/**
 * The inverse of `fromStoredField`. A state stays in format 1 until a leader raises it, so a backup may have to write
 * that format.
 */
export function toStoredField(value: EncodedValue | null, format: number): unknown {
  if (format > 1 || value === null) return value;
  return value.length === 0 ? Number.POSITIVE_INFINITY : (decodeValue(value) ?? Number.NaN);
}

/** Encodes an inline value. */
export function fromFormat1(value: unknown): EncodedValue | null {
  if (value === null || value === undefined) return null;
  if (value === Number.POSITIVE_INFINITY) return noPayload;
  return encodeTrusted(Number.isNaN(value) ? null : value);
}
