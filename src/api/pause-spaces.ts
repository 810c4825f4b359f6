/** Pauses in a store. It has several spaces, and each has all pauses. Those of the first space count, and the others are copies. */

import { isSamePause, type Pause } from "../core/state/pauses.ts";
import type { InputOf } from "./operations.ts";
import type { PausedTimer, PauseResult } from "./results.ts";

/** The most timers that a `PauseResult` names. */
export const namedMax = 20;

/** Makes a change of a pause in one space. */
export type PauseSpace = (name: "all.pause" | "all.resume", input: InputOf<"all.pause">) => Promise<PauseResult>;

/** Makes a change in the first space, then in the others. Resolves with its effect in all of them. */
export async function changeInSpaces(
  name: "all.pause" | "all.resume",
  input: InputOf<"all.pause">,
  first: PauseSpace,
  others: () => Promise<readonly PauseSpace[]>,
): Promise<PauseResult> {
  const result = await first(name, input);
  const { tenant, dryRun } = input;
  const same = { tenant, dryRun, ...(name === "all.pause" && termsOf(result.pause)) };
  const results = await Promise.all((await others()).map((space) => space(name, same)));
  return results.reduce(sumOf, result);
}

/** Gives a space that has the pauses `present` those of the first space. Read `present` first, so that a change in between is not undone. */
export async function copyPauses(space: PauseSpace, present: readonly Pause[], first: readonly Pause[]): Promise<void> {
  for (const { tenant } of present) {
    if (!first.some((pause) => pause.tenant === tenant)) await space("all.resume", { tenant: tenant ?? undefined });
  }
  for (const pause of first) {
    if (present.some((own) => isSamePause(own, pause))) continue;
    await space("all.pause", { tenant: pause.tenant ?? undefined, ...termsOf(pause) });
  }
}

function termsOf(pause: Pause | undefined): InputOf<"all.pause"> {
  return { until: pause?.untilMs, reason: pause?.reason ?? "" };
}

function sumOf(one: PauseResult, other: PauseResult): PauseResult {
  return {
    ...one,
    timerCount: one.timerCount + other.timerCount,
    pausedCount: one.pausedCount + other.pausedCount,
    runningCount: one.runningCount + other.runningCount,
    waitingCount: one.waitingCount + other.waitingCount,
    passedCount: one.passedCount + other.passedCount,
    runCount: one.runCount + other.runCount,
    missedCount: one.missedCount + other.missedCount,
    timers: mostMissed([...one.timers, ...other.timers]),
  };
}

/** Sorts the timers, and returns those that a `PauseResult` names. */
export function mostMissed(timers: PausedTimer[]): readonly PausedTimer[] {
  return timers.sort((one, other) => other.missedCount - one.missedCount).slice(0, namedMax);
}
