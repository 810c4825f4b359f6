/** Elects the process that holds a data directory's lock. */

import { ElectedRuntime } from "../runtimes/elected-runtime.ts";
import type { LocalRuntime, LocalRuntimeDeps } from "../runtimes/local-runtime.ts";
import { RemoteEvents } from "../runtimes/remote-events.ts";
import type { DirectoryElection } from "./election.ts";

/** Attaches to the lock holder, or leads if `open` acquires the lock. Rejects like `ElectedRuntime.open`. */
export function joinDirectory(
  dataDir: string,
  deps: LocalRuntimeDeps,
  signal: AbortSignal,
  open: (handover: Pick<LocalRuntimeDeps, "successor">) => Promise<LocalRuntime>,
): Promise<ElectedRuntime> {
  const remoteEvents = new RemoteEvents(deps.events.primary, deps.settings.logger);
  const election: DirectoryElection = {
    kind: "directory",
    location: dataDir,
    remoteEvents,
    lead: (successor) => open({ successor }),
  };

  return ElectedRuntime.open(election, deps, signal);
}
