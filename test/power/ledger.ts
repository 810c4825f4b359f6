/** What the app was told and what it saw, in order, in a file that the power cuts can't reach. */

import { readFileSync } from "node:fs";

/** `enqueued`, `cancelled`, `completed`, and `erased` are acknowledgments. `found` and `missing` are what a restart saw. */
export type Fact = { readonly id: string } & (
  | { readonly kind: "enqueued" | "cancelling" | "cancelled" | "completed" | "missing" | "corrupt" }
  | { readonly kind: "removing" | "erased" | "still stored" }
  | { readonly kind: "started"; readonly token: number }
  | { readonly kind: "found"; readonly state: string }
);

/** A fact starts with a newline, so that one that a kill cuts short can't spoil the next. */
export function formatFact(fact: Fact): string {
  return `\n${JSON.stringify(fact)}`;
}

export function readLedger(path: string): Fact[] {
  const lines = readFileSync(path, "utf8").split("\n");
  return lines.filter((line) => line.endsWith("}")).map((line) => JSON.parse(line) as Fact);
}

export interface Violation {
  readonly id: string;
  readonly rule: "lost" | "corrupt" | "outcome changed" | "ran after finishing" | "token reused" | "not erased";
}

/** Returns the broken promises. With `isPruning`, a job that may have finished is allowed to disappear. */
export function checkLedger(facts: readonly Fact[], isPruning: boolean): Violation[] {
  const violations: Violation[] = [];
  const outcomes = new Map<string, string>();
  const tokens = new Map<string, number>();
  const mayHaveFinished = new Set<string>();
  const mayBeRemoved = new Set<string>();

  for (const fact of facts) {
    const { id } = fact;
    const outcome = outcomes.get(id);

    if (fact.kind === "cancelled" || fact.kind === "completed" || fact.kind === "erased") outcomes.set(id, fact.kind);
    if (fact.kind === "cancelling" || fact.kind === "started") mayHaveFinished.add(id);
    if (fact.kind === "removing") mayBeRemoved.add(id);

    if (fact.kind === "corrupt") violations.push({ id, rule: "corrupt" });
    if (fact.kind === "still stored") violations.push({ id, rule: "not erased" });
    if (fact.kind === "missing" && !mayBeRemoved.has(id) && !(isPruning && mayHaveFinished.has(id)))
      violations.push({ id, rule: "lost" });
    if (fact.kind === "found" && outcome !== undefined && fact.state !== outcome)
      violations.push({ id, rule: "outcome changed" });

    if (fact.kind === "started") {
      if (outcome !== undefined) violations.push({ id, rule: "ran after finishing" });
      if (fact.token <= (tokens.get(id) ?? -1)) violations.push({ id, rule: "token reused" });
      tokens.set(id, fact.token);
    }
  }
  return violations;
}
