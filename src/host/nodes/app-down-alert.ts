/** A supervisor exits once it has given up on its app, so that alert can't wait for the next health check or batch. */

import type { ServedRuntime } from "../../api/shared/served-runtime.ts";
import { pendingNotificationsOf } from "../../core/apply/alerts/apply-notifications.ts";
import { poll } from "../../system/process/reaper.ts";
import { runHealthChecks } from "../local-service.ts";

/** How long the alert may delay the exit, and with it a service manager's restart. */
export const alertTimeoutMs = 10_000;

/**
 * Records that the app was abandoned, and waits for the notifications to be delivered. Those that aren't, such as a
 * task's that needs the app, stay in the log for the next start. Rejects if the log isn't writable.
 */
export async function sendAppDownAlert(service: ServedRuntime): Promise<void> {
  const { engine, commands } = service;
  const { state, logWriter } = engine;
  // A round of checks writes nothing while an earlier round's records are in flight.
  await logWriter.caughtUp();
  await runHealthChecks(service);
  await logWriter.caughtUp();

  const pendingIds = (): string[] =>
    [...new Set([...pendingNotificationsOf(state, "app-down"), ...pendingNotificationsOf(state, "app-abandoned")])]
      .filter((itemIndex) => engine.canRun(itemIndex))
      .map((itemIndex) => state.items.ids.read(itemIndex));
  await Promise.all(pendingIds().map((id) => commands.trigger(id)));
  await poll(engine.clock, alertTimeoutMs, () => !engine.isInService || pendingIds().length === 0);
}
