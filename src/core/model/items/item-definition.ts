/**
 * A complete definition: the fixed fields of `definition.ts`, plus the optional ones that the options table declares.
 */

import { type OptionalFields, policyOptions } from "../../options/option-table.ts";
import { type FixedFields, type HistoryPolicy, isOneTimeSchedule, type NotificationFormat } from "./definition.ts";

/** The part of an item that's shared between items with equal options. */
export interface ItemDefinition extends FixedFields, OptionalFields {
  /** Set only on notification jobs: the format of the webhook body. Such a job's target is treated as a secret. */
  readonly notification?: NotificationFormat;
  /** Set on a task's job if `schedule` created it, rather than `enqueue`. It's then listed as a timer too. */
  readonly isScheduled?: true;
  /** Set on a job whose payload passed its task's schema when it was enqueued. See `PayloadRejections`. */
  readonly isValidated?: true;
}

/** Whether this is an enqueued job, which lists and filters of timers leave out. */
export function isEnqueued({ schedule, target, isScheduled, notification }: ItemDefinition): boolean {
  return target.kind === "task" && isOneTimeSchedule(schedule) && (isScheduled ?? notification) === undefined;
}

/** Whether a job's delay, if it has one, is only recorded as the time from its anchor until it's due. */
export function hasOwnDelay(definition: ItemDefinition): boolean {
  return definition.schedule.kind === "after" && definition.schedule.afterMs === 0 && isEnqueued(definition);
}

/** Whether an item is a timer, rather than an enqueued job or a notification. */
export function isTimer(definition: ItemDefinition): boolean {
  return !isEnqueued(definition) && definition.notification === undefined;
}

/**
 * Whether attempts bypass the concurrency limit. Notifications must go out even when every slot is busy, and a hung
 * webhook mustn't block timers.
 */
export function bypassesConcurrencyLimit({ notification, target }: ItemDefinition): boolean {
  return notification !== undefined && target.kind !== "task";
}

/** Returns `definition` with a priority of its own, which its task's priority no longer overrides. */
export function withOwnPriority(definition: ItemDefinition, priority: number): ItemDefinition {
  return { ...withoutInheriting(definition, policyOptions.priority.inheritBit), priority };
}

/** The same for its history limits. */
export function withOwnHistory(definition: ItemDefinition, history: HistoryPolicy): ItemDefinition {
  return { ...withoutInheriting(definition, policyOptions.history.inheritBit), history };
}

function withoutInheriting({ inheritedOptions: before = 0, ...rest }: ItemDefinition, bit: number): ItemDefinition {
  const inheritedOptions = before & ~bit;
  return { ...rest, ...(inheritedOptions !== 0 && { inheritedOptions }) };
}
