/** `kron notify test`: sends a test to each channel of the option `notify`, as a real notification goes. */

import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { ask } from "../../src/api/call-operation.ts";
import type { AnswerOf } from "../../src/api/operations.ts";
import type { TestNotification } from "../../src/api/results.ts";
import { checkKronOptions } from "../../src/config/kron-options.ts";
import type { Config } from "../../src/config/read-config.ts";
import type { HistoryEntry } from "../../src/core/views.ts";
import { systemClock } from "../../src/system/system.ts";
import { within } from "../../src/system/waiting.ts";
import { answer } from "../answer.ts";
import { tryRuntime, withStorage } from "../connect/connect.ts";
import type { CommandContext, Options } from "../context.ts";
import { CommandError, ExitCode, type ExitCodeValue } from "../exit-codes.ts";
import { printable } from "../text/printable.ts";
import { commandConfig } from "./command-config.ts";

/** What has become of a test. */
interface Tested extends TestNotification {
  readonly isDelivered: boolean;
}

/** Longer than the timeout of any notification. */
const waitMs = 35_000;
const nothing = (): void => undefined;

/** Sends the tests by the runtime or, without one, from this process. Exits with 1 if one is not delivered. */
export async function notifyTest(context: CommandContext, options: Options<"config">): Promise<ExitCodeValue> {
  const config = await commandConfig(context, options);
  const place = { ...context, dataDir: config.dataDir };
  const byRuntime = await tryRuntime(place, async ({ client }) => {
    const waitFor = (id: string) => ask(client, "run.wait", { id }, { deadlineMs: 0 });
    return await outcomesOf(await client.call("notify.test", {}), waitFor);
  });
  const channels = byRuntime ?? (await sendFromHere(place, config));
  if (channels.length === 0) {
    const hint = "Give new Kron() or kron.config.* the option notify, then start the runtime again";
    throw new CommandError(ExitCode.NOT_FOUND, "There are no rules for notifications", hint);
  }
  answer(place, { via: byRuntime === undefined ? "files" : "socket", channels }, () => {
    for (const { rule, channel, error } of channels) {
      context.output.line(
        `rule ${rule}, ${printable(channel)}: ${error === undefined ? "delivered" : printable(error)}`,
      );
    }
  });
  return channels.every(({ isDelivered }) => isDelivered) ? ExitCode.OK : ExitCode.FAILURE;
}

function outcomesOf(tests: AnswerOf<"notify.test">, waitFor: (id: string) => Promise<HistoryEntry>): Promise<Tested[]> {
  const errorOf = async ({ timerId, error }: TestNotification): Promise<string | undefined> => {
    if (error !== undefined) return error;
    const ended = waitFor(timerId);
    if (!(await within(systemClock(), ended.catch(nothing), waitMs))) return "It has not ended, and goes on waiting";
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

/** Uses the rules of the configuration, else those of the files. A runtime in a temporary directory sends, so that no timer runs. */
async function sendFromHere(context: CommandContext, { runtime, baseDir }: Config): Promise<Tested[]> {
  const [{ EmbeddedRuntime }, { EventHub }, { makeRecurrences }] = await Promise.all([
    import("../../src/runtime/embedded-runtime.ts"),
    import("../../src/engine/event-hub.ts"),
    import("./recurrences.ts"),
  ]);
  const logger = { debug: nothing, info: nothing, warn: nothing, error: nothing };
  const settings = checkKronOptions({ notify: runtime.notify, baseDir, logger, ipc: false });
  const rules =
    settings.notify.rules ??
    (await withStorage(context, (storage) => storage.readState())).alerts.rules.map(([, rule]) => rule);
  const directory = mkdtempSync(join(tmpdir(), "kron-notify-"));
  try {
    const sender = await EmbeddedRuntime.open(directory, {
      settings: { ...settings, notify: { ...settings.notify, rules } },
      recurrences: makeRecurrences(),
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
