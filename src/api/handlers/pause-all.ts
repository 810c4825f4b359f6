/**
 * Pauses and resumes all timers, or one tenant's, and reports the effect.
 *
 * During a pause, due times pass without an outcome, just as they do during downtime. When it ends, each timer's misfire policy applies.
 */

import { parseTimerId, splitScopedId, type Tenant } from "../../core/model/ids.ts";
import { isDone, Status } from "../../core/model/outcome.ts";
import { Kind } from "../../core/model/record.ts";
import { optionError } from "../../core/options/option-parser.ts";
import { firstToRunMs, passedUntil } from "../../core/plan/misfire.ts";
import { countOccurrences, jitterOf, type Recurrence } from "../../core/plan/recurrence.ts";
import { isSamePause, type Pause, pauseOf } from "../../core/state/pauses.ts";
import { durationMsMax, parseDuration } from "../../core/time/duration.ts";
import { formatInstant, instantMsMax, parseInstant } from "../../core/time/instant.ts";
import type { Engine } from "../../engine/engine.ts";
import { describe, unsafeCharacterAt } from "../../primitives/describe.ts";
import { isKronError, KronError } from "../../primitives/errors.ts";
import { systemClock } from "../../system/system.ts";
import type { InputOf } from "../contract/operations.ts";
import type { PausedTimer, PauseResult } from "../contract/results.ts";
import { type Asked, walkTimers } from "./reads.ts";

/** A `PauseResult` lists at most this many timers: those that miss the most due times. */
const maxNamedTimers = 20;

/** How far ahead to forecast the effect of an indefinite pause. */
const openEndMs = 3_600_000;
const pausesMax = 1_000;

/**
 * Starts a pause, or updates its end time and reason. Throws `KRON_OPTION_INVALID`, or `KRON_QUEUE_FULL` if too many tenants are paused.
 */
export async function pauseAll({ engine }: Asked, input: InputOf<"all.pause">): Promise<PauseResult> {
  const { pauses } = engine.data;
  const tenant = readTenant(input.tenant);
  const nowMs = engine.clock.nowMs();
  const before = pauses.get(tenant);
  const untilMs = readEnd(input, nowMs);
  const reason = readReason(input.reason ?? before?.reason ?? "");
  let pause = pauseOf(tenant ?? "", before?.sinceMs ?? nowMs, untilMs, reason);
  const changed = !isSamePause(before, pause);
  if (before === undefined && tenant !== null && pauses.all.length >= pausesMax) {
    throw new KronError("KRON_QUEUE_FULL", `Too many paused tenants (limit: ${pausesMax})`, {
      hint: "Resume some of them, or pause everything",
    });
  }
  if (changed && input.dryRun !== true) {
    engine.requireOpen();
    await engine.ledger.ask([Kind.ALL_PAUSED, tenant ?? "", untilMs, reason]);
    pause = pauses.get(tenant) ?? pause;
  }
  return { changed, pause, ...(await effectOf(engine, untilMs || nowMs + openEndMs, (of) => isIn(of, tenant))) };
}

/** Ends a pause. The reported effect excludes timers that another pause still covers. */
export async function resumeAll({ engine }: Asked, input: InputOf<"all.resume">): Promise<PauseResult> {
  const { pauses } = engine.data;
  const tenant = readTenant(input.tenant);
  let changed = pauses.get(tenant) !== undefined;
  const other = (of: Tenant): Pause | undefined => pauses.get(tenant === null ? of : null);
  const isFreed = (of: Tenant): boolean => changed && isIn(of, tenant) && (of === null || other(of) === undefined);
  const effect = await effectOf(engine, engine.clock.nowMs(), isFreed);
  if (changed && input.dryRun !== true) {
    engine.requireOpen();
    changed = (await engine.ledger.ask([Kind.ALL_RESUMED, tenant ?? "", 0])).kind !== "refused";
  }
  const pause = tenant === null ? undefined : other(tenant);
  return { changed, ...(pause !== undefined && { pause }), ...effect };
}

/** Lists the active pauses, or only those that cover `tenant`. */
export function listPauses({ engine }: Asked, { tenant }: InputOf<"pause.list">): readonly Pause[] {
  const found = engine.data.pauses.all.filter((pause) => tenant === undefined || isIn(tenant, pause.tenant));
  return found.map((pause) => ({ ...pause }));
}

function isIn(tenant: Tenant, paused: Tenant): boolean {
  return paused === null || tenant === paused;
}

function readTenant(tenant: string | undefined): Tenant {
  return tenant === undefined ? null : parseTimerId(tenant);
}

/** Returns 0 for an indefinite pause. */
function readEnd({ for: length, until }: InputOf<"all.pause">, nowMs: number): number {
  if (length !== undefined && until !== undefined) {
    throw optionError("until", "Pass either `for` or `until`, not both");
  }
  if (length !== undefined) return Math.min(instantMsMax, nowMs + parseDuration(length, "for", { minMs: 1 }));
  const untilMs = until === undefined ? 0 : parseInstant(until as string, "until");
  // Counting the effect costs time for every year of the pause, so `until` has the same limit as `for`.
  if (untilMs > nowMs + durationMsMax) {
    const message = `Expected until to be within 100 years, got ${formatInstant(untilMs)}`;
    throw optionError("until", message, "To pause indefinitely, leave it out");
  }
  if (until === undefined || untilMs > nowMs) return untilMs;
  const hint = "To end a pause now, resume instead";
  throw optionError("until", `Expected until to be in the future, got ${formatInstant(untilMs)}`, hint);
}

function readReason(reason: string): string {
  if (unsafeCharacterAt(reason) < 0) return reason.toWellFormed();
  throw optionError("reason", `Expected reason to be one line without control characters, got ${describe(reason)}`);
}

type Effect = Omit<PauseResult, "changed" | "pause">;

/** Computes what happens to the selected tenants' timers if their pause ends at `asOfMs`. */
async function effectOf(engine: Engine, asOfMs: number, isWanted: (tenant: Tenant) => boolean): Promise<Effect> {
  const { timers, runs } = engine.data;
  const sums = { timerCount: 0, pausedCount: 0, runningCount: 0, waitingCount: 0, runCount: 0, missedCount: 0 };
  let named: readonly PausedTimer[] = [];
  await walkTimers({ engine, realClock: systemClock() }, (slot) => {
    if (!isWanted(timers.tenantOf(slot))) return;
    for (const { state, retryAtMs } of runs.ofSlot(slot)) {
      if (state === "running") sums.runningCount += 1;
      else if (retryAtMs <= asOfMs) sums.waitingCount += 1;
    }
    const status = timers.status.get(slot);
    if (status === Status.PAUSED) sums.pausedCount += 1;
    if (status === Status.PAUSED || isDone(status)) return;
    sums.timerCount += 1;
    const passed = passedOf(engine, slot, asOfMs);
    if (passed === undefined) return;
    sums.runCount += passed.runCount;
    sums.missedCount += passed.missedCount;
    if (named.length < maxNamedTimers || passed.missedCount > (named.at(-1)?.missedCount ?? 0)) {
      named = [...named, passed].sort((one, other) => other.missedCount - one.missedCount).slice(0, maxNamedTimers);
    }
  });
  return { asOfMs, ...sums, passedCount: sums.runCount + sums.missedCount, timers: named };
}

/** Applies the misfire policy to a timer's due times up to `asOfMs`. Returns undefined if there are none. */
function passedOf({ data, recurrences }: Engine, slot: number, asOfMs: number): PausedTimer | undefined {
  const firstMs = data.timers.nextAtMs.get(slot);
  if (firstMs === 0) return undefined;
  const untilMs = asOfMs - jitterOf(data, slot, firstMs);
  if (firstMs > untilMs) return undefined;
  let recurrence: Recurrence;
  try {
    recurrence = recurrences.of(data, slot);
  } catch (error) {
    // A time zone that this machine doesn't know must not block the pause.
    if (isKronError(error, "KRON_ZONE_INVALID")) return undefined;
    throw error;
  }
  const { lastAtMs, count } = passedUntil(recurrence, firstMs, untilMs);
  const runAtMs = firstToRunMs(recurrence, firstMs, untilMs, lastAtMs);
  const runCount = runAtMs === undefined ? 0 : countOccurrences(recurrence, runAtMs, lastAtMs);
  const { name, tenant } = splitScopedId(data.timers.idOf(slot) ?? "");
  return { timerId: name, tenant, runCount, missedCount: count - runCount };
}
