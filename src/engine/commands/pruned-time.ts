import { splitScopedId, tenantOf } from "../../core/model/ids.ts";
import { minuteMs } from "../../core/time/units.ts";
import { quote } from "../../primitives/describe.ts";
import { KronError } from "../../primitives/errors.ts";
import type { Engine } from "../engine.ts";
import type { Registration } from "./registration.ts";

/**
 * Scheduling a finished job for the same `at` doesn't run it again, but a pruned job's is no longer known. Throws
 * `KRON_ID_TAKEN` if this could be it. A declared job is never pruned, so a declaration is always new.
 */
export function rejectPrunedTime({ finishedTimers, taskDefaults, clock }: Engine, registration: Registration): void {
  const { id, atMs, isDeclared } = registration;
  if (atMs === undefined || isDeclared === true || atMs > clock.nowMs() - minuteMs) return;

  const ageMsOf = (): number | undefined => taskDefaults.fill(registration, tenantOf(id)).definition.history?.ageMs;
  const reservation = finishedTimers.pruned.reservationOf(id, ageMsOf, clock.nowMs());
  if (reservation === undefined || atMs > reservation.finishedByMs) return;

  const message = `Job ${quote(splitScopedId(id).name)} may already have run at that time, and has since been pruned`;
  throw new KronError("KRON_ID_TAKEN", message, { hint: "To run it again, pass a later time, or remove it first" });
}
