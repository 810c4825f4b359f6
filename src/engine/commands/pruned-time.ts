import { splitScopedId, tenantOf } from "../../core/model/ids.ts";
import { definitionKey } from "../../core/model/items/definition-codec.ts";
import { withOwnHistory } from "../../core/model/items/item-definition.ts";
import type { Reservation } from "../../core/state/items/reservations.ts";
import { maxInstantMs } from "../../core/time/instant.ts";
import { minuteMs } from "../../core/time/units.ts";
import { quote } from "../../primitives/describe.ts";
import { KronError } from "../../primitives/errors.ts";
import type { Engine } from "../engine.ts";
import type { Registration } from "./registration.ts";

/**
 * Scheduling a finished job for the same `at` doesn't run it again, but a pruned job's is no longer known. Throws
 * `KRON_ID_TAKEN` if this could be it. A declared job is never pruned, so a declaration is always new.
 */
export function rejectPrunedTime(engine: Engine, registration: Registration): void {
  const { id, atMs, isDeclared } = registration;
  if (atMs === undefined || isDeclared === true || atMs > engine.clock.nowMs() - minuteMs) return;

  const reservation = reservationOf(engine, registration);
  if (reservation === undefined || atMs > reservation.finishedByMs) return;
  if (engine.finishedItems.pruned.isDroppedDead(id)) return;

  const message = `Job ${quote(splitScopedId(id).name)} may already have run at that time, and has since been pruned`;
  throw new KronError("KRON_ID_TAKEN", message, { hint: "To run it again, pass a later time, or remove it first" });
}

/** Only the job remembers when a throttle's window began, so it has to be kept for at least that long. */
export function withThrottleAge({ taskDefaults, finishedItems }: Engine, request: Registration): Registration {
  const { throttleMs = 0 } = request.pacing ?? {};
  if (throttleMs === 0) return request;

  const { history } = taskDefaults.fill(request, tenantOf(request.id)).definition;
  if (throttleMs <= finishedItems.successAgeMsOf(history?.ageMs)) return request;

  const definition = withOwnHistory(request.definition, { ...history, ageMs: throttleMs });
  return { ...request, definition, key: definitionKey(definition) };
}

/** A throttle counts from the job's last run. If that has been pruned, it counts from the latest that it could have been. */
export function withPrunedThrottle(engine: Engine, request: Registration): Registration {
  const { throttleMs = 0 } = request.pacing ?? {};
  if (throttleMs === 0 || engine.state.items.indexOf(request.id) !== undefined) return request;

  const reservation = reservationOf(engine, request);
  if (reservation === undefined) return request;

  const earliestMs = Math.min(maxInstantMs, Math.min(reservation.finishedByMs, engine.clock.nowMs()) + throttleMs);
  return { ...request, requestedAtMs: Math.max(request.requestedAtMs, earliestMs) };
}

function reservationOf({ finishedItems, taskDefaults, clock }: Engine, request: Registration): Reservation | undefined {
  const ageMsOf = (): number | undefined => taskDefaults.fill(request, tenantOf(request.id)).definition.history?.ageMs;
  return finishedItems.pruned.reservationOf(request.id, ageMsOf, clock.nowMs());
}
