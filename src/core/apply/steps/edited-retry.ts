/** An edit and the retry that follows it are two records, which are applied together or not at all. */

import { fieldsOf, Kind, type LogRecord, type RunReopened, type TimerUpdated } from "../../model/record.ts";
import { decodeRestart } from "../../model/runs/restart.ts";
import type { State } from "../../state/state.ts";
import { type Rejection, rejected } from "../applied.ts";
import { checkRetryCycle } from "../items/apply-dependencies.ts";
import { isUnwantedChild, unwantedChild } from "./apply-children.ts";
import { checkRestart } from "./apply-restart.ts";

export const editedRetrySinceFormat = 8;

const notFinished = rejected("KRON_CONFLICT", "the job is no longer finished");

export function isEditedRetry(records: readonly LogRecord[]): records is readonly [TimerUpdated, RunReopened] {
  return records.length === 2 && records[0]?.[0] === Kind.TIMER_UPDATED && records[1]?.[0] === Kind.RUN_REOPENED;
}

/**
 * Rejects the pair if a record that came in between has made either one fail. Retrying a dependency can revive the job, and a
 * parent can stop waiting for it.
 */
export function checkEditedRetry(state: State, records: readonly LogRecord[]): Rejection | undefined {
  if (state.format < editedRetrySinceFormat || !isEditedRetry(records)) return undefined;

  const [edit, retry] = records;
  const itemIndex = state.items.resolve(fieldsOf(edit).timer);
  if (itemIndex === undefined || !state.evictable.has(itemIndex)) return notFinished;
  if (!fieldsOf(retry).restart && isUnwantedChild(state, itemIndex)) return unwantedChild;
  return checkRetryCycle(state, itemIndex) ?? checkRestart(state, itemIndex, decodeRestart(fieldsOf(edit).restart));
}
