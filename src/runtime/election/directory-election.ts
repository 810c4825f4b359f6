import type { KronSettings } from "../../config/kron-options.ts";
import type { EventHub } from "../../engine/events/event-hub.ts";
import { RemoteEvents } from "../attached/remote-events.ts";
import type { LocalRuntime, LocalRuntimeDeps } from "../local/local-runtime.ts";
import type { DirectoryElection } from "./election.ts";

/** Elects the process that holds the lock on `dataDir`. `open` tries to acquire it. */
export function directoryElection(
  dataDir: string,
  { events, settings }: { readonly events: EventHub; readonly settings: KronSettings },
  open: (handover: Pick<LocalRuntimeDeps, "successor" | "onReplay">) => Promise<LocalRuntime>,
): DirectoryElection {
  const remoteEvents = RemoteEvents.withLog(events, settings.logger, { dataDir });
  return {
    kind: "directory",
    location: dataDir,
    remoteEvents,
    lead: (successor) => open({ successor, onReplay: remoteEvents.onReplay }),
  };
}
