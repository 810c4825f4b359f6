/**
 * Verifies that every occurrence of every timer got exactly one outcome. It works from the records alone and recomputes due times from the
 * schedule, which `apply` never does.
 *
 * Time zone data changes over time, so a small deviation from today's rules in a non-UTC zone is reported as a note rather than a problem.
 */

import { isKronError } from "../../primitives/errors.ts";
import type { Refusal, TimerChange } from "../apply/applied.ts";
import type { TimerDefinition } from "../model/definition.ts";
import { Status } from "../model/outcome.ts";
import { countOf, Kind, type LogRecord, type RecordOf, type RecordsOf } from "../model/record.ts";
import type { Run } from "../model/run.ts";
import { restartMs } from "../plan/misfire.ts";
import { countOccurrences, isFixedDelay, isOneShot, nextOccurrence, type Recurrence } from "../plan/recurrence.ts";
import { floatColumn } from "../state/column.ts";
import { isReboot } from "../state/definition-table.ts";
import type { State } from "../state/state.ts";
import { formatInstant } from "../time/instant.ts";

/** Returns a timer's recurrence. Throws `KRON_ZONE_INVALID` or `KRON_CRON_INVALID` if this machine can't evaluate it. */
export type RecurrenceOf = (id: string, definition: TimerDefinition, anchorMs: number) => Recurrence;

/** An upper bound on a time zone's offset change. */
const zoneShiftMsMax = 3 * 3_600_000;

/** Occurrence counts by outcome. */
export interface OccurrenceTally {
  ran: number;
  missed: number;
  skipped: number;
}

/** Verifies the records that consume due times or change schedules. */
export class TimerAudit {
  readonly tally: OccurrenceTally = { ran: 0, missed: 0, skipped: 0 };
  readonly #state: State;
  readonly #findings: Findings;
  readonly #recurrenceOf: RecurrenceOf;
  /** Per timer index: the due time that must be consumed next (0 for none), and the last one consumed. */
  readonly #expectedMs = floatColumn();
  readonly #lastMs = floatColumn();
  /** Indexes of timers whose time zone is unknown here, or has different rules than on the machine that wrote the log. */
  readonly #offRule = new Set<number>();

  /** Starts from `state`, which is either empty or loaded from a snapshot. */
  constructor(state: State, findings: Findings, recurrenceOf: RecurrenceOf) {
    this.#state = state;
    this.#findings = findings;
    this.#recurrenceOf = recurrenceOf;
    for (let slot = 0; slot < state.timers.slotCount; slot++) this.adopt(slot);
  }

  /** Checks an applied record and its outcome. */
  take(index: number, atMs: number, record: LogRecord, outcome: Exclude<TimerChange | Run, Refusal>): void {
    const { slot } = outcome;
    this.#count(record);
    switch (record[0]) {
      case Kind.TIMER_CREATED:
      case Kind.TIMER_UPDATED: {
        const [kind, , , anchorMs, nextAtMs] = record;
        if (nextAtMs === -1) break;
        if (kind === Kind.TIMER_UPDATED) this.#checkDropped(index, atMs, slot, "update");
        this.#begin(index, slot, anchorMs, nextAtMs);
        break;
      }
      case Kind.TIMER_REWOUND: {
        const [, , , nextAtMs, aheadFromMs] = record;
        this.#lastMs.set(slot, 0);
        this.#expectedMs.set(slot, nextAtMs);
        if (aheadFromMs !== 0) this.#checkNext(index, slot, nextAtMs - 1, nextAtMs);
        break;
      }
      case Kind.TIMER_RESTORED:
        this.adopt(slot);
        break;
      case Kind.TIMER_CANCELLED:
        this.#checkDropped(index, atMs, slot, "cancellation");
        this.#expectedMs.set(slot, 0);
        break;
      case Kind.RUN_DUE: {
        const [, , scheduledAtMs, nextMs] = record;
        this.#consume(index, slot, { firstMs: scheduledAtMs, lastMs: scheduledAtMs, count: 1, nextMs });
        break;
      }
      case Kind.RUN_MISSED:
      case Kind.RUN_SKIPPED_OVERLAP: {
        const [, , firstMs, lastMs, count, nextMs] = record;
        this.#consume(index, slot, { firstMs, lastMs, count, nextMs });
        break;
      }
      default:
        // A new timer record needs a case above, unless it never changes a due time.
        record satisfies Exclude<LogRecord, RecordsOf<"TIMER_">> | RecordOf<"TIMER_PAUSED" | "TIMER_RESUMED">;
        // A fixed delay counts from the end of the run, so that record may already have set the next due time.
        if (this.#expectedMs.get(slot) === 0) this.#expect(slot, 0);
    }
  }

  /** Starts tracking a timer that no record created: one loaded from a snapshot, or a job created by `apply`. */
  adopt(slot: number): void {
    const { timers } = this.#state;
    const nextMs = timers.nextAtMs.get(slot);
    const lastMs = timers.lastScheduledAtMs.get(slot);
    this.#expectedMs.set(slot, nextMs);
    // An update may have moved the timer back to due times that an earlier schedule already used.
    this.#lastMs.set(slot, nextMs === 0 || lastMs < nextMs ? lastMs : 0);
  }

  #count(record: LogRecord): void {
    if (record[0] === Kind.RUN_DUE) this.tally.ran += 1;
    else if (record[0] === Kind.RUN_MISSED) this.tally.missed += countOf(record);
    else if (record[0] === Kind.RUN_SKIPPED_OVERLAP) this.tally.skipped += countOf(record);
  }

  /** Call when a runtime starts, which makes `@reboot` timers due. */
  takeStart(): void {
    const { timers, definitions } = this.#state;
    if (!definitions.hasReboot) return;
    for (let slot = 0; slot < timers.slotCount; slot++) {
      if (timers.idOf(slot) === undefined || this.#expectedMs.get(slot) !== 0) continue;
      if (isReboot(this.#state.definitionOf(slot))) this.#expectedMs.set(slot, timers.nextAtMs.get(slot));
    }
  }

  /** Call at the end of the log. Checks that each timer's due time matches the state, and that no timer is stuck. */
  finish(): void {
    const { timers } = this.#state;
    for (let slot = 0; slot < timers.slotCount; slot++) {
      const id = timers.idOf(slot);
      if (id === undefined) continue;
      const nextMs = timers.nextAtMs.get(slot);
      const expectedMs = this.#expectedMs.get(slot);
      if (nextMs !== expectedMs) {
        const message = `The next due time should be ${time(expectedMs)}, but the state has ${time(nextMs)}`;
        this.#findings.problem("state-differs", 0, id, message);
      }
      const isIdle = timers.status.get(slot) === Status.ACTIVE && timers.liveRuns.get(slot) === 0;
      if (isIdle && nextMs === 0 && this.#isStuck(slot)) {
        this.#findings.problem(
          "timer-stuck",
          0,
          id,
          "The timer has no next occurrence, although its schedule continues",
        );
      }
    }
  }

  #isStuck(slot: number): boolean {
    const definition = this.#state.definitionOf(slot);
    if (isOneShot(definition) || isFixedDelay(definition)) return true;
    const recurrence = this.#recurrence(0, slot);
    const lastMs = this.#lastMs.get(slot) || this.#state.timers.anchorMs.get(slot);
    return recurrence !== undefined && nextOccurrence(recurrence, lastMs) !== undefined;
  }

  /** Checks the first due time of a schedule that starts at `anchorMs`. */
  #begin(index: number, slot: number, anchorMs: number, nextMs: number): void {
    this.#offRule.delete(slot);
    this.#lastMs.set(slot, 0);
    const definition = this.#state.definitionOf(slot);
    const { schedule } = definition;
    const lastMs = this.#state.timers.lastScheduledAtMs.get(slot);
    // An instant used by the previous schedule isn't used again.
    this.#expect(slot, isOneShot(definition) && nextMs === lastMs ? 0 : nextMs);
    // If the clock was set back, the previous schedule has already used the occurrences up to `lastMs`.
    const doneMs = Math.max(anchorMs, lastMs);
    // A one-time timer rescheduled for its latest due time or earlier is due 1 ms after that time instead.
    if (schedule.kind === "at") this.#checkEqual(index, slot, nextMs === lastMs + 1 ? nextMs : anchorMs, nextMs);
    else if (schedule.kind === "after") this.#checkEqual(index, slot, anchorMs + schedule.afterMs, nextMs);
    else if (!isFixedDelay(definition)) this.#checkNext(index, slot, doneMs, nextMs);
    // A fixed-delay timer has no due time until its current run finishes.
    else if (nextMs !== 0) this.#checkEqual(index, slot, doneMs + restartMs(definition, 0), nextMs);
  }

  /** Only interval timers can get their next due time from a later record. */
  #expect(slot: number, nextMs: number): void {
    const isInterval = nextMs === 0 && this.#state.definitionOf(slot).schedule.kind === "every";
    this.#expectedMs.set(slot, isInterval ? this.#state.timers.nextAtMs.get(slot) : nextMs);
  }

  #checkDropped(index: number, atMs: number, slot: number, what: string): void {
    const expectedMs = this.#expectedMs.get(slot);
    if (expectedMs === 0 || expectedMs > atMs) return;
    const message = `The occurrence at ${time(expectedMs)} has no outcome and was dropped by the ${what} at ${time(atMs)}`;
    this.#findings.problem("occurrence-dropped", index, this.#state.timers.idOf(slot), message);
  }

  #consume(index: number, slot: number, consumed: Consumed): void {
    const { firstMs, lastMs, nextMs } = consumed;
    const expectedMs = this.#expectedMs.get(slot);
    if (firstMs !== expectedMs || firstMs <= this.#lastMs.get(slot)) {
      const message = `The next outcome should be for the occurrence at ${time(expectedMs)}, but is for ${time(firstMs)}`;
      this.#findings.problem("occurrence-out-of-turn", index, this.#state.timers.idOf(slot), message);
    }
    this.#expect(slot, nextMs);
    this.#lastMs.set(slot, lastMs);
    const definition = this.#state.definitionOf(slot);
    // An interval timer's next due time is set by the end of its run, or by `apply`.
    if (isFixedDelay(definition) || (nextMs === 0 && definition.schedule.kind === "every")) return;
    this.#checkCount(index, slot, consumed);
    this.#checkNext(index, slot, lastMs, nextMs);
  }

  #checkCount(index: number, slot: number, { firstMs, lastMs, count }: Consumed): void {
    const recurrence = this.#recurrence(index, slot);
    if (recurrence === undefined || this.#offRule.has(slot)) return;
    const counted = firstMs === lastMs ? 1 : countOccurrences(recurrence, firstMs, lastMs);
    if (counted === count) return;
    const message = `The occurrence count from ${time(firstMs)} to ${time(lastMs)} should be ${counted}, but the record has ${count}`;
    this.#findings.problem("wrong-count", index, this.#state.timers.idOf(slot), message);
  }

  /** Compares the recorded next occurrence after `afterMs` with the one computed from the schedule. */
  #checkNext(index: number, slot: number, afterMs: number, recordedMs: number): void {
    const recurrence = this.#recurrence(index, slot);
    if (recurrence === undefined) return;
    let ruleMs = nextOccurrence(recurrence, afterMs) ?? 0;
    // The occurrence that the writer's time zone rules put at `afterMs` may be the one that ours put at `ruleMs`.
    const isOffRule = this.#offRule.has(slot) && ruleMs !== 0 && ruleMs !== recordedMs;
    if (isOffRule && ruleMs - afterMs <= zoneShiftMsMax) {
      ruleMs = nextOccurrence(recurrence, ruleMs) ?? 0;
    }
    if (ruleMs === recordedMs) return;
    if (isZoneShift(recurrence, ruleMs, recordedMs)) this.#noteZone(index, slot, ruleMs, recordedMs);
    else this.#reportOffRule(index, slot, ruleMs, recordedMs);
  }

  #checkEqual(index: number, slot: number, ruleMs: number, recordedMs: number): void {
    if (ruleMs !== recordedMs) this.#reportOffRule(index, slot, ruleMs, recordedMs);
  }

  #reportOffRule(index: number, slot: number, ruleMs: number, recordedMs: number): void {
    const isLeftOut = ruleMs !== 0 && (recordedMs === 0 || recordedMs > ruleMs);
    const code = isLeftOut ? "occurrence-left-out" : "occurrence-off-rule";
    const message = `The schedule's next due time is ${time(ruleMs)}, but the record has ${time(recordedMs)}`;
    this.#findings.problem(code, index, this.#state.timers.idOf(slot), message);
  }

  #noteZone(index: number, slot: number, ruleMs: number, recordedMs: number): void {
    if (this.#offRule.has(slot)) return;
    this.#offRule.add(slot);
    const message = `Time zone rules differ from those on the machine that wrote the log: ${time(ruleMs)} here, ${time(recordedMs)} there`;
    this.#findings.note("zone-rules-differ", index, this.#state.timers.idOf(slot), message);
  }

  #recurrence(index: number, slot: number): Recurrence | undefined {
    const { timers } = this.#state;
    const id = timers.idOf(slot) as string;
    try {
      const recurrence = this.#recurrenceOf(id, this.#state.definitionOf(slot), timers.anchorMs.get(slot));
      return { ...recurrence, ahead: timers.aheadOf(slot) };
    } catch (error) {
      if (!isKronError(error)) throw error;
      if (!this.#offRule.has(slot)) this.#findings.note("rule-unknown", index, id, error.message);
      this.#offRule.add(slot);
      return undefined;
    }
  }
}

interface Consumed {
  readonly firstMs: number;
  readonly lastMs: number;
  readonly count: number;
  readonly nextMs: number;
}

function isZoneShift({ cron, definition }: Recurrence, ruleMs: number, recordedMs: number): boolean {
  if (cron === undefined || definition.schedule.kind !== "cron" || definition.schedule.timezone === "UTC") return false;
  if (ruleMs === 0 || Math.abs(ruleMs - recordedMs) > zoneShiftMsMax) return false;
  return !cron.matches(recordedMs);
}

function time(ms: number): string {
  return ms === 0 ? "nothing" : formatInstant(ms);
}

/** Identifies a kind of finding. */
export type FindingCode =
  | "attempt-out-of-turn"
  | "attempts-exceeded"
  | "clock-went-back"
  | "occurrence-dropped"
  | "occurrence-left-out"
  | "occurrence-off-rule"
  | "occurrence-out-of-turn"
  | "rule-unknown"
  | "run-unaccounted"
  | "state-differs"
  | "timer-stuck"
  | "token-not-growing"
  | "wrong-count"
  | "zone-rules-differ";

/** A problem or note found while verifying the log. */
export interface Finding {
  readonly code: FindingCode;
  /** The index of the entry that revealed it, or 0 if it was found at the end of the log. */
  readonly index: number;
  /** Undefined if the finding isn't about a specific timer. */
  readonly timerId: string | undefined;
  readonly message: string;
}

/** The most problems, and the most notes, to retain. Any beyond that are only counted. */
export const findingsKept = 200;

/** Counts all findings and retains the first `findingsKept` of each kind. */
export class Findings {
  readonly problems: Finding[] = [];
  readonly notes: Finding[] = [];
  problemCount = 0;
  noteCount = 0;

  problem(code: FindingCode, index: number, timerId: string | undefined, message: string): void {
    this.problemCount += 1;
    if (this.problems.length < findingsKept) this.problems.push({ code, index, timerId, message });
  }

  note(code: FindingCode, index: number, timerId: string | undefined, message: string): void {
    this.noteCount += 1;
    if (this.notes.length < findingsKept) this.notes.push({ code, index, timerId, message });
  }
}
