/** Sends test notifications and reports whether they were delivered. */

import { tmpdir } from "node:os";
import { parseKronOptions } from "../config/kron-options.ts";
import type { Config } from "../config/read-config.ts";
import type { ResponseOf } from "../contract/operations.ts";
import type { TestNotification } from "../contract/results/results.ts";
import type { State } from "../core/state/state.ts";
import type { HistoryEntry } from "../core/views/views.ts";
import { EventHub } from "../engine/events/event-hub.ts";
import { Recurrences } from "../engine/scheduling/recurrences.ts";
import { createTempDirectory } from "../system/own-directory.ts";
import { systemClock } from "../system/system.ts";
import { resolvesWithin } from "../system/waiting.ts";
import { systemZones } from "../system/zone-source.ts";

export interface TestNotificationResult extends TestNotification {
  readonly isDelivered: boolean;
}

/** Longer than any notification's timeout. */
const waitMs = 35_000;
const noop = (): void => undefined;

/** Waits until each test notification has been delivered or has failed. */
export function waitForDeliveries(
  tests: ResponseOf<"notify.test">,
  waitFor: (id: string) => Promise<HistoryEntry>,
): Promise<TestNotificationResult[]> {
  const errorOf = async ({ timerId, error }: TestNotification): Promise<string | undefined> => {
    if (error !== undefined) return error;

    const finished = waitFor(timerId);
    if (!(await resolvesWithin(systemClock(), finished.catch(noop), waitMs))) return "Delivery is still pending";
    const { outcome, failures } = await finished;
    return outcome === "SUCCEEDED" ? undefined : (failures.at(-1)?.error.message ?? outcome);
  };

  return Promise.all(
    tests.map(async (test) => {
      const error = await errorOf(test);
      return { ...test, isDelivered: error === undefined, ...(error !== undefined && { error }) };
    }),
  );
}

/**
 * Sends a test for each rule in the config, or for each stored rule if the config has none. Uses a scheduler in a
 * temporary directory, so none of the user's timers run.
 */
export async function sendTestNotifications(
  { runtime, baseDir }: Config,
  readState: () => Promise<State>,
): Promise<TestNotificationResult[]> {
  const { LocalRuntime } = await import("../app/runtimes/local-runtime.ts");
  const logger = { debug: noop, info: noop, warn: noop, error: noop };
  const settings = parseKronOptions({ notify: runtime.notify, baseDir, logger, ipc: false });
  const rules = settings.notify.rules ?? (await readState()).alerts.rules.map(({ rule }) => rule);

  const tempDir = createTempDirectory(tmpdir(), "kron-notify-");
  const directory = tempDir.path;
  try {
    const sender = await LocalRuntime.open(directory, {
      settings: { ...settings, notify: { ...settings.notify, rules } },
      recurrences: new Recurrences(systemZones()),
      events: new EventHub({ has: () => false, emit: noop }),
      isService: false,
      phase: () => "running",
      drainMs: () => 0,
      shutdown: noop,
    });

    try {
      await sender.ready();
      return await waitForDeliveries(await sender.execute("notify.test", {}, null), (id) =>
        sender.execute("job.wait", { id }, null),
      );
    } finally {
      await sender.closeNow();
    }
  } finally {
    tempDir.remove();
  }
}
