/**
 * The leader's half of notifications. It writes this process's rules to the log, wakes at the deadlines defined in
 * `core/apply/alerts/apply-alerts.ts`, and sends heartbeat pings. It decides nothing itself, because `apply` rechecks every
 * deadline.
 */

import { hasAlerts, lateAtMs, slowAtMs } from "../../core/apply/alerts/apply-alerts.ts";
import type { Applied } from "../../core/apply/applied.ts";
import { DueQueue } from "../../core/heaps/due-queue.ts";
import { decodeDefinition } from "../../core/model/items/definition-codec.ts";
import type { RuleSource } from "../../core/model/notification.ts";
import {
  type Entry,
  Kind,
  type LogRecord,
  type NotifyRule,
  ruleFields,
  startsAttempt,
} from "../../core/model/record.ts";
import type { Run } from "../../core/model/runs/run.ts";
import type { State } from "../../core/state/state.ts";
import { isEqualData } from "../../core/values/plain-data.ts";
import type { Clock, Heartbeat, Logger } from "../../ports.ts";
import type { LogWriter } from "../log-writer.ts";
import type { Recurrences } from "../scheduling/recurrences.ts";
import { DueRunQueue } from "../scheduling/run-queue.ts";
import { type DataOrigin, hasHooks, type Leader, removeInheritedHooks } from "./inherited-hooks.ts";

/** A process's `notify` option. `rules` is undefined if it wasn't set. */
export interface DeclaredRules {
  readonly source: RuleSource;
  readonly rules: readonly NotifyRule[] | undefined;
}

/** The dependencies of `AlertScheduler`, apart from the log writer. */
export interface AlertSchedulerDeps {
  readonly clock: Clock;
  readonly logger: Logger;
  readonly recurrences: Recurrences;
  readonly notify?: DeclaredRules | undefined;
  /** Undefined if copies can't be detected. */
  readonly origin?: DataOrigin | undefined;
  /**
   * Returns the environment variables that a string references as `${env:NAME}` but that aren't set in this process.
   */
  readonly missingVariables?: ((text: string) => string[]) | undefined;
  /** Sends a heartbeat ping. Must not throw or block. */
  readonly sendHeartbeat?: ((heartbeat: Heartbeat) => void) | undefined;
}

/** The maximum number of timers in one record, and likewise of runs. */
const maxPerRecord = 1_000;
/**
 * No run is reported as slow for this long after startup. Its process may be gone, which we won't know until its lease
 * expires.
 */
const startupGraceMs = 60_000;

/** Replaces a source's rules, unless they're unchanged. */
export function declareRules(logWriter: LogWriter, source: RuleSource, rules: readonly NotifyRule[]): void {
  if (!isEqualData(logWriter.state.alerts.rulesOf(source), rules))
    logWriter.propose([Kind.RULES_DECLARED, source, rules]);
}

/** Tracks the alert deadlines of timers and runs. Recreated each time the engine becomes leader. */
export class AlertScheduler {
  readonly #logWriter: LogWriter;
  readonly #state: State;
  readonly #deps: AlertSchedulerDeps;
  readonly #late = new DueQueue();
  readonly #slow = new DueRunQueue();
  readonly #startupGraceEndsAtMs: number;
  readonly #warnedVariables = new Set<string>();
  #proposedCount = 0;

  constructor(logWriter: LogWriter, deps: AlertSchedulerDeps, leader: Leader) {
    this.#logWriter = logWriter;
    this.#state = logWriter.state;
    this.#deps = deps;
    this.#startupGraceEndsAtMs = deps.clock.nowMs() + startupGraceMs;

    // Replace the rules first: as long as its rule exists, a cancelled notification is followed by a new one.
    if (deps.notify !== undefined) this.#declare(deps.notify);
    if (deps.origin?.isCopy() === true) removeInheritedHooks(logWriter, deps.origin, { ...deps, ...leader });
    if (hasAlerts(this.#state)) this.#armAll();

    // Rules that this process is about to replace are checked once their record is applied.
    const { notify } = deps;
    const isCurrent =
      notify?.rules === undefined || isEqualData(this.#state.alerts.rulesOf(notify.source), notify.rules);
    if (isCurrent) this.#checkVariables();
  }

  /** The leader sends the notifications, so it needs their variables no matter which process declared the rules. */
  #checkVariables(): void {
    for (const [index, { rule }] of this.#state.alerts.rules.entries()) {
      const { definition } = ruleFields(rule);
      const { target } = decodeDefinition(definition);
      if (target.kind !== "http") continue;

      for (const variable of this.#deps.missingVariables?.([target.url, ...target.headers.flat()].join(" ")) ?? []) {
        if (this.#warnedVariables.has(variable)) continue;
        this.#warnedVariables.add(variable);
        const rule = index + 1;
        this.#deps.logger.warn(
          { rule, variable },
          `Notifications for rule ${rule} can't be sent because ${variable} isn't set or is private to Kron`,
        );
      }
    }
  }

  #declare({ source, rules }: DeclaredRules): void {
    if (rules !== undefined) declareRules(this.#logWriter, source, rules);
    else if (this.#state.alerts.rulesOf(source).length > 0 && this.#deps.origin?.isCopy() !== true) {
      this.#deps.logger.warn(
        { hint: "Pass the same notify option in every process, or notify: [] to remove the rules" },
        "This process has no notify option, so the previously stored rules still apply",
      );
    }
  }

  /** Call with each applied entry. */
  applied(entry: Entry, applied: Applied): void {
    const state = this.#state;
    const { origin } = this.#deps;
    if (hasHooks(state) && origin?.isCopy() === false) origin.claim();
    if (!hasAlerts(state)) return;

    for (const [index, outcome] of applied.outcomes.entries()) {
      const record = entry[index + 1] as LogRecord;
      for (const run of (outcome.kind === "item" && outcome.cancelledRuns) || []) this.#sendHeartbeat(record, run);
      if (outcome.kind === "run") this.#sendHeartbeat(record, outcome);
      else if (record[0] === Kind.RULES_DECLARED || record[0] === Kind.ALL_RESUMED) this.#armAll();
      if (record[0] === Kind.RULES_DECLARED) this.#checkVariables();
    }

    for (const itemIndex of applied.itemIndexes) this.#armItem(itemIndex);
    for (const run of applied.runs) this.#armRun(run);
  }

  /** Returns the wall-clock time at which `pump` next has work. */
  nextWakeMs(): number {
    if (!this.#logWriter.isWritable) return Number.POSITIVE_INFINITY;
    const recoveryMs = this.#proposedCount > 0 ? Number.POSITIVE_INFINITY : this.#state.alerts.nextRecoveryMs;
    return Math.min(this.#late.peekDueMs(), this.#slow.peekDueMs(), recoveryMs);
  }

  /**
   * Proposes the deadlines that have passed. Call it before starting runs, because a run that has started may no longer
   * count as late.
   */
  pump(nowMs: number): void {
    while (this.nextWakeMs() <= nowMs) {
      const itemIndexes: number[] = [];
      const runs: Run[] = [];
      while (itemIndexes.length < maxPerRecord && this.#late.peekDueMs() <= nowMs) itemIndexes.push(this.#late.pop());
      while (runs.length < maxPerRecord && this.#slow.peekDueMs() <= nowMs) runs.push(this.#slow.takeDue(nowMs) as Run);

      const references = itemIndexes.map((itemIndex) => this.#state.items.reference(itemIndex));
      const settle = (): void => {
        this.#proposedCount -= 1;
        // The log may have rejected the record, or a deadline may have moved.
        for (const itemIndex of itemIndexes) this.#armItem(itemIndex);
        for (const run of runs) this.#armRun(run);
      };

      this.#proposedCount += 1;
      const estimatedBytes = 64 + 9 * (itemIndexes.length + runs.length);
      this.#logWriter.propose([Kind.DEADLINES_PASSED, references, runs.map(({ id }) => id)], settle, estimatedBytes);
    }
  }

  #armAll(): void {
    for (let itemIndex = 0; itemIndex < this.#state.items.indexCount; itemIndex++) this.#armItem(itemIndex);
    for (const run of this.#state.runs.values()) this.#armRun(run);
  }

  #armItem(itemIndex: number): void {
    const atMs = lateAtMs(this.#state, itemIndex);
    if (atMs === Number.POSITIVE_INFINITY) this.#late.remove(itemIndex);
    else this.#late.set(itemIndex, atMs);
  }

  #armRun(run: Run): void {
    const atMs = slowAtMs(this.#state, run);
    if (atMs === Number.POSITIVE_INFINITY) this.#slow.drop(run);
    else this.#slow.add(run, Math.max(atMs, this.#startupGraceEndsAtMs));
  }

  /** A run sends one start ping and one finish ping, regardless of how many attempts it takes. */
  #sendHeartbeat(record: LogRecord, run: Run): void {
    if (this.#state.items.resolve(run.item) === undefined) return;

    const url = this.#state.definitionOf(run.itemIndex).heartbeat;
    const step = url === undefined ? undefined : stepOf(record, run);
    if (url === undefined || step === undefined) return;

    const timerId = this.#state.items.idOf(run.itemIndex) ?? "";
    this.#deps.sendHeartbeat?.({ url, step, timerId, runKey: `${timerId} ${run.id} ${run.dueAtMs}` });
  }
}

function stepOf(record: LogRecord, run: Run): Heartbeat["step"] | undefined {
  const hasSnoozed = run.metadata?.snoozeCount !== undefined;
  switch (record[0]) {
    case Kind.RUN_DUE:
    case Kind.RUN_TRIGGERED:
      return startsAttempt(record) ? "start" : undefined;
    case Kind.RUN_STARTED:
    case Kind.RUN_CLAIMED:
      return run.attempt === 1 && !hasSnoozed ? "start" : undefined;
    case Kind.RUN_SUCCEEDED:
      return "success";
    default:
      return run.finishedBy === record && (run.attempt > 0 || hasSnoozed) ? "failure" : undefined;
  }
}
