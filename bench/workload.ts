/**
 * Types and helpers for workloads. Each workload is a table in the report, and each of its rows is measured in a fresh
 * process.
 */

import { cpus } from "node:os";
import { median } from "./stats.ts";

/** A published number is the median of at least this many, unless it can only be measured once. */
export const sampleCount = 3;
/** The README's figures, and a comparison of two builds, get this many. */
export const headlineSampleCount = 9;

/** One measurement of a row, keyed by column. */
export type Sample = Readonly<Record<string, number>>;

export interface Column {
  readonly title: string;
  readonly unit: "/s" | "jobs" | "ms" | "MB" | "%" | "";
  /** Splits a workload's columns into several tables, and names this one's. */
  readonly table?: string;
}

export function isHigherBetter({ unit }: Column): boolean {
  return unit === "/s" || unit === "jobs";
}

/** The environment for one measurement. The directory, the database, and Redis start out empty. */
export interface Context {
  readonly directory: string;
  /** Unlike `directory`, it keeps its contents from one of a workload's rows to the next. */
  readonly sharedDirectory?: string;
  readonly postgresUrl: string;
  readonly redisPort: number;
  /** Multiplies counts and durations. It's 1 except in a smoke test. */
  readonly scale: number;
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
  /** For a row whose rates are also shown as multiples, the ID of the row that it's compared with. */
  readonly baselines?: Readonly<Record<string, string>>;
  /** Added to every disk sync, in the app and in the servers. */
  readonly syncDelayMs?: number;
  /**
   * Takes all samples side by side, each with its own process, directory, and database. For long workloads that barely
   * use the CPU once they've started.
   */
  readonly isMostlyIdle?: boolean;
  /** Puts the directory on a volume of this size. */
  readonly volumeMb?: number;
  /** How long one call to `measure` may take. Default: 360. */
  readonly timeoutSeconds?: number;
  /**
   * Measures one row. It's repeated, each time in a new process, until the row has enough samples. The process
   * exits afterward, so this needn't clean up.
   */
  measure(row: string, context: Context): Promise<Sample | readonly Sample[]>;
}

/** Resolves to the milliseconds that `action` took. */
export async function timeMs(action: () => Promise<unknown>): Promise<number> {
  const startMs = performance.now();
  await action();
  return performance.now() - startMs;
}

export interface Cost {
  /** Per second. */
  readonly rate: number;
  /** For each one, over the whole machine. */
  readonly cpuUs: number;
}

/** Measures an `action` that does something `count` times. */
export async function measureCost(count: number, action: (count: number) => Promise<unknown>): Promise<Cost> {
  const busyMs = () => cpus().reduce((sum, { times }) => sum + times.user + times.nice + times.sys + times.irq, 0);
  const beforeMs = busyMs();
  const elapsedMs = await timeMs(() => action(count));
  return { rate: (count * 1_000) / elapsedMs, cpuUs: ((busyMs() - beforeMs) * 1_000) / count };
}

/** This process's resident set size. */
export function rssMb(): number {
  return process.memoryUsage().rss / 2 ** 20;
}

/** Calls `action` `count` times, and resolves to the median of the milliseconds that it took. */
export async function medianMs(count: number, action: () => Promise<unknown>): Promise<number> {
  return median(await repeat(count, () => timeMs(action)));
}

/** Calls `action` `count` times, one after another. */
export async function repeat<Result>(count: number, action: () => Promise<Result>): Promise<Result[]> {
  const results: Result[] = [];
  while (results.length < count) results.push(await action());
  return results;
}
