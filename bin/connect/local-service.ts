/** Finds this machine's supervisor or server, for a command that was given a store. */

import { hasEndpoint } from "../../src/admin/presence.ts";
import { dataDirectory } from "../../src/disk/ownership.ts";
import { type ServiceStatus, storeIdOf } from "../../src/host/services/service-directory.ts";
import { isKronError } from "../../src/primitives/errors.ts";
import type { CommandContext } from "../context.ts";
import { withConnection } from "./connect.ts";
import { withServiceDirectory } from "./installed-services.ts";

/** Points `context` at the service in its directory, if one is running there on the same store. */
export async function preferLocalService(context: CommandContext): Promise<CommandContext> {
  const { store, dataDir } = context;
  if (store === undefined) return context;

  const given = { ...context, store: undefined, isLocal: true };
  const isDefault = !process.env.KRON_HOME && dataDir === dataDirectory(undefined);
  const local = isDefault ? withServiceDirectory(given, { isQuiet: true }) : given;
  if (!hasEndpoint(local.dataDir)) return context;

  try {
    const { storeId } = await withConnection(
      local,
      "runtime",
      async ({ status }): Promise<Partial<ServiceStatus>> => status,
    );
    return storeId === storeIdOf(store) ? local : context;
  } catch (error) {
    // A killed service leaves its socket behind.
    if (isKronError(error, "KRON_UNREACHABLE")) return context;
    throw error;
  }
}
