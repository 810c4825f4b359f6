/**
 * Starts and stops the runtime behind a `Kron` instance, and routes calls to it. `lifecycle-table.ts` has the state
 * transitions.
 *
 * `modes/open-runtime.ts` decides which kind of runtime a start opens.
 */

import { EventEmitter, once } from "node:events";
import { dependencyKeysOf, scopeOf } from "../api/contract/call-order.ts";
import type { FinishedOptions, RunResult } from "../api/contract/finished.ts";
import type { InputOf, ResponseOf } from "../api/contract/operations.ts";
import type { Metric, RuntimeView } from "../api/contract/results.ts";
import type { HandlerName } from "../api/handlers/handlers.ts";
import type { Runtime, TimerCalls } from "../attach/runtime.ts";
import { stoppedError } from "../attach/shutdown-errors.ts";
import { fromConfigFile, type KronSettings } from "../config/kron-options.ts";
import type { Health } from "../core/health/health.ts";
import { scopeToTenant, type Tenant, tenantOf } from "../core/model/ids.ts";
import { type EnqueueCall, hasOnlyGeneratedIds } from "../core/options/job-options.ts";
import { defaultDrainMs, type NetworkAddress, optionError } from "../core/options/option-parser.ts";
import type { ScheduleResult } from "../engine/commands/commands.ts";
import type { Registration } from "../engine/commands/registration.ts";
import type { EventHub } from "../engine/events/event-hub.ts";
import type { KronEvents } from "../engine/events/events.ts";
import { withActiveTrace } from "../engine/execution/tracing.ts";
import type { Recurrences } from "../engine/scheduling/recurrences.ts";
import { FailureLog } from "../host/failure-log.ts";
import type { ClusterNode } from "../host/nodes/cluster-node.ts";
import { toDirectoryError } from "../journal/opening.ts";
import { AdmissionQueue, type Scope } from "../primitives/admission-queue.ts";
import { isKronError, KronError } from "../primitives/errors.ts";
import { inMicrotask } from "../primitives/microtask.ts";
import type { Callback } from "../runners/callback-context.ts";
import { TargetGuard } from "../runners/target-guard.ts";
import { joinSupervision } from "../supervisor/supervision.ts";
import { trackHttpActivity } from "../system/net/http-activity.ts";
import { shutDownOnSignals } from "../system/process/stop-signals.ts";
import { BeforeStart, type ChangeScope } from "./before-start.ts";
import {
  notStartedError,
  parseStartOptions,
  type ShutdownOptions,
  type StartOptions,
  type StartSettings,
  stoppedEarlyError,
} from "./call-arguments.ts";
import { drain, InFlightCalls } from "./drain.ts";
import { callHealth } from "./health-call.ts";
import { type CallSite, findCallSite } from "./hot-reload.ts";
import { type LifecycleAction, type LifecycleEvent, type LifecycleState, lifecycleTable } from "./lifecycle-table.ts";
import type { Outbox } from "./outbox/outbox.ts";
import { Producer } from "./outbox/producer.ts";
import { LocalRuntime, type LocalRuntimeDeps } from "./runtimes/local-runtime.ts";
import { openRuntime } from "./runtimes/open-runtime.ts";
import { stopHandlers } from "./stop-handlers.ts";
import type { Task, Tasks } from "./tasks.ts";

/** How many times a start is retried because the outcome of a queued change is unknown. */
const maxStartRetries = 5;

/**
 * The pipeline for changes to single timers. A runtime delivers them in order, and its engine admits them as they
 * arrive.
 */
export const timerPipeline = "timers";

/** Read when Kron is loaded, so that child processes aren't mistaken for the supervised app. */
const supervision = joinSupervision();

/** The `Kron` instance. Signal handlers, hot reloads and the metrics endpoint go through its public methods. */
interface KronInstance extends EventEmitter<KronEvents> {
  readonly state: RuntimeView["state"];
  start(options?: StartOptions): Promise<void>;
  shutdown(options?: ShutdownOptions): Promise<void>;
  runtime(): Promise<RuntimeView>;
  metrics(options?: { readonly maxTimers?: number | undefined }): Promise<string>;
}

/** The dependencies that `Lifecycle` gets from its `Kron` instance. */
export interface LifecycleDeps {
  readonly kron: KronInstance;
  readonly recurrences: Recurrences;
  readonly events: EventHub;
  readonly tasks: Tasks;
  readonly outbox: Outbox | undefined;
}

/** Owns the runtime, from the start until the shutdown. */
export class Lifecycle {
  /** Calls that a shutdown waits for. */
  readonly calls = new InFlightCalls();
  readonly beforeStart = new BeforeStart(async () => {
    // The copy would hold the whole backlog.
    if (this.#isProducer) throw notStartedError();
    const { InMemoryCopy } = await import("../host/storage/offline-engine.ts");
    const { dataDir } = parseStartOptions({}, this.#settings.dataDir, supervision);
    return new InMemoryCopy(dataDir, this.#settings, this.#deps.recurrences);
  });
  /** Set for a producer that has an outbox. */
  readonly producer: Producer | undefined;
  /** Set with a store. */
  readonly guard: TargetGuard | undefined;
  readonly #deps: LifecycleDeps;
  readonly #admission = new AdmissionQueue();
  readonly #stopLoggingFailures: () => void;

  #settings: KronSettings;
  #state: LifecycleState = "new";
  #runtime: Runtime | undefined;
  /** This process's cluster node, which exists before `#runtime` does. */
  #node: Pick<ClusterNode, "metrics"> | undefined;
  #dataDir: string | undefined;
  /** Set once a start has found the directory locked by another process. */
  #canLead = false;
  #isService = false;
  /** Whether the caller, rather than the start, invokes the runtime's `ready`. */
  #isReadyDeferred = false;
  /** Whether the start is waiting for the calls that were made before it. */
  #hasEarlyCalls = false;
  #drainMs = (): number => defaultDrainMs;
  #isForwardingListeners = false;
  #stopMetrics: (() => void) | undefined;
  #stopTrackingHttp: (() => void) | undefined;
  /**
   * After a signal, whether the application has yet to close its web servers. Cleared when it calls `shutdown` itself.
   */
  #isAppClosingServers: (() => boolean) | undefined;
  /** Where `start()` was called, which is how a hot reload is recognized. */
  #startCallSite: CallSite | undefined;
  #canHotReload = true;
  #startAbort = new AbortController();
  #starting: Promise<void> | undefined;
  /**
   * The result of the latest `start()`. Unlike `#starting`, it also waits for a shutdown that interrupted the start.
   */
  #started: Promise<void> | undefined;
  #closing: Promise<void> | undefined;

  constructor(settings: KronSettings, deps: LifecycleDeps) {
    this.#settings = settings;
    this.#deps = deps;
    this.#stopLoggingFailures = new FailureLog(settings.logger).follow(deps.events);
    this.producer = this.#isProducer && deps.outbox !== undefined ? new Producer(deps.outbox, this) : undefined;
    this.guard = settings.store && new TargetGuard(settings.allow, settings.notify.rules);
  }

  get settings(): KronSettings {
    return this.#settings;
  }

  get state(): LifecycleState {
    return this.#state;
  }

  /** The value of `kron.state`. */
  get publicState(): RuntimeView["state"] {
    if (this.#runtime?.isFailed === true) return "failed";
    if (this.#state === "open") return "running";
    return this.#state === "closing" ? "draining" : this.#state;
  }

  get runtime(): Runtime | undefined {
    return this.#runtime;
  }

  /** The runtime to register tasks and queues with. A producer leaves that to the workers. */
  get taskRuntime(): Runtime | undefined {
    return this.#isProducer ? undefined : this.#runtime;
  }

  get #isProducer(): boolean {
    return this.#settings.role === "producer";
  }

  get dataDir(): string | undefined {
    return this.#dataDir;
  }

  /** The start in progress, if any. Calls wait for it, so callers don't have to await `start()` first. */
  get starting(): Promise<void> | undefined {
    return this.#starting;
  }

  /** Whether a timer that is scheduled now counts as a declaration rather than a request. */
  get isDeclaring(): boolean {
    return this.#state === "new" || this.#isService;
  }

  /** Throws `KRON_NOT_STARTED` or `KRON_STOPPED` if there is no runtime to call. */
  requireRuntime(): Runtime {
    if (this.#state === "stopped") throw stoppedError();
    if (this.#runtime !== undefined) return this.#runtime;
    throw notStartedError();
  }

  /** Whether calls go to `beforeStart`. */
  get #isBeforeStart(): boolean {
    return this.#state === "new" || this.#hasEarlyCalls;
  }

  /** Where changes wait for `start()`. A producer may never start, so it throws `KRON_NOT_STARTED` instead. */
  get #queueBeforeStart(): BeforeStart {
    if (this.#isProducer) throw notStartedError();
    return this.beforeStart;
  }

  /**
   * Makes a change in its turn: after `validation`, `#catchUp`, and this instance's earlier changes that conflict with
   * `scope`. Call it before any `await`. A shutdown waits for the change.
   */
  admit<Result>(scope: Scope, change: () => Promise<Result>, validation?: Promise<unknown>): Promise<Result> {
    const { producer } = this;
    if (producer === undefined) return this.#admitJobs(scope, change, validation);

    const afterOwnJobs = () =>
      producer.hasPendingRows && !this.#isBeforeStart ? producer.whenDelivered().then(change) : change();
    return this.#admitJobs(scope, afterOwnJobs, validation);
  }

  /**
   * Like `admit`, for an operation's input. A bulk change skips unknown IDs, so `call` wouldn't know to look for them
   * in the outbox, where another process may have just put them.
   */
  admitOperation<Result>(input: object, change: () => Promise<Result>): Promise<Result> {
    const { ids } = input as { readonly ids?: readonly string[] };
    return this.admit(scopeOf(input), change, ids && this.#flushOutbox());
  }

  /**
   * Like `admit`, but doesn't wait for a producer's earlier jobs to leave the outbox, since new ones can follow them
   * there.
   */
  #admitJobs<Result>(scope: Scope, change: () => Promise<Result>, validation?: Promise<unknown>): Promise<Result> {
    const caughtUp = this.#catchUp(scope.keys);
    const ready = validation && caughtUp ? Promise.all([validation, caughtUp]) : (validation ?? caughtUp);
    // A producer's calls take two routes, so they can't be pipelined.
    return this.#admission.run(this.producer ? { ...scope, pipeline: undefined } : scope, change, ready);
  }

  /**
   * Waits for a start in progress, then picks up what this instance has committed through `within`, if a call about
   * `ids` (by default, any) could overtake that. Returns undefined if there's nothing to wait for.
   */
  #catchUp(ids: readonly string[] | undefined): Promise<unknown> | undefined {
    return this.#deps.outbox?.mayHoldOwnRows(ids) ? this.#flushOutbox() : this.#starting;
  }

  /** Waits for a start in progress, then picks up the outbox's rows if it can. */
  #flushOutbox(): Promise<unknown> | undefined {
    const { outbox } = this.#deps;
    if (this.#state === "new" || outbox === undefined) return this.#starting;
    // Without a leader, a producer has nobody to pass the rows to, and its jobs follow them into the table.
    if (this.#isProducer && this.#runtime?.isConnected === false) return this.#starting;

    return Promise.resolve(this.#starting).then(() => outbox.flush());
  }

  /** Waits for the changes in flight that conflict with `scope`, or returns undefined if it's idle. Never rejects. */
  earlierChanges(scope: Scope): Promise<void> | undefined {
    if (this.#admission.isIdle) return undefined;
    return this.#admission.run(scope, () => Promise.resolve()).catch(() => undefined);
  }

  /**
   * Like `#admitJobs`, for jobs with `dependsOn`. A dependency may still be in the outbox, and a call that's made twice
   * can't be pipelined.
   */
  #admitDependents<Result>(
    scope: Scope,
    enqueue: () => Promise<Result>,
    validation?: Promise<unknown>,
  ): Promise<Result> {
    const { outbox } = this.#deps;
    if (outbox === undefined) return this.#admitJobs({ ...scope, pipeline: timerPipeline }, enqueue, validation);

    const flushAndRetry = async (error: unknown): Promise<Result> => {
      if (!isKronError(error, "KRON_DEPENDENCY_INVALID")) throw error;
      await outbox.flush();
      return enqueue();
    };
    return this.#admitJobs(scope, () => enqueue().catch(flushAndRetry), validation);
  }

  /** Makes later changes to this timer wait until the ones in flight have settled. */
  closePipeline(id: string): void {
    this.#admission.closePipeline([id]);
  }

  /**
   * Returns the pipeline for a new trigger of this timer. With an outbox, a trigger that finds no timer is made again,
   * so other changes have to wait for it. The first of a burst goes alone, and gets the timer out of the outbox, so
   * that the rest can share a write.
   */
  triggerPipelineOf(id: string): string | undefined {
    if (this.#deps.outbox === undefined) return timerPipeline;
    return this.#admission.lastTicketOf(id) === undefined ? undefined : "trigger";
  }

  /**
   * Like `call`, for a change that `admit` has let through. If it was made before `start()`, throws `KRON_NOT_STARTED`.
   */
  changeStarted<Result>(request: (runtime: Runtime) => Promise<Result>): Promise<Result> {
    this.requireRuntime();
    return this.call(request);
  }

  /**
   * Calls the runtime, after waiting for a start in progress. With `calls: null`, a shutdown doesn't wait for the call.
   */
  async call<Result>(
    request: (runtime: Runtime) => Promise<Result>,
    calls: InFlightCalls | null = this.calls,
  ): Promise<Result> {
    if (this.#starting !== undefined) await this.#starting;

    calls?.begin();
    try {
      return await request(this.requireRuntime());
    } catch (error) {
      const { outbox } = this.#deps;
      if (outbox === undefined || !isKronError(error, "KRON_TIMER_NOT_FOUND")) throw error;

      // If its transaction has only just committed, the timer may still be in the outbox.
      const failure = await outbox.flush();
      return await request(this.requireRuntime()).catch((retryError: unknown) => {
        // It may be stuck there, for example because the disk is full.
        throw isKronError(retryError, "KRON_TIMER_NOT_FOUND") && isKronError(failure) ? failure : retryError;
      });
    } finally {
      calls?.end();
    }
  }

  /**
   * Collects the metrics. A cluster node reports its own, so that they're still available without a quorum, even during
   * the start.
   */
  metrics(input: InputOf<"runtime.metrics">): Promise<readonly Metric[]> {
    return this.#node?.metrics(input) ?? this.call((runtime) => runtime.execute("runtime.metrics", input, null));
  }

  /** Like `call`, but before `start()` it reads from a copy of the stored state. */
  read<Name extends HandlerName>(name: Name, input: InputOf<Name>): Promise<ResponseOf<Name>> {
    const query = (runtime: TimerCalls) => runtime.execute(name, input, null);
    if (this.#isBeforeStart) return this.beforeStart.query(query);

    const { timerId, id = timerId } = input as { readonly id?: string; readonly timerId?: string };
    const ids = id === undefined ? undefined : [id];
    return this.call((runtime) => this.#catchUp(ids)?.then(() => query(runtime)) ?? query(runtime));
  }

  /** Waits for a run's result, once this instance's earlier jobs have left the outbox. */
  async finished(runtime: Runtime, timerId: string, options: FinishedOptions): Promise<RunResult> {
    const { signal } = options;
    // An app that awaits its own job while it boots would otherwise never become ready.
    if (this.#isReadyDeferred) await this.ready();
    if (this.producer?.hasPendingRows) await this.producer.whenDelivered(signal);

    const caughtUp = signal?.aborted ? undefined : this.#catchUp([timerId]);
    if (caughtUp !== undefined) {
      await (signal === undefined ? caughtUp : Promise.race([caughtUp, once(signal, "abort")]));
      signal?.throwIfAborted();
    }

    return runtime.finished(timerId, options);
  }

  /** Runs the health checks. Before `start()`, they run on the stored state. */
  health(tenant: string | undefined): Promise<Health> {
    if (this.#state === "new") return this.read("health", { tenant });
    return this.call((runtime) => callHealth(runtime, tenant, this.#settings.clock));
  }

  /** Like `changeStarted`, but before `start()` it queues the change. */
  change<Result>(request: (runtime: TimerCalls) => Promise<Result>, scope: ChangeScope): Promise<Result> {
    return this.#isBeforeStart ? this.#queueBeforeStart.change(request, scope) : this.call(request);
  }

  /** Parses the jobs, and sends them to the engine in their turn. Throws synchronously if they're malformed. */
  enqueue(call: EnqueueCall, tenant: Tenant): Promise<readonly ScheduleResult[]> {
    const { producer } = this;
    const { tasks, outbox } = this.#deps;

    // A producer falls back to the outbox while it has no leader.
    const prepared = producer && outbox?.prepare(call, tenant);
    const jobs = prepared?.jobs ?? tasks.parseJobs(call).map((job) => withActiveTrace(scopeToTenant(tenant, job)));

    // An ID that the caller chose may belong to a job in any queue.
    const areIdsNew = hasOnlyGeneratedIds(call);
    const keys = areIdsNew ? [] : jobs.map(({ id }) => id);
    const queue = areIdsNew ? tasks.queueOf(jobs) : undefined;

    const validation = tasks.checkAll(jobs, call);
    const send = () =>
      producer && prepared ? producer.enqueue(prepared, areIdsNew) : this.requireRuntime().enqueue(jobs, areIdsNew);

    if (jobs.some(({ dependsOn }) => dependsOn !== undefined)) {
      const allKeys = [...new Set([...keys, ...jobs.flatMap(dependencyKeysOf)])];
      return this.#admitDependents({ keys: allKeys, tenant }, send, validation);
    }
    return this.#admitJobs({ keys, tenant, queue, pipeline: timerPipeline }, send, validation);
  }

  /** Schedules a timer, or queues it if `start()` hasn't been called. */
  schedule(
    registration: Registration,
    callback: Callback | undefined,
    validation: Promise<unknown> | undefined,
  ): Promise<ScheduleResult> {
    if (this.#isProducer && callback !== undefined) {
      const hint = "Schedule a task instead, or only schedule this timer in your workers";
      throw optionError("role", "A producer can't run a timer's handler", hint);
    }

    if (registration.isDeclared) this.guard?.declare(registration);
    // Don't accept a timer whose every run would be refused.
    const refusal = this.guard?.checkTimer(registration);
    if (refusal !== undefined) throw refusal;

    // An app may declare 100,000 timers, and queuing one takes effect at once.
    if (this.#state === "new" && this.#admission.isIdle && validation === undefined)
      return this.#schedule(registration, callback);

    const scope = { keys: [registration.id], tenant: tenantOf(registration.id), pipeline: timerPipeline };
    return this.admit(scope, () => this.#schedule(registration, callback), validation);
  }

  #schedule(registration: Registration, callback: Callback | undefined): Promise<ScheduleResult> {
    const { id } = registration;
    if (!this.#isBeforeStart) return this.requireRuntime().schedule(registration, callback);
    this.#queueBeforeStart.schedule(registration, callback);
    return Promise.resolve({ timerId: id, action: "queued" });
  }

  /**
   * Call before `start` to run as `kron runtime start`: every timer counts as declared, and no run starts until the
   * caller invokes `ready`. `drainMs` returns the drain timeout for a shutdown requested by a command.
   */
  configureAsService(drainMs: () => number): void {
    this.#isService = true;
    this.#isReadyDeferred = true;
    this.#settings = fromConfigFile(this.#settings);
    this.#drainMs = drainMs;

    // A service logs every event itself.
    this.#stopLoggingFailures();
  }

  /**
   * Call before `start` if the app can still fail to boot afterward. Its supervisor, if it has one, then keeps the
   * previous process until `ready` is called.
   */
  deferSupervisedReady(): void {
    this.#isReadyDeferred = supervision !== undefined;
  }

  /** Lets runs start, unless they already can. */
  async ready(): Promise<void> {
    if (!this.#isReadyDeferred) return;
    this.#isReadyDeferred = false;
    await this.requireRuntime().ready();
  }

  /** Call before `start`, so that this instance neither replaces nor is replaced by one that the same code starts. */
  disableHotReload(): void {
    this.#canHotReload = false;
  }

  /** Implements `kron.start()`, which must call it synchronously so that its caller is still on the stack. */
  async start(options: StartOptions): Promise<void> {
    const action = this.#step("start");
    if (action === "reject") {
      const message = `This Kron instance is ${this.publicState} and can't be started again`;
      throw new KronError("KRON_ALREADY_STARTED", message, {
        hint: "Create a new instance with new Kron()",
      });
    }

    if (action === "open") this.#started = this.#start(options);
    await this.#started;
  }

  /** Drains a task's handler or, without one, all handlers. During a shutdown, waits for that instead. */
  async stopHandlers(task: Task | undefined, drainMs: number): Promise<void> {
    if (this.#starting !== undefined) await this.#starting.catch(() => undefined);

    await this.#deps.tasks.stop(task, async () => {
      if (this.#closing !== undefined) await this.#closing.catch(() => undefined);
      else if (this.#runtime !== undefined && !this.#isProducer)
        await stopHandlers(this.#runtime, { task: task?.name, drainMs, clock: this.#settings.clock });
    });
  }

  /** Implements `kron.shutdown()`. */
  async shutdown(drainMs: number): Promise<void> {
    this.#isAppClosingServers = undefined;
    let action = this.#step("shutdown");
    if (action === "abortStart") {
      this.#startAbort.abort();
      await this.#starting?.catch(() => undefined);
      action = this.#step("shutdown");
    }

    if (action === "close") this.#closing = this.#close(drainMs);
    await this.#closing;

    // A producer opens connections without being started.
    if (this.producer === undefined || this.#state !== "new") return;
    await this.#admission.settled();
    if (this.#state === "new") await this.#deps.outbox?.close();
  }

  #step(event: LifecycleEvent): LifecycleAction | undefined {
    const [state, action] = lifecycleTable[this.#state][event];
    this.#state = state;

    if (state === "starting") this.#stopTrackingHttp ??= trackHttpActivity();
    else if (state === "new" || state === "stopped") {
      this.#stopTrackingHttp?.();
      this.#stopTrackingHttp = undefined;
    }
    return action;
  }

  /** Whether a shutdown has been requested since the latest start began. */
  get #isStopping(): boolean {
    return this.#closing !== undefined || this.#startAbort.signal.aborted;
  }

  async #start(options: StartOptions): Promise<void> {
    const { kron } = this.#deps;
    let startSettings: StartSettings;
    try {
      startSettings = parseStartOptions(options, this.#settings.dataDir, supervision);
      if (options.dataDir !== undefined && this.#settings.store !== undefined) {
        throw optionError("dataDir", "Pass either dataDir or store, not both");
      }
    } catch (error) {
      this.#step("startFailed");
      throw error;
    }

    this.#startCallSite = this.#canHotReload ? findCallSite(kron.start) : undefined;
    this.#startAbort = new AbortController();
    this.#starting = this.#openWithRetries(startSettings);

    const onSignal = (isAppClosingServers: () => boolean): void => {
      this.#isAppClosingServers = isAppClosingServers;
    };
    const { signals } = startSettings;
    const signalHandled =
      signals && shutDownOnSignals(kron, this.#starting, { ...signals, logger: this.#settings.logger, onSignal });

    try {
      await this.#starting;
    } finally {
      this.#starting = undefined;
      this.beforeStart.onStartSettled(this.#runtime !== undefined);
      // If a signal is terminating the process, the application should neither continue nor see an error.
      if (signalHandled) await signalHandled();
      // Rejecting before the shutdown completes could make the process exit too early.
      if (this.#isStopping) await kron.shutdown().catch(() => undefined);
    }

    if (this.#isStopping) throw stoppedEarlyError();
  }

  async #openWithRetries(startSettings: StartSettings): Promise<void> {
    this.#hasEarlyCalls = !this.#admission.isIdle;
    if (this.#hasEarlyCalls) await this.#admission.settled();
    this.#hasEarlyCalls = false;

    let retriesLeft = maxStartRetries;
    try {
      for (;;) {
        try {
          return await this.#open(startSettings);
        } catch (error) {
          const wasAttached = this.#runtime !== undefined && startSettings.shouldAttach && this.#canLead;
          // The next attempt resends the changes whose outcome is unknown.
          const shouldResend = isKronError(error, "KRON_OUTCOME_UNKNOWN") && retriesLeft-- > 0;
          const attachModule = wasAttached || shouldResend ? await import("./election/attach-or-lead.ts") : undefined;
          if (this.#step("openFailed") === "cleanUp") await this.#cleanUp();

          // Any other error might prompt the application to start again.
          if (this.#isStopping) throw stoppedEarlyError(error);
          if (isKronError(error, "KRON_DIR_LOCKED")) this.#canLead = true;
          if (attachModule === undefined || !(shouldResend || attachModule.isLeaderGone(error))) throw error;

          // The other process has exited, as happens during a deployment. Join its successor, or become the leader.
          await attachModule.backOffBeforeAttaching(this.#startAbort.signal);
        }
      }
    } catch (error) {
      await this.#deps.tasks.closeModules();
      this.#step("startFailed");
      throw toDirectoryError(error, startSettings.dataDir);
    }
  }

  async #open({ dataDir, shouldAttach }: StartSettings): Promise<void> {
    const { tasks, outbox } = this.#deps;
    const { cluster, metrics } = this.#settings;
    this.#dataDir = dataDir;
    if (tasks.hasUnloadedModules) await tasks.loadModules();

    this.#runtime = await openRuntime({
      dataDir,
      deps: this.#runtimeDeps(),
      shouldAttach,
      canLead: this.#canLead,
      supervision,
      hotReload: { callSite: this.#startCallSite, runtime: this.#deps.kron, logger: this.#settings.logger },
      signal: this.#startAbort.signal,
      onClusterNode: (node) => this.#onClusterNode(node),
      onStoreDirectory: (directory) => {
        this.#dataDir = directory;
      },
    });
    if (!(this.#runtime instanceof LocalRuntime)) this.#forwardListenerChanges();
    this.#step("opened");

    if (!this.#isProducer) tasks.registerWith(this.#runtime);
    if (outbox !== undefined) await outbox.open();
    if (metrics !== undefined && cluster === undefined) await this.#serveMetrics(metrics);

    await this.beforeStart.applyTo(this.#runtime);

    if (!this.#isReadyDeferred && !this.#isStopping) await this.#runtime.ready();
    if (!this.#isStopping) outbox?.start();
  }

  async #onClusterNode(node: Pick<ClusterNode, "metrics">): Promise<void> {
    const { metrics } = this.#settings;
    this.#node = node;
    this.#stopMetrics?.();
    if (metrics !== undefined) await this.#serveMetrics(metrics);
  }

  #runtimeDeps(): LocalRuntimeDeps {
    return {
      settings: this.#settings,
      recurrences: this.#deps.recurrences,
      events: this.#deps.events,
      isService: this.#isService,
      guard: this.guard,
      phase: () => this.publicState,
      drainMs: () => this.#drainMs(),
      shutdown: (drainMs) => this.#onShutdownRequested(drainMs),
    };
  }

  /** A remote engine only sends the events that have listeners here, so the runtime needs to know when those change. */
  #forwardListenerChanges(): void {
    if (this.#isForwardingListeners) return;
    this.#isForwardingListeners = true;
    const notify = (): void => inMicrotask(() => this.#runtime?.onListenersChanged());
    for (const name of ["newListener", "removeListener"]) EventEmitter.prototype.on.call(this.#deps.kron, name, notify);
  }

  async #serveMetrics(address: NetworkAddress): Promise<void> {
    const { serveMetrics } = await import("../host/metrics-server.ts");
    const { kron } = this.#deps;
    this.#stopMetrics = await serveMetrics(address, (options) => kron.metrics(options), this.#settings.logger);
    // Counters start with the first query, which must come before the first run. A cluster node starts its own.
    if (!this.#isProducer) await this.#runtime?.execute("runtime.metrics", { maxTimers: 0 }, null);
  }

  /** Handles a shutdown request from another process, such as the CLI. */
  #onShutdownRequested(drainMs: number): void {
    if (this.#state !== "open") return;

    const { clock, logger } = this.#settings;
    this.#deps.events.emit("shutdown", { atMs: clock.nowMs(), drainMs });
    this.#deps.kron.shutdown({ drain: drainMs }).catch((error: unknown) => {
      logger.warn({ err: error }, "The requested shutdown failed");
    });
  }

  async #cleanUp(): Promise<void> {
    const { outbox } = this.#deps;
    this.#stopMetrics?.();
    try {
      if (outbox !== undefined) await outbox.close();
      await this.#runtime?.closeNow();
    } catch (error) {
      this.#settings.logger.error({ err: error }, "Failed to close the runtime cleanly");
    }

    this.#runtime = undefined;
    this.#node = undefined;
  }

  async #close(drainMs: number): Promise<void> {
    try {
      const remainingMs = await drain(this.requireRuntime(), drainMs, {
        ...this.#settings,
        calls: this.calls,
        admission: this.#admission,
        isAppClosingServers: () => this.#isAppClosingServers?.() === true,
      });
      await this.#deps.outbox?.close();

      this.#step("drained");
      await this.requireRuntime().close(remainingMs);
    } finally {
      await this.#deps.tasks.closeModules();
      this.#stopMetrics?.();
      this.#node = undefined;
      this.#step("closed");
    }
  }
}
