/** A fake runner for module, command, HTTP, and hook targets. The test decides when and how each attempt finishes. */

import type { AttemptHandle, AttemptResult, AttemptSpec, TargetRunner } from "../../src/ports.ts";

/** An attempt controlled by the test. */
export class RigAttempt implements AttemptHandle {
  readonly spec: AttemptSpec;
  /** Finishes the attempt with the given result. */
  readonly end: (result: AttemptResult) => void;
  /** The abort reasons received. There should be at most one. */
  readonly aborts: Error[] = [];
  terminations = 0;
  onAbort: (() => void) | undefined;
  onTerminate: (() => void) | undefined;
  /** See `AttemptHandle`. Undefined unless the test sets it. */
  executingMs?: () => number | undefined;

  constructor(spec: AttemptSpec, end: (result: AttemptResult) => void) {
    this.spec = spec;
    this.end = end;
  }

  abort(reason: Error): void {
    this.aborts.push(reason);
    this.onAbort?.();
  }

  terminate(): void {
    this.terminations += 1;
    this.onTerminate?.();
  }
}

/** Records attempts for the test instead of executing them. */
export class RigTargets implements TargetRunner {
  readonly attempts: RigAttempt[] = [];
  /** Called as each attempt starts. */
  onStart: ((attempt: RigAttempt) => void) | undefined;

  start(spec: AttemptSpec, done: (result: AttemptResult) => void): AttemptHandle {
    const attempt = new RigAttempt(spec, done);
    this.attempts.push(attempt);
    this.onStart?.(attempt);
    return attempt;
  }

  /** The most recently started attempt. */
  get last(): RigAttempt {
    const attempt = this.attempts.at(-1);
    if (attempt === undefined) throw new Error("No attempt has started");
    return attempt;
  }

  async close(): Promise<void> {
    // Nothing to release.
  }
}
