/** Helpers for running targets against real processes and sockets, with a temp directory for logs. */

import { mkdtempSync, readFileSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { parseTarget } from "../../src/core/options/target-options.ts";
import { decodeValue, encodeTrusted } from "../../src/core/values/encoded-value.ts";
import type { AttemptHandle, AttemptResult, AttemptSpec, Logger, OutputFiles, TargetRunner } from "../../src/ports.ts";
import { CommandRunner } from "../../src/runners/command.ts";
import { Reaper } from "../../src/system/process/reaper.ts";
import { systemClock, systemRandom } from "../../src/system/system.ts";

/** A temp directory for run output, and a logger that records warnings. */
export interface TargetRig {
  readonly directory: string;
  readonly warnings: string[];
  readonly logger: Logger;
  readonly output: OutputFiles;
  /** Environment variables to add to this process's own. */
  readonly variables: Record<string, string>;
  /** Returns the run's output without Kron's marker lines, or undefined if there is no log file. */
  printed(runId?: string): string | undefined;
  dispose(): void;
}

/** An attempt in progress, and a promise for its result. */
export interface StartedAttempt {
  readonly handle: AttemptHandle;
  readonly outcome: Promise<AttemptResult>;
}

/** Kron's marker lines start with a control character. */
const markerLines = /\n?\p{Cc}\{"[^\n]*\}\n/gu;

/** Creates a rig whose log files are limited to `maxBytes` each. */
export function createTargetRig(maxBytes = 1024 * 1024): TargetRig {
  const directory = mkdtempSync(join(tmpdir(), "kron-run-"));
  const warnings: string[] = [];
  const noop = (): void => undefined;
  const pathOf = (runId: string) => join(directory, "logs", "runs", "t", `${runId}.log`);
  return {
    directory,
    warnings,
    variables: {},
    logger: { debug: noop, info: noop, error: noop, warn: (_fields, message) => warnings.push(message) },
    output: { fileFor: (_timerId, runId) => ({ path: pathOf(runId), maxBytes }) },
    printed(runId = "run_1") {
      try {
        return readFileSync(pathOf(runId), "utf8").replace(markerLines, "");
      } catch {
        return undefined;
      }
    },
    dispose: () => rmSync(directory, { recursive: true, force: true }),
  };
}

/** Creates a command runner and its reaper. The caller must close both. */
export function createCommandRunner(rig: TargetRig): { readonly runner: CommandRunner; readonly reaper: Reaper } {
  const clock = systemClock();
  const reaper = new Reaper({ clock, random: systemRandom(), logger: rig.logger, graceMs: 200 });
  const runner = new CommandRunner({
    clock,
    reaper,
    logger: rig.logger,
    output: rig.output,
    baseDir: rig.directory,
    environment: () => ({ ...process.env, ...rig.variables }),
  });
  return { runner, reaper };
}

/** Fields of an `AttemptSpec`, with a payload that hasn't been encoded yet. */
export type SpecOverrides = Partial<Omit<AttemptSpec, "payload">> & { readonly payload?: unknown };

/** Builds an `AttemptSpec` from a timer's target options. */
export function specOf(options: object, { payload, ...overrides }: SpecOverrides = {}): AttemptSpec {
  return {
    itemIndex: 0,
    timerId: "t",
    jobId: "t",
    runId: "run_1",
    attempt: 1,
    maxAttempts: 3,
    isManual: false,
    scheduledAtMs: 1_774_746_000_000,
    dueAtMs: 1_774_746_000_001,
    startedAtMs: 1_774_746_000_002,
    timeoutMs: 0,
    missedCount: 0,
    payload: payload === undefined ? undefined : encodeTrusted(payload),
    idempotencyKey: "t:2026-03-29T01:00:00.000Z",
    fencingToken: 7,
    target: parseTarget({ ...options }),
    ...overrides,
  };
}

/** Starts an attempt. */
export function start(runner: TargetRunner, spec: AttemptSpec): StartedAttempt {
  let settle: (outcome: AttemptResult) => void = () => undefined;
  const outcome = new Promise<AttemptResult>((resolve) => {
    settle = resolve;
  });
  let count = 0;
  const handle = runner.start(spec, (result) => {
    count += 1;
    if (count > 1) throw new Error("The attempt finished twice");
    settle(result);
  });
  return { handle, outcome };
}

/** Returns the details of a failure. Throws if the attempt succeeded. */
export function failureOf(outcome: AttemptResult): {
  readonly code: string;
  readonly message: string;
  readonly hint: string;
  readonly details: Readonly<Record<string, unknown>>;
  readonly termination: string | undefined;
} {
  if (outcome.kind === "succeeded")
    throw new Error(`Expected a failure, got ${JSON.stringify(decodeValue(outcome.result))}`);
  const {
    code = "",
    message,
    hint = "",
    details = {},
  } = outcome.error as Error & {
    code?: string;
    hint?: string;
    details?: Record<string, unknown>;
  };
  return { code, message, hint, details, termination: outcome.termination };
}

/** Returns the result value. Throws if the attempt didn't succeed. */
export function resultOf(outcome: AttemptResult): Readonly<Record<string, unknown>> {
  if (outcome.kind !== "succeeded") throw outcome.error;
  return decodeValue(outcome.result) as Readonly<Record<string, unknown>>;
}
