/** Elects the process that holds the lease in a PostgreSQL store. */

import type { StoreSettings } from "../../config/store-options.ts";
import { isOneShot } from "../../core/plan/recurrence.ts";
import type { ScheduleResult } from "../../engine/commands/commands.ts";
import type { Registration } from "../../engine/commands/registration.ts";
import { type Database, throwStoreError } from "../../postgres/database.ts";
import type { Standby } from "../../postgres/standby.ts";
import { StoreClock } from "../../postgres/store-clock.ts";
import { StoreNode, twoApplicationsHint } from "../../postgres/store-node.ts";
import { findProblems } from "../../postgres/store-status.ts";
import { KronError } from "../../primitives/errors.ts";
import { systemClock } from "../../system/system.ts";
import { sleep } from "../../system/waiting.ts";
import type { DialedSocket } from "../attached/app-connection.ts";
import { RemoteEvents } from "../attached/remote-events.ts";
import { startAppHeartbeat, startLeaderHeartbeat } from "../heartbeat.ts";
import { LocalRuntime, type LocalRuntimeDeps } from "../local/local-runtime.ts";
import { ElectedRuntime } from "./elected-runtime.ts";
import type { Candidate, Election } from "./election.ts";

/** How long a new leader gets to load the state, on top of the lease period. */
const stateLoadTimeoutMs = 20_000;
/** How long after startup we assume that the application is still declaring its timers. */
const startupMs = 60_000;

/**
 * Connects to the database, then leads or joins the leader. `directory` is this process's private temporary directory. Rejects like
 * `StoreNode.open`, `StoreNode.lockJournal` and `ElectedRuntime.open`.
 */
export async function joinStore(
  store: StoreSettings,
  deps: LocalRuntimeDeps,
  signal: AbortSignal,
): Promise<{ readonly runtime: ElectedRuntime; readonly directory: string }> {
  const { settings } = deps;
  const { random, durability, logger } = settings;
  const node = await StoreNode.open(store, {
    clock: systemClock(),
    random,
    logger,
    signal,
    startHeartbeat: (lease, connection) => startLeaderHeartbeat(lease, connection, logger),
  });
  const { database } = node.table;
  const clock = settings.clock.onIdle === undefined ? new StoreClock(settings.clock, database, logger) : undefined;
  try {
    const check = async (): Promise<void> => {
      // Some poolers reject transactions. Find that out now, not when we first need one.
      await database.transaction(() => Promise.resolve()).catch(throwStoreError);
      if (durability.kind !== "everysec") await requireSafeCommits(database);
      await clock?.measure();
    };
    await database.retryWhileUnavailable(check, signal);
    const withClock = { ...deps, settings: { ...settings, clock: clock ?? settings.clock } };
    const election = new StoreElection(node, withClock);
    const runtime = await ElectedRuntime.open(election, withClock, signal);
    if (!runtime.hasEngine && store.application === undefined) election.watchForReplacedTimers();
    return { runtime, directory: node.directory };
  } catch (error) {
    clock?.close();
    await node.close();
    throw error;
  }
}

/** The `Election` for a store. Closing it closes the `StoreNode`. */
export class StoreElection implements Election {
  readonly location = "the store";
  readonly remoteEvents: RemoteEvents;
  readonly callTimeoutMs: number;
  readonly startTimeoutMs: number;
  readonly #node: StoreNode;
  readonly #deps: LocalRuntimeDeps;
  readonly #standby: Standby;
  /** Undefined with a virtual clock. */
  readonly #storeClock: StoreClock | undefined;
  /** IDs that this process has scheduled during startup. Set only while the leader might be a different application. */
  #startupTimerIds: Set<string> | undefined;

  constructor(node: StoreNode, deps: LocalRuntimeDeps) {
    const { clock, logger } = deps.settings;
    this.#node = node;
    this.#deps = deps;
    this.#standby = node.offerAsStandby(logger);
    this.#storeClock = clock instanceof StoreClock ? clock : undefined;
    this.remoteEvents = RemoteEvents.withLog(deps.events, logger, node.logLocation);
    this.callTimeoutMs = node.table.leaseMs + stateLoadTimeoutMs;
    this.startTimeoutMs = this.callTimeoutMs;
  }

  get unreachable(): KronError {
    return this.#node.unreachableError;
  }

  readonly dial = async (): Promise<DialedSocket> => {
    const { socket, route } = await this.#node.dial();
    if (route === undefined) return { socket, startHeartbeat: () => () => undefined };

    const { logger } = this.#deps.settings;
    return { socket, startHeartbeat: (appId) => startAppHeartbeat(appId, { kind: "store", ...route }, logger) };
  };

  /** Gives the standby a head start, since it has already loaded the state. */
  async whenEligible(signal: AbortSignal): Promise<void> {
    const waitMs = this.#standby.takeHeadStartMs();
    if (waitMs > 0) await sleep(systemClock(), waitMs, signal);
  }

  lead(candidate: Candidate): Promise<LocalRuntime> {
    const { onReplay } = this.remoteEvents;
    return LocalRuntime.open(this.#node.directory, { ...this.#deps, ...candidate, store: this.#node, onReplay });
  }

  onDeposed(listener: (reason: KronError) => void): void {
    this.#node.onDeposed(listener);
  }

  retryWhileUnavailable<Result>(open: () => Promise<Result>, signal: AbortSignal): Promise<Result> {
    return this.#node.table.database.retryWhileUnavailable(open, signal);
  }

  onJoined(isLeader: boolean): void {
    void this.#reportLoss(isLeader);
  }

  async #reportLoss(isLeader: boolean): Promise<void> {
    // If the database is unavailable again, we'll check after the next failover.
    const loss = await this.#node.table.findLoss(isLeader).catch(() => undefined);
    if (loss === undefined) return;
    const { code, hint, details, message } = loss;
    this.#deps.settings.logger.warn({ code, hint, ...details }, message);
    this.#deps.events.emit("warning", loss);
  }

  /** The caller took its timestamp from this machine's clock, but a store uses the database's. */
  toLeaderTime(registration: Registration): Registration {
    const aheadMs = this.#storeClock?.aheadMs ?? 0;
    return aheadMs === 0 ? registration : { ...registration, requestedAtMs: registration.requestedAtMs - aheadMs };
  }

  /** A process that redefines a running leader's timer at startup may be a second application that shares the schema by accident. */
  watchForReplacedTimers(): void {
    this.#startupTimerIds = new Set();
    const stop = (): void => {
      this.#startupTimerIds = undefined;
    };
    systemClock().wakeAfter(startupMs, stop, false);
  }

  onCallbackScheduled({ id: timerId, definition }: Registration, { action }: ScheduleResult): void {
    if (this.#startupTimerIds?.has(timerId) !== false || isOneShot(definition)) return;
    this.#startupTimerIds.add(timerId);
    if (action !== "updated") return;
    this.#startupTimerIds = undefined;
    const message = `This process replaced timer "${timerId}", which a running process had defined. Unless this is a deploy, two apps are sharing schema ${this.#node.table.schema}`;
    this.#deps.settings.logger.warn({ timerId, hint: twoApplicationsHint }, message);
  }

  close(): Promise<void> {
    this.#storeClock?.close();
    return this.#node.close();
  }
}

/** Throws `KRON_STORE_UNUSABLE` if `synchronous_commit` is off. Other unsafe settings, such as `fsync = off`, don't block startup. */
async function requireSafeCommits(database: Database): Promise<void> {
  const problem = (await findProblems(database)).find(({ name }) => name === "synchronous_commit");
  if (problem !== undefined) throw new KronError("KRON_STORE_UNUSABLE", problem.message, { hint: problem.hint });
}
