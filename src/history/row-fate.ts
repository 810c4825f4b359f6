/**
 * Decides what an erasure does to a history row. An erased row keeps its numbers, task, and tenant, so it's still
 * counted as stored, and statistics don't change. See `RowErasure` for what it loses.
 */

import type { RowErasure } from "../core/model/runs/history.ts";

/** What's true of a row at the moment that a pass works from. */
export interface RowFacts {
  readonly isExpired: boolean;
  /** Whether its job has been removed, or forgotten by a full history. */
  readonly isRemoved: boolean;
  /** Whether a full history has counted it as pruned. */
  readonly isPruned: boolean;
  /** What still refers to it: its recurring timer's history, or a job that may read its outcome. */
  readonly user: "timer" | "job" | undefined;
}

/**
 * - `kept`: users can still read it.
 * - `gone`: nothing is left to erase.
 * - `listed`: it keeps its ID until it expires.
 * - `overdue`: it has expired, but a job still needs it.
 * - `needed`: someone has removed its job, but another still needs the outcome.
 */
export interface RowFate {
  readonly kind: "kept" | "gone" | "listed" | "overdue" | "needed";
  readonly erasure?: RowErasure;
}

export function fateOf({ isExpired, isRemoved, isPruned, user }: RowFacts): RowFate {
  if (!isExpired && !isRemoved) return { kind: "kept" };
  if (user === undefined || (user === "timer" && isExpired)) return { kind: "gone", erasure: "all" };
  // A job that has only expired may run again, if its parent is retried.
  if (isExpired) return { kind: "overdue", ...(isRemoved && { erasure: "values" }) };

  // A timer's history still shows when a removed job ran, and nobody asked to remove a job that was pruned.
  return { kind: user === "timer" || isPruned ? "listed" : "needed", erasure: "values" };
}
