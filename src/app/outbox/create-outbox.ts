import type { KronSettings } from "../../config/kron-options.ts";
import type { Calls } from "../calls.ts";
import type { Lifecycle } from "../lifecycle.ts";
import { Outbox, type OutboxDeps } from "./outbox.ts";

/** Returns undefined without the `outbox` or `store` option. `current` isn't called until the outbox is used. */
export function createOutbox(
  settings: KronSettings,
  deps: Pick<OutboxDeps, "tasks" | "recurrences" | "toJobs">,
  current: () => { readonly lifecycle: Lifecycle; readonly calls: Calls },
): Outbox | undefined {
  const { outbox, store } = settings;
  if (outbox === undefined) return undefined;

  return new Outbox({
    outbox,
    settings,
    ...deps,
    call: (request) => current().calls.call(request),
    isConnected: () => current().lifecycle.runtime?.isConnected === true,
    starting: () => current().lifecycle.gate.wait(),
    earlierChanges: (scope) => current().calls.earlierChanges(scope),
    isPrimaryPoller: () =>
      store === undefined ? settings.role === "worker" : current().lifecycle.runtime?.hasEngine === true,
  });
}
