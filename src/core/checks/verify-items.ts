/**
 * Verifies that every occurrence of every item got exactly one outcome. It works from the records alone and recomputes
 * due times from the schedule, whereas `apply` trusts the ones in the records.
 *
 * Time zone data changes over time, so a small deviation from today's rules in a non-UTC zone is reported as a note
 * rather than a problem.
 */

import { isKronError } from "../../primitives/errors.ts";
import type { ItemOutcome, Rejection } from "../apply/applied.ts";
import { isZoned } from "../model/items/definition.ts";
import { hasOwnDelay, type ItemDefinition } from "../model/items/item-definition.ts";
import {
  countOf,
  fieldsOf,
  Kind,
  keepDueTime,
  type LogRecord,
  nextAtMsOf,
  type RecordOf,
  type RecordsOf,
} from "../model/record.ts";
import { Status } from "../model/runs/outcome.ts";
import type { Run } from "../model/runs/run.ts";
import { hasOldRule } from "../older-formats/rules.ts";
import {
  countOccurrences,
  firstDueMs,
  isFixedDelay,
  isOneShot,
  nextOccurrence,
  outlastsEnd,
  type Recurrence,
} from "../plan/recurrence.ts";
import { byteColumn, floatColumn } from "../state/column.ts";
import { isReboot } from "../state/items/definition-table.ts";
import type { State } from "../state/state.ts";
import { formatInstant } from "../time/instant.ts";

/**
 * Returns an item's recurrence. Throws `KRON_ZONE_INVALID` or `KRON_CRON_INVALID` if this machine can't evaluate it.
 */
export type RecurrenceOf = (id: string, definition: ItemDefinition, anchorMs: number) => Recurrence;

/** An upper bound on a time zone's offset change. */
const maxZoneShiftMs = 3 * 3_600_000;

/** Apart from `RUN_DUE`, the records that can turn a job's due time into a run. */
const runCreatingKinds: ReadonlySet<number> = new Set([
  Kind.RUN_TRIGGERED,
  Kind.RUN_REOPENED,
  Kind.RUN_DEPENDENCY_FAILED,
  Kind.RUN_REJECTED,
]);

export interface OccurrenceCounts {
  ran: number;
  missed: number;
  skipped: number;
}

/** Verifies the records that consume due times or change schedules. */
export class ItemVerifier {
  readonly tally: OccurrenceCounts = { ran: 0, missed: 0, skipped: 0 };
  readonly #state: State;
  readonly #findings: Findings;
  readonly #recurrenceOf: RecurrenceOf;
  /** Per item index: the due time that must be consumed next (0 for none), and the last one consumed. */
  readonly #expectedMs = floatColumn();
  readonly #lastMs = floatColumn();
  /** These two are by item index, as of the item's last record: 1 if it was a job, and its number of history rows. */
  readonly #wasJob = byteColumn();
  readonly #rowCount = floatColumn();
  /** By item index: how many runs count toward its `times`. */
  readonly #runCount = floatColumn();
  /**
   * Indexes of items whose time zone is unknown here, or has different rules than on the machine that wrote the log.
   */
  readonly #zoneMismatches = new Set<number>();

  /** Starts from `state`, which is either empty or loaded from a snapshot. */
  constructor(state: State, findings: Findings, recurrenceOf: RecurrenceOf) {
    this.#state = state;
    this.#findings = findings;
    this.#recurrenceOf = recurrenceOf;
    for (let itemIndex = 0; itemIndex < state.items.indexCount; itemIndex++) this.adopt(itemIndex);
  }

  /** Checks an applied record and its outcome. */
  onRecord(index: number, atMs: number, record: LogRecord, outcome: Exclude<ItemOutcome | Run, Rejection>): void {
    const { itemIndex } = outcome;
    const { items } = this.#state;
    this.#count(record);
    if (record[0] === Kind.TIMER_STATE_IMPORTED) this.adopt(itemIndex);
    else if (this.#state.isJob(itemIndex)) this.#onJobRecord(index, atMs, record, itemIndex);
    else this.#onRecurringRecord(index, atMs, record, itemIndex);

    this.#wasJob.set(itemIndex, Number(this.#state.isJob(itemIndex)));
    this.#rowCount.set(itemIndex, items.historyCount.get(itemIndex));
  }

  /** Only a request may give a job a pending run, and that run must start or get a history row before it's gone. */
  #onJobRecord(index: number, atMs: number, record: LogRecord, itemIndex: number): void {
    const { items } = this.#state;
    const beforeMs = this.#expectedMs.get(itemIndex);
    const afterMs = items.nextAtMs.get(itemIndex);
    const id = items.idOf(itemIndex);

    if (record[0] === Kind.RUN_DUE || record[0] === Kind.RUN_MISSED || record[0] === Kind.RUN_SKIPPED_OVERLAP) {
      const firstMs = record[0] === Kind.RUN_DUE ? fieldsOf(record).scheduledAtMs : fieldsOf(record).firstAtMs;
      this.#consume(index, itemIndex, { firstMs, lastMs: firstMs, count: 1, nextMs: 0 });
      return;
    }

    if ((record[0] === Kind.TIMER_CREATED || record[0] === Kind.TIMER_UPDATED) && nextAtMsOf(record) !== keepDueTime) {
      const [kind] = record;
      const { anchorMs, nextAtMs } = fieldsOf(record);
      const wasRecurring = kind === Kind.TIMER_UPDATED && this.#wasJob.get(itemIndex) === 0;
      if (wasRecurring) this.#checkDropped(index, atMs, itemIndex, "update");
      this.#checkRequestedTime(index, itemIndex, anchorMs, nextAtMs);
    } else if (beforeMs === 0 && afterMs !== 0) {
      this.#findings.problem("occurrence-off-schedule", index, id, "The job got a run that nothing requested");
    } else if (beforeMs !== 0 && afterMs === 0) {
      const hasRow = items.historyCount.get(itemIndex) > this.#rowCount.get(itemIndex);
      // See `absorbCoalescedRun`.
      const isAbsorbed = record[0] === Kind.RUN_RELEASED && items.waitingRuns.get(itemIndex) > 0;
      if (runCreatingKinds.has(record[0])) this.tally.ran += 1;
      else if (!hasRow && !isAbsorbed && record[0] !== Kind.RUN_IMPORTED)
        this.#findings.problem("occurrence-dropped", index, id, "The job's pending run has no outcome");
    }

    this.adopt(itemIndex);
  }

  #checkRequestedTime(index: number, itemIndex: number, anchorMs: number, nextMs: number): void {
    const definition = this.#state.definitionOf(itemIndex);
    if (hasOwnDelay(definition) && nextMs >= anchorMs && !hasOldRule(this.#state, "delayIsInDefinition")) return;

    const { schedule } = definition;
    const requestedMs = anchorMs + (schedule.kind === "after" ? schedule.afterMs : 0);
    // A time that an earlier run has used is bumped. See `unusedDueMs`.
    const isBumped = nextMs > requestedMs && nextMs <= this.#state.items.lastScheduledAtMs.get(itemIndex) + 1;
    if (!isBumped) this.#checkEqual(index, itemIndex, requestedMs, nextMs);
  }

  #onRecurringRecord(index: number, atMs: number, record: LogRecord, itemIndex: number): void {
    switch (record[0]) {
      case Kind.TIMER_CREATED:
      case Kind.TIMER_UPDATED: {
        const [kind] = record;
        const { anchorMs, nextAtMs } = fieldsOf(record);
        if (nextAtMs === keepDueTime) break;
        const staysDue = nextAtMs === this.#expectedMs.get(itemIndex);
        // `apply` cancels the pending run of a job that becomes a recurring timer.
        if (kind === Kind.TIMER_UPDATED && this.#wasJob.get(itemIndex) === 0 && !staysDue)
          this.#checkDropped(index, atMs, itemIndex, "update");
        this.#onScheduleStarted(index, itemIndex, anchorMs, nextAtMs);
        break;
      }
      case Kind.TIMER_CLOCK_CORRECTED: {
        const { nextAtMs, aheadFromMs } = fieldsOf(record);
        this.#lastMs.set(itemIndex, 0);
        this.#expectedMs.set(itemIndex, nextAtMs);
        if (aheadFromMs !== 0) this.#checkNext(index, itemIndex, nextAtMs - 1, nextAtMs);
        break;
      }
      case Kind.TIMER_CANCELLED:
        this.#checkDropped(index, atMs, itemIndex, "cancellation");
        this.#expectedMs.set(itemIndex, 0);
        break;
      case Kind.RUN_DUE: {
        const { scheduledAtMs, nextAtMs: nextMs } = fieldsOf(record);
        this.#consume(index, itemIndex, { firstMs: scheduledAtMs, lastMs: scheduledAtMs, count: 1, nextMs });
        this.#runCount.add(itemIndex, 1);
        break;
      }
      case Kind.RUN_IMPORTED:
        if (isFixedDelay(this.#state.definitionOf(itemIndex))) this.#expectedMs.set(itemIndex, 0);
        break;
      case Kind.TIMER_RUNS_IMPORTED: {
        const { count } = fieldsOf(record);
        this.#runCount.set(itemIndex, Math.max(count, this.#runCount.get(itemIndex)));
        break;
      }
      case Kind.RUN_MISSED:
      case Kind.RUN_SKIPPED_OVERLAP: {
        const { firstAtMs: firstMs, lastAtMs: lastMs, count, nextAtMs: nextMs } = fieldsOf(record);
        this.#consume(index, itemIndex, { firstMs, lastMs, count, nextMs });
        break;
      }
      default:
        // A new item record needs a case above, unless it never changes a due time.
        record satisfies
          | Exclude<LogRecord, RecordsOf<"TIMER_">>
          | RecordOf<
              | "TIMER_PAUSED"
              | "TIMER_RESUMED"
              | "TIMER_OPTIONS_INHERITED"
              | "TIMER_DISMISSED"
              | "TIMER_SIGNALED"
              | "TIMER_STATE_IMPORTED"
            >
          | JobRecord;
        // A fixed delay counts from the end of the run, so that record may already have set the next due time.
        if (this.#expectedMs.get(itemIndex) === 0) this.#expect(itemIndex, 0);
    }

    if (this.#isUsedUp(itemIndex)) this.#expectedMs.set(itemIndex, 0);
  }

  /** Whether the timer has reached its `times` limit. */
  #isUsedUp(itemIndex: number): boolean {
    return this.#runCount.get(itemIndex) >= (this.#state.definitionOf(itemIndex).times ?? Number.POSITIVE_INFINITY);
  }

  /** Resets an item's tracking from the state, such as for one loaded from a snapshot or a job created by `apply`. */
  adopt(itemIndex: number): void {
    const { items } = this.#state;
    const nextMs = items.nextAtMs.get(itemIndex);
    const lastMs = items.lastScheduledAtMs.get(itemIndex);

    this.#expectedMs.set(itemIndex, nextMs);
    this.#runCount.set(itemIndex, items.runCounts.get(itemIndex) ?? 0);
    this.#wasJob.set(itemIndex, Number(items.has(itemIndex) && this.#state.isJob(itemIndex)));
    this.#rowCount.set(itemIndex, items.historyCount.get(itemIndex));
    // An update may have moved the item back to due times that an earlier schedule already used.
    this.#lastMs.set(itemIndex, nextMs === 0 || lastMs < nextMs ? lastMs : 0);
  }

  #count(record: LogRecord): void {
    if (record[0] === Kind.RUN_DUE || record[0] === Kind.RUN_IMPORTED) this.tally.ran += 1;
    else if (record[0] === Kind.RUN_MISSED) this.tally.missed += countOf(record);
    else if (record[0] === Kind.RUN_SKIPPED_OVERLAP) this.tally.skipped += countOf(record);
  }

  /** Call when a runtime starts, which makes `@reboot` timers due. */
  onRuntimeStarted(): void {
    const { items, definitions } = this.#state;
    if (!definitions.hasReboot) return;
    for (let itemIndex = 0; itemIndex < items.indexCount; itemIndex++) {
      if (items.idOf(itemIndex) === undefined || this.#expectedMs.get(itemIndex) !== 0) continue;
      if (isReboot(this.#state.definitionOf(itemIndex)) && !this.#isUsedUp(itemIndex))
        this.#expectedMs.set(itemIndex, items.nextAtMs.get(itemIndex));
    }
  }

  /** Call at the end of the log. Checks that each item's due time matches the state, and that no item is stuck. */
  finish(): void {
    const { items } = this.#state;
    for (let itemIndex = 0; itemIndex < items.indexCount; itemIndex++) {
      const id = items.idOf(itemIndex);
      if (id === undefined) continue;

      const nextMs = items.nextAtMs.get(itemIndex);
      const expectedMs = this.#expectedMs.get(itemIndex);
      if (nextMs !== expectedMs) {
        const message = `The next due time should be ${formatTime(expectedMs)}, but the state has ${formatTime(nextMs)}`;
        this.#findings.problem("state-differs", 0, id, message);
      }

      const isIdle = items.status.get(itemIndex) === Status.ACTIVE && items.liveRuns.get(itemIndex) === 0;
      if (isIdle && nextMs === 0 && this.#isStuck(itemIndex)) {
        this.#findings.problem(
          "timer-stuck",
          0,
          id,
          "The timer has no next occurrence, although its schedule continues",
        );
      }
    }
  }

  #isStuck(itemIndex: number): boolean {
    const definition = this.#state.definitionOf(itemIndex);
    if (this.#isUsedUp(itemIndex)) return false;

    const { items, clockHistory, atMs } = this.#state;
    const lastMs = Math.max(this.#lastMs.get(itemIndex), items.anchorMs.get(itemIndex));
    // The state doesn't say when the last interval started, so assume the latest time that it could have.
    const latestMs = Math.max(lastMs, atMs, ...clockHistory.spans.map(({ toMs }) => toMs));
    if (outlastsEnd(definition, latestMs)) return false;
    if (isOneShot(definition) || isFixedDelay(definition)) return true;

    const recurrence = this.#recurrence(0, itemIndex);
    return recurrence !== undefined && nextOccurrence(recurrence, lastMs) !== undefined;
  }

  /** Checks the first due time of a schedule that starts at `anchorMs`. */
  #onScheduleStarted(index: number, itemIndex: number, anchorMs: number, nextMs: number): void {
    this.#zoneMismatches.delete(itemIndex);
    // An update that only changes the overlap policy keeps the count.
    if (!this.#state.items.runCounts.has(itemIndex)) this.#runCount.set(itemIndex, 0);
    this.#lastMs.set(itemIndex, 0);

    const definition = this.#state.definitionOf(itemIndex);
    const lastMs = this.#state.items.lastScheduledAtMs.get(itemIndex);
    this.#expect(itemIndex, nextMs);

    // If the clock was set back, the previous schedule has already used the occurrences up to `lastMs`.
    const doneMs = Math.max(anchorMs, lastMs);
    // A declared `@reboot` timer is due right away.
    if (isReboot(definition) && nextMs >= anchorMs && nextMs <= doneMs + 1) return;

    if (!isFixedDelay(definition)) this.#checkNext(index, itemIndex, doneMs, nextMs);
    // A fixed-delay timer has no due time until its current run finishes.
    else if (nextMs !== 0)
      this.#checkEqual(index, itemIndex, firstDueMs({ definition, anchorMs, cron: undefined }, doneMs), nextMs);
  }

  /** If the record gives an interval timer no due time, expects the one that `apply` has set. */
  #expect(itemIndex: number, nextMs: number): void {
    const isInterval = nextMs === 0 && this.#state.definitionOf(itemIndex).schedule.kind === "every";
    this.#expectedMs.set(itemIndex, isInterval ? this.#state.items.nextAtMs.get(itemIndex) : nextMs);
  }

  #checkDropped(index: number, atMs: number, itemIndex: number, change: string): void {
    const expectedMs = this.#expectedMs.get(itemIndex);
    if (expectedMs === 0 || expectedMs > atMs) return;
    const message = `The occurrence at ${formatTime(expectedMs)} has no outcome and was dropped by the ${change} at ${formatTime(atMs)}`;
    this.#findings.problem("occurrence-dropped", index, this.#state.items.idOf(itemIndex), message);
  }

  #consume(index: number, itemIndex: number, consumed: Consumed): void {
    const { firstMs, lastMs, nextMs } = consumed;
    const expectedMs = this.#expectedMs.get(itemIndex);
    if (firstMs !== expectedMs || firstMs <= this.#lastMs.get(itemIndex)) {
      const message = `The next outcome should be for the occurrence at ${formatTime(expectedMs)}, but is for ${formatTime(firstMs)}`;
      this.#findings.problem("occurrence-out-of-order", index, this.#state.items.idOf(itemIndex), message);
    }

    this.#expect(itemIndex, nextMs);
    this.#lastMs.set(itemIndex, lastMs);

    const definition = this.#state.definitionOf(itemIndex);
    // In these cases, the end of the run or `apply` sets the next due time.
    if (isFixedDelay(definition)) return;
    if (nextMs === 0 && definition.schedule.kind === "every" && definition.endsMs === undefined) return;

    this.#checkCount(index, itemIndex, consumed);
    this.#checkNext(index, itemIndex, lastMs, nextMs);
  }

  #checkCount(index: number, itemIndex: number, { firstMs, lastMs, count }: Consumed): void {
    const recurrence = this.#recurrence(index, itemIndex);
    if (recurrence === undefined || this.#zoneMismatches.has(itemIndex)) return;
    const counted = firstMs === lastMs ? 1 : countOccurrences(recurrence, firstMs, lastMs);
    if (counted === count) return;

    const message = `The occurrence count from ${formatTime(firstMs)} to ${formatTime(lastMs)} should be ${counted}, but the record has ${count}`;
    this.#findings.problem("wrong-count", index, this.#state.items.idOf(itemIndex), message);
  }

  /** Compares the recorded next occurrence after `afterMs` with the one computed from the schedule. */
  #checkNext(index: number, itemIndex: number, afterMs: number, recordedMs: number): void {
    const recurrence = this.#recurrence(index, itemIndex);
    if (recurrence === undefined) return;

    let computedMs = nextOccurrence(recurrence, afterMs) ?? 0;
    // The occurrence that the writer's time zone rules put at `afterMs` may be the one that ours put at `computedMs`.
    const isOffSchedule = this.#zoneMismatches.has(itemIndex) && computedMs !== 0 && computedMs !== recordedMs;
    if (isOffSchedule && computedMs - afterMs <= maxZoneShiftMs) {
      computedMs = nextOccurrence(recurrence, computedMs) ?? 0;
    }

    if (computedMs === recordedMs) return;
    if (isZoneShift(recurrence, computedMs, recordedMs))
      this.#reportZoneMismatch(index, itemIndex, computedMs, recordedMs);
    else this.#reportOffSchedule(index, itemIndex, computedMs, recordedMs);
  }

  #checkEqual(index: number, itemIndex: number, computedMs: number, recordedMs: number): void {
    if (computedMs !== recordedMs) this.#reportOffSchedule(index, itemIndex, computedMs, recordedMs);
  }

  #reportOffSchedule(index: number, itemIndex: number, computedMs: number, recordedMs: number): void {
    const isOmitted = computedMs !== 0 && (recordedMs === 0 || recordedMs > computedMs);
    const code = isOmitted ? "occurrence-missing" : "occurrence-off-schedule";
    const message = `The schedule's next due time is ${formatTime(computedMs)}, but the record has ${formatTime(recordedMs)}`;
    this.#findings.problem(code, index, this.#state.items.idOf(itemIndex), message);
  }

  #reportZoneMismatch(index: number, itemIndex: number, computedMs: number, recordedMs: number): void {
    if (this.#zoneMismatches.has(itemIndex)) return;
    this.#zoneMismatches.add(itemIndex);
    const message = `Time zone rules differ from those on the machine that wrote the log: ${formatTime(computedMs)} here, ${formatTime(recordedMs)} there`;
    this.#findings.note("zone-rules-differ", index, this.#state.items.idOf(itemIndex), message);
  }

  #recurrence(index: number, itemIndex: number): Recurrence | undefined {
    const { items } = this.#state;
    const id = items.idOf(itemIndex) as string;
    try {
      const recurrence = this.#recurrenceOf(id, this.#state.definitionOf(itemIndex), items.anchorMs.get(itemIndex));
      return { ...recurrence, ahead: items.aheadOf(itemIndex) };
    } catch (error) {
      if (!isKronError(error)) throw error;
      if (!this.#zoneMismatches.has(itemIndex)) this.#findings.note("rule-unknown", index, id, error.message);
      this.#zoneMismatches.add(itemIndex);
      return undefined;
    }
  }
}

/** Records that never reach a recurring timer, or don't affect it. */
type JobRecord = RecordOf<"TIMER_RESTORED" | "TIMER_BLOCKED" | "TIMER_PROMOTED" | "TIMER_DECLARED" | "TIMER_REMOVED">;

interface Consumed {
  readonly firstMs: number;
  readonly lastMs: number;
  readonly count: number;
  readonly nextMs: number;
}

function isZoneShift({ cron, definition }: Recurrence, computedMs: number, recordedMs: number): boolean {
  if (cron === undefined || !isZoned(definition.schedule) || definition.schedule.timezone === "UTC") return false;
  if (computedMs === 0 || Math.abs(computedMs - recordedMs) > maxZoneShiftMs) return false;
  return !cron.matches(recordedMs);
}

function formatTime(ms: number): string {
  return ms === 0 ? "nothing" : formatInstant(ms);
}

export type FindingCode =
  | "attempt-not-allowed"
  | "attempt-out-of-order"
  | "attempts-exceeded"
  | "clock-went-back"
  | "occurrence-dropped"
  | "occurrence-missing"
  | "occurrence-off-schedule"
  | "occurrence-out-of-order"
  | "rule-unknown"
  | "run-unaccounted"
  | "state-differs"
  | "timer-stuck"
  | "token-not-increasing"
  | "wrong-count"
  | "zone-rules-differ";

/** A problem or note found while verifying the log. */
export interface Finding {
  readonly code: FindingCode;
  /** The index of the entry that revealed it, or 0 if it was found at the end of the log. */
  readonly index: number;
  /** Undefined if the finding isn't about a specific item. */
  readonly timerId: string | undefined;
  readonly message: string;
}

/** How many problems, and how many notes, to retain. Any beyond that are only counted. */
export const maxFindings = 200;

/** Counts all findings and retains the first `maxFindings` problems and the first `maxFindings` notes. */
export class Findings {
  readonly problems: Finding[] = [];
  readonly notes: Finding[] = [];
  problemCount = 0;
  noteCount = 0;

  problem(code: FindingCode, index: number, timerId: string | undefined, message: string): void {
    this.problemCount += 1;
    if (this.problems.length < maxFindings) this.problems.push({ code, index, timerId, message });
  }

  note(code: FindingCode, index: number, timerId: string | undefined, message: string): void {
    this.noteCount += 1;
    if (this.notes.length < maxFindings) this.notes.push({ code, index, timerId, message });
  }
}
