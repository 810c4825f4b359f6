import type { RawOptions } from "../../primitives/guards.ts";

/**
 * The most memory that Kron's decoded copies may take for one call: a batch's jobs, or the outcomes that a handler reads.
 * It's the same everywhere, so that a job doesn't depend on which process runs it, and a 256 MB heap has room for it.
 */
export const maxDecodedBytes = 64 * 1024 * 1024;

const slotBytes = 8;
const scalarBytes = 16;
const objectBytes = 56;
/** One such character makes V8 store the whole string in two bytes for each. */
const widePattern = /[\u0100-\uffff]/;

/** Estimates the memory that plain data takes. That can be 60 times its encoded size, as it is for an empty object. */
export function heapBytesOf(value: unknown): number {
  if (typeof value === "string") return scalarBytes + value.length * (widePattern.test(value) ? 2 : 1);
  if (typeof value === "number") return (value | 0) === value ? 0 : scalarBytes;
  if (typeof value === "bigint") return scalarBytes + slotBytes;
  if (typeof value !== "object" || value === null) return 0;
  if (value instanceof Uint8Array) return 3 * objectBytes + value.length;

  let bytes = objectBytes;
  if (Array.isArray(value)) for (const element of value) bytes += slotBytes + heapBytesOf(element);
  else for (const key in value) bytes += scalarBytes + key.length + heapBytesOf((value as RawOptions)[key]);
  return bytes;
}
