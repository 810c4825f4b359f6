/** Sends test notifications and reports whether they were delivered. */

import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import type { AnswerOf } from "../api/contract/operations.ts";
import type { TestNotification } from "../api/contract/results.ts";
import { checkKronOptions } from "../config/kron-options.ts";
import type { Config } from "../config/read-config.ts";
import type { State } from "../core/state/state.ts";
import type { HistoryEntry } from "../core/views/views.ts";
import { EventHub } from "../engine/events/event-hub.ts";
import { Recurrences } from "../engine/scheduling/recurrences.ts";
import { systemClock } from "../system/system.ts";
import { within } from "../system/waiting.ts";
import { systemZones } from "../system/zone-source.ts";

/** The result of a test notification. */
export interface Tested extends TestNotification {
  readonly isDelivered: boolean;
}

/** Longer than any notification's timeout. */
const waitMs = 35_000;
const nothing = (): void => undefined;

/** Waits until each test notification has been delivered or has failed. */
export function outcomesOf(
  tests: AnswerOf<"notify.test">,
  waitFor: (id: string) => Promise<HistoryEntry>,
): Promise<Tested[]> {
  const errorOf = async ({ timerId, error }: TestNotification): Promise<string | undefined> => {
    if (error !== undefined) return error;
    const ended = waitFor(timerId);
    if (!(await within(systemClock(), ended.catch(nothing), waitMs))) return "Delivery is still pending";
    const { outcome, failures } = await ended;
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
 * Sends a test for each rule in the config, or for each stored rule if the config has none. Uses a scheduler in a temporary directory, so
 * none of the user's timers run.
 */
export async function sendTestNotifications(
  { runtime, baseDir }: Config,
  readState: () => Promise<State>,
): Promise<Tested[]> {
  const { EmbeddedRuntime } = await import("../runtime/local/local-runtime.ts");
  const logger = { debug: nothing, info: nothing, warn: nothing, error: nothing };
  const settings = checkKronOptions({ notify: runtime.notify, baseDir, logger, ipc: false });
  const rules = settings.notify.rules ?? (await readState()).alerts.rules.map(([, rule]) => rule);
  const directory = mkdtempSync(join(tmpdir(), "kron-notify-"));
  try {
    const sender = await EmbeddedRuntime.open(directory, {
      settings: { ...settings, notify: { ...settings.notify, rules } },
      recurrences: new Recurrences(systemZones()),
      events: new EventHub({ has: () => false, emit: nothing }),
      phase: () => "running",
      drainMs: () => 0,
      shutdown: nothing,
    });
    try {
      await sender.ready();
      return await outcomesOf(await sender.ask("notify.test", {}), (id) => sender.ask("run.wait", { id }));
    } finally {
      await sender.closeNow();
    }
  } finally {
    rmSync(directory, { recursive: true, force: true });
  }
}
