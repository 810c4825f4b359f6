/** Runs the log verification behind `kron doctor`. */

import * as assert from "uvu/assert";
import { apply } from "../../src/core/apply/apply.ts";
import { LogVerifier } from "../../src/core/checks/verify.ts";
import type { Entry } from "../../src/core/model/record.ts";
import { State } from "../../src/core/state/state.ts";
import { Recurrences } from "../../src/engine/scheduling/recurrences.ts";
import { systemZones } from "../../src/system/zone-source.ts";

const recurrences = new Recurrences(systemZones());

/** The verifier's totals, under the same names that `verifyAgainstReference` uses. */
export type VerifiedCounts = Readonly<
  Record<"succeeded" | "dead" | "cancelled" | "lost" | "released" | "missed" | "skipped", number>
>;

/**
 * Verifies a log from its midpoint and then from the start, and asserts that there are no problems. Notes are allowed.
 */
export function assertLogVerifies(entries: readonly Entry[]): VerifiedCounts {
  verifyFrom(entries, entries.length >> 1);
  const { runs, items } = verifyFrom(entries, 0);
  const { succeeded, dead, cancelled, lost, released } = runs.tally;
  const { missed, skipped } = items.tally;
  return { succeeded, dead, cancelled, lost, released, missed, skipped };
}

function verifyFrom(entries: readonly Entry[], startIndex: number): LogVerifier {
  const state = new State();
  for (const [i, entry] of entries.slice(0, startIndex).entries()) apply(state, i + 1, 0, entry);
  const verifier = new LogVerifier(state, (...timer) => recurrences.create(...timer));
  for (const [i, entry] of entries.slice(startIndex).entries()) verifier.verify(startIndex + i + 1, 0, entry);
  verifier.finish();
  assert.equal(verifier.findings.problems, [], `verified from entry ${startIndex + 1}`);
  return verifier;
}
