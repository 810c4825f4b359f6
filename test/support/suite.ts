/**
 * Wraps uvu to catch tests that didn't run. uvu 0.5 passes silently when `test.run()` is missing, a hook throws, an
 * `.only` is left in, or a test never settles. These suites count registered and finished tests, put a deadline on
 * every test and hook, and report to the runner on exit.
 *
 * A test file must also exit on its own. Handles still open `leakGraceMs` after the last suite are listed and fail the
 * file, since the same leak would keep a user's process alive.
 */

import { writeSync } from "node:fs";
import { inspect } from "node:util";
import { suite as uvuSuite } from "uvu";
import { Deadline } from "../../scripts/harness/deadline.ts";
import type { Tier } from "./find-test-files.ts";
import { bunSkipReason } from "./not-on-bun.ts";
import { windowsSkipReason } from "./not-on-windows.ts";
import { END_OF_FILE, REPORT_FD, REPORT_VARIABLE, type TestReport, TIERS_VARIABLE, TITLE_VARIABLE } from "./report.ts";

type TestBody = () => void | Promise<void>;

/** Call a suite to add a test, and call `run()` last. There's no `only`, so it can't be left in by accident. */
export interface Suite {
  (name: string, body: TestBody): void;
  /** Adds a test that runs with the integration tier, even though its file is in the unit tier. */
  slow(name: string, body: TestBody): void;
  /** Counts a test as skipped and prints why. */
  skip(name: string, reason: string): void;
  /** If `reason` is set, skips every test and hook added after this call. */
  skipRest(reason: string | undefined): void;
  before(hook: TestBody): void;
  after(hook: TestBody): void;
  beforeEach(hook: TestBody): void;
  afterEach(hook: TestBody): void;
  run(): void;
}

const testMs = 120_000;
const leakGraceMs = 5_000;
const counts = { registered: 0, passed: 0, failed: 0 };
const skips: string[] = [];
const problems: string[] = [];
const suitesNotRun = new Set<{ readonly name: string }>();
let suitesUnfinished = 0;
let leakCheck: Deadline | undefined;

// A child process that also imports this file must not report on its parent's behalf.
const reportsToRunner = process.env[REPORT_VARIABLE] === String(REPORT_FD);
delete process.env[REPORT_VARIABLE];

const selectedTiers = process.env[TIERS_VARIABLE]?.split(",");
delete process.env[TIERS_VARIABLE];

const titleFilter = process.env[TITLE_VARIABLE] ?? "";
delete process.env[TITLE_VARIABLE];

process.on("exit", (code) => {
  const report = createReport();
  if (code === 0 && hasFailed(report)) process.exitCode = 1;
  if (reportsToRunner) writeSync(REPORT_FD, JSON.stringify(report));
  else for (const problem of report.problems) process.stderr.write(`FAIL: ${problem}\n`);
});

/** Creates a suite. Each test and hook times out after `deadlineMs`, which is extended on a slow machine. */
export function suite(name: string, deadlineMs = testMs): Suite {
  const inner = uvuSuite(name);
  const key = { name };
  suitesNotRun.add(key);
  suitesUnfinished += 1;

  let restSkipReason: string | undefined;
  let hasMatch = titleFilter === "";
  const isMatch = (title: string): boolean => `${name}: ${title}`.includes(titleFilter);

  const skip = (title: string, reason: string): void => {
    if (!isMatch(title)) return;

    const line = `skipped: ${name}: ${title} (${reason})`;
    skips.push(line);
    if (!reportsToRunner) console.log(line);
  };

  const add = (title: string, body: TestBody): void => {
    if (!isMatch(title)) return;
    hasMatch = true;

    const reason = restSkipReason ?? platformSkipReason(title);
    if (reason !== undefined) {
      skip(title, reason);
      return;
    }
    counts.registered += 1;
    inner(title, async () => {
      try {
        await withDeadline(body, deadlineMs, `${name}: ${title}`);
        counts.passed += 1;
      } catch (error) {
        counts.failed += 1;
        throw toPrintableError(error);
      }
    });
  };

  // uvu either swallows a hook's error or crashes without naming the suite, so catch it first.
  const guard = (kind: string, hook: TestBody): TestBody => {
    if (restSkipReason !== undefined) return () => undefined;
    return async () => {
      if (!hasMatch) return;

      try {
        await withDeadline(hook, deadlineMs, `${kind} hook of ${name}`);
      } catch (error) {
        problems.push(
          `${kind} hook of suite "${name}" failed: ${error instanceof Error ? error.stack : String(error)}`,
        );
      }
    };
  };

  const addIn =
    (tier: Tier) =>
    (title: string, body: TestBody): void => {
      if (selectedTiers === undefined || selectedTiers.includes(tier)) add(title, body);
    };

  return Object.assign(addIn("unit"), {
    slow: addIn("integration"),
    skip,
    skipRest(reason: string | undefined): void {
      restSkipReason ??= reason;
    },
    before: (hook: TestBody): void => inner.before(guard("before", hook)),
    after: (hook: TestBody): void => inner.after(guard("after", hook)),
    beforeEach: (hook: TestBody): void => inner.before.each(guard("beforeEach", hook)),
    afterEach: (hook: TestBody): void => inner.after.each(guard("afterEach", hook)),
    run(): void {
      if (!suitesNotRun.delete(key)) throw new Error(`Suite "${name}" was run twice`);
      inner.after(suiteFinished);
      inner.run();
    },
  });
}

/** Reports the file that just ran in a shared process, and prepares for the next. Exits instead if the file failed. */
export function finishFile(): void {
  const report = createReport();
  if (hasFailed(report) || process.exitCode) process.exit();
  if (reportsToRunner) writeSync(REPORT_FD, `${JSON.stringify(report)}\n`);

  leakCheck?.clear();
  Object.assign(counts, { registered: 0, passed: 0, failed: 0 });
  skips.length = 0;
}

function platformSkipReason(title: string): string | undefined {
  if ("bun" in process.versions) return bunSkipReason(title);
  return process.platform === "win32" ? windowsSkipReason(title) : undefined;
}

function createReport(): TestReport {
  const all = [...problems];
  for (const { name } of suitesNotRun) all.push(`suite "${name}" was never run()`);
  if (suitesUnfinished > suitesNotRun.size) all.push("exited before the last suite finished");
  if (counts.registered + skips.length === 0 && titleFilter === "") all.push("no tests");

  const finished = counts.passed + counts.failed;
  if (finished !== counts.registered) all.push(`only ${finished} of ${counts.registered} tests finished`);

  return { ...counts, skips, problems: all };
}

function hasFailed(report: TestReport): boolean {
  return report.failed > 0 || report.problems.length > 0;
}

/** uvu assumes that `error.details` is a string, and crashes on ours, which is an object. */
function toPrintableError(error: unknown): unknown {
  const { details } = (error ?? {}) as { details?: unknown };
  if (!(error instanceof Error) || typeof details !== "object") return error;
  const printable = new Error(`${error.message} ${inspect(details)}`, { cause: error });
  if (error.stack !== undefined) printable.stack = error.stack;
  return printable;
}

async function withDeadline(body: TestBody, deadlineMs: number, title: string): Promise<void> {
  // Reset the runner's timeout, and tell it which test or hook to blame for a hang.
  if (reportsToRunner) writeSync(REPORT_FD, `${deadlineMs} ${title.replaceAll("\n", " ")}\n`);
  let deadline: Deadline | undefined;
  const expired = new Promise<never>((_, reject) => {
    deadline = new Deadline(deadlineMs, () => reject(new Error(`No result within ${deadlineMs} ms: ${title}`)));
  });
  try {
    await Promise.race([body(), expired]);
  } finally {
    deadline?.clear();
  }
}

/** Starts the leak check. Its timer is unreferenced, so it only fires if something else keeps the event loop alive. */
function suiteFinished(): void {
  suitesUnfinished -= 1;
  if (suitesUnfinished > 0) return;
  if (reportsToRunner) writeSync(REPORT_FD, `${leakGraceMs} ${END_OF_FILE}\n`);
  leakCheck = new Deadline(leakGraceMs, () => {
    const held = process.getActiveResourcesInfo().join(", ") || "unknown";
    problems.push(`still alive ${leakGraceMs} ms after the last test, held by: ${held}`);
    process.exit(1);
  }).unref();
}
