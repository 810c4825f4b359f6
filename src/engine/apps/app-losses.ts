/** Logs the apps that died or hung, as opposed to shutting down, so that they can still be shown afterward. */

import { Kind } from "../../core/model/record.ts";
import { appLeaseMs, isAppId } from "../../core/state/worker-table.ts";
import type { CancelWait } from "../../ports.ts";
import type { LogWriter } from "../log-writer.ts";
import type { App } from "./app.ts";
import type { ProcessProbe } from "./app-liveness.ts";
import { FromApp } from "./app-protocol.ts";

const lossesSinceFormat = 8;

interface AppLossesDeps {
  readonly logWriter: LogWriter;
  readonly probe: ProcessProbe;
  readonly clock: { nowMs(): number };
}

/** Records the losses of one leader's term. */
export class AppLosses {
  readonly #deps: AppLossesDeps;
  /** The processes of a crashed leader's apps that haven't reconnected yet, by app ID. */
  readonly #awaited = new Map<string, string>();
  readonly #cancelWait: CancelWait | undefined;

  /** Create it before `RUNTIME_STARTED` is applied. */
  constructor(deps: AppLossesDeps) {
    this.#deps = deps;
    const { logWriter, probe, clock } = deps;
    // After a clean stop, an app that's missing has most likely been stopped too, with nobody left to tell.
    if (!logWriter.state.isRunning) return;

    const sinceMs = clock.nowMs();
    for (const { id, isLost, process } of logWriter.state.workers.values()) {
      if (isLost || !isAppId(id) || process === undefined) continue;
      if (probe.conditionOf(id) === "gone") this.#recordMissing(id, process, sinceMs);
      else this.#awaited.set(id, process);
    }

    const giveUp = (): void => {
      for (const [id, process] of this.#awaited) this.#recordMissing(id, process, sinceMs);
    };
    if (this.#awaited.size > 0) this.#cancelWait = probe.realClock.wakeAfter(appLeaseMs, giveUp, false);
  }

  onConnected(app: App): void {
    this.#awaited.delete(app.id);
  }

  /** Call before an app's attempts are revoked. A producer, such as a script, may exit whenever it likes. */
  onGone(app: App): void {
    const { logWriter, clock } = this.#deps;
    const process = logWriter.state.workers.withId(app.id)?.process;
    const hasStopped = app.hasLeft || (app.hasDrained && app.runCount === 0);
    if (app.isWorker && !hasStopped && process !== undefined)
      this.#record(app.id, process, clock.nowMs() - app.unresponsiveMs);
  }

  close(): void {
    this.#cancelWait?.();
  }

  #recordMissing(id: string, process: string, sinceMs: number): void {
    if (this.#deps.probe.spooledMessagesOf(id)?.at(-1)?.[0] !== FromApp.LEAVE) this.#record(id, process, sinceMs);
  }

  #record(id: string, process: string, sinceMs: number): void {
    const { logWriter } = this.#deps;
    if (logWriter.formatToWrite() >= lossesSinceFormat)
      logWriter.propose([Kind.PROCESS_LOST, id, process, Math.max(0, sinceMs)]);
  }
}
