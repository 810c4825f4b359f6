/** Opens the timers for `kron sync` and `kron import`. */

import { type OpenStore, offlineTimerStore, runtimeTimerStore } from "../../src/admin/timer-store.ts";
import type { CommandContext } from "../context.ts";
import { askLive } from "./live.ts";

/** Calls `work` with the store of the runtime or the files. A dry run takes no lock, and cannot change the files. */
export async function withStore<Result extends object | number>(
  context: CommandContext,
  isDryRun: boolean,
  work: (store: OpenStore) => Promise<Result>,
): Promise<Result> {
  const found = await askLive(context, ({ client }) => work(runtimeTimerStore(client)));
  if (found !== undefined) return found;
  const { changeFiles, readPresent } = await import("./offline/files-client.ts");
  if (isDryRun) return await work(offlineTimerStore(await readPresent(context)));
  return await changeFiles(context, (client, state) => work(offlineTimerStore(state, client)));
}
