/**
 * Attached apps: other processes that execute callbacks and tasks for this engine. Each app is registered as a worker
 * in the log, and every start record names its app, so a new leader can tell from the state who has which run. What
 * each app can execute is tracked only in memory.
 *
 * ```
 *              connect               ready             drain
 *   absent ─────────────▶ starting ─────────▶ ready ─────────▶ draining
 *     │ ▲                     └─────────────────┴──────────────────┘ the connection closes
 *     │ └───────────────────────────────────────┘
 *     ▼ the process exited or its lease expired: its attempts are lost
 * ```
 *
 * An app enforces timeouts and grace periods itself, and holds on to each result until the engine acknowledges that
 * it's committed (`app-protocol.ts`). Every message renews its lease. Leases are counted in once-a-second checks, so
 * time that the engine spends suspended or blocked doesn't count. An unresponsive app gets no new runs, and keeps its
 * attempts past the lease only if its process and its connection are local, and it isn't known to be suspended, which
 * we can only detect on Linux.
 */

import { outlivesRuntime } from "../../core/apply/apply.ts";
import type { NotificationContext } from "../../core/model/notification.ts";
import { Kind } from "../../core/model/record.ts";
import { type AbortReason, abortError } from "../../core/model/runs/abort-reasons.ts";
import { cursorRejectionCodes, maxCursorBytes, staleCursorError } from "../../core/model/runs/cursor.ts";
import { toLoggedError } from "../../core/model/runs/logged-error.ts";
import type { Run } from "../../core/model/runs/run.ts";
import type { QueueDeclaration } from "../../core/policy/queue.ts";
import type { State } from "../../core/state/state.ts";
import { appLeaseMs, isAppId } from "../../core/state/worker-table.ts";
import { type EncodedValue, parseEncodedValue } from "../../core/values/encoded-value.ts";
import type { CancelWait, Clock } from "../../ports.ts";
import { isKronError, KronError } from "../../primitives/errors.ts";
import { stallAllowanceMs } from "../../primitives/event-loop-stall.ts";
import { nameOf, type RunAttemptSpec } from "../execution/attempt.ts";
import { attemptAgeMs, type Lease, LeaseTable } from "../execution/lease-table.ts";
import type { ResultRecorder } from "../execution/result-recorder.ts";
import type { LogWriter } from "../log-writer.ts";
import { canPrefetch, type PrefetchBuffer } from "../scheduling/prefetch.ts";
import type { Slot } from "../scheduling/slot.ts";
import type { Slots } from "../scheduling/slots.ts";
import { App, type AppLink, type AppRoster, checkIntervalMs, type Session, unresponsiveAfterChecks } from "./app.ts";
import {
  type AttemptPools,
  FromApp,
  type Message,
  MessageSender,
  malformedMessageError,
  parseIntegerField,
  parseOptionalStringField,
  parseResultMessage,
  startMessage,
  ToApp,
} from "./app-protocol.ts";
import { type CallbackGroup, CallbackGroups } from "./callback-groups.ts";

const leaseChecks = appLeaseMs / checkIntervalMs;
/**
 * A local process that's alive and idle but hasn't reconnected after this many checks has probably shut its Kron
 * instance down.
 */
const maxAbsentChecks = 30;
/** How long an app has to respond once an attempt's grace period is over. */
const responseTimeoutMs = 2_000;
/**
 * Retry delays for the liveness probe, because the kernel closes a process's sockets shortly before the process
 * disappears.
 */
const exitProbeDelaysMs = [0, 5, 20, 100, 300];
const freeBatchSize = 100;
/** How often to measure the round trip to an app that's prefetching. */
const roundTripIntervalMs = 100;
/** A longer round trip means that one side was blocked, which says nothing about the next one. */
const maxRoundTripMs = 250;

/** What the OS reports about an app's process. `unknown` means that it's on another machine or in another container. */
export type ProcessCondition = "gone" | "stopped" | "cpu-bound" | "sleeping" | "same-thread" | "unknown";

/** How an engine finds out about apps that are disconnected or unresponsive. */
export interface ProcessProbe {
  /** Real time, even if the engine has a virtual clock. */
  readonly realClock: Clock;
  conditionOf(id: string): ProcessCondition;
  /**
   * Returns the final messages that an app spooled because it had no engine to send them to, or undefined if they can't
   * be read.
   */
  spooledMessagesOf(id: string): readonly Message[] | undefined;
}

export interface AppsDeps extends ProcessProbe {
  readonly logWriter: LogWriter;
  readonly results: ResultRecorder;
  readonly notificationContext: NotificationContext;
  readonly clock: Clock;
  /** Called with the timers that just gained their first ready app, or lost their last. */
  readonly onCallbacksChanged: (timerIndexes: Iterable<number>) => void;
  /** Returns the current scheduler's slots. */
  readonly slots: () => Slots;
  readonly prefetch: () => PrefetchBuffer;
  /** Called when a run's handler has outlived its timeout and grace period. */
  readonly onOverdue: (run: Run) => void;
  /** Called when the apps' tasks or limits change. */
  readonly onTasksChanged: () => void;
  /** See `Engine.saveCursor`. */
  readonly saveCursor: (run: Run, token: number, cursor: EncodedValue) => Promise<void>;
  /** See `Engine.onAwaiting`. */
  readonly onAwaiting: (run: Run, id: string | undefined) => void;
  /** Called when an app may have capacity again for a reason that no record reports. */
  readonly onCapacityAvailable: () => void;
}

/** Tracks an engine's attached apps, with their attempts and leases. */
export class Apps implements AppRoster {
  readonly #deps: AppsDeps;
  readonly #state: State;
  readonly #byId = new Map<string, App>();
  readonly #byWorker = new Map<number, App>();
  readonly #leases: LeaseTable<App>;
  readonly #groups: CallbackGroups<App>;
  #ready: readonly App[] = [];
  #isActive = false;
  #sharedRoutes: readonly string[] = [];
  #isLeading = false;
  /** The monotonic time until which the previous leader's apps may still be reconnecting. */
  #reconnectByMs = Number.NEGATIVE_INFINITY;
  #cancelCheck: CancelWait | undefined;
  #idleWaiters: { readonly isAwaited: (app: App) => boolean; readonly resolve: () => void }[] = [];

  constructor(deps: AppsDeps) {
    this.#deps = deps;
    this.#state = deps.logWriter.state;
    this.#groups = new CallbackGroups(this.#state.timers, () => this.#rebuildRoutes());

    this.#leases = new LeaseTable({
      logWriter: deps.logWriter,
      results: deps.results,
      notificationContext: deps.notificationContext,
      clock: deps.realClock,
      lostKind: Kind.RUN_LOST,
      onFinishing: ({ holder, spec, phase }) => {
        if (phase === "executing") holder.busyCount -= 1;
        // A job that never started keeps its slot until it's back in its lane, or the next job would overtake it.
        const slot = deps.slots().of(spec.run);
        if (slot?.isPrefetched === false) deps.slots().free(slot);
      },
      onRemoved: ({ holder, spec }) => {
        holder.runCount -= 1;
        holder.session?.finishedTokens.push(spec.fencingToken);
      },
    });
  }

  /** The apps that are accepting runs. */
  get ready(): readonly App[] {
    return this.#ready;
  }

  /** The apps that have a connection, including those that are starting or draining. */
  get connected(): readonly App[] {
    return [...this.#byId.values()].filter(({ session }) => session !== undefined);
  }

  /**
   * Whether any app has handlers and is accepting runs. Cached because it's checked for every run, and most runtimes
   * have no apps.
   */
  get isActive(): boolean {
    return this.#isActive;
  }

  /** The number of attempts in apps, including those whose result isn't durable yet. */
  get runCount(): number {
    return this.#leases.size;
  }

  /** The attempts that haven't finished, oldest first. */
  get executing(): { readonly spec: RunAttemptSpec }[] {
    return this.#leases.size === 0 ? [] : [...this.#leases.values()].filter(({ phase }) => phase !== "finishing");
  }

  /** The number of attempts whose result is proposed but not yet committed. */
  get finishingCount(): number {
    return this.#leases.finishingCount;
  }

  /** The number of slots that apps contribute on top of this runtime's. */
  get concurrency(): number {
    let sum = 0;
    for (const { isOwn, state, routes, concurrency, busyCount } of this.#byId.values()) {
      if (!isOwn) sum += state === "ready" && routes.length > 0 ? concurrency : busyCount;
    }
    return sum;
  }

  /** The number of abandoned handlers that may still be executing. */
  get abandonedCount(): number {
    return [...this.#byId.values()].reduce((sum, { session }) => sum + (session?.abandoned.size ?? 0), 0);
  }

  /** The callback groups' routes that this process can also take work from. */
  get sharedRoutes(): readonly string[] {
    return this.#sharedRoutes;
  }

  /** Returns the timer's callback group, if a ready app has its callback. */
  groupOf(timerIndex: number): CallbackGroup<App> | undefined {
    if (!this.isActive) return undefined;
    const group = this.#groups.of(timerIndex);
    if (group?.isServed !== true) return undefined;
    return this.#state.definitionOf(timerIndex).target.kind === "callback" ? group : undefined;
  }

  /** Returns how many timers the app has callbacks for. */
  callbackCountOf(app: App): number {
    return [...this.#groups.values()].reduce(
      (sum, group) => sum + (group.apps.includes(app) ? group.timerCount : 0),
      0,
    );
  }

  /** Also finds an app that the log knows from before a failover, and that hasn't registered again. */
  byWorker(worker: number): App | undefined {
    const id = this.#state.workers.get(worker)?.id;
    return id === undefined ? undefined : this.#byId.get(id);
  }

  /** Returns the app in which the run's attempt holds a slot. */
  executorOf(run: Run): App | undefined {
    const lease = this.#leases.get(run.id);
    return lease?.phase === "executing" ? lease.holder : undefined;
  }

  /** Call after taking over from a leader that had apps. */
  expectReconnects(): void {
    this.#reconnectByMs = this.#deps.realClock.monotonicMs() + appLeaseMs;
  }

  /**
   * Whether an app with `task` may be ready soon, because it's starting, or hasn't had time to reconnect since a
   * failover.
   */
  isExpecting(task: string): boolean {
    if (this.#deps.realClock.monotonicMs() < this.#reconnectByMs) return true;
    return this.connected.some(({ state, tasks }) => state === "starting" && tasks.has(task));
  }

  /** Whether an app has the run's current attempt. */
  has(run: Run): boolean {
    return this.#leases.get(run.id) !== undefined;
  }

  /**
   * Whether a ready app may be sent another run. Only call it when a run is waiting, because it starts liveness checks
   * on the app.
   */
  isResponsive(app: App): boolean {
    if (app.worker === 0) return false;
    if (!app.isWatched) {
      this.#watch(app);
      if (this.#deps.conditionOf(app.id) === "stopped") app.missedChecks = unresponsiveAfterChecks;
    }
    return app.missedChecks < unresponsiveAfterChecks;
  }

  /** Restores leases for the attempts that the log assigns to apps. Call it after proposing `RUNTIME_STARTED`. */
  lead(): void {
    // Apps that connected earlier have to reconnect and report their attempts again.
    this.close();
    this.#isLeading = true;

    const { runs, workers } = this.#state;
    for (const run of runs.values()) {
      if (run.state !== "running") continue;
      const id = outlivesRuntime(this.#state, run) ? this.#state.runtimeId : workers.get(run.worker)?.id;
      if (id === undefined || !isAppId(id)) continue;
      this.#grant(this.#getOrCreateApp(id), run, attemptAgeMs(this.#state, run, this.#deps.clock.nowMs()));
    }

    for (const { id, number, isLost } of workers.values()) {
      if (isLost || !isAppId(id)) continue;
      this.expectReconnects();
      if (!this.#byId.has(id)) this.#deps.logWriter.propose([Kind.WORKER_LOST, number]);
    }

    for (const app of [...this.#byId.values()]) this.#probeExit(app);
  }

  /** Closes all connections and stops making decisions. The attempts continue under the next leader. */
  close(): void {
    this.#isLeading = false;
    for (const app of [...this.#byId.values()]) this.#disconnect(app)?.close(undefined, false);

    this.#byId.clear();
    this.#byWorker.clear();
    this.#leases.clear();

    this.#cancelCheck?.();
    this.#cancelCheck = undefined;
    this.#checkIdle();
  }

  /** Registers a connection. `tokens` identifies the attempts that the app is executing or holding results for. */
  connect(id: string, tokens: readonly number[], connection: AppLink): App {
    const app = this.#getOrCreateApp(id);
    // Its previous connection is dead, even if this side hasn't noticed yet.
    this.#disconnect(app)?.close(undefined, false);

    const { link } = connection;
    const sender = new MessageSender(link, this.#deps.realClock);
    const session: Session = {
      connection,
      sender,
      pings: [],
      finishedTokens: [],
      freedIds: [],
      abandoned: new Set(),
      measuredAtMs: Number.NEGATIVE_INFINITY,
    };

    app.session = session;
    app.state = "starting";
    app.missedChecks = 0;
    app.isCpuBound = false;
    app.isOwn = connection.isOwn;

    this.#deps.onTasksChanged();
    if (this.#isLeading) this.#reconcileAttempts(app, session, new Set(tokens));

    link.onMessages((messages) => {
      if (app.session !== session) return;
      if (app.missedChecks >= unresponsiveAfterChecks) this.#deps.onCapacityAvailable();
      app.missedChecks = 0;
      app.isCpuBound = false;

      for (const message of messages) if (app.session === session) this.#receive(app, session, message);
      this.#checkIdle();
    });

    link.onClose(() => {
      if (app.session !== session) return;
      this.#disconnect(app);
      this.#probeExit(app);
    });

    return app;
  }

  /** Releases attempts that never reached the app, and tells it about the ones that have finished or must stop. */
  #reconcileAttempts(app: App, session: Session, tokens: Set<number>): void {
    for (const lease of this.#leases.heldBy(app)) {
      const { fencingToken } = lease.spec;
      if (!tokens.delete(fencingToken)) {
        this.#leases.release(lease);
        continue;
      }

      this.#slotOf(lease)?.setPrefetched(false);
      if (lease.stopReason !== undefined) session.sender.send([ToApp.STOP, fencingToken, lease.stopReason]);
    }

    if (tokens.size > 0) session.sender.send([ToApp.ACK, ...tokens]);
    this.#watch(app);
  }

  /** Records that the app has a timer's callback. The caller must notify the engine. */
  addCallback(app: App, timerIndex: number): void {
    if (app.session === undefined) return;
    this.#groups.add(timerIndex, app);

    // `FREE` names timers by ID, so one that's still pending for a reused ID would release the new callback.
    const { freedIds } = app.session;
    const at = freedIds.indexOf(this.#state.timers.idOf(timerIndex) ?? "");
    if (at !== -1) freedIds.splice(at, 1);
  }

  /** Releases a finished timer's callbacks. */
  free(timerIndex: number, reference: number): void {
    if (this.#byId.size === 0) return;

    const { timers } = this.#state;
    for (const { session } of this.#groups.free(timerIndex, reference)) {
      const id = timers.reference(timerIndex) === reference ? timers.idOf(timerIndex) : undefined;
      if (id === undefined || session === undefined || session.freedIds.push(id) < freeBatchSize) continue;
      // A queued message could arrive after the app has reused one of its IDs.
      if (!session.sender.isCongested) session.sender.send([ToApp.FREE, ...session.freedIds.splice(0, freeBatchSize)]);
    }
  }

  /** Records that the app can execute these tasks, and adds or replaces these queue declarations. */
  addTasks(app: App, tasks: readonly string[], queues: readonly QueueDeclaration[]): void {
    for (const task of tasks) app.tasks.add(task);
    for (const declaration of queues) app.declarations.set(declaration[0], declaration);
    this.#rebuildRoutes();
    this.#deps.onTasksChanged();
  }

  /**
   * Unregisters these tasks, or all handlers if there are none. Resolves once the app has received every run that it
   * was already assigned.
   */
  async removeHandlers(app: App, tasks: readonly string[]): Promise<void> {
    const groups = tasks.length > 0 ? [] : [...this.#groups.values()].filter(({ apps }) => apps.includes(app));
    for (const task of tasks) app.tasks.delete(task);
    if (tasks.length === 0) {
      app.tasks.clear();
      this.#groups.drop(app);
    }

    this.#rebuildRoutes();
    this.#deps.onTasksChanged();
    if (groups.length > 0)
      this.#deps.onCallbacksChanged(this.#groups.timerIndexesOf(new Set(groups.map(({ number }) => number))));

    await this.#deps.logWriter.caughtUp();
    const { session } = app;
    if (session !== undefined) await new Promise<void>((resolve) => ping(session, resolve));
  }

  /**
   * Starts sending runs to the app. Resolves once its registration has committed, or has been rejected and will be
   * retried.
   */
  async markReady(app: App, concurrency: number, isCeiling = false): Promise<void> {
    if (app.state !== "starting") return;

    app.concurrency = app.isOwn ? 0 : concurrency;
    app.isConcurrencyCeiling = isCeiling;

    await this.#register(app);
    if (app.state === "starting") this.#setState(app, "ready");
    this.#watch(app);
  }

  /** Stops sending runs to the app, and resolves once its current runs have finished. */
  drain(app: App): Promise<void> {
    if (app.state !== "absent") this.#setState(app, "draining");
    return this.whenIdle((other) => other === app);
  }

  /** Whether any connected app that matches `isAwaited` has an attempt, or is about to get one. */
  isBusy(isAwaited: (app: App) => boolean): boolean {
    for (const app of this.#byId.values()) {
      // A failed log will never record the remaining results.
      const count = this.#deps.logWriter.failure === undefined ? app.runCount + app.startingCount : app.busyCount;
      if (app.state !== "absent" && count > 0 && isAwaited(app)) return true;
    }
    return false;
  }

  /** Resolves once `isBusy` is false. */
  whenIdle(isAwaited: (app: App) => boolean): Promise<void> {
    if (!this.isBusy(isAwaited)) return Promise.resolve();
    return new Promise((resolve) => this.#idleWaiters.push({ isAwaited, resolve }));
  }

  /**
   * Whether the OS can't tell us that a silent app is only busy. Such an app needs a thread to heartbeat for it while
   * it's CPU-bound.
   */
  isRemote(app: App): boolean {
    return app.session?.connection.isNetworked === true || this.#deps.conditionOf(app.id) === "unknown";
  }

  /** Handles a heartbeat from the app's thread. It renews the lease, but the app still can't start runs. */
  onThreadHeartbeat(id: string): void {
    const app = this.#byId.get(id);
    if (app === undefined) return;
    app.isCpuBound = true;
    app.missedChecks = Math.min(app.missedChecks, unresponsiveAfterChecks);
  }

  /** Call when a start for this worker is proposed (`delta` is 1) or settled (-1). */
  adjustStarting(worker: number, delta: 1 | -1): void {
    const app = this.#byWorker.get(worker);
    // The proposal may predate losing the app.
    if (app === undefined || app.startingCount + delta < 0) return;
    app.startingCount += delta;
    app.busyCount += delta;
  }

  /** Call for every run that changes. Sends a newly started attempt to its app. */
  reconcile(run: Run): void {
    if (!this.#leases.reconcile(run) || run.worker === 0 || !this.#isLeading || !this.#state.workers.isApp(run.worker))
      return;

    const app = this.#byWorker.get(run.worker);
    const session = app?.state === "ready" ? app.session : undefined;
    const slot = this.#deps.slots().of(run);
    // Before the start committed, the app started draining or disconnected, or the job was recalled.
    if (app === undefined || session === undefined || slot?.isRecalled === true) {
      this.#deps.logWriter.propose([Kind.RUN_RELEASED, run.id, run.token]);
      return;
    }

    const isPrefetched = slot?.isPrefetched === true;
    if (isPrefetched) this.#syncPools(app, session);
    const { spec, startedMs } = this.#grant(app, run);
    session.sender.send(startMessage(spec, attemptPoolsOf(slot), isPrefetched));
    if (isPrefetched && startedMs >= session.measuredAtMs + roundTripIntervalMs) this.#measureRoundTrip(app, session);
  }

  /**
   * An app decides when a prefetched job has a slot, so it has to know if its other attempts have moved to different
   * pools.
   */
  #syncPools(app: App, session: Session): void {
    const slots = this.#deps.slots();
    if (session.poolsVersion === slots.poolsVersion) return;

    session.poolsVersion = slots.poolsVersion;
    for (const { spec, phase } of this.#leases.heldBy(app)) {
      if (phase !== "finishing")
        session.sender.send([ToApp.POOLS, spec.fencingToken, attemptPoolsOf(slots.of(spec.run))]);
    }
  }

  /** Pings the app, unless a ping is already outstanding. */
  #measureRoundTrip(app: App, session: Session): void {
    if (session.pings.length > 0) return;

    const { realClock } = this.#deps;
    session.measuredAtMs = realClock.monotonicMs();
    ping(session, () => {
      const sampleMs = Math.min(realClock.monotonicMs() - session.measuredAtMs, maxRoundTripMs);
      app.roundTripMs = (app.roundTripMs + sampleMs) / 2;
    });
  }

  /** Asks a prefetched run's app to give it back. */
  recall({ id, token }: Run): void {
    this.#leases.get(id)?.holder.session?.sender.send([ToApp.RECALL, token]);
  }

  /**
   * Resolves once the apps with prefetched jobs have answered every recall so far, or have had `responseTimeoutMs` to
   * do so.
   */
  async whenRecalled(): Promise<void> {
    const answers: Promise<void>[] = [];
    for (const app of this.#byId.values()) {
      const { session } = app;
      if (session === undefined || app.unresponsiveMs > 0 || this.prefetchedCountOf(app) === 0) continue;
      answers.push(new Promise((resolve) => ping(session, resolve)));
    }

    let cancel: CancelWait | undefined;
    const timeout = new Promise<void>((resolve) => {
      cancel = this.#deps.realClock.wakeAfter(responseTimeoutMs, resolve);
    });
    await Promise.race([Promise.all(answers), timeout]);
    cancel?.();
  }

  /** Counts the app's attempts that are still waiting for a slot, as far as we know. */
  prefetchedCountOf(app: App): number {
    return [...this.#leases.heldBy(app)].filter((lease) => this.#slotOf(lease)?.isPrefetched).length;
  }

  #slotOf({ spec }: Lease<App>): Slot | undefined {
    return this.#deps.slots().of(spec.run);
  }

  /** Call after each batch of entries. */
  settled(): void {
    if (this.#byId.size === 0) return;
    for (const { session } of this.#byId.values()) {
      if (session?.finishedTokens[0] !== undefined)
        session.sender.send([ToApp.ACK, ...session.finishedTokens.splice(0)]);
    }
    this.#checkIdle();
  }

  /** Aborts a run's attempt. */
  abort(run: Run, reason: AbortReason): void {
    const lease = this.#leases.get(run.id);
    if (lease === undefined || lease.phase === "finishing") return;

    this.#leases.stop(lease, reason, lease.spec.graceMs);
    lease.holder.session?.sender.send([ToApp.STOP, run.token, reason]);
  }

  /** The attempts that this runtime's shutdown has to stop: those in the apps it owns. */
  get ownSpecs(): RunAttemptSpec[] {
    return this.#ownLeases().map(({ spec }) => spec);
  }

  /** Records those attempts as lost, and returns their run names. */
  abandonOwn(): string[] {
    const leases = this.#ownLeases();
    for (const lease of leases) this.#leases.revoke(lease, abortError(lease.spec, "shutdown"), "abandoned");
    return leases.map(nameOf);
  }

  #ownLeases(): Lease<App>[] {
    return [...this.#leases.values()].filter(({ holder, phase }) => holder.isOwn && phase !== "finishing");
  }

  /** Records an app's attempts as lost, and closes its connection. `cause` completes the sentence "The app …". */
  markLost(app: App, cause: string, isBlocked = false): void {
    if (this.#byId.get(app.id) !== app) return;

    const pid = app.session?.connection.pid;
    const subject = pid === undefined ? "The app" : `The app (pid ${pid})`;
    const error = new KronError("KRON_RUNNER_LOST", `${subject} ${cause}`);

    this.#disconnect(app)?.close(error, isBlocked);
    this.#drainSpool(app);

    for (const lease of this.#leases.heldBy(app)) {
      const hasTimedOut = isBlocked && this.#isPastDeadline(lease) && this.#slotOf(lease)?.isPrefetched !== true;
      if (!hasTimedOut) this.#leases.revoke(lease, error);
      else {
        const reason = lease.stopReason ?? "timeout";
        this.#leases.stop(lease, reason, 0);
        this.#leases.revoke(lease, abortError(lease.spec, reason), "process-killed");
      }
    }

    app.busyCount = 0;
    this.#byId.delete(app.id);
    this.#byWorker.delete(app.worker);

    const worker = this.#state.workers.withId(app.id);
    if (worker !== undefined && this.#isLeading) this.#deps.logWriter.propose([Kind.WORKER_LOST, worker.number]);
  }

  #receive(app: App, session: Session, message: Message): void {
    switch (message[0]) {
      case FromApp.SUCCEEDED:
      case FromApp.FAILED:
        this.#receiveResult(app, message);
        break;
      case FromApp.STARTED:
      case FromApp.RELEASED:
        this.#receivePrefetchUpdate(app, message);
        break;
      case FromApp.OVERDUE: {
        const lease = this.#findLease(app, message);
        if (lease?.phase !== "executing") break;
        lease.phase = "overdue";
        this.#deps.onOverdue(lease.spec.run);
        app.busyCount -= 1;
        this.#deps.onCapacityAvailable();
        break;
      }
      case FromApp.AWAITING: {
        const lease = this.#findLease(app, message);
        if (lease !== undefined) this.#deps.onAwaiting(lease.spec.run, parseOptionalStringField(message[3]));
        break;
      }
      case FromApp.ABANDONED: {
        const [, token, isExecuting] = message;
        if (isExecuting === true) session.abandoned.add(parseIntegerField(token));
        else session.abandoned.delete(parseIntegerField(token));
        break;
      }
      case FromApp.LINE:
      case FromApp.PROGRESS: {
        const lease = this.#findLease(app, message);
        if (lease !== undefined) session.connection.output(lease.spec, message);
        break;
      }
      case FromApp.SAVE_CURSOR:
        void this.#saveCursor(session, this.#findLease(app, message), message);
        break;
      case FromApp.PONG:
        session.pings.shift()?.();
        break;
      case FromApp.CONFIRM:
        session.sender.send([ToApp.CONFIRMED]);
        break;
      case FromApp.LEAVE:
        // The app closes the connection itself, once its outstanding calls have returned.
        this.#disconnect(app);
        this.#onLeave(app);
        break;
      default:
        throw malformedMessageError("a known message kind");
    }
  }

  #receiveResult(app: App, message: Message): void {
    const lease = this.#findLease(app, message);
    if (lease === undefined) return;

    const report = parseResultMessage(message);
    if (!app.isOwn && canPrefetch(lease.spec.definition))
      this.#deps.prefetch().recordDuration(this.#slotOf(lease), report.durationUs);
    this.#leases.complete(lease, report);
  }

  async #saveCursor(
    { sender }: Session,
    lease: Lease<App> | undefined,
    { 2: token, 3: bytes }: Message,
  ): Promise<void> {
    // The app resends its cursor to the next leader.
    if (!this.#isLeading) return;

    try {
      if (lease === undefined) throw staleCursorError();
      const { run, fencingToken } = lease.spec;
      await this.#deps.saveCursor(run, fencingToken, parseEncodedValue(bytes, "cursor", maxCursorBytes));
      sender.send([ToApp.CURSOR_SAVED, token]);
    } catch (error) {
      const isRejected = this.#isLeading && isKronError(error) && cursorRejectionCodes.includes(error.code);
      if (isRejected) sender.send([ToApp.CURSOR_SAVED, token, toLoggedError(error)]);
    }
  }

  #receivePrefetchUpdate(app: App, message: Message): void {
    const lease = this.#findLease(app, message);
    const slot = lease && this.#slotOf(lease);
    if (lease === undefined || slot?.isPrefetched !== true) return;

    if (message[0] === FromApp.STARTED) {
      slot.setPrefetched(false);
      return;
    }

    if (message[3] === true) this.#deps.prefetch().onExpired(slot);
    this.#leases.release(lease);
  }

  /** Returns the lease that a message refers to, if the app still holds it. */
  #findLease(app: App, { 1: run, 2: token }: Message): Lease<App> | undefined {
    const lease = this.#leases.verify(app, parseIntegerField(run), parseIntegerField(token));
    return typeof lease === "string" ? undefined : lease;
  }

  /** The app has reported every attempt that it started, so release the rest. */
  #onLeave(app: App): void {
    for (const lease of this.#leases.heldBy(app)) this.#leases.release(lease);
    this.markLost(app, "left");
  }

  /**
   * Records the results that an app spooled. Returns whether it has left permanently, or undefined if the spool can't
   * be read.
   */
  #drainSpool(app: App): boolean | undefined {
    const messages = app.runCount === 0 ? [] : this.#deps.spooledMessagesOf(app.id);
    if (messages === undefined) return undefined;

    for (const message of messages) if (message[0] !== FromApp.LEAVE) this.#receiveResult(app, message);
    return messages.at(-1)?.[0] === FromApp.LEAVE;
  }

  /** Polls briefly to find out whether a disconnected app's process has exited. */
  #probeExit(app: App, tries = 0): void {
    if (app.session !== undefined || this.#byId.get(app.id) !== app) return;

    const condition = this.#deps.conditionOf(app.id);
    if (this.#markLostIfExited(app, condition)) return;

    this.#watch(app);
    const waitMs = condition === "unknown" ? undefined : exitProbeDelaysMs[tries];
    if (waitMs !== undefined) this.#deps.realClock.wakeAfter(waitMs, () => this.#probeExit(app, tries + 1), false);
  }

  #markLostIfExited(app: App, condition: ProcessCondition): boolean {
    const hasLeft = this.#drainSpool(app);
    // The spool may hold results, so keep trying to read it until the lease expires.
    if (hasLeft === undefined) return false;

    if (hasLeft) this.#onLeave(app);
    else if (condition === "gone" || app.runCount === 0) this.markLost(app, "exited before the attempt finished");
    return this.#byId.get(app.id) !== app;
  }

  #watch(app: App): void {
    app.isWatched = true;
    if (!this.#isLeading || this.#cancelCheck !== undefined) return;

    const { realClock } = this.#deps;
    const dueMs = realClock.monotonicMs() + checkIntervalMs;
    const check = (): void => {
      // If this process was stalled, it hasn't yet read the messages that arrived in the meantime.
      const waitMs = stallAllowanceMs(realClock.monotonicMs() - dueMs);
      if (waitMs === 0) this.#checkAll();
      else this.#cancelCheck = realClock.wakeAfter(waitMs, () => this.#checkAll(), false);
    };

    this.#cancelCheck = realClock.wakeAfter(checkIntervalMs, check, false);
  }

  #checkAll(): void {
    this.#cancelCheck = undefined;
    for (const app of [...this.#byId.values()]) if (app.isWatched) this.#check(app);
  }

  #check(app: App): void {
    const { session } = app;
    let condition = this.#deps.conditionOf(app.id);
    if (session === undefined && this.#markLostIfExited(app, condition)) return;

    if (app.state === "ready" && app.worker === 0) void this.#register(app);
    else if (app.runCount + app.startingCount + app.missedChecks === 0 && condition !== "unknown") {
      app.isWatched = false;
      return;
    }

    // A live process may still be partitioned, so only its heartbeats count.
    if (session?.connection.isNetworked) condition = "unknown";

    app.missedChecks += 1;
    if (this.#isBlocked(app, condition)) this.markLost(app, "stopped responding", true);
    else if (isLeaseExpired(app, condition)) this.markLost(app, `was unresponsive for ${app.missedChecks - 1} s`);
    else {
      app.wasSuspended = condition === "stopped";
      if (session !== undefined) this.#measureRoundTrip(app, session);
      this.#watch(app);
    }
  }

  /**
   * Whether the app is unresponsive even though one of its attempts should have stopped by now. That costs it all of
   * its attempts, so an app that's merely suspended or partitioned gets its full lease to deliver their results.
   */
  #isBlocked(app: App, condition: ProcessCondition): boolean {
    // A process that has only just resumed hasn't had time to respond.
    const isWorking = condition === "unknown" ? app.isCpuBound : condition !== "stopped" && !app.wasSuspended;
    // An app that shares this event loop isn't blocked now, but its responses take several iterations, which may be
    // slow.
    const shouldRespond = app.session !== undefined && isWorking && condition !== "same-thread";

    const minChecks = shouldRespond ? unresponsiveAfterChecks : leaseChecks + 1;
    return app.missedChecks >= minChecks && [...this.#leases.heldBy(app)].some((lease) => this.#isPastDeadline(lease));
  }

  #isPastDeadline({ phase, stopByMs }: Lease<App>): boolean {
    return phase === "executing" && stopByMs + responseTimeoutMs <= this.#deps.realClock.monotonicMs();
  }

  async #register(app: App): Promise<void> {
    if (!this.#isLeading || app.isRegistering) return;
    app.isRegistering = true;

    // Register even if the state already has the worker, because a `WORKER_LOST` may be in flight.
    const record = [Kind.WORKER_REGISTERED, app.id, [], appLeaseMs] as const;
    const process = app.session?.connection.process;
    const outcome = await this.#deps.logWriter
      .submit(process === undefined ? record : [...record, [], process])
      .catch(() => {
        // The disk is full. The next check retries.
      });

    app.isRegistering = false;
    const worker = this.#state.workers.withId(app.id);
    if (outcome?.kind !== "accepted" || worker === undefined || this.#byId.get(app.id) !== app) return;

    app.worker = worker.number;
    this.#byWorker.set(worker.number, app);
    if (app.state === "ready") this.#rebuildRoutes();
    this.#deps.onCapacityAvailable();
  }

  #getOrCreateApp(id: string): App {
    const app = this.#byId.get(id) ?? new App(id);
    this.#byId.set(id, app);
    return app;
  }

  /** Unregisters the app's handlers, but keeps its leases. Returns its previous connection. */
  #disconnect(app: App): AppLink | undefined {
    const { session } = app;
    if (session === undefined) return undefined;

    app.session = undefined;
    app.tasks.clear();
    app.declarations.clear();
    this.#setState(app, "absent");
    this.#groups.drop(app);

    for (const listener of session.pings) listener();
    this.#checkIdle();
    return session.connection;
  }

  #setState(app: App, state: App["state"]): void {
    app.state = state;
    const changed = this.#rebuildRoutes();
    this.#deps.onTasksChanged();
    if (changed.size > 0) this.#deps.onCallbacksChanged(this.#groups.timerIndexesOf(changed));
  }

  /** Recomputes which apps serve which routes. Returns the numbers of the groups whose `isServed` changed. */
  #rebuildRoutes(): Set<number> {
    const groups = [...this.#groups.values()];
    const changed = new Set<number>();

    for (const group of groups) {
      const isServed = group.apps.some(({ state }) => state === "ready");
      if (isServed !== group.isServed) changed.add(group.number);
      group.isServed = isServed;
    }

    this.#ready = [...this.#byId.values()].filter(({ state }) => state === "ready");
    this.#sharedRoutes = groups.filter(({ isServed }) => isServed).map(({ sharedRoute }) => sharedRoute);

    for (const app of this.#ready) {
      const appGroups = groups.filter(({ apps }) => apps.includes(app));
      app.routes = [...app.tasks.keys(), ...appGroups.flatMap(({ route, sharedRoute }) => [route, sharedRoute])];
    }

    this.#isActive = this.#ready.some(({ routes }) => routes.length > 0);
    return changed;
  }

  #grant(app: App, run: Run, ageMs = 0): Lease<App> {
    const lease = this.#leases.grant(run, app, ageMs);
    const { timeoutMs, graceMs } = lease.spec;
    // The app enforces the timeout itself. This deadline only tells us when it has failed to.
    if (timeoutMs > 0) lease.stopByMs = lease.startedMs + Math.max(timeoutMs, ageMs) + graceMs;

    app.runCount += 1;
    app.busyCount += 1;
    return lease;
  }

  #checkIdle(): void {
    if (this.#idleWaiters.length === 0) return;

    const waiting = this.#idleWaiters;
    this.#idleWaiters = waiting.filter(({ isAwaited }) => this.isBusy(isAwaited));
    for (const waiter of waiting) if (!this.#idleWaiters.includes(waiter)) waiter.resolve();
  }
}

function isLeaseExpired({ missedChecks, session }: App, condition: ProcessCondition): boolean {
  if (missedChecks <= leaseChecks || condition === "cpu-bound") return false;

  // A handler that's synchronously waiting on a child process or a lock also blocks its process.
  const isAlive = condition === "sleeping" || condition === "same-thread";
  return !isAlive || (session === undefined && missedChecks > maxAbsentChecks);
}

function attemptPoolsOf(slot: Slot | undefined): AttemptPools {
  const sharedLimit = slot?.shared?.limit ?? 0;
  if (slot?.own === undefined || slot.own.limit === Number.POSITIVE_INFINITY) return ["", 0, sharedLimit];
  return [slot.group?.queue.config.key ?? "", slot.own.limit, sharedLimit];
}

function ping({ pings, sender }: Session, listener: () => void): void {
  pings.push(listener);
  sender.send([ToApp.PING]);
}
