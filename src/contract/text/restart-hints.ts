/**
 * The engine refuses a retry that could only replay a failure or that no parent is waiting for, and an edit that doesn't
 * say what happens to the job's progress. Its hints name the options of the JavaScript API. These say the same in
 * another interface's terms.
 */

import type { NeededChoice, RestartOptions } from "../../core/model/runs/restart.ts";
import { isPlainObject } from "../../primitives/guards.ts";

/** Writes a restart option, or a whole request that has it, as one interface takes it. */
export type SpellRestart = (restart: RestartOptions) => string;

/** Parses an error's details. Returns undefined unless the refusal asks for a restart option. */
export function neededChoiceOf(details: unknown): NeededChoice | undefined {
  if (!isPlainObject(details)) return undefined;

  const { needs, from, parentId } = details;
  if (needs === "keepProgress") return { needs, parentId: String(parentId) };
  return needs === "restart" ? { needs, from: typeof from === "string" ? from : undefined } : undefined;
}

/** Returns the hint for a refused retry. */
export function retryHint(needed: NeededChoice, spell: SpellRestart): string {
  if (needed.needs === "keepProgress") {
    const anyway = `To run this job anyway, use ${spell({ keepProgress: true })}`;
    return `Check its parent, ${needed.parentId}, and retry that if it's dead. ${anyway}`;
  }

  const { from } = needed;
  const advice = "If the job has undone an earlier step, as a refund does, retry from that one instead";
  return `To run the step again, use ${spell({ from: from ?? "<step>" })}. ${advice}. To start over, use ${spell({ startOver: true })}`;
}

/** Rewrites the hint for a refused edit. It says which options apply, which depends on the job's state. */
export function editHint(hint: string, spell: SpellRestart): string {
  if (!hint.includes("startOver")) return hint.replace("keepProgress", spell({ keepProgress: true }));

  const [from, startOver, keep] = [{ from: "<step>" }, { startOver: true }, { keepProgress: true }].map(spell);
  return `Add ${from} to run that step and the later ones again, ${startOver} to run them all, or ${keep} to keep their results`;
}
