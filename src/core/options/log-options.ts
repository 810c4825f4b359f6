/** The `logs` option of a runtime: how much output of runs is kept. */

import type { DurationInput } from "../time/duration.ts";
import { parseDuration } from "../time/duration.ts";
import { mebi, readCount, readOptions, readSize, type SizeInput } from "./option-reader.ts";

/** How much output of modules and commands is kept. Each run has a file. */
export interface LogOptions {
  /** Output of one run; the rest is dropped. From 4 KiB to 1 GiB; default 1 MiB. */
  readonly runSize?: SizeInput | undefined;
  /** Runs of one timer whose output is kept, from 1 to 1,000; default 20. */
  readonly runs?: number | undefined;
  /** Older output is removed; default 7 days. */
  readonly age?: DurationInput | undefined;
  /** Output of all timers together, from 4 KiB; default 64 MiB. The oldest goes first. */
  readonly size?: SizeInput | undefined;
}

/** The option with its defaults. */
export interface LogSettings {
  readonly runBytes: number;
  readonly runs: number;
  readonly ageMs: number;
  /** Of all timers together, as the files take up space. */
  readonly bytes: number;
}

const names: ReadonlySet<string> = new Set(["runSize", "runs", "age", "size"]);
const runsMax = 1_000;
const bytesMin = 4_096;

/** Checks the option. Throws `KRON_OPTION_INVALID` or `KRON_DURATION_INVALID` with the name of the wrong member. */
export function readLogs(value: unknown): LogSettings {
  const { runSize, runs, age, size } = readOptions(value, "logs", "logs.", names);
  return {
    runBytes: readSize(runSize ?? mebi, "logs.runSize", bytesMin, 1024 * mebi),
    runs: readCount(runs ?? 20, "logs.runs", 1, runsMax),
    ageMs: parseDuration(age ?? "7d", "logs.age", { minMs: 1 }),
    bytes: readSize(size ?? 64 * mebi, "logs.size", bytesMin),
  };
}
