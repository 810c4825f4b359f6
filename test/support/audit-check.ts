/** Runs the log verification behind `kron doctor`. */

import * as assert from "uvu/assert";
import { apply } from "../../src/core/apply/apply.ts";
import { LogAudit } from "../../src/core/checks/verify.ts";
import type { Entry } from "../../src/core/model/record.ts";
import { State } from "../../src/core/state/state.ts";
import { Recurrences } from "../../src/engine/scheduling/recurrences.ts";
import { systemZones } from "../../src/system/zone-source.ts";

const recurrences = new Recurrences(systemZones());

/** The verifier's totals, under the same names that `checkAccount` uses. */
export type AuditCounts = Readonly<
  Record<"succeeded" | "dead" | "cancelled" | "lost" | "released" | "missed" | "skipped", number>
>;

/** Verifies a log from its midpoint and then from the start, and asserts that there are no problems. Notes are allowed. */
export function assertAuditFindsNothing(entries: readonly Entry[]): AuditCounts {
  audited(entries, entries.length >> 1);
  const { runs, timers } = audited(entries, 0);
  const { succeeded, dead, cancelled, lost, released } = runs.tally;
  const { missed, skipped } = timers.tally;
  return { succeeded, dead, cancelled, lost, released, missed, skipped };
}

function audited(entries: readonly Entry[], begin: number): LogAudit {
  const state = new State();
  for (const [i, entry] of entries.slice(0, begin).entries()) apply(state, i + 1, 0, entry);
  const audit = new LogAudit(state, (...timer) => recurrences.make(...timer));
  for (const [i, entry] of entries.slice(begin).entries()) audit.take(begin + i + 1, 0, entry);
  audit.finish();
  assert.equal(audit.findings.problems, [], `verified from entry ${begin + 1}`);
  return audit;
}
