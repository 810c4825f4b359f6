/** Refuses the calls that would charge a job another cost than its caller expects. The engine can't derive one. */

import { tenantOf } from "../../core/model/ids.ts";
import type { TimerDefinition } from "../../core/model/timers/timer-definition.ts";
import { optionError } from "../../core/options/option-parser.ts";
import type { RawOptions } from "../../primitives/guards.ts";
import type { QueueRegistry } from "../queue-registry.ts";
import { type Registration, taskOf } from "./registration.ts";

/** A cost belongs to one payload, and is in its task's units. Throws `KRON_OPTION_INVALID`. */
export function rejectStaleCost(definition: TimerDefinition, { payload, task, cost }: RawOptions): void {
  const changesWork = payload !== undefined || (task !== undefined && task !== taskOf(definition));
  if (!changesWork || definition.cost === undefined || cost !== undefined) return;

  const message = `The cost of ${definition.cost} is for the current payload and task`;
  throw optionError("cost", message, "Pass cost along with the new payload or task, or null to remove it");
}

/** A triggered run has its timer's cost, so it needs its timer's payload too. Throws `KRON_OPTION_INVALID`. */
export function rejectTriggerPayloadIfCosted({ cost }: TimerDefinition): void {
  if (cost === undefined) return;

  const message = `Cannot run another payload, because the cost of ${cost} is for the current one`;
  throw optionError("payload", message, "Enqueue a job with that payload instead");
}

/** A tenant can't opt out of a shared queue's rates. Throws `KRON_OPTION_INVALID`. */
export function rejectZeroCostIfShared({ id, definition }: Registration, queues: QueueRegistry): void {
  const { cost, target } = definition;
  if (cost !== 0 || target.kind !== "task") return;

  const tenant = tenantOf(id);
  const { key, name } = queues.of(target.task, tenant);
  if (tenantOf(key) === tenant) return;
  throw optionError("cost", `A tenant's job can't cost 0 in the shared queue "${name}"`, "Use a cost of at least 1");
}
