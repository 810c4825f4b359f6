/**
 * Says who promoted, paused, resumed, or dismissed a one-time job. The records of those changes have no room for a name, so
 * each one follows a *note*: a record that does have room, and that changes nothing else.
 */

import { wouldTimeOut } from "../apply/steps/apply-steps.ts";
import { encodeDefinition } from "../model/items/definition-codec.ts";
import { fieldsOf, Kind, type LogRecord, toRecord } from "../model/record.ts";
import { timerEdited } from "../model/record-builders.ts";
import { type NotedAction, viewChange } from "../model/recorded-change.ts";
import type { Run } from "../model/runs/run.ts";
import { keepsPauseHistory } from "../state/items/pause-history.ts";
import { isLostValue } from "../values/encoded-value.ts";
import type { PlanContext } from "./item-request.ts";
import { changesOf, sign, withChanges } from "./signed-records.ts";

type Plan = (context: PlanContext, itemIndex: number) => readonly LogRecord[];

/**
 * A note copies its job's payload to the log, and keeps a finished job in memory for as long as the history has it. This
 * bounds what one call can cost, at 1,000 small jobs.
 */
const maxBytesPerCall = 4_000_000;
const minBytesPerNote = 4_000;

/** Adds a note to what `plan` does to a job. Create one for each call. */
export function withNote(plan: Plan, action: NotedAction, by: string | undefined): Plan {
  let remainingBytes = maxBytesPerCall;

  return (context, itemIndex) => {
    const records = plan(context, itemIndex);
    const changes = changesOf(context, { action, by });
    const { state, nowMs } = context;
    if (records.length === 0 || changes.length === 0 || !state.isJob(itemIndex)) return records;

    if ((action === "paused" || action === "resumed") && keepsPauseHistory(state, itemIndex)) return records;

    const resting = state.runs.ofItem(itemIndex).find((run) => run.state === "retrying" && run.retryAtMs > nowMs);
    if (action === "promoted" && resting !== undefined)
      return [promotionOf(context, resting, by, resting.retryAtMs), ...records];

    const { items } = state;
    const bytes = Math.max(minBytesPerNote, items.payloads.bytesOf(itemIndex));
    if (bytes > remainingBytes || !items.payloads.large.isReadable(itemIndex)) return records;

    // The note would overwrite the other nodes' copies.
    const payload = items.payloads.get(itemIndex) ?? null;
    if (isLostValue(payload)) return records;

    remainingBytes -= bytes;
    const definition = encodeDefinition(state.definitionOf(itemIndex));
    return [
      withChanges(context, timerEdited({ item: items.reference(itemIndex), definition, payload }), changes),
      ...records,
    ];
  };
}

/** Makes a run that's in a wait or a backoff due at `retryAtMs`. If that times out a wait for a signal, the change says which. */
export function promotionOf(context: PlanContext, run: Run, by: string | undefined, retryAtMs?: number): LogRecord {
  const signal = wouldTimeOut(run, context.nowMs) ? run.metadata?.waitKey?.name : undefined;
  const record = toRecord(Kind.RUN_RETRY_ADVANCED, { run: run.id, retryAtMs });
  return sign(context, record, { action: "promoted", by, ...(signal !== undefined && { signal }) });
}

/** Whether a record is an edit that only says who made the change that follows it. */
export function isNote(record: LogRecord): boolean {
  const change = record[0] === Kind.TIMER_UPDATED ? fieldsOf(record).changes?.[0] : undefined;
  return change !== undefined && viewChange(change).action !== change.action;
}
