/** Estimates how much of a snapshot a value takes, without encoding it. */

import { utf8Length } from "../../primitives/bytes.ts";

const scalarBytes = 9;
const nonAscii = /[\u0080-\uffff]/;
const estimates = new WeakMap<object, number>();

/** Estimates the encoded size of plain data. */
export function estimateStoredBytes(value: unknown): number {
  if (typeof value === "string") return 2 + Math.max(value.length, nonAscii.test(value) ? utf8Length(value) : 0);
  if (typeof value !== "object" || value === null) return scalarBytes;
  if (value instanceof Uint8Array) return scalarBytes + value.length;

  const items: unknown[] = Array.isArray(value) ? value : Object.entries(value).flat();
  return items.reduce<number>((sum, item) => sum + estimateStoredBytes(item), scalarBytes);
}

/** Like `estimateStoredBytes`, but measures each object once, so a running total subtracts exactly what it added. */
export function storedBytesOf(value: unknown): number {
  if (value === undefined) return 0;
  if (typeof value !== "object" || value === null) return estimateStoredBytes(value);

  const bytes = estimates.get(value) ?? estimateStoredBytes(value);
  estimates.set(value, bytes);
  return bytes;
}
