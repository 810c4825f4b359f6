/** `kron notify test`: sends a test to each channel of the option `notify`, as a real notification goes. */

import { outcomesOf, sendTestNotifications } from "../../../src/admin/test-notifications.ts";
import { ask } from "../../../src/api/contract/call-operation.ts";
import { commandConfig } from "../../connect/command-config.ts";
import { tryRuntime, withStorage } from "../../connect/connect.ts";
import type { CommandContext, Options } from "../../context.ts";
import { CommandError, ExitCode, type ExitCodeValue } from "../../exit-codes.ts";
import { answer } from "../../format/print-result.ts";
import { printable } from "../../format/printable.ts";

/** Sends the tests by the runtime or, without one, from this process. Exits with 1 if one is not delivered. */
export async function notifyTest(context: CommandContext, options: Options<"config">): Promise<ExitCodeValue> {
  const config = await commandConfig(context, options);
  const place = { ...context, dataDir: config.dataDir };
  const byRuntime = await tryRuntime(place, async ({ client }) => {
    const waitFor = (id: string) => ask(client, "run.wait", { id }, { deadlineMs: 0 });
    return await outcomesOf(await client.call("notify.test", {}), waitFor);
  });
  const channels =
    byRuntime ?? (await sendTestNotifications(config, () => withStorage(place, (storage) => storage.readState())));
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
