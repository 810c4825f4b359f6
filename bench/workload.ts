/**
 * Types and helpers for workloads. Each workload is a table in the report, and each of its rows is measured in a fresh
 * process.
 */

import { median } from "./stats.ts";

/** One measurement of a row, keyed by column. */
export type Sample = Readonly<Record<string, number>>;

export interface Column {
  readonly title: string;
  /** Higher is better for `/s`, and lower for the rest. */
  readonly unit: "/s" | "ms" | "MB" | "%" | "";
}

/** The environment for one measurement. The directory, the database, and both Redis servers start out empty. */
export interface Context {
  readonly directory: string;
  readonly postgresUrl: string;
  readonly redisPorts: Readonly<Record<"always" | "everysec", number>>;
  /** Multiplies counts and durations. It's 1 except in a smoke test. */
  readonly scale: number;
  /** Overrides the number of slots in Kron and Graphile Worker. */
  readonly concurrency?: number;
  /** Turns on a queue's options that trade throughput for latency. */
  readonly isTunedForLatency?: boolean;
  /** Set for a process that only enqueues, once the tables exist. A cold one skips any optional setup. */
  readonly role?: "producer" | "cold-producer" | undefined;
}

export interface Workload {
  /** Its name on the command line, and its file name in `workloads/`. */
  readonly name: string;
  readonly title: string;
  /** Markdown that explains the method. */
  readonly description: string;
  readonly columns: Readonly<Record<string, Column>>;
  /** Row titles, by row ID. */
  readonly rows: Readonly<Record<string, string>>;
  /** Added to every disk sync, in the app and in the servers. */
  readonly syncDelayMs?: number;
  /** This many rounds run even if they exceed the budget. The default is 1. */
  readonly minRounds?: number;
  /** Rounds repeat up to this many times, for as long as another one fits in `budgetSeconds`. */
  readonly maxRounds: number;
  readonly budgetSeconds: number;
  /** Overrides how long one measurement may take. */
  readonly timeoutSeconds?: number;
  /** Measures one row. The process exits afterward, so this needn't clean up. */
  measure(row: string, context: Context): Promise<Sample | readonly Sample[]>;
}

/** Resolves to the milliseconds that `action` took. */
export async function timeMs(action: () => Promise<unknown>): Promise<number> {
  const startMs = performance.now();
  await action();
  return performance.now() - startMs;
}

/** This process's resident set size. */
export function rssMb(): number {
  return process.memoryUsage().rss / 2 ** 20;
}

/** Calls `action` `count` times, and resolves to the median of the milliseconds that it took. */
export async function medianMs(count: number, action: () => Promise<unknown>): Promise<number> {
  const durationsMs: number[] = [];
  while (durationsMs.length < count) durationsMs.push(await timeMs(action));
  return median(durationsMs);
}
