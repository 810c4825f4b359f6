/**
 * Pauses and resumes all items, or one tenant's, and reports the effect.
 *
 * During a pause, due times pass without an outcome, just as they do during downtime. When it ends, each timer's
 * misfire policy applies.
 */

import type { pauseOperations } from "../../contract/operations/pause-operations.ts";
import type { InputOf } from "../../contract/operations.ts";
import type { PausedTimer, PauseResult } from "../../contract/results/results.ts";
import { encodeTenant, parseName, splitScopedId, type Tenant } from "../../core/model/ids.ts";
import { Kind } from "../../core/model/record.ts";
import { isFinishedStatus, Status } from "../../core/model/runs/outcome.ts";
import { optionError } from "../../core/options/option-parser.ts";
import { firstToRunMs, occurrencesUntil } from "../../core/plan/misfire.ts";
import { countOccurrences, jitterOf, type Recurrence } from "../../core/plan/recurrence.ts";
import { isSamePause, outlasts, type Pause, pauseOf } from "../../core/state/queues/pauses.ts";
import { maxDurationMs, parseDuration } from "../../core/time/duration.ts";
import { formatInstant, maxInstantMs, parseInstant } from "../../core/time/instant.ts";
import type { Call } from "../../engine/commands/sessions.ts";
import type { Engine } from "../../engine/engine.ts";
import { describe, unsafeCharacterAt } from "../../primitives/describe.ts";
import { isKronError, KronError } from "../../primitives/errors.ts";
import type { Handlers } from "../shared/handler-table.ts";
import type { QueryContext } from "../shared/query-context.ts";
import { scanItems } from "../shared/scan-items.ts";

export const pauseHandlers: Handlers<typeof pauseOperations> = {
  "all.pause": pauseAll,
  "all.resume": resumeAll,
  "pause.list": listPauses,
};

/** A `PauseResult` lists at most this many timers: those that miss the most due times. */
const maxListedTimers = 20;

/** How far ahead to forecast the effect of an indefinite pause. */
const indefinitePauseForecastMs = 3_600_000;
const maxPauses = 1_000;

/** Starts a pause, or extends it. Throws on invalid input, or `KRON_LIMIT_REACHED` if too many tenants are paused. */
async function pauseAll({ engine, call }: QueryContext, input: InputOf<"all.pause">): Promise<PauseResult> {
  const tenant = parseTenant(input.tenant);
  const { changed, pause, endMs } = await inCallOrder(engine, tenant, () => startPause(engine, tenant, input, call));
  return { changed, pause, ...(await computeEffect(engine, endMs, (itemTenant) => isCoveredBy(itemTenant, tenant))) };
}

interface StartedPause {
  readonly changed: boolean;
  readonly pause: Pause;
  readonly endMs: number;
}

async function startPause(
  engine: Engine,
  tenant: Tenant,
  input: InputOf<"all.pause">,
  call: Call | undefined,
): Promise<StartedPause> {
  if (call?.progress !== undefined) return call.progress.value as StartedPause;

  const { pauses } = engine.state;
  const nowMs = engine.clock.nowMs();
  const before = pauses.get(tenant);
  const { untilMs, reason } = planPause(before, input, nowMs);
  let pause = pauseOf(encodeTenant(tenant), before?.sinceMs ?? nowMs, untilMs, reason);
  const endMs = untilMs || nowMs + indefinitePauseForecastMs;
  const changed = !isSamePause(before, pause);

  if (before === undefined && tenant !== null && pauses.all.length >= maxPauses) {
    throw new KronError("KRON_LIMIT_REACHED", `Too many paused tenants (limit: ${maxPauses})`, {
      hint: "Resume some of them, or pause everything",
    });
  }

  if (changed && input.dryRun !== true) {
    engine.requireWritable();
    const receipt = call?.progressReceipt(() => ({ changed, pause, endMs }));
    await engine.logWriter.submit([Kind.ALL_PAUSED, encodeTenant(tenant), untilMs, reason], undefined, receipt);
    pause = pauses.get(tenant) ?? pause;
  }
  return { changed, pause, endMs };
}

/** Ends a pause. The reported effect excludes timers that another pause still covers. */
async function resumeAll({ engine, call }: QueryContext, input: InputOf<"all.resume">): Promise<PauseResult> {
  const tenant = parseTenant(input.tenant);
  return inCallOrder(engine, tenant, () => endPause(engine, tenant, input, call));
}

async function endPause(
  engine: Engine,
  tenant: Tenant,
  input: InputOf<"all.resume">,
  call: Call | undefined,
): Promise<PauseResult> {
  const { pauses } = engine.state;
  let changed = pauses.get(tenant) !== undefined;
  const otherPause = (itemTenant: Tenant): Pause | undefined => pauses.get(tenant === null ? itemTenant : null);
  const isResumed = (itemTenant: Tenant): boolean =>
    changed && isCoveredBy(itemTenant, tenant) && (itemTenant === null || otherPause(itemTenant) === undefined);

  const effect = await computeEffect(engine, engine.clock.nowMs(), isResumed);
  const pause = tenant === null ? undefined : otherPause(tenant);
  const result = { changed, ...(pause !== undefined && { pause }), ...effect };

  if (changed && input.dryRun !== true) {
    engine.requireWritable();
    const outcome = await engine.logWriter.submit(
      [Kind.ALL_RESUMED, encodeTenant(tenant), 0],
      undefined,
      call?.receipt(result),
    );
    changed = outcome.kind !== "rejected";
  }
  return { ...result, changed };
}

/** Lists the active pauses, or only those that cover `tenant`. */
function listPauses({ engine }: QueryContext, { tenant }: InputOf<"pause.list">): readonly Pause[] {
  const pauses = engine.state.pauses.all.filter((pause) => tenant === undefined || isCoveredBy(tenant, pause.tenant));
  return pauses.map((pause) => ({ ...pause }));
}

function inCallOrder<Result>(engine: Engine, tenant: Tenant, change: () => Promise<Result>): Promise<Result> {
  return engine.admission.run({ keys: [`\npause ${encodeTenant(tenant)}`] }, change);
}

function isCoveredBy(tenant: Tenant, paused: Tenant): boolean {
  return paused === null || tenant === paused;
}

function parseTenant(tenant: string | undefined): Tenant {
  return tenant === undefined ? null : parseName(tenant);
}

/**
 * Returns the end time (0 for none) and reason that result from asking for a pause. If the current pause lasts longer,
 * it stays as it is, so that a handler that backs off can't end an operator's pause. Throws `KRON_OPTION_INVALID` or
 * `KRON_DURATION_INVALID`.
 */
export function planPause(
  current: Pick<Pause, "untilMs" | "reason"> | undefined,
  input: Pick<InputOf<"all.pause">, "for" | "until" | "reason">,
  nowMs: number,
): { readonly untilMs: number; readonly reason: string } {
  const untilMs = parseUntilMs(input, nowMs);
  const reason = parseNote(input.reason ?? current?.reason ?? "", "reason");

  if (current === undefined || !outlasts(current, { untilMs })) return { untilMs, reason };
  return { untilMs: current.untilMs ?? 0, reason: current.reason ?? "" };
}

/** Returns when a pause ends, or 0 if it's indefinite. */
function parseUntilMs({ for: length, until }: Pick<InputOf<"all.pause">, "for" | "until">, nowMs: number): number {
  if (length !== undefined && until !== undefined) {
    throw optionError("until", "Pass either `for` or `until`, not both");
  }
  if (length !== undefined)
    return Math.min(maxInstantMs, nowMs + parseDuration(length, "for", { minMs: 1, timeOption: "until" }));

  const untilMs = until === undefined ? 0 : parseInstant(until as string, "until");
  // Forecasting the effect takes longer the longer the pause is, so `until` has the same limit as `for`.
  if (untilMs > nowMs + maxDurationMs) {
    const message = `Expected until to be within 100 years, got ${formatInstant(untilMs)}`;
    throw optionError("until", message, "To pause indefinitely, leave it out");
  }

  if (until === undefined || untilMs > nowMs) return untilMs;
  const hint = "To end a pause now, resume instead";
  throw optionError("until", `Expected until to be in the future, got ${formatInstant(untilMs)}`, hint);
}

/** Validates text that's displayed with a pause. Throws `KRON_OPTION_INVALID`. */
export function parseNote(text: string, label: string): string {
  if (unsafeCharacterAt(text) < 0) return text.toWellFormed();
  throw optionError(label, `Expected ${label} to be one line without control characters, got ${describe(text)}`);
}

type Effect = Omit<PauseResult, "changed" | "pause">;

/** Computes what happens to the selected tenants' timers if their pause ends at `asOfMs`. */
async function computeEffect(engine: Engine, asOfMs: number, isWanted: (tenant: Tenant) => boolean): Promise<Effect> {
  const { items, runs } = engine.state;
  const totals = { timerCount: 0, pausedCount: 0, runningCount: 0, waitingCount: 0, runCount: 0, missedCount: 0 };
  let mostAffected: readonly PausedTimer[] = [];

  await scanItems(engine.state, (itemIndex) => {
    if (!isWanted(items.tenantOf(itemIndex))) return;
    for (const { state, retryAtMs } of runs.ofItem(itemIndex)) {
      if (state === "running") totals.runningCount += 1;
      else if (retryAtMs <= asOfMs) totals.waitingCount += 1;
    }

    const status = items.status.get(itemIndex);
    if (status === Status.PAUSED) totals.pausedCount += 1;
    if (status === Status.PAUSED || isFinishedStatus(status)) return;
    totals.timerCount += 1;

    const misfires = forecastMisfires(engine, itemIndex, asOfMs);
    if (misfires === undefined) return;
    totals.runCount += misfires.runCount;
    totals.missedCount += misfires.missedCount;

    if (mostAffected.length < maxListedTimers || misfires.missedCount > (mostAffected.at(-1)?.missedCount ?? 0)) {
      mostAffected = [...mostAffected, misfires]
        .sort((a, b) => b.missedCount - a.missedCount)
        .slice(0, maxListedTimers);
    }
  });

  return { asOfMs, ...totals, dueCount: totals.runCount + totals.missedCount, timers: mostAffected };
}

/** Applies the misfire policy to a timer's due times up to `asOfMs`. Returns undefined if there are none. */
function forecastMisfires({ state, recurrences }: Engine, itemIndex: number, asOfMs: number): PausedTimer | undefined {
  const firstMs = state.items.nextAtMs.get(itemIndex);
  if (firstMs === 0 || state.dependencies.isBlocked(itemIndex)) return undefined;
  const untilMs = asOfMs - jitterOf(state, itemIndex, firstMs);
  if (firstMs > untilMs) return undefined;

  let recurrence: Recurrence;
  try {
    recurrence = recurrences.of(state, itemIndex);
  } catch (error) {
    // A time zone that this machine doesn't know must not block the pause.
    if (isKronError(error, "KRON_ZONE_INVALID")) return undefined;
    throw error;
  }

  const { lastAtMs, count } = occurrencesUntil(recurrence, firstMs, untilMs);
  const runAtMs = firstToRunMs(recurrence, firstMs, untilMs, lastAtMs);
  const eligibleCount = runAtMs === undefined ? 0 : countOccurrences(recurrence, runAtMs, lastAtMs);
  const runCount = Math.min(eligibleCount, state.runsLeftOf(itemIndex));
  const { name, tenant } = splitScopedId(state.items.idOf(itemIndex) ?? "");
  return { timerId: name, tenant, runCount, missedCount: count - eligibleCount };
}
