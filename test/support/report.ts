/**
 * The protocol between a test process and the runner. The process writes a line as each test starts, with its deadline
 * in milliseconds and its name. It also writes a `TestReport` for each file, as JSON: on a line of its own if it goes
 * on to another file, and otherwise on exit, without a newline.
 */

/** The file descriptor for reporting to `run.ts`, separate from the tests' own output. */
export const REPORT_FD = 3;

/** Sent in place of a test name after the last test finishes. */
export const END_OF_FILE = "the end of the process";

/** The environment variable that `run.ts` sets to request a report on `REPORT_FD`. */
export const REPORT_VARIABLE = "KRON_TEST_REPORT";

/** A test file's results. `problems` lists failures that don't belong to any single test. */
export interface TestReport {
  readonly registered: number;
  readonly passed: number;
  readonly failed: number;
  /** A line for each skipped test, with the reason. */
  readonly skips: readonly string[];
  readonly problems: readonly string[];
}

/**
 * Tells a file in the unit tier which tiers are running, separated by commas. Without it, a file runs all of its tests.
 */
export const TIERS_VARIABLE = "TEST_TIERS";

/** Tells a file to run only the tests whose `suite: title` contains this text. */
export const TITLE_VARIABLE = "TEST_TITLE";
