/**
 * uvu with checks for tests that did not run. uvu 0.5 is silent when `test.run()` is missing, when a hook throws, when an `.only` was left
 * over, or when a test never settles. A suite made here counts registered and finished tests, gives each test and hook a deadline, and
 * reports this to the runner when the process exits.
 * A file must also be able to end. Handles that are still open `leakGraceMs` after the last suite are named and fail the file, because a
 * handle that a test forgot would also keep the process of a user alive.
 */

import { writeSync } from "node:fs";
import { inspect } from "node:util";
import { suite as uvuSuite } from "uvu";
import { Deadline } from "./deadline.ts";
import { whyNotOnWindows } from "./not-on-windows.ts";
import { END_OF_FILE, REPORT_FD, REPORT_VARIABLE, type TestReport } from "./report.ts";

type TestBody = () => void | Promise<void>;

/** A suite: call it to add a test, call `run()` last. There is no `only`, so that none can be left over. */
export interface Suite {
  (name: string, body: TestBody): void;
  /** Counts a test as skipped and prints why. */
  skip(name: string, why: string): void;
  /** If `why` is set, skips every test and hook that is added from here on. */
  skipRest(why: string | undefined): void;
  before(hook: TestBody): void;
  after(hook: TestBody): void;
  beforeEach(hook: TestBody): void;
  afterEach(hook: TestBody): void;
  run(): void;
}

const testMs = 120_000;
const leakGraceMs = 5_000;
const counts = { registered: 0, passed: 0, failed: 0, skipped: 0 };
const troubles: string[] = [];
const suitesNotRun = new Set<{ readonly name: string }>();
let suitesUnfinished = 0;

// A child process that imports this file too must not report in its parent's place.
const reportsToRunner = process.env[REPORT_VARIABLE] === String(REPORT_FD);
delete process.env[REPORT_VARIABLE];

process.on("exit", (code) => {
  for (const { name } of suitesNotRun) troubles.push(`suite "${name}" was never run()`);
  if (suitesUnfinished > suitesNotRun.size) troubles.push("exited before the last suite was over");
  if (counts.registered + counts.skipped === 0) troubles.push("no tests");
  const finished = counts.passed + counts.failed;
  if (finished !== counts.registered) troubles.push(`only ${finished} of ${counts.registered} tests finished`);
  const report: TestReport = { ...counts, troubles };
  if (code === 0 && (counts.failed > 0 || troubles.length > 0)) process.exitCode = 1;
  if (reportsToRunner) writeSync(REPORT_FD, JSON.stringify(report));
  else for (const trouble of troubles) process.stderr.write(`FAIL: ${trouble}\n`);
});

/** Makes a suite named `name`; each of its tests and hooks fails after `deadlineMs` as a quiet machine has them. */
export function suite(name: string, deadlineMs = testMs): Suite {
  const inner = uvuSuite(name);
  const key = { name };
  suitesNotRun.add(key);
  suitesUnfinished += 1;

  let restSkipReason: string | undefined;

  const skip = (title: string, why: string): void => {
    counts.skipped += 1;
    process.stdout.write(`skipped: ${name}: ${title} (${why})\n`);
  };

  const add = (title: string, body: TestBody): void => {
    const why = restSkipReason ?? (process.platform === "win32" ? whyNotOnWindows(title) : undefined);
    if (why !== undefined) {
      skip(title, why);
      return;
    }
    counts.registered += 1;
    inner(title, async () => {
      // The runner waits for as long as one test follows another, and can name the one that hangs.
      if (reportsToRunner) writeSync(REPORT_FD, `${deadlineMs} ${name}: ${title.replaceAll("\n", " ")}\n`);
      try {
        await withDeadline(body, deadlineMs, `${name}: ${title}`);
        counts.passed += 1;
      } catch (error) {
        counts.failed += 1;
        throw showable(error);
      }
    });
  };

  // uvu loses what a hook throws, or dies of it without a word about the suite; so it never sees it.
  const guard = (kind: string, hook: TestBody): TestBody => {
    if (restSkipReason !== undefined) return () => undefined;
    return async () => {
      try {
        await withDeadline(hook, deadlineMs, `${kind} hook of ${name}`);
      } catch (error) {
        troubles.push(
          `${kind} hook of suite "${name}" failed: ${error instanceof Error ? error.stack : String(error)}`,
        );
      }
    };
  };

  return Object.assign(add, {
    skip,
    skipRest(why: string | undefined): void {
      restSkipReason ??= why;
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

/** uvu takes `details` of an error for a string to print, and dies of ours, which are an object. */
function showable(error: unknown): unknown {
  const { details } = (error ?? {}) as { details?: unknown };
  if (!(error instanceof Error) || typeof details !== "object") return error;
  const shown = new Error(`${error.message} ${inspect(details)}`, { cause: error });
  if (error.stack !== undefined) shown.stack = error.stack;
  return shown;
}

async function withDeadline(body: TestBody, deadlineMs: number, title: string): Promise<void> {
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

/** Starts the wait for the process to end by itself; it only fires when something still holds the loop. */
function suiteFinished(): void {
  suitesUnfinished -= 1;
  if (suitesUnfinished > 0) return;
  if (reportsToRunner) writeSync(REPORT_FD, `${leakGraceMs} ${END_OF_FILE}\n`);
  new Deadline(leakGraceMs, () => {
    const held = process.getActiveResourcesInfo().join(", ") || "unknown";
    troubles.push(`still alive ${leakGraceMs} ms after the last test, held by: ${held}`);
    process.exit(1);
  }).unref();
}
