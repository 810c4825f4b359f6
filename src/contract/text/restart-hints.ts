/**
 * The engine refuses a retry that could only replay a failure, and an edit that doesn't say what happens to the job's
 * progress. Its hints name the options of the JavaScript API. These say the same in another interface's terms.
 */

import type { RestartOptions } from "../../core/model/runs/restart.ts";
import { isPlainObject } from "../../primitives/guards.ts";

/** Writes a restart option, or a whole request that has it, as one interface takes it. */
export type SpellRestart = (restart: RestartOptions) => string;

/** Returns the step to suggest, if there is one. Returns undefined unless the refusal asks for a restart option. */
export function neededRestartOf(details: unknown): { readonly from: string | undefined } | undefined {
  if (!isPlainObject(details) || details.needs !== "restart") return undefined;
  return { from: typeof details.from === "string" ? details.from : undefined };
}

/** Returns the hint for a refused retry. */
export function retryHint(from: string | undefined, spell: SpellRestart): string {
  const advice = "If the job has undone an earlier step, as a refund does, retry from that one instead";
  return `To run the step again, use ${spell({ from: from ?? "<step>" })}. ${advice}. To start over, use ${spell({ startOver: true })}`;
}

/** Rewrites the hint for a refused edit. It says which options apply, which depends on the job's state. */
export function editHint(hint: string, spell: SpellRestart): string {
  if (!hint.includes("startOver")) return hint.replace("keepProgress", spell({ keepProgress: true }));

  const [from, startOver, keep] = [{ from: "<step>" }, { startOver: true }, { keepProgress: true }].map(spell);
  return `Add ${from} to run that step and the later ones again, ${startOver} to run them all, or ${keep} to keep their results`;
}
