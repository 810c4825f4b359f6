/**
 * Prevents a copy of the data, such as a backup restored on staging, from calling the original's webhooks and heartbeat
 * URLs, or running its commands and HTTP requests.
 *
 * The copy's first leader removes or pauses what it inherited, with ordinary records. Whatever the application or its
 * configuration declares on the copy then counts as new, so production gets its hooks back when it starts from a
 * backup. A pause loses no work: it holds the timer's unfinished runs, and the timer catches up when it's resumed.
 */

import { hasAlerts } from "../../core/apply/alerts/apply-alerts.ts";
import { isInCode } from "../../core/apply/items/define-item.ts";
import { isEnvReference } from "../../core/model/items/definition.ts";
import { decodeDefinition, definitionKey, encodeDefinition } from "../../core/model/items/definition-codec.ts";
import { Kind, type LogRecord, type NotifyRule, ruleFields } from "../../core/model/record.ts";
import { timerEdited } from "../../core/model/record-builders.ts";
import { isFinishedStatus, Status } from "../../core/model/runs/outcome.ts";
import { planCancel } from "../../core/plan/change-plans.ts";
import { hasEnded } from "../../core/plan/recurrence.ts";
import { hasExternalTarget } from "../../core/state/items/definition-table.ts";
import { isPausedByCopy, pausedByCopy } from "../../core/state/items/pause-history.ts";
import type { State } from "../../core/state/state.ts";
import type { Logger } from "../../ports.ts";
import type { LogWriter, Settle } from "../log-writer.ts";
import type { Recurrences } from "../scheduling/recurrences.ts";
import type { Timeline } from "../scheduling/timeline.ts";

/** Detects whether the data has been copied since its hooks were declared. */
export interface DataOrigin {
  isCopy(): boolean;
  /** Marks this copy as the original. Cheap to call again. */
  claim(): void;
}

/** What the removal needs from the new leader. */
export interface Leader {
  readonly timeline: Pick<Timeline, "beginChange">;
}

interface RemovalDeps extends Leader {
  /** This process's own `notify` option. */
  readonly notify?: { readonly source: string; readonly rules: readonly NotifyRule[] | undefined } | undefined;
  readonly logger: Logger;
  readonly recurrences: Recurrences;
}

const maxLoggedTimers = 20;

/** Whether a copy of this state could reach something that belongs to the original. */
export function hasHooks(state: State): boolean {
  return hasAlerts(state) || state.definitions.hasExternalTargets;
}

/**
 * Proposes the removals, and claims the data once all of them are durable. Call it before the leader starts any run.
 */
export function removeInheritedHooks(
  logWriter: LogWriter,
  origin: DataOrigin,
  { notify, logger, recurrences, timeline }: RemovalDeps,
): void {
  const { state } = logWriter;
  const toPause = [...externalItems(state)].filter((itemIndex) => needsPause(state, itemIndex));

  // `apply` would let these start, so they have to wait from now until the scheduler can see their pauses.
  const withRuns = toPause.filter((itemIndex) => state.items.liveRuns.get(itemIndex) > 0);
  const changeEnds = withRuns.map((itemIndex) => timeline.beginChange(itemIndex, { holdsRuns: true }));

  let pendingCount = 0;
  const propose = (record: LogRecord, estimatedBytes?: number): void => {
    pendingCount += 1;
    // If the disk rejects a record, the count never reaches zero and the next start tries again.
    const settle: Settle = (outcome) => {
      if (outcome === undefined) return;
      pendingCount -= 1;
      if (pendingCount > 0) return;

      origin.claim();
      for (const endChange of changeEnds) endChange();
    };
    logWriter.propose(record, settle, estimatedBytes);
  };

  // Sharing the entry's timestamp keeps a notification from becoming due between the plan and its records.
  logWriter.writeSeparately(undefined, (nowMs) => {
    for (const source of ["application", "configuration"] as const) {
      const isOwn = source === notify?.source && notify.rules !== undefined;
      if (!isOwn && state.alerts.rulesOf(source).length > 0) propose([Kind.RULES_DECLARED, source, []]);
    }
    for (const itemIndex of inheritedNotifications(state, notify?.rules ?? [])) {
      for (const record of planCancel(false)({ state, recurrences, nowMs }, itemIndex)) propose(record);
    }
    for (const itemIndex of toPause) for (const record of pauseRecords(state, itemIndex)) propose(record);
  });

  const heartbeats = [...itemsWithHeartbeats(state)];
  for (const itemIndex of heartbeats) propose(...heartbeatRemoval(state, itemIndex));

  if (pendingCount === 0) {
    origin.claim();
    return;
  }

  const timerIds = heartbeats.slice(0, maxLoggedTimers).map((itemIndex) => state.items.idOf(itemIndex));
  logger.warn(
    { heartbeatCount: heartbeats.length, timerIds, hint: "Declare and resume them if this copy replaces the original" },
    "This data directory is a copy, so the notification rules and heartbeats it inherited were removed, and its command and HTTP timers paused, unless it declares them itself",
  );
}

function* externalItems(state: State): Generator<number> {
  for (let itemIndex = 0; itemIndex < state.items.indexCount; itemIndex++)
    if (state.items.has(itemIndex) && hasExternalTarget(state.definitionOf(itemIndex))) yield itemIndex;
}

function needsPause(state: State, itemIndex: number): boolean {
  const status = state.items.status.get(itemIndex);
  if (isFinishedStatus(status) || state.isJobPaused(itemIndex) || isPausedByCopy(state, itemIndex)) return false;
  if (state.items.liveRuns.get(itemIndex) > 0) return true;

  // A timer that a worker declared already waits for this copy's code to declare it.
  if (status !== Status.ACTIVE || isInCode(state, itemIndex)) return false;
  return !hasEnded(state, itemIndex) && state.runsLeftOf(itemIndex) > 0;
}

/** Only a copy's pause holds a recurring timer's runs, so it replaces any other. */
function pauseRecords(state: State, itemIndex: number): LogRecord[] {
  const item = state.items.reference(itemIndex);
  const pause: LogRecord = [Kind.TIMER_PAUSED, item, pausedByCopy];
  return state.items.status.get(itemIndex) === Status.ACTIVE
    ? [pause]
    : [[Kind.TIMER_RESUMED, item, pausedByCopy], pause];
}

/** A reference such as `${env:URL}` can stay, because it resolves in the copy's own environment. */
function* itemsWithHeartbeats(state: State): Generator<number> {
  const { items } = state;
  for (let itemIndex = 0; itemIndex < items.indexCount; itemIndex++) {
    if (!items.has(itemIndex) || (!state.isJob(itemIndex) && state.isIdFree(itemIndex))) continue;
    const { heartbeat } = state.definitionOf(itemIndex);
    if (heartbeat !== undefined && !isEnvReference(heartbeat)) yield itemIndex;
  }
}

function heartbeatRemoval(state: State, itemIndex: number): readonly [record: LogRecord, estimatedBytes: number] {
  const { heartbeat: _, ...definition } = state.definitionOf(itemIndex);
  const payload = state.items.payloads.get(itemIndex) ?? null;
  const estimatedBytes = 256 + (payload?.length ?? 0) + 3 * definitionKey(definition).length;

  const item = state.items.reference(itemIndex);
  return [timerEdited({ item, definition: encodeDefinition(definition), payload }), estimatedBytes];
}

/** The undelivered notifications, except those on channels that this process declares itself. */
function* inheritedNotifications(state: State, ownRules: readonly NotifyRule[]): Generator<number> {
  const { items } = state;
  const ownChannels = new Set(ownRules.map((rule) => definitionKey(decodeDefinition(ruleFields(rule).definition))));
  for (let itemIndex = 0; itemIndex < items.indexCount; itemIndex++) {
    if (!items.has(itemIndex) || isFinishedStatus(items.status.get(itemIndex))) continue;
    const definition = state.definitionOf(itemIndex);
    if (definition.notification !== undefined && !ownChannels.has(definitionKey(definition))) yield itemIndex;
  }
}
