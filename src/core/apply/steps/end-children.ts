/** The part of `apply` that ends a run's wait for its children, because they've finished or the run has moved on. */

import { traceFormat } from "../../model/format.ts";
import { CancelMode } from "../../model/record.ts";
import {
  type Children,
  childrenOf,
  findChildren,
  isCompleted,
  isUnfinished,
  withChildren,
} from "../../model/runs/children.ts";
import { decodeLedger, encodeLedger } from "../../model/runs/ledger.ts";
import { isFinishedStatus } from "../../model/runs/outcome.ts";
import type { Run } from "../../model/runs/run.ts";
import type { State } from "../../state/state.ts";
import type { EncodedValue } from "../../values/encoded-value.ts";

/** In earlier formats, a restart only stops the children that its job is waiting for. */
const forgottenChildrenSinceFormat = 8;

/**
 * Stops following a run's children, and stores their outcomes. Any that haven't finished are left for the leader to
 * cancel, because each of those takes a history row, and so needs its payload. The caller must already have called
 * `changes.touch` for the run.
 */
export function endChildren(state: State, atMs: number, run: Run): void {
  if (run.metadata?.children === undefined) return;

  const { children, ...metadata } = run.metadata;
  const { name, prefix, outcomes, unfinishedCount } = children;
  state.runs.update(run, { metadata });

  // A run that has succeeded no longer has a ledger.
  const digest = findChildren(metadata.ledger, name)?.digest;
  const endedIn = unfinishedCount === 0 ? run.id : 0;
  if (digest !== undefined) storeChildren(state, atMs, run, name, { prefix, endedIn, outcomes, digest });

  const mode = run.cancellation?.abort ? CancelMode.ABORT : CancelMode.LET_FINISH;
  for (const [index, outcome] of outcomes.entries()) {
    const itemIndex = isUnfinished(outcome) ? childIndexOf(state, prefix + index) : undefined;
    if (itemIndex === undefined) continue;

    state.changes.touch(itemIndex);
    state.items.children.abandoned.set(itemIndex, mode);
  }
}

/**
 * Call as a restart changes a ledger. A child of a call that it forgets may have been retried by hand, and would run beside
 * the child that replaces it.
 */
export function abandonForgottenChildren(state: State, before: EncodedValue | undefined, after: EncodedValue): void {
  if (state.format < forgottenChildrenSinceFormat) return;

  const { status, children } = state.items;
  const kept = new Set(callsOf(after).map(({ prefix }) => prefix));
  for (const { prefix, outcomes } of callsOf(before).filter(({ prefix }) => !kept.has(prefix))) {
    for (const [index, outcome] of outcomes.entries()) {
      const itemIndex = isCompleted(outcome) ? undefined : childIndexOf(state, prefix + index);
      if (itemIndex === undefined || isFinishedStatus(status.get(itemIndex))) continue;

      state.changes.touch(itemIndex);
      if (!children.abandoned.has(itemIndex)) children.abandoned.set(itemIndex, CancelMode.LET_FINISH);
    }
  }
}

function callsOf(ledger: EncodedValue | undefined): Children[] {
  return decodeLedger(ledger)
    .entries.map(childrenOf)
    .filter((call) => call !== undefined);
}

export function storeChildren(state: State, atMs: number, run: Run, name: string, children: Children): void {
  const { cursor, entries } = decodeLedger(run.metadata?.ledger);
  const ledger = encodeLedger({
    cursor,
    entries: withChildren(entries, name, children, atMs, state.format >= traceFormat),
  });
  state.runs.update(run, { metadata: { ...run.metadata, ledger } });
}

/** Returns the index of a call's child, unless it's no longer in memory or another job has its ID. */
export function childIndexOf({ items }: State, id: string): number | undefined {
  const itemIndex = items.indexOf(id);
  return itemIndex !== undefined && items.children.has(itemIndex) ? itemIndex : undefined;
}
