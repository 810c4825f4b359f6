/**
 * Logs the apps that died or hung, as opposed to shutting down, so that they can still be shown afterward. An app that
 * may have had nobody to say goodbye to gets the benefit of the doubt.
 */

import { Kind } from "../../core/model/record.ts";
import { appLeaseMs, isAppId } from "../../core/state/worker-table.ts";
import type { CancelWait } from "../../ports.ts";
import type { LogWriter } from "../log-writer.ts";
import type { App } from "./app.ts";
import type { ProcessProbe } from "./app-liveness.ts";
import { FromApp } from "./app-protocol.ts";

/** The kernel closes a process's sockets shortly before the process disappears. */
const exitProbeDelayMs = 300;

export interface AppLossesDeps {
  readonly logWriter: LogWriter;
  readonly probe: ProcessProbe;
  readonly clock: { nowMs(): number };
  /** Whether the log needs a majority of a cluster's nodes. */
  readonly isReplicated: () => boolean;
  /** Whether the engine has begun to stop, which closes the connections of apps that are fine. */
  readonly isStopping: () => boolean;
}

interface MissingApp {
  readonly id: string;
  readonly process: string;
  readonly sinceMs: number;
}

/** Records the losses of one leader's term. */
export class AppLosses {
  readonly #deps: AppLossesDeps;
  /** The apps that may still reconnect, by ID. */
  readonly #awaited = new Map<string, CancelWait>();

  /** Create it before `RUNTIME_STARTED` is applied. */
  constructor(deps: AppLossesDeps) {
    this.#deps = deps;
    const { state } = deps.logWriter;
    // After a clean stop, an app that's missing has most likely been stopped too, with nobody left to tell.
    if (!state.isRunning) return;

    const sinceMs = deps.clock.nowMs();
    const inherited = [...state.workers.values()].flatMap(({ id, isLost, process }) =>
      isLost || !isAppId(id) || process === undefined ? [] : { id, process, sinceMs },
    );
    if (deps.isReplicated()) this.#awaitMajority(inherited);
    else for (const app of inherited) this.#await(app);
  }

  onConnected({ id }: App): void {
    this.#awaited.get(id)?.();
    this.#awaited.delete(id);
  }

  /** Call before an app's attempts are revoked. A producer, such as a script, may exit whenever it likes. */
  onGone(app: App): void {
    const { logWriter, clock, isStopping } = this.#deps;
    const { process, registeredAtMs = 0 } = logWriter.state.workers.withId(app.id) ?? {};
    const hasStopped = app.hasLeft || (app.hasDrained && app.runCount === 0);
    if (!app.isWorker || hasStopped || process === undefined) return;

    // `unresponsiveMs` is rough. A loss from before the app's own start would look as if that start had replaced it.
    const sinceMs = Math.max(clock.nowMs() - app.unresponsiveMs, registeredAtMs + 1);
    const missing = { id: app.id, process, sinceMs };
    if (app.runCount > 0 || app.unresponsiveMs > 0) this.#record(missing);
    // All that we know of an idle app is that its connection has closed.
    else if (!isStopping()) this.#await(missing);
  }

  close(): void {
    for (const cancel of this.#awaited.values()) cancel();
  }

  /** Records the app once its process has exited, or it has had a whole lease to reconnect. */
  #await(app: MissingApp, hasProbed = false): void {
    if (this.#deps.probe.conditionOf(app.id) === "gone") this.#recordUnlessLeft(app);
    else if (hasProbed) this.#after(appLeaseMs, app, () => this.#recordUnlessLeft(app));
    else this.#after(exitProbeDelayMs, app, () => this.#await(app, true));
  }

  /** A cluster can't log a goodbye without a majority, so if most of its apps don't come back, they may all have shut down. */
  #awaitMajority(apps: readonly MissingApp[]): void {
    for (const app of apps) {
      this.#after(appLeaseMs, app, () => {
        const missingCount = apps.filter(({ id }) => this.#awaited.has(id)).length;
        if (2 * missingCount < apps.length) this.#recordUnlessLeft(app);
      });
    }
  }

  #after(delayMs: number, { id }: MissingApp, callback: () => void): void {
    this.#awaited.get(id)?.();
    this.#awaited.set(id, this.#deps.probe.realClock.wakeAfter(delayMs, callback, false));
  }

  #recordUnlessLeft(app: MissingApp): void {
    if (this.#deps.probe.spooledMessagesOf(app.id)?.at(-1)?.[0] !== FromApp.LEAVE) this.#record(app);
  }

  #record({ id, process, sinceMs }: MissingApp): void {
    this.#deps.logWriter.propose([Kind.PROCESS_LOST, id, process, Math.max(0, sinceMs)]);
  }
}
