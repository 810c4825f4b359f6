/** Says what retrying a parent would do about the children that failed it, by the rules that the retry follows. */

import type { FailedCall } from "../../contract/results/job-views.ts";
import { childIndexOf } from "../../core/apply/steps/end-children.ts";
import { childrenOf, isCompleted } from "../../core/model/runs/children.ts";
import { decodeLedger, EntryKind, findEntry } from "../../core/model/runs/ledger.ts";
import { isFinishedStatus, Status } from "../../core/model/runs/outcome.ts";
import { canRepairChild } from "../../core/plan/restart-plans.ts";
import type { State } from "../../core/state/state.ts";
import type { EncodedValue } from "../../core/values/encoded-value.ts";
import { retriedStatuses } from "./retry-children.ts";

/** Returns a finished job's calls whose children hadn't all completed, oldest first. */
export function failedCallsOf(state: State, ledger: EncodedValue | undefined): FailedCall[] {
  const { entries } = decodeLedger(ledger);
  return entries.flatMap((entry) => {
    const { prefix, outcomes = [] } = childrenOf(entry) ?? {};
    if (outcomes.every(isCompleted)) return [];

    const { name } = entry;
    const counts = { retriedCount: 0, completedCount: 0, stuckCount: 0 };
    for (const [index, outcome] of outcomes.entries()) {
      const fate = isCompleted(outcome) ? undefined : fateOf(state, `${prefix}${index}`, outcome);
      if (fate !== undefined) counts[fate] += 1;
    }
    return [{ name, isSettled: findEntry(entries, EntryKind.SEEN, name) !== undefined, ...counts }];
  });
}

/** Undefined for a child that's already running again, which the parent would wait for. */
function fateOf(state: State, id: string, outcome: number) {
  const itemIndex = childIndexOf(state, id);
  const status = itemIndex === undefined ? state.tombstones.get(id)?.status : state.items.status.get(itemIndex);
  if (status === undefined) return "stuckCount";
  if (!isFinishedStatus(status)) return undefined;
  if (status === Status.COMPLETED) return "completedCount";
  return retriedStatuses.includes(status) && canRepairChild(() => state, id, outcome) ? "retriedCount" : "stuckCount";
}
