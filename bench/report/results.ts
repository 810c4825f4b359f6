/** The raw samples in bench/results.json, from which the whole report is rendered. */

import { execFileSync } from "node:child_process";
import { existsSync, mkdirSync, readFileSync, writeFileSync } from "node:fs";
import { arch, availableParallelism, cpus, totalmem, type } from "node:os";
import { join } from "node:path";
import { fileURLToPath } from "node:url";
import { median } from "../stats.ts";
import type { Column, Sample } from "../workload.ts";

export interface Machine {
  readonly description: string;
  readonly servers: string;
  /** The median time to write and sync a small block. */
  readonly syncMs: number;
}

export interface RowResult {
  readonly samples: Sample[];
  /** Why a round failed. The row's samples then aren't published, since there are too few. */
  error?: string;
}

/** Workloads can be rerun separately, so each records when and where it was measured. */
export interface WorkloadResult {
  readonly date: string;
  readonly machine: Machine;
  readonly rows: Record<string, RowResult>;
}

export interface Results {
  readonly workloads: Record<string, WorkloadResult>;
}

/** The samples of one table cell. */
export interface Summary {
  readonly median: number;
  readonly min: number;
  readonly max: number;
}

export function loadResults(root: string): Results | undefined {
  const path = join(root, "bench/results.json");
  return existsSync(path) ? JSON.parse(readFileSync(path, "utf8")) : undefined;
}

export function saveResults(root: string, results: Results): void {
  const round = (_: string, value: unknown) => (typeof value === "number" ? Number(value.toPrecision(5)) : value);
  mkdirSync(join(root, "bench"), { recursive: true });
  writeFileSync(join(root, "bench/results.json"), `${JSON.stringify(results, round, 2)}\n`);
}

/** Returns undefined if the cell has no samples, or its row failed. */
export function summarize(
  results: Results | undefined,
  workload: string,
  row: string,
  column: string,
): Summary | undefined {
  const result = results?.workloads[workload]?.rows[row];
  const values = result?.samples.flatMap((sample) => sample[column] ?? []) ?? [];
  return values.length === 0 || result?.error !== undefined
    ? undefined
    : { median: median(values), min: Math.min(...values), max: Math.max(...values) };
}

/** Formats a value to three significant digits (two if it's below 10), since the rest is noise. */
export function formatValue(value: number, unit: Column["unit"] = ""): string {
  const number = value.toLocaleString("en-US", { maximumSignificantDigits: value < 10 ? 2 : 3 });
  return unit === "" || unit === "/s" ? number + unit : `${number} ${unit}`;
}

/** Describes this machine, and times syncs in `directory`. */
export function describeMachine(directory: string): Machine {
  const hardware = `${availableParallelism()} cores (${cpus()[0]?.model.trim()}), ${Math.round(totalmem() / 2 ** 30)} GB of memory`;
  return {
    description: `${hardware}, ${type()} ${arch()}, Node.js ${process.versions.node}`,
    servers: `Redis ${versionOf("redis-server")} and PostgreSQL ${versionOf("psql")}`,
    syncMs: measureSyncMs(join(directory, "sync")),
  };
}

function versionOf(program: string): string | undefined {
  return /\d+\.\d+/.exec(execFileSync(program, ["--version"], { encoding: "utf8" }))?.[0];
}

function measureSyncMs(path: string): number {
  const script = fileURLToPath(new URL("../disk/time-sync.js", import.meta.url));
  return Number(execFileSync(process.execPath, [script, path], { encoding: "utf8" }));
}
