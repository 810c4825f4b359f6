/**
 * Keeps a copy of the data, such as a backup restored on staging, from contacting the original's webhooks and heartbeats.
 *
 * The copy's first leader removes what it inherited, with ordinary records. Whatever the application or its configuration declares on
 * the copy then counts as new, so production gets its hooks back when it starts from a backup.
 */

import { decodeDefinition, definitionKey, encodeDefinition } from "../../core/model/definition-codec.ts";
import { isDone, Status } from "../../core/model/outcome.ts";
import { loggedBytes } from "../../core/model/payload.ts";
import { Kind, type LogRecord, type NotifyRule } from "../../core/model/record.ts";
import { planCancel } from "../../core/plan/schedule-plan.ts";
import type { State } from "../../core/state/state.ts";
import { isReference } from "../../core/views/redact.ts";
import type { Logger } from "../../ports.ts";
import type { Ledger } from "../log-writer.ts";
import type { Recurrences } from "../scheduling/recurrences.ts";

/** Knows whether the data is still where its hooks were declared. */
export interface DataOrigin {
  isCopy(): boolean;
  /** Makes this the original. Cheap to call again. */
  claim(): void;
}

interface RemovalDeps {
  /** This process's own `notify` option. */
  readonly notify?: { readonly source: string; readonly rules: readonly NotifyRule[] | undefined } | undefined;
  readonly logger: Logger;
  readonly recurrences: Recurrences;
}

const maxLoggedTimers = 20;

/** Proposes the removals, and claims the data once all of them are durable. Call it before the leader starts any run. */
export function removeInheritedHooks(
  ledger: Ledger,
  origin: DataOrigin,
  { notify, logger, recurrences }: RemovalDeps,
): void {
  const { state } = ledger;
  let pendingCount = 0;
  const propose = (record: LogRecord, weight?: number): void => {
    pendingCount += 1;
    // If the disk rejects a record, the count never reaches zero and the next start tries again.
    ledger.propose(record, (outcome) => outcome !== undefined && --pendingCount === 0 && origin.claim(), weight);
  };
  // Sharing the entry's timestamp keeps a notification from becoming due between the plan and its records.
  ledger.atOnce(undefined, (nowMs) => {
    for (const source of ["application", "configuration"] as const) {
      const isOwn = source === notify?.source && notify.rules !== undefined;
      if (!isOwn && state.alerts.rulesOf(source).length > 0) propose([Kind.RULES_DECLARED, source, []]);
    }
    for (const slot of inheritedNotifications(state, notify?.rules ?? [])) {
      for (const record of planCancel({ state, recurrences, nowMs }, slot)) propose(record);
      // The plan leaves an interrupted attempt alone, but it must not be retried here.
      for (const run of state.runs.ofSlot(slot)) {
        if (run.state === "running") propose([Kind.RUN_CANCELLED, run.id, "timer-cancelled", 0]);
      }
    }
  });
  const heartbeats = [...heartbeatSlots(state)];
  for (const slot of heartbeats) propose(...heartbeatRemoval(state, slot));
  if (pendingCount === 0) {
    origin.claim();
    return;
  }
  const timerIds = heartbeats.slice(0, maxLoggedTimers).map((slot) => state.timers.idOf(slot));
  logger.warn(
    { heartbeatCount: heartbeats.length, timerIds, hint: "Declare them again if this copy replaces the original" },
    "This data directory is a copy, so the notification rules and heartbeats it inherited were removed",
  );
}

/** A reference such as `${env:URL}` can stay, because it resolves in the copy's own environment. */
function* heartbeatSlots(state: State): Generator<number> {
  const { timers } = state;
  for (let slot = 0; slot < timers.slotCount; slot++) {
    if (!timers.has(slot) || timers.status.get(slot) === Status.CANCELLED) continue;
    const { heartbeat } = state.definitionOf(slot);
    if (heartbeat !== undefined && !isReference(heartbeat)) yield slot;
  }
}

function heartbeatRemoval(state: State, slot: number): readonly [record: LogRecord, weight: number] {
  const { heartbeat: _, ...definition } = state.definitionOf(slot);
  const payload = state.timers.payload(slot);
  const weight = 256 + loggedBytes(payload) + 3 * definitionKey(definition).length;
  return [[Kind.TIMER_UPDATED, state.timers.reference(slot), encodeDefinition(definition), 0, -1, payload], weight];
}

/** The undelivered notifications, except those on channels that this process declares itself. */
function* inheritedNotifications(state: State, ownRules: readonly NotifyRule[]): Generator<number> {
  const { timers } = state;
  const ownChannels = new Set(ownRules.map(([definition]) => definitionKey(decodeDefinition(definition))));
  for (let slot = 0; slot < timers.slotCount; slot++) {
    if (!timers.has(slot) || isDone(timers.status.get(slot))) continue;
    const definition = state.definitionOf(slot);
    if (definition.notification !== undefined && !ownChannels.has(definitionKey(definition))) yield slot;
  }
}
