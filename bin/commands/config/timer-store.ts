/** Opens the timers for `kron sync` and `kron import`. */

import { type OpenStore, offlineTimerStore, runtimeTimerStore } from "../../../src/admin/timer-store.ts";
import type { LoggedMark } from "../../../src/core/state/sync-marks.ts";
import { isKronError } from "../../../src/primitives/errors.ts";
import { tryRuntime, withConnection, withStorage } from "../../connect/connect.ts";
import type { CommandContext } from "../../context.ts";

/**
 * Calls `work` with the runtime's timers, or with the stored ones if it isn't running. A dry run takes no lock and
 * can't make changes.
 */
export async function withTimerStore<Result extends object | number>(
  context: CommandContext,
  { isDryRun }: { readonly isDryRun: boolean },
  work: (store: OpenStore) => Promise<Result>,
): Promise<Result> {
  if (isDryRun) {
    const result = await tryRuntime(context, ({ client }) => work(runtimeTimerStore(client)));
    return result ?? work(offlineTimerStore(await withStorage(context, (storage) => storage.readState())));
  }
  return withConnection(context, "write", (connection) => {
    const { client } = connection;
    return work(connection.via === "socket" ? runtimeTimerStore(client) : offlineTimerStore(connection.state, client));
  });
}

/**
 * Returns the marks that say which config or crontab declared each timer. There are none if Kron has never run in the
 * directory.
 */
export function readMarks(context: CommandContext): Promise<readonly LoggedMark[]> {
  return withTimerStore(context, { isDryRun: true }, (store) => store.marks()).catch((error: unknown) => {
    if (isKronError(error, "KRON_PATH_NOT_FOUND")) return [];
    throw error;
  });
}
