/**
 * Attached applications: other processes that execute callbacks and tasks for this engine. Each is a worker in the log, and the start of an
 * attempt names it. So a new engine finds in its state who has which run. What an application can execute is known in memory only.
 *
 * ```
 *              connect               ready             drain
 *   absent ─────────────▶ starting ─────────▶ ready ─────────▶ draining
 *     │ ▲                     └─────────────────┴──────────────────┘ the connection ends
 *     │ └───────────────────────────────────────┘
 *     ▼ it has ended, or its lease has: its attempts are lost
 * ```
 *
 * An application watches timeouts and graces itself, and keeps each end until it is told that the log has it (`app-protocol.ts`). Each
 * message renews its lease. The lease is counted in checks, one a second, so the time in which the engine is frozen or busy does not count.
 * An application that does not answer gets no new runs. It keeps its attempts beyond the lease only while it is known to compute.
 */

import { outlivesRuntime } from "../../core/apply/apply.ts";
import { Kind } from "../../core/model/record.ts";
import type { Run } from "../../core/model/run.ts";
import type { TaskLimit } from "../../core/policy/task-limit.ts";
import type { State } from "../../core/state/state.ts";
import { appLeaseMs, isAppId } from "../../core/state/worker-table.ts";
import type { CancelWait, Clock, Link } from "../../ports.ts";
import { KronError } from "../../primitives/errors.ts";
import { readingMs } from "../../primitives/event-loop-stall.ts";
import type { Ledger } from "../log-writer.ts";
import {
  FromApp,
  faultyMessage,
  type Message,
  MessageSender,
  readEnd,
  readOptionalText,
  readWhole,
  startMessage,
  ToApp,
} from "./app-protocol.ts";
import { abortError, nameOf, type Order } from "./attempt.ts";
import { type CallbackGroup, CallbackGroups } from "./callback-groups.ts";
import { attemptAgeMs, type Lease, LeaseTable } from "./lease-table.ts";
import type { AbortReason, RunEnds } from "./result-recorder.ts";

const checkMs = 1_000;
/** After this many checks without a message, a ping has had no answer for a second. The application gets no new runs. */
const silentChecksMin = 2;
const leaseChecks = appLeaseMs / checkMs;
/** A process of this machine that lives, does not compute and does not connect may have shut its runtime down. */
const absentChecksMax = 30;
/** Time after the grace of an attempt in which its application must react. */
const reactMsMax = 2_000;
/** The kernel closes the sockets of a process shortly before the process is gone. */
const goneAfterMs = [0, 5, 20, 100, 300];
const freedAtATime = 100;

/** What the system says about the process of an application. `unknown`: it is on another machine, or in another container. */
export type ProcessCondition = "gone" | "stopped" | "computing" | "sleeping" | "unknown";

/** What an engine can learn about applications without a connection. */
export interface AppSurroundings {
  /** Real time, even if the engine has a virtual clock. */
  readonly realClock: Clock;
  conditionOf(id: string): ProcessCondition;
  /** The last messages of an application that found no engine for them. */
  leftBy(id: string): readonly Message[];
}

/** The parts that `Apps` needs. */
export interface AppsParts extends AppSurroundings {
  readonly ledger: Ledger;
  readonly ends: RunEnds;
  readonly clock: Clock;
  /** Called with timers for which the first application takes runs, or the last one no longer does. */
  readonly onCallbacks: (slots: Iterable<number>) => void;
  /** Called when applications have other tasks or limits. */
  readonly onTasks: () => void;
  /** Called when an application may take more runs, and no record reports that. */
  readonly onRoom: () => void;
}

/** The link of one connection of an application, and what the engine needs to know about it. */
export interface AppLink {
  readonly link: Link;
  readonly pid: number | undefined;
  /** See `processText`; undefined if the application has not said. */
  readonly process?: string | undefined;
  /** Whether its attempts use the slots of this runtime, and are stopped by its shutdown: the runtime has started it, or is in its process. */
  readonly isOwn: boolean;
  /** Receives lines and progress. */
  output(order: Order, message: Message): void;
  /** Closes the connection. `isBlocked`: the process is in a callback that should have ended. */
  close(error: KronError | undefined, isBlocked: boolean): void;
}

/** A connection with what waits to be sent or answered. */
interface Session {
  readonly connection: AppLink;
  readonly sender: MessageSender;
  /** The listeners of unanswered pings, the oldest first. */
  readonly pings: (() => void)[];
  readonly overTokens: number[];
  readonly freedIds: string[];
  /** The tasks of abandoned functions that have not returned; undefined for a callback. */
  readonly abandoned: (string | undefined)[];
}

/** An application. Only `Apps` changes it. */
export class App {
  /** Its id in the log, the same for all its connections. */
  readonly id: string;
  /** Its number as a worker; 0 until the log has it. */
  worker = 0;
  state: "absent" | "starting" | "ready" | "draining" = "absent";
  session: Session | undefined;
  isOwn = false;
  /** How many slots it has of its own. */
  concurrency = 0;
  /** Its tasks with their limits. */
  readonly tasks = new Map<string, TaskLimit | undefined>();
  /** The queues from which it takes work: its tasks, and its groups of callbacks. */
  queues: readonly string[] = [];
  /** Its attempts in the log. */
  runCount = 0;
  /** Its starts that are proposed and not yet committed. */
  startingCount = 0;
  /** These starts, and the attempts that need a slot. */
  busyCount = 0;
  /** The functions that it executes, by task. */
  readonly executing = new Map<string, number>();
  /** Checks since its last message. */
  silentChecks = 0;
  /** Whether only its thread has spoken since then. */
  isComputing = false;
  /** Whether the next check looks at it. An idle process of this machine is not woken by pings. */
  isWatched = false;
  isRegistering = false;

  constructor(id: string) {
    this.id = id;
  }

  /** For about how long it has been so silent that it gets no runs; 0 if it is not. */
  get silentMs(): number {
    return this.silentChecks > silentChecksMin ? this.silentChecks * checkMs : 0;
  }

  /** Its free slots; 0 or less for one that uses those of the runtime. */
  get freeCount(): number {
    return this.concurrency - this.busyCount;
  }
}

/** The applications of an engine, with their attempts and leases. */
export class Apps {
  readonly #parts: AppsParts;
  readonly #state: State;
  readonly #byId = new Map<string, App>();
  readonly #byWorker = new Map<number, App>();
  readonly #leases: LeaseTable<App>;
  readonly #groups: CallbackGroups<App>;
  #ready: readonly App[] = [];
  #isUsed = false;
  #sharedQueues: readonly string[] = [];
  #ownBusyCount = 0;
  #isLeading = false;
  #cancelCheck: CancelWait | undefined;
  #whenIdle: { readonly isAwaited: (app: App) => boolean; readonly resolve: () => void }[] = [];

  constructor(parts: AppsParts) {
    this.#parts = parts;
    this.#state = parts.ledger.state;
    this.#groups = new CallbackGroups(this.#state.timers, () => this.#update());
    this.#leases = new LeaseTable({
      ledger: parts.ledger,
      ends: parts.ends,
      clock: parts.realClock,
      lostKind: Kind.RUN_LOST,
      onEnding: ({ holder, order, phase }) => {
        if (phase === "executing") this.#countBusy(holder, -1);
        countTask(holder, taskOf(order), -1);
      },
      onRemoved: ({ holder, order }) => {
        holder.runCount -= 1;
        holder.session?.overTokens.push(order.fencingToken);
      },
    });
  }

  /** The applications that take runs. */
  get ready(): readonly App[] {
    return this.#ready;
  }

  /** Whether any application has functions and takes runs. Most runtimes have none, and this is asked for each run. */
  get isUsed(): boolean {
    return this.#isUsed;
  }

  /** Their attempts, including those whose end is not durable yet. */
  get runCount(): number {
    return this.#leases.size;
  }

  /** Those that have not ended, the newest last. */
  get executing(): { readonly order: Order }[] {
    return this.#leases.size === 0 ? [] : [...this.#leases.values()].filter(({ phase }) => phase !== "ending");
  }

  /** The attempts whose end is proposed and not yet committed. */
  get endingCount(): number {
    return this.#leases.endingCount;
  }

  /** The slots of this runtime that applications use. */
  get ownBusyCount(): number {
    return this.#ownBusyCount;
  }

  /** The slots that applications add to those of this runtime. */
  get concurrency(): number {
    let sum = 0;
    for (const { isOwn, state, queues, concurrency, busyCount } of this.#byId.values()) {
      if (!isOwn) sum += state === "ready" && queues.length > 0 ? concurrency : busyCount;
    }
    return sum;
  }

  /** Abandoned functions that may still execute. */
  get abandonedCount(): number {
    return [...this.#byId.values()].reduce((sum, { session }) => sum + (session?.abandoned.length ?? 0), 0);
  }

  /** The queues of the groups from which this process may take work too. */
  get sharedQueues(): readonly string[] {
    return this.#sharedQueues;
  }

  /** The group of the timer in a slot, if an application with its callback takes runs. */
  groupOf(slot: number): CallbackGroup<App> | undefined {
    if (!this.isUsed) return undefined;
    const group = this.#groups.of(slot);
    return group?.isServed === true && this.#state.definitionOf(slot).target.kind === "callback" ? group : undefined;
  }

  /** The number of timers whose callback an application has. */
  callbackCountOf(app: App): number {
    return [...this.#groups.values()].reduce(
      (sum, group) => sum + (group.apps.includes(app) ? group.timerCount : 0),
      0,
    );
  }

  withWorker(worker: number): App | undefined {
    return this.#byWorker.get(worker);
  }

  /** The application in which the attempt of a run uses a slot. */
  executorOf(run: Run): App | undefined {
    const lease = this.#leases.get(run.id);
    return lease?.phase === "executing" ? lease.holder : undefined;
  }

  /** Whether an application has the current attempt of a run. */
  has(run: Run): boolean {
    return this.#leases.get(run.id) !== undefined;
  }

  /** The runs of a task that use a slot of this runtime in an application that takes no more. */
  ownExecutingCount(task: string): number {
    if (this.#ownBusyCount === 0) return 0;
    let sum = 0;
    for (const { isOwn, executing } of this.#byId.values()) if (isOwn) sum += executing.get(task) ?? 0;
    return sum;
  }

  /** Whether an application may get another run now. `hasOwnSlot`: whether this runtime has a free slot. */
  hasRoom(app: App, hasOwnSlot: boolean): boolean {
    if (app.state !== "ready" || app.worker === 0 || !(app.isOwn ? hasOwnSlot : app.freeCount > 0)) return false;
    if (!app.isWatched) {
      this.#watch(app);
      if (this.#parts.conditionOf(app.id) === "stopped") app.silentChecks = silentChecksMin;
    }
    return app.silentChecks < silentChecksMin;
  }

  /** Takes over the attempts that the log says applications have. Call it after `RUNTIME_STARTED` was proposed. */
  lead(): void {
    // Those that connected meanwhile connect again, and say which attempts they have.
    this.close();
    this.#isLeading = true;
    const { runs, workers } = this.#state;
    for (const run of runs.values()) {
      if (run.state !== "running") continue;
      const id = outlivesRuntime(this.#state, run) ? this.#state.boot : workers.get(run.worker)?.id;
      if (id === undefined || !isAppId(id)) continue;
      this.#grant(this.#appOf(id), run, attemptAgeMs(this.#state, run, this.#parts.clock.nowMs()));
    }
    for (const { id, number, isLost } of workers.values()) {
      if (!isLost && isAppId(id) && !this.#byId.has(id)) this.#parts.ledger.propose([Kind.WORKER_LOST, number]);
    }
    for (const app of [...this.#byId.values()]) this.#lookFor(app);
  }

  /** Closes all connections, and decides nothing more. The attempts continue under the next engine. */
  close(): void {
    this.#isLeading = false;
    for (const app of [...this.#byId.values()]) this.#disconnect(app)?.close(undefined, false);
    this.#byId.clear();
    this.#byWorker.clear();
    this.#leases.clear();
    this.#ownBusyCount = 0;
    this.#cancelCheck?.();
    this.#cancelCheck = undefined;
    this.#noteIdle();
  }

  /** An application has connected. It executes the attempts with these fencing tokens, or keeps their ends. */
  connect(id: string, tokens: readonly number[], connection: AppLink): App {
    const app = this.#appOf(id);
    // Its earlier connection is broken, although this side may not have noticed.
    this.#disconnect(app)?.close(undefined, false);
    const { link } = connection;
    const sender = new MessageSender(link, this.#parts.realClock);
    const session: Session = { connection, sender, pings: [], overTokens: [], freedIds: [], abandoned: [] };
    app.session = session;
    app.state = "starting";
    app.silentChecks = 0;
    app.isComputing = false;
    this.#ownBusyCount += (Number(connection.isOwn) - Number(app.isOwn)) * app.busyCount;
    app.isOwn = connection.isOwn;
    if (this.#isLeading) this.#compare(app, session, new Set(tokens));
    link.onMessages((messages) => {
      if (app.session !== session) return;
      if (app.silentChecks >= silentChecksMin) this.#parts.onRoom();
      app.silentChecks = 0;
      app.isComputing = false;
      for (const message of messages) if (app.session === session) this.#receive(app, session, message);
      this.#noteIdle();
    });
    link.onClose(() => {
      if (app.session !== session) return;
      this.#disconnect(app);
      this.#lookFor(app);
    });
    return app;
  }

  /** Gives back the attempts that have never arrived, and tells the application about those that have ended or must stop. */
  #compare(app: App, session: Session, tokens: Set<number>): void {
    for (const lease of this.#leases.heldBy(app)) {
      const { fencingToken } = lease.order;
      if (!tokens.delete(fencingToken)) this.#leases.release(lease);
      else if (lease.stopReason !== undefined) session.sender.send([ToApp.STOP, fencingToken, lease.stopReason]);
    }
    if (tokens.size > 0) session.sender.send([ToApp.OVER, ...tokens]);
    this.#watch(app);
  }

  /** The application has the callback of the timer in a slot. The caller informs the engine. */
  addCallback(app: App, slot: number): void {
    if (app.state !== "absent") this.#groups.add(slot, app);
  }

  /** Frees the callbacks of a timer that has ended. */
  free(slot: number, reference: number): void {
    if (this.#byId.size === 0) return;
    const { timers } = this.#state;
    for (const { session } of this.#groups.free(slot, reference)) {
      const id = timers.reference(slot) === reference ? timers.idOf(slot) : undefined;
      if (id === undefined || session === undefined || session.freedIds.push(id) < freedAtATime) continue;
      session.sender.send([ToApp.FREE, ...session.freedIds.splice(0)]);
    }
  }

  /** The application can execute these tasks, within `limits`. */
  addTasks(app: App, tasks: readonly string[], limits: readonly TaskLimit[]): void {
    for (const task of tasks) {
      app.tasks.set(
        task,
        limits.find(([name]) => name === task),
      );
    }
    this.#update();
    this.#parts.onTasks();
  }

  /** The application takes runs from now on. Resolves when the log knows it, or has refused that for now. */
  async makeReady(app: App, concurrency: number): Promise<void> {
    if (app.state !== "starting") return;
    app.concurrency = app.isOwn ? 0 : concurrency;
    await this.#register(app);
    if (app.state === "starting") this.#enter(app, "ready");
    this.#watch(app);
  }

  /** The application takes no more runs. Resolves when those that it has have ended. */
  drain(app: App): Promise<void> {
    if (app.state !== "absent") this.#enter(app, "draining");
    return this.whenIdle((other) => other === app);
  }

  /** Whether one of the connected applications for which `isAwaited` is true has an attempt, or is about to get one. */
  isBusy(isAwaited: (app: App) => boolean): boolean {
    for (const app of this.#byId.values()) {
      // A log that has failed records no more ends.
      const count = this.#parts.ledger.failure === undefined ? app.runCount + app.startingCount : app.busyCount;
      if (app.state !== "absent" && count > 0 && isAwaited(app)) return true;
    }
    return false;
  }

  /** Resolves when `isBusy` is false. */
  whenIdle(isAwaited: (app: App) => boolean): Promise<void> {
    if (!this.isBusy(isAwaited)) return Promise.resolve();
    return new Promise((resolve) => this.#whenIdle.push({ isAwaited, resolve }));
  }

  /** Whether the system cannot say what the process of an application does. Then a thread of it must speak while it computes. */
  isRemote(app: App): boolean {
    return this.#parts.conditionOf(app.id) === "unknown";
  }

  /** That thread has spoken. This renews the lease, but the application cannot begin runs now. */
  noteComputing(id: string): void {
    const app = this.#byId.get(id);
    if (app === undefined) return;
    app.isComputing = true;
    app.silentChecks = Math.min(app.silentChecks, silentChecksMin);
  }

  /** A start for this worker was proposed (`by` 1), or was settled (-1). */
  noteStart(worker: number, by: 1 | -1): void {
    const app = this.#byWorker.get(worker);
    // The proposal may be from before the application was lost.
    if (app === undefined || app.startingCount + by < 0) return;
    app.startingCount += by;
    this.#countBusy(app, by);
  }

  /** Call it for each run that has changed. Sends a new attempt to its application. */
  reconcile(run: Run): void {
    if (!this.#leases.reconcile(run) || run.worker === 0 || !this.#isLeading || !this.#state.workers.isApp(run.worker))
      return;
    const app = this.#byWorker.get(run.worker);
    const session = app?.state === "ready" ? app.session : undefined;
    // It began to shut down or disconnected before the start was committed.
    if (app === undefined || session === undefined) {
      this.#parts.ledger.propose([Kind.RUN_RELEASED, run.id, run.token]);
    } else session.sender.send(startMessage(this.#grant(app, run, 0).order));
  }

  /** Call it after each batch of entries. */
  settled(): void {
    if (this.#byId.size === 0) return;
    for (const { session } of this.#byId.values()) {
      if (session?.overTokens[0] !== undefined) session.sender.send([ToApp.OVER, ...session.overTokens.splice(0)]);
    }
    this.#noteIdle();
  }

  /** Calls `listener` once, when the application has begun the attempt of a run, or is gone. */
  whenBegun(run: Run, listener: () => void): void {
    const session = this.#leases.get(run.id)?.holder.session;
    if (session === undefined) listener();
    else ping(session, listener);
  }

  /** Asks the attempt of a run to stop. */
  abort(run: Run, reason: AbortReason): void {
    const lease = this.#leases.get(run.id);
    if (lease === undefined || lease.phase === "ending") return;
    this.#leases.stop(lease, reason, lease.order.graceMs);
    lease.holder.session?.sender.send([ToApp.STOP, run.token, reason]);
  }

  /** The orders of the attempts that a shutdown of this runtime stops: those of its own applications. */
  get ownOrders(): Order[] {
    return this.#ownLeases().map(({ order }) => order);
  }

  /** Records these attempts as lost. Returns the names of their runs. */
  abandonOwn(): string[] {
    const leases = this.#ownLeases();
    for (const lease of leases) this.#leases.revoke(lease, abortError(lease.order, "shutdown"), "given-up");
    return leases.map(nameOf);
  }

  #ownLeases(): Lease<App>[] {
    return [...this.#leases.values()].filter(({ holder, phase }) => holder.isOwn && phase !== "ending");
  }

  /** Records the attempts of an application as lost, and closes its connection. `why` completes "The app …". */
  lose(app: App, why: string, isBlocked = false): void {
    if (this.#byId.get(app.id) !== app) return;
    const pid = app.session?.connection.pid;
    const what = pid === undefined ? "The app" : `The app (pid ${pid})`;
    const error = new KronError("KRON_RUNNER_LOST", `${what} ${why}`);
    this.#disconnect(app)?.close(error, isBlocked);
    this.#readLeft(app);
    for (const lease of this.#leases.heldBy(app)) {
      if (!isBlocked || !this.#isOver(lease)) this.#leases.revoke(lease, error);
      else {
        const reason = lease.stopReason ?? "timeout";
        this.#leases.stop(lease, reason, 0);
        this.#leases.revoke(lease, abortError(lease.order, reason), "process-killed");
      }
    }
    this.#countBusy(app, -app.busyCount);
    this.#byId.delete(app.id);
    this.#byWorker.delete(app.worker);
    const worker = this.#state.workers.withId(app.id);
    if (worker !== undefined && this.#isLeading) this.#parts.ledger.propose([Kind.WORKER_LOST, worker.number]);
  }

  #receive(app: App, session: Session, message: Message): void {
    switch (message[0]) {
      case FromApp.SUCCEEDED:
      case FromApp.FAILED:
        this.#receiveEnd(app, message);
        break;
      case FromApp.OVERDUE: {
        const lease = this.#find(app, message);
        if (lease?.phase !== "executing") break;
        lease.phase = "overdue";
        this.#countBusy(app, -1);
        this.#parts.onRoom();
        break;
      }
      case FromApp.ABANDONED: {
        const [, named, isExecuting] = message;
        const task = readOptionalText(named);
        const at = session.abandoned.indexOf(task);
        if (isExecuting === true) session.abandoned.push(task);
        else if (at === -1) break;
        else session.abandoned.splice(at, 1);
        countTask(app, task, isExecuting === true ? 1 : -1);
        this.#parts.onRoom();
        break;
      }
      case FromApp.LINE:
      case FromApp.PROGRESS: {
        const lease = this.#find(app, message);
        if (lease !== undefined) session.connection.output(lease.order, message);
        break;
      }
      case FromApp.PONG:
        session.pings.shift()?.();
        break;
      case FromApp.CONFIRM:
        session.sender.send([ToApp.CONFIRMED]);
        break;
      case FromApp.LEAVE:
        // The application closes the connection itself, when its last calls have their answers.
        this.#disconnect(app);
        this.#leave(app);
        break;
      default:
        throw faultyMessage("a known kind");
    }
  }

  #receiveEnd(app: App, message: Message): void {
    const lease = this.#find(app, message);
    if (lease !== undefined) this.#leases.complete(lease, readEnd(message));
  }

  /** Returns the lease that a message refers to, if the application still holds it. */
  #find(app: App, { 1: run, 2: token }: Message): Lease<App> | undefined {
    const verdict = this.#leases.verify(app, readWhole(run), readWhole(token));
    return typeof verdict === "string" ? undefined : verdict;
  }

  /** The application has reported all attempts that it has begun. */
  #leave(app: App): void {
    for (const lease of this.#leases.heldBy(app)) this.#leases.release(lease);
    this.lose(app, "left");
  }

  /** Records the ends that an application has left. Returns whether it has left for good. */
  #readLeft(app: App): boolean {
    const messages = app.runCount === 0 ? [] : this.#parts.leftBy(app.id);
    for (const message of messages) if (message[0] !== FromApp.LEAVE) this.#receiveEnd(app, message);
    return messages.at(-1)?.[0] === FromApp.LEAVE;
  }

  /** Finds out soon whether the process of an application without a connection has ended. */
  #lookFor(app: App, tries = 0): void {
    if (app.session !== undefined || this.#byId.get(app.id) !== app) return;
    const condition = this.#parts.conditionOf(app.id);
    if (this.#loseIfEnded(app, condition)) return;
    this.#watch(app);
    const waitMs = condition === "unknown" ? undefined : goneAfterMs[tries];
    if (waitMs !== undefined) this.#parts.realClock.wakeAfter(waitMs, () => this.#lookFor(app, tries + 1), false);
  }

  #loseIfEnded(app: App, condition: ProcessCondition): boolean {
    if (this.#readLeft(app)) this.#leave(app);
    else if (condition === "gone" || app.runCount === 0) this.lose(app, "ended before the attempt did");
    return this.#byId.get(app.id) !== app;
  }

  #watch(app: App): void {
    app.isWatched = true;
    if (!this.#isLeading || this.#cancelCheck !== undefined) return;
    const { realClock } = this.#parts;
    const dueMs = realClock.monotonicMs() + checkMs;
    const check = (): void => {
      // If this process has stood still, the messages of that time are not read yet.
      const waitMs = readingMs(realClock.monotonicMs() - dueMs);
      if (waitMs === 0) this.#checkAll();
      else this.#cancelCheck = realClock.wakeAfter(waitMs, () => this.#checkAll(), false);
    };
    this.#cancelCheck = realClock.wakeAfter(checkMs, check, false);
  }

  #checkAll(): void {
    this.#cancelCheck = undefined;
    for (const app of [...this.#byId.values()]) if (app.isWatched) this.#check(app);
  }

  #check(app: App): void {
    const { session } = app;
    const condition = this.#parts.conditionOf(app.id);
    if (session === undefined && this.#loseIfEnded(app, condition)) return;
    if (app.state === "ready" && app.worker === 0) void this.#register(app);
    else if (app.runCount + app.startingCount + app.silentChecks === 0 && condition !== "unknown") {
      app.isWatched = false;
      return;
    }
    app.silentChecks += 1;
    if (this.#isBlocked(app, condition)) this.lose(app, "did not react", true);
    else if (hasLeaseEnded(app, condition)) this.lose(app, `was silent for ${app.silentChecks - 1} s`);
    else {
      if (session?.pings.length === 0) ping(session, () => undefined);
      this.#watch(app);
    }
  }

  /**
   * Whether it does not answer, although an attempt should have ended. That costs it all its attempts. So one that is only frozen or cut
   * off has its whole lease to bring their ends.
   */
  #isBlocked(app: App, condition: ProcessCondition): boolean {
    const isWorking = condition === "unknown" ? app.isComputing : condition !== "stopped";
    const checksMin = app.session !== undefined && isWorking ? silentChecksMin : leaseChecks + 1;
    return app.silentChecks >= checksMin && [...this.#leases.heldBy(app)].some((lease) => this.#isOver(lease));
  }

  #isOver({ phase, stopByMs }: Lease<App>): boolean {
    return phase === "executing" && stopByMs + reactMsMax <= this.#parts.realClock.monotonicMs();
  }

  async #register(app: App): Promise<void> {
    if (!this.#isLeading || app.isRegistering) return;
    app.isRegistering = true;
    // This is needed even if the state has the worker, as its `WORKER_LOST` may be proposed already.
    const record = [Kind.WORKER_REGISTERED, app.id, [], appLeaseMs] as const;
    const process = app.session?.connection.process;
    const outcome = await this.#parts.ledger
      .ask(process === undefined ? record : [...record, [], process])
      .catch(() => {
        // The disk is full. The next check tries again.
      });
    app.isRegistering = false;
    const worker = this.#state.workers.withId(app.id);
    if (outcome?.kind !== "noted" || worker === undefined || this.#byId.get(app.id) !== app) return;
    app.worker = worker.number;
    this.#byWorker.set(worker.number, app);
    this.#parts.onRoom();
  }

  #appOf(id: string): App {
    const app = this.#byId.get(id) ?? new App(id);
    this.#byId.set(id, app);
    return app;
  }

  /** Forgets what the application can execute; it keeps its attempts. Returns the connection that it had. */
  #disconnect(app: App): AppLink | undefined {
    const { session } = app;
    if (session === undefined) return undefined;
    app.session = undefined;
    app.tasks.clear();
    for (const task of session.abandoned) countTask(app, task, -1);
    this.#enter(app, "absent");
    this.#groups.drop(app);
    for (const listener of session.pings) listener();
    this.#noteIdle();
    return session.connection;
  }

  #enter(app: App, state: App["state"]): void {
    app.state = state;
    const changed = this.#update();
    this.#parts.onTasks();
    if (changed.size > 0) this.#parts.onCallbacks(this.#groups.slotsOf(changed));
  }

  /** Computes who takes work from which queue. Returns the numbers of the groups that are served now and were not, or the reverse. */
  #update(): Set<number> {
    const groups = [...this.#groups.values()];
    const changed = new Set<number>();
    for (const group of groups) {
      const isServed = group.apps.some(({ state }) => state === "ready");
      if (isServed !== group.isServed) changed.add(group.number);
      group.isServed = isServed;
    }
    this.#ready = [...this.#byId.values()].filter(({ state }) => state === "ready");
    this.#sharedQueues = groups.filter(({ isServed }) => isServed).map(({ sharedQueue }) => sharedQueue);
    for (const app of this.#ready) {
      const own = groups.filter(({ apps }) => apps.includes(app));
      app.queues = [...app.tasks.keys(), ...own.flatMap(({ queue, sharedQueue }) => [queue, sharedQueue])];
    }
    this.#isUsed = this.#ready.some(({ queues }) => queues.length > 0);
    return changed;
  }

  #grant(app: App, run: Run, ageMs: number): Lease<App> {
    const lease = this.#leases.grant(run, app, ageMs);
    const { timeoutMs, graceMs } = lease.order;
    // The application enforces the timeout itself. This deadline only tells us when it has failed to.
    if (timeoutMs > 0) lease.stopByMs = lease.startedMs + Math.max(timeoutMs, ageMs) + graceMs;
    app.runCount += 1;
    this.#countBusy(app, 1);
    countTask(app, taskOf(lease.order), 1);
    return lease;
  }

  #countBusy(app: App, by: number): void {
    app.busyCount += by;
    if (app.isOwn) this.#ownBusyCount += by;
  }

  #noteIdle(): void {
    if (this.#whenIdle.length === 0) return;
    const waiting = this.#whenIdle;
    this.#whenIdle = waiting.filter(({ isAwaited }) => this.isBusy(isAwaited));
    for (const one of waiting) if (!this.#whenIdle.includes(one)) one.resolve();
  }
}

function hasLeaseEnded({ silentChecks, session }: App, condition: ProcessCondition): boolean {
  if (silentChecks <= leaseChecks || condition === "computing") return false;
  // A callback that waits for a child process or a lock blocks its process too.
  return condition !== "sleeping" || (session === undefined && silentChecks > absentChecksMax);
}

function ping({ pings, sender }: Session, listener: () => void): void {
  pings.push(listener);
  sender.send([ToApp.PING]);
}

function taskOf({ target }: Order): string | undefined {
  return target.kind === "task" ? target.task : undefined;
}

function countTask({ executing }: App, task: string | undefined, by: 1 | -1): void {
  if (task !== undefined) executing.set(task, (executing.get(task) ?? 0) + by);
}
