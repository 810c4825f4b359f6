/**
 * Decides when an app is lost. There's one rule: an app keeps its attempts for as long as it shows a sign of life every
 * `appLeaseMs`. That's any message or, while its event loop is blocked, a heartbeat from its thread. The OS can only
 * shorten the wait, by saying that the process is gone.
 *
 * Leases are counted in once-a-second checks, so time that the engine spends suspended or blocked doesn't count.
 *
 * Idle apps are only pinged when someone asks about them, including a health check, so an idle machine stays asleep.
 */

import { appLeaseMs } from "../../core/state/worker-table.ts";
import type { CancelWait, Clock } from "../../ports.ts";
import { stallAllowanceMs } from "../../primitives/event-loop-stall.ts";
import { type App, checkIntervalMs, type ThreadReport, unresponsiveAfterChecks } from "./app.ts";
import type { AppLeases } from "./app-leases.ts";
import { FromApp, type Message } from "./app-protocol.ts";
import type { AppRegistry } from "./app-registry.ts";

const leaseChecks = appLeaseMs / checkIntervalMs;
/** The kernel closes a process's sockets shortly before the process disappears, so we ask several times. */
const exitProbeDelaysMs = [0, 5, 20, 100, 300];

/** What the OS reports about an app's process. `unknown` means that it's on another machine or in another container. */
export type ProcessCondition = "gone" | "alive" | "unknown";

/** How an engine finds out about apps that are disconnected or unresponsive. */
export interface ProcessProbe {
  /** Real time, even if the engine has a virtual clock. */
  readonly realClock: Clock;
  conditionOf(id: string): ProcessCondition;
  /** Returns the heartbeat that the app's thread has left in the data directory since the last call, or false. */
  takeHeartbeat(id: string): ThreadReport | false;
  /**
   * Returns the final messages that an app spooled because it had no engine to send them to, or undefined if they can't
   * be read.
   */
  spooledMessagesOf(id: string): readonly Message[] | undefined;
}

interface AppLivenessDeps {
  readonly probe: ProcessProbe;
  readonly registry: AppRegistry;
  readonly leases: AppLeases;
  /** See `Apps.markLost`. */
  readonly markLost: (app: App, cause: string, isStuck?: boolean) => void;
}

/** Watches the apps of one leader's term. */
export class AppLiveness {
  readonly #deps: AppLivenessDeps;
  #cancelCheck: CancelWait | undefined;

  constructor(deps: AppLivenessDeps) {
    this.#deps = deps;
  }

  /** Checks on the app every second, until it's idle. */
  watch(app: App): void {
    app.isWatched = true;
    if (this.#cancelCheck !== undefined) return;

    const { realClock } = this.#deps.probe;
    const dueMs = realClock.monotonicMs() + checkIntervalMs;
    const check = (): void => {
      // If this process was stalled, it hasn't yet read the messages that arrived in the meantime.
      const waitMs = stallAllowanceMs(realClock.monotonicMs() - dueMs);
      if (waitMs === 0) this.#checkAll();
      else this.#cancelCheck = realClock.wakeAfter(waitMs, () => this.#checkAll(), false);
    };

    this.#cancelCheck = realClock.wakeAfter(checkIntervalMs, check, false);
  }

  /** Watches a disconnected app, and polls briefly to find out whether its process has exited. */
  watchForExit(app: App, tries = 0): void {
    const { probe, registry } = this.#deps;
    if (app.session !== undefined || !registry.has(app)) return;

    const condition = probe.conditionOf(app.id);
    if (this.#markLostIfExited(app, condition)) return;

    this.watch(app);
    const waitMs = condition === "unknown" ? undefined : exitProbeDelaysMs[tries];
    if (waitMs !== undefined) probe.realClock.wakeAfter(waitMs, () => this.watchForExit(app, tries + 1), false);
  }

  close(): void {
    this.#cancelCheck?.();
  }

  /**
   * Records the results that an app spooled. Returns whether it has left permanently, or undefined if the spool can't
   * be read.
   */
  recordSpooledResults(app: App): boolean | undefined {
    const messages = app.runCount === 0 ? [] : this.#deps.probe.spooledMessagesOf(app.id);
    if (messages === undefined) return undefined;

    for (const message of messages) if (message[0] !== FromApp.LEAVE) this.#deps.leases.receive(app, message);
    return messages.at(-1)?.[0] === FromApp.LEAVE;
  }

  #checkAll(): void {
    this.#cancelCheck = undefined;
    for (const app of [...this.#deps.registry.all()]) if (app.isWatched) this.#check(app);
  }

  #check(app: App): void {
    const { probe, registry, leases, markLost } = this.#deps;
    const condition = probe.conditionOf(app.id);
    if (app.session === undefined && this.#markLostIfExited(app, condition)) return;

    if (app.state === "ready" && app.worker === 0) void registry.register(app);
    else if (app.runCount + app.startingCount + app.missedChecks === 0 && condition !== "unknown" && !app.isQueried) {
      // We don't wake an idle process on this machine, because we'll know if it exits.
      app.isWatched = false;
      return;
    }

    const heartbeat = app.missedChecks > 0 && probe.takeHeartbeat(app.id);
    if (heartbeat) app.onThreadHeartbeat(heartbeat);
    app.missedChecks += 1;
    app.isQueried = false;

    // An app that's suspended or partitioned, rather than blocked, gets its whole lease to deliver its results.
    const isExpired = app.missedChecks - (app.heartbeatAtCheck ?? 0) > leaseChecks;
    // So does one that's reconnecting, since its thread heartbeats then too.
    const blockedAfterChecks = app.session === undefined ? leaseChecks + 1 : unresponsiveAfterChecks;
    const isBlocked = app.heartbeatAtCheck !== undefined && app.missedChecks >= blockedAfterChecks;

    if ((isBlocked || isExpired) && leases.isPastDeadline(app)) markLost(app, "stopped responding", true);
    else if (isExpired) markLost(app, `was unresponsive for ${app.missedChecks - 1} s`);
    else {
      if (app.missedChecks >= unresponsiveAfterChecks) leases.onUnresponsive(app);
      app.session?.measureRoundTrip(probe.realClock.monotonicMs());
      this.watch(app);
    }
  }

  #markLostIfExited(app: App, condition: ProcessCondition): boolean {
    const { registry, leases, markLost } = this.#deps;
    const hasLeft = this.recordSpooledResults(app);
    // The spool may hold results, so keep trying to read it until the lease expires.
    if (hasLeft === undefined) return false;

    app.hasLeft ||= hasLeft;
    if (hasLeft) leases.releaseAll(app);
    if (hasLeft || condition === "gone" || app.runCount === 0) markLost(app, "exited before the attempt finished");
    return !registry.has(app);
  }
}
