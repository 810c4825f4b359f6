/** The attempts that are running in a worker, from their claim to their report. */

import type { Attempt, ResultReport, StoppableSpec } from "../../attempts/attempt.ts";
import { SelfWakingTimeouts } from "../../attempts/self-waking-timeouts.ts";
import { parseTraceparent } from "../../attempts/tracing.ts";
import type { Claim } from "../../contract/work-api.ts";
import { lookupId } from "../../core/model/ids.ts";
import type { StoredResult } from "../../core/model/payload.ts";
import { type AbortReason, isCancellation, isDeliberateStop } from "../../core/model/runs/abort-reasons.ts";
import { errorFields, type LoggedError } from "../../core/model/runs/logged-error.ts";
import { parseRunId } from "../../core/model/runs/run.ts";
import { type EncodedValue, encodeTrusted } from "../../core/values/encoded-value.ts";
import type { AttemptHandle, AttemptResult, Clock, Logger } from "../../ports.ts";
import { ChurnMap } from "../../primitives/churn-map.ts";
import type { QueuedReport } from "./report-sender.ts";
import { UnsentOutput } from "./unsent-output.ts";

/** An attempt that this worker has claimed. */
export interface ClaimedSpec extends StoppableSpec {
  readonly claim: Claim;
}

/** Executes a claim's task. `done` is called exactly once, possibly synchronously. */
export type Execute = (spec: ClaimedSpec, done: (attemptResult: AttemptResult) => void) => AttemptHandle;

interface ActiveRunsDeps {
  readonly execute: Execute;
  readonly clock: Clock;
  readonly logger: Logger;
  readonly onFinished: (claim: Claim, report: QueuedReport) => void;
  /** Called when a handler has outlived its timeout and grace period, which frees its slot. */
  readonly onOverdue: () => void;
}

/** The size of a report, excluding its result or error. */
const reportOverheadBytes = 100;

/** Attempts are identified by fencing token, because a run can have two here if the first one doesn't stop. */
export class ActiveRuns {
  readonly output = new UnsentOutput();
  readonly #deps: ActiveRunsDeps;
  readonly #attempts = new ChurnMap<number, Attempt<ClaimedSpec>>();
  readonly #timeouts: SelfWakingTimeouts<ClaimedSpec>;
  #isClosed = false;

  constructor(deps: ActiveRunsDeps) {
    this.#deps = deps;
    this.#timeouts = new SelfWakingTimeouts<ClaimedSpec>({
      clock: deps.clock,
      logger: deps.logger,
      keepAlive: true,
      onResult: (attempt, result) => this.#onResult(attempt, result),
      onOverdue: deps.onOverdue,
    });
  }

  get size(): number {
    return this.#attempts.size;
  }

  /** The number of attempts that take up a slot. */
  get busyCount(): number {
    return this.#attempts.size - this.#timeouts.overdueCount;
  }

  get(fencingToken: number): Attempt<ClaimedSpec> | undefined {
    return this.#attempts.get(fencingToken);
  }

  values(): IteratorObject<Attempt<ClaimedSpec>> {
    return Iterator.from(this.#attempts.values());
  }

  start(claim: Claim): void {
    const attempt = this.#timeouts.create(toSpec(claim, this.#deps.clock.nowMs()));
    this.#attempts.set(claim.fencingToken, attempt);
    this.#timeouts.execute(attempt, { start: this.#deps.execute });
  }

  /** Does nothing if the attempt has finished. */
  abort(fencingToken: number, reason: AbortReason): void {
    const attempt = this.#attempts.get(fencingToken);
    if (attempt !== undefined && !this.#isClosed) this.#timeouts.abort(attempt, reason);
  }

  abortAll(reason: AbortReason): void {
    for (const fencingToken of [...this.#attempts.keys()]) this.abort(fencingToken, reason);
  }

  /** Stops timing the attempts, and ignores their results. */
  close(): void {
    this.#isClosed = true;
    this.#timeouts.close();
  }

  #onResult({ spec: { claim }, abortReason }: Attempt<ClaimedSpec>, result: ResultReport): void {
    if (this.#isClosed || !this.#attempts.delete(claim.fencingToken)) return;

    const { report, bytes, ...rest } =
      result.kind === "succeeded"
        ? this.#successReport(claim, result)
        : failureReport(claim, abortReason, result.error);
    const output = this.output.take(claim.fencingToken);
    this.#deps.onFinished(claim, {
      ...rest,
      report: Object.assign(report, output?.fields, { durationUs: result.durationUs }),
      bytes: bytes + (output?.bytes ?? 0),
    });
  }

  #successReport({ runId, fencingToken, task }: Claim, { result, note }: StoredResult): QueuedReport {
    const report = { runId, fencingToken, outcome: "succeeded" } as const;
    if (result !== undefined) return { report, result, bytes: reportOverheadBytes + result.length };
    if (note === undefined) return { report, bytes: reportOverheadBytes };

    this.#deps.logger.warn({ runId, task }, `Handler result was not sent: ${note}`);
    return { report: { ...report, resultOmittedReason: note }, bytes: reportOverheadBytes + note.length };
  }
}

function toSpec(claim: Claim, startedAtMs: number): ClaimedSpec {
  const timerId = lookupId(claim.tenantId ?? null, claim.timerId) ?? claim.timerId;
  return {
    ...claim,
    claim,
    timerId,
    itemIndex: -1,
    jobId: lookupId(claim.tenantId ?? null, claim.jobId) ?? claim.jobId,
    target: { kind: "task", task: claim.task },
    runNumber: parseRunId(claim.runId) ?? 0,
    startedAtMs,
    payload: toEncoded(claim.encodedPayload, claim.payload),
    ledger: toEncoded(claim.ledger, claim.cursor),
    traceparent: parseTraceparent(claim.traceparent),
  };
}

/** A claim has each value either as its bytes in `base64`, or as `plain` data. */
function toEncoded(base64: string | undefined, plain: unknown): EncodedValue | undefined {
  if (base64 !== undefined) return Buffer.from(base64, "base64") as Uint8Array as EncodedValue;
  return plain === undefined ? undefined : encodeTrusted(plain);
}

/** Sets `noRetry` on a cancelled attempt, in case the server no longer has a record of the cancellation. */
function failureReport(
  { runId, fencingToken }: Claim,
  abortReason: AbortReason | undefined,
  logged: LoggedError,
): QueuedReport {
  const { name, message, stack, code, details } = errorFields(logged);
  const error = {
    name,
    message,
    ...(stack !== null && { stack }),
    ...(code !== null && { code }),
    ...(details !== undefined && { details }),
  };

  const retryOverride = isCancellation(abortReason) && { noRetry: true };
  const bytes = reportOverheadBytes + message.length + (stack?.length ?? 0);
  const outcome = isDeliberateStop(abortReason) || abortReason === "lost" ? "interrupted" : "failed";
  return { report: { runId, fencingToken, outcome, error, ...retryOverride }, bytes };
}
