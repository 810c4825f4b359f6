/** Joins a server on another machine, with the protocol of the socket over its HTTP port. */

import type { ConnectionSettings } from "../client/connection-options.ts";
import { ServerCalls } from "../client/server-calls.ts";
import { addressText } from "../core/options/option-reader.ts";
import { systemClock } from "../system/system.ts";
import { Attached, type AttachedParts } from "./attached.ts";
import { AttachedEvents } from "./attached-events.ts";

/** Connects to the leader among the servers. Rejects as `HttpLink.exchange` and `IpcClient.over` do. */
export function attachToServer(
  server: ConnectionSettings,
  { settings, events }: Pick<AttachedParts, "settings" | "events">,
): Promise<Attached> {
  // The thread that speaks for this process cannot call the function, so it gets the last token.
  let token: string | undefined;
  const readToken = async (): Promise<string | undefined> => {
    token = await server.token();
    return token;
  };
  const calls = new ServerCalls({ ...server, token: readToken }, systemClock());
  return Attached.open(server.servers.map(addressText).join(", "), {
    settings,
    events,
    supervision: undefined,
    remoteEvents: new AttachedEvents(events, settings.logger, undefined),
    dial: async () => ({ socket: await calls.attach(), route: { ...server, kind: "server", token } }),
  });
}
