/**
 * Tells a virtual clock whether attempts are at work. Files, queries and commands take real time, so virtual time waits for them. But an
 * attempt may itself wait for virtual time, such as for its timeout, so each wait has a limit:
 *
 * - For an attempt with visible real work, the limit is `Clock.workMs`, or its timeout. Then a warning says that time moves on.
 * - Other attempts may do work that is not visible. They count until no attempt has begun or ended for `checksMax` checks.
 *
 * Each time an attempt reaches a limit, later attempts of its timer get half of it.
 */

import { isFunction, type TimerDefinition } from "../../core/model/definition.ts";
import { isOneShot } from "../../core/plan/recurrence.ts";
import type { Engine } from "../../engine/engine.ts";
import type { Order } from "../../engine/execution/attempt.ts";
import type { AttemptHandle } from "../../ports.ts";
import type { CallbackRunner } from "../../runners/callback.ts";
import { systemClock } from "../../system/system.ts";

/** After the first ones, these are about a millisecond apart. */
const checksMax = 500;

/** An attempt in this process or, without a handle, in an application. */
interface Attempt {
  readonly order: Order;
  readonly handle?: AttemptHandle | undefined;
}

/** What is left of both limits. */
interface Limits {
  checks: number;
  workMs: number;
}

/** The check for the attempts of `engine`. `callbacks` executes the functions of this process. */
export function workCheck(engine: Engine, callbacks: CallbackRunner): () => boolean {
  const real = systemClock();
  let checks = 0;
  let before: readonly Attempt[] = [];
  const passedOver = new WeakSet<Attempt>();
  /** Since when each attempt has had visible work without a pause; null once that has lasted too long. */
  const workingSince = new WeakMap<Attempt, number | null>();
  /** By the slot of the timer. One-shots with equal options share one, by their definition. */
  const limitsByTimer = new Map<number | TimerDefinition, Limits>();

  const limitsOf = ({ order: { definition, run } }: Attempt): Limits => {
    const timer = isOneShot(definition) ? definition : run.slot;
    const limits = limitsByTimer.get(timer) ?? { checks: checksMax, workMs: engine.clock.workMs ?? 0 };
    limitsByTimer.set(timer, limits);
    return limits;
  };

  const hasVisibleWork = (attempt: Attempt): boolean => {
    const { handle, order } = attempt;
    const { definition, run } = order;
    const nowMs = real.monotonicMs();
    const sinceMs = workingSince.get(attempt);
    if (sinceMs === null) return false;
    if (isFunction(definition.target) && !callbacks.hasRealWork(handle)) {
      workingSince.delete(attempt);
      return false;
    }
    workingSince.set(attempt, sinceMs ?? nowMs);
    const limits = limitsOf(attempt);
    const workedMs = nowMs - (sinceMs ?? nowMs);
    if (workedMs < Math.min(limits.workMs, definition.timeoutMs || limits.workMs)) return true;
    workingSince.set(attempt, null);
    if (workedMs >= limits.workMs) {
      limits.workMs /= 2;
      const fields = { timerId: engine.data.timers.idOf(run.slot), realMs: Math.round(workedMs) };
      engine.logger.warn(
        fields,
        "Virtual time moves on while an attempt still works; raise workTimeout of the clock to wait for it",
      );
    }
    passedOver.add(attempt);
    return false;
  };

  return () => {
    const executing: Attempt[] = [...engine.dispatcher.executing, ...engine.apps.executing];
    // All are asked, so that their limits pass at the same time.
    if (executing.filter(hasVisibleWork).length > 0) {
      checks = 0;
      return true;
    }
    const working = executing.filter((attempt) => !passedOver.has(attempt));
    checks = working.length === before.length && working.at(-1) === before.at(-1) ? checks + 1 : 0;
    before = working;
    for (const attempt of working) {
      const limits = limitsOf(attempt);
      if (checks <= limits.checks) continue;
      limits.checks = checks / 2;
      passedOver.add(attempt);
    }
    return working.length > 0;
  };
}
