import type { KronSettings } from "../../config/kron-options.ts";
import type { EventHub } from "../../engine/events/event-hub.ts";
import { RemoteEvents } from "../attached/remote-events.ts";
import type { LocalRuntime, LocalRuntimeDeps } from "../local/local-runtime.ts";
import type { Election } from "./election.ts";

/** Elects the process that holds the lock on `dataDir`. `open` tries to acquire it. */
export function directoryElection(
  dataDir: string,
  { events, settings }: { readonly events: EventHub; readonly settings: KronSettings },
  open: (handover: Pick<LocalRuntimeDeps, "successor" | "onReplay">) => Promise<LocalRuntime>,
): Election {
  const remoteEvents = RemoteEvents.withLog(events, settings.logger, { dataDir });
  return {
    location: dataDir,
    remoteEvents,
    // The lock is free as soon as its holder exits, so waiting for one reconnect is enough.
    callTimeoutMs: 0,
    lead: ({ successor }) => open({ successor, onReplay: remoteEvents.onReplay }),
  };
}
