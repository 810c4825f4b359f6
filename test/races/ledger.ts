/**
 * A file outside Kron where racing apps record every call and attempt, and the campaign records what it did to them.
 */

import { appendFileSync, readFileSync } from "node:fs";

/** The limits that the workload sets and the checker verifies. */
export const limits = {
  globalConcurrency: 2,
  concurrency: 4,
  rate: 3,
  groupRate: 1,
  rateWindowMs: 2_000,
  maxAttempts: 3,
  retryMs: 200,
  snoozeMs: 400,
  expireAfterMs: 800,
} as const;

/** Each queue has one task, with the same name. */
export type QueueName =
  "global" | "grouped" | "ordered" | "rated" | "paced" | "pausable" | "local" | "unlimited" | "idle";

/** What may happen to a job. Its ID starts with this, followed by a colon. */
export type JobKind =
  /** Enqueued once, and left alone. */
  | "plain"
  /** Every app enqueues, edits, and retries it, but none cancels it. */
  | "deduplicated"
  /** Every app does everything to it. */
  | "contested"
  /** Every app enqueues it with `unique: "waiting"`. */
  | "unique"
  /** Every app enqueues it with `unique: "unfinished"`. */
  | "exclusive"
  /** Enqueued once, with `dependsOn`, and left alone. */
  | "dependent"
  /** Enqueued once, with `expireAfter`, and left alone. */
  | "expiring"
  /** Never due, so only calls change it. */
  | "future"
  /** One app enqueues and cancels it, without waiting in between. */
  | "withdrawn";

/** A job's payload, which tells its handler what to do. */
export interface Script {
  /** Identifies the call that wrote the payload. */
  readonly version: string;
  readonly workMs: number;
  readonly failureCount: number;
  readonly snoozeCount: number;
}

/** An operation on a job. `move` updates its time. */
export type Operation = "enqueue" | "update" | "move" | "promote" | "pause" | "resume" | "cancel" | "retry" | "status";

/** A call on one job or queue. A batch has one of these for each job. */
export interface Request {
  readonly operation: Operation | "pause-queue" | "resume-queue" | "pause-group" | "resume-group" | "counts";
  readonly id: string;
  readonly script?: Script;
  readonly delayMs?: number;
  readonly dependsOn?: { readonly jobs: readonly string[]; readonly on: "completed" | "finished" };
}

/** The parts of a result that are checked, or the error's code. */
export interface Reply {
  readonly code?: string;
  readonly isDuplicate?: boolean;
  readonly changed?: boolean;
  readonly state?: string | undefined;
  readonly version?: string | undefined;
  readonly running?: number;
}

/** An attempt, as its handler saw it. */
export interface Start {
  readonly id: string;
  readonly queue: QueueName;
  readonly group?: string | undefined;
  readonly runId: string;
  readonly token: number;
  readonly key: string;
  /** The token of the attempt that last saved a cursor. */
  readonly cursor?: number | undefined;
  readonly version: string;
  /** How long after Kron recorded the start the handler was called. */
  readonly lagMs?: number;
  /** How long after the job came due Kron recorded the start. */
  readonly ageMs?: number;
}

/** How a handler ended. */
export type Outcome = "succeeded" | "failed" | "snoozed" | "interrupted";

/** A job once all work has finished. */
export interface FinalJob {
  readonly id: string;
  readonly queue: string;
  readonly state: string;
  /** Newest first. */
  readonly history: readonly {
    readonly runId?: string | undefined;
    readonly outcome: string;
    readonly result?: unknown;
    /** How long after the job came due Kron recorded the outcome. */
    readonly ageMs?: number;
  }[];
}

/** How a job reaches the engine. All but `direct` write an outbox row. */
export type Route = "direct" | "producer" | "transaction";

interface RoutedCall {
  readonly route: Route;
  readonly calledAtMs: number;
}

/** Something that an app observed, or that the campaign did. */
export type Fact =
  | { readonly kind: "call"; readonly callId: string; readonly requests: readonly Request[] }
  | { readonly kind: "reply"; readonly callId: string; readonly reply: Reply }
  | ({ readonly kind: "start" } & Start)
  | { readonly kind: "saved"; readonly token: number }
  | { readonly kind: "end"; readonly token: number; readonly outcome: Outcome }
  /** The results that a handler read from its dependencies, with null for those that have none. */
  | { readonly kind: "dependencies"; readonly id: string; readonly results: readonly unknown[] }
  | ({ readonly kind: "final" } & FinalJob)
  | { readonly kind: "counts"; readonly queue: QueueName; readonly dead: number; readonly unfinished: number }
  | ({ readonly kind: "step-enqueued"; readonly group: string; readonly step: number } & RoutedCall)
  | { readonly kind: "step-started"; readonly group: string; readonly step: number }
  /** A cancel didn't find a job that had been acknowledged. */
  | ({ readonly kind: "cancel-missed"; readonly id: string } & RoutedCall)
  /** The load has stopped, and the rate limit is about to be lifted. */
  | { readonly kind: "draining" }
  | { readonly kind: "killed" }
  /** The process may lose its lease, until the next `healed`. */
  | { readonly kind: "cut-off" }
  | { readonly kind: "healed" }
  /** The database may lose any write between these two. */
  | { readonly kind: "rollback-start" }
  | { readonly kind: "rollback-end" };

/** A fact, with the process that it's about and its `monotonicMs`. */
export type Line = Fact & { readonly pid: number; readonly atMs: number };

/** Every process on the machine shares this clock, and the clock faults leave it alone. */
export function monotonicMs(): number {
  return Number(process.hrtime.bigint()) / 1e6;
}

/** Any number of processes can append to one ledger. */
export class Ledger {
  readonly path: string;

  constructor(path: string) {
    this.path = path;
  }

  record(fact: Fact, pid = process.pid): void {
    // A kill can tear a write. The leading newline keeps the fragment out of the next line, and the semicolon marks a
    // whole one.
    appendFileSync(this.path, `\n${JSON.stringify({ atMs: monotonicMs(), pid, ...fact })};`);
  }

  /** Returns the lines in time order. */
  read(): Line[] {
    return readFileSync(this.path, "utf8")
      .split("\n")
      .filter((line) => line.endsWith("};"))
      .map((line): Line => JSON.parse(line.slice(0, -1)))
      .sort((a, b) => a.atMs - b.atMs);
  }
}
