/**
 * `fieldsOf` for the records that every job or call writes. Each reader returns an object of one shape, which V8 can optimize
 * away. They destructure by key, because `[, id]` goes through an iterator and takes V8 much longer to compile.
 */

import type {
  CallRecorded,
  LooseFieldsOf,
  RunClaimed,
  RunDue,
  RunStarted,
  RunSucceeded,
  TimerCreated,
} from "./record.ts";

export function timerCreatedFields(record: TimerCreated): LooseFieldsOf<TimerCreated> {
  const { 1: id, 2: definition, 3: anchorMs, 4: nextAtMs, 5: payload, 6: tags, 7: group, 8: traceparent } = record;
  return { id, definition, anchorMs, nextAtMs, payload, tags, group, traceparent };
}

export function runDueFields(record: RunDue): LooseFieldsOf<RunDue> {
  const { 1: timer, 2: scheduledAtMs, 3: nextAtMs, 4: missedCount, 5: start, 6: worker, 7: waitedFor } = record;
  return { timer, scheduledAtMs, nextAtMs, missedCount, start, worker, waitedFor };
}

export function runStartedFields(record: RunStarted): LooseFieldsOf<RunStarted> {
  const { 1: run, 2: attempt, 3: prefetched, 4: waitedFor } = record;
  return { run, attempt, prefetched, waitedFor };
}

export function runClaimedFields(record: RunClaimed): LooseFieldsOf<RunClaimed> {
  const {
    1: run,
    2: attempt,
    3: worker,
    4: rateWindowMs,
    5: waitedFor,
    6: queueKey,
    7: groupWindowMs,
    8: cost,
  } = record;
  return { run, attempt, worker, rateWindowMs, waitedFor, queueKey, groupWindowMs, cost };
}

export function runSucceededFields(record: RunSucceeded): LooseFieldsOf<RunSucceeded> {
  const { 1: run, 2: token, 3: durationUs, 4: nextAtMs, 5: result, 6: resultOmittedReason } = record;
  return { run, token, durationUs, nextAtMs, result, resultOmittedReason };
}

export function callRecordedFields(record: CallRecorded): LooseFieldsOf<CallRecorded> {
  const { 1: client, 2: sequence, 3: oldestPending, 4: count, 5: stage, 6: value } = record;
  return { client, sequence, oldestPending, count, stage, value };
}
