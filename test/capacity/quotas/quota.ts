import type { Client } from "../../../src/client.ts";
import type { Kron } from "../../../src/index.ts";

export const modes = ["inline", "module", "Worker", "PostgreSQL"] as const;

/** Where the handlers run. On PostgreSQL, that's a follower. */
export type Mode = (typeof modes)[number];

/** The calls that a handler or an app makes. A `Worker` has a `Client` beside it. */
export type Api = Pick<Kron | Client, "jobs" | "queue"> & Pick<Kron, "enqueue" | "enqueueMany">;

/** One limit in the quota table of docs/limits.md. */
export interface Quota {
  /** The first cell of its row, without links. */
  readonly row: string;
  /** What `sizes` measures. */
  readonly unit: string;
  /** Just under the limit, just over, and far over. That's a hundred times, unless the caller would have to do that much work. */
  readonly sizes: readonly [under: number, over: number, farOver: number];
  /** What the caller sees past the limit, which is usually an error's code. Under it, that's "ok". */
  readonly refusal: string;
  /** Defaults to all that apply. */
  readonly modes?: readonly Mode[];
  /** It only takes time, so it can run beside the others. */
  readonly isIdle?: boolean;
}

export function around(limit: number, margin = 0): Quota["sizes"] {
  return [limit - margin, limit + Math.max(1, margin), 100 * limit];
}

export function nameOf({ row, unit }: Quota): string {
  return `${row}, in ${unit}`;
}

export function isForMode(quota: Quota, mode: Mode): boolean {
  return quota.modes?.includes(mode) !== false;
}

export function formatOutcome(quota: Quota, size: number, outcome: string): string {
  return `${nameOf(quota)}: ${size} is ${outcome}`;
}

/** Resolves to "ok", or to the code of the call's error. */
export async function outcomeOf(call: () => unknown): Promise<string> {
  try {
    await call();
    return "ok";
  } catch (error) {
    return (error as { readonly code?: string }).code ?? String(error);
  }
}
