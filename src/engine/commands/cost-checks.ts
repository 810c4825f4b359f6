import { tenantOf } from "../../core/model/ids.ts";
import { optionError } from "../../core/options/option-parser.ts";
import type { QueueRegistry } from "../queue-registry.ts";
import type { Registration } from "./registration.ts";

/** A tenant can't opt out of a shared queue's rates. Throws `KRON_OPTION_INVALID`. */
export function rejectZeroCostIfShared({ id, definition }: Registration, queues: QueueRegistry): void {
  const { cost, target } = definition;
  if (cost !== 0 || target.kind !== "task") return;

  const tenant = tenantOf(id);
  const { key, name } = queues.of(target.task, tenant);
  if (tenantOf(key) === tenant) return;
  throw optionError("cost", `A tenant's job can't cost 0 in the shared queue "${name}"`, "Use a cost of at least 1");
}
