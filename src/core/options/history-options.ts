import type { HistoryPolicy } from "../definition.ts";
import type { DurationInput } from "../time/duration.ts";
import { parseDuration } from "../time/duration.ts";
import { readCount, readOptions, readSize, type SizeInput } from "./option-reader.ts";

/** How much history is kept. A timer takes missing members from its runtime, a runtime from the defaults. */
export interface HistoryOptions {
  /** Finished occurrences of each timer, from 1 to 10,000,000; default 100. */
  readonly count?: number | undefined;
  /** Older ones are dropped; from 1 ms, default 30 days. */
  readonly age?: DurationInput | undefined;
  /**
   * Space on the disk, from 4 KiB, for all timers together or for one. The oldest entries are dropped first. Default
   * 256 MiB; for one timer no limit.
   */
  readonly size?: SizeInput | undefined;
}

const names: ReadonlySet<string> = new Set(["count", "age", "size"]);
const countMax = 10_000_000;
const bytesMin = 4_096;

/** Checks the option. Throws `KRON_OPTION_INVALID` or `KRON_DURATION_INVALID` with the name of the wrong member. */
export function readHistory(value: unknown): HistoryPolicy {
  const { count, age, size } = readOptions(value, "history", "history.", names);
  return {
    ...(count !== undefined && { count: readCount(count, "history.count", 1, countMax) }),
    ...(age !== undefined && { ageMs: parseDuration(age, "history.age", { minMs: 1 }) }),
    ...(size !== undefined && { bytes: readSize(size, "history.size", bytesMin) }),
  };
}
