/** The runtime for an engine in this process. It also serves the engine's socket. */

import { setMaxListeners } from "node:events";
import { type FinishedOptions, type RunResult, toRunResult } from "../../api/contract/finished.ts";
import type { InputOf, ResponseOf } from "../../api/contract/operations.ts";
import { executeOperation, type HandlerName } from "../../api/handlers/handlers.ts";
import type { QueryContext } from "../../api/handlers/query-context.ts";
import { engineStats, type RuntimePhase, type ServedRuntime } from "../../api/handlers/served-runtime.ts";
import type { Runtime, RuntimeStats, TaskHandler } from "../../attach/runtime.ts";
import type { KronSettings } from "../../config/kron-options.ts";
import type { Tenant } from "../../core/model/ids.ts";
import type { RequestIdSource } from "../../core/model/request-id.ts";
import type { QueueDeclaration } from "../../core/policy/queue.ts";
import type { ScheduleResult } from "../../engine/commands/commands.ts";
import { Jobs } from "../../engine/commands/jobs.ts";
import type { Registration } from "../../engine/commands/registration.ts";
import type { EventHub } from "../../engine/events/event-hub.ts";
import type { Attempt } from "../../engine/execution/attempt.ts";
import type { Recurrences } from "../../engine/scheduling/recurrences.ts";
import { EngineHost } from "../../host/engine-host.ts";
import { createLocalService, createOutputEmitter } from "../../host/local-service.ts";
import { nodeDisk } from "../../journal/fs/node-disk.ts";
import { readJournalInfo } from "../../journal/inspect.ts";
import type { Logger, Random } from "../../ports.ts";
import { isKronError, KronError, messageOf } from "../../primitives/errors.ts";
import type { Callback } from "../../runners/callback-context.ts";
import type { TargetGuard } from "../../runners/target-guard.ts";
import { withLinkedSignal } from "../../system/link-signals.ts";
import type { SuccessorState } from "./remote-runtime.ts";

/** The dependencies that a local runtime gets from its `Kron` instance. */
export interface LocalRuntimeDeps {
  readonly settings: KronSettings;
  readonly recurrences: Recurrences;
  readonly events: EventHub;
  /** Whether this is `kron runtime start`, which logs every event itself. */
  readonly isService: boolean;
  phase(): RuntimePhase;
  drainMs(): number;
  /** Shuts down at a client's request. */
  shutdown(timeoutMs: number): void;
  /** What this process has declared. Only set with a store. */
  readonly guard?: TargetGuard | undefined;
  /** Set if this process was attached to the previous leader. */
  readonly successor?: SuccessorState | undefined;
}

/** A `Runtime` whose engine is in this process. */
export class LocalRuntime implements Runtime {
  readonly canLoseResponses = false;
  readonly hasEngine = true;
  readonly isConnected = true;
  readonly #host: EngineHost;
  readonly #context: QueryContext;
  readonly #jobs: Jobs;
  /** Settles once clients can connect, or once listening has failed. */
  readonly #serving: Promise<Server | undefined> | undefined;
  /** Aborted once no more runs can finish. */
  readonly #closed = new AbortController();

  private constructor(host: EngineHost, serving: Promise<Server | undefined> | undefined, context: QueryContext) {
    this.#context = context;
    this.#jobs = new Jobs(host.engine);
    this.#host = host;
    this.#serving = serving;
    // Every pending `finished()` call listens to this signal.
    setMaxListeners(0, this.#closed.signal);
  }

  /** Opens `dataDir` and starts serving it. Rejects like `EngineHost.open`. */
  static async open(dataDir: string, deps: LocalRuntimeDeps): Promise<LocalRuntime> {
    const { settings, recurrences, events, successor } = deps;
    const output = createOutputEmitter(events, settings.logger);
    if (successor !== undefined) requireJournal(successor.journalId, dataDir, deps);

    const host = await EngineHost.open(dataDir, {
      settings,
      recurrences,
      events,
      output,
      startsPaused: true,
    });
    successor?.attempts.connectLocally(host.engine.apps, host.output);
    if (successor !== undefined) host.engine.apps.expectReconnects();

    const service = createLocalService(host, { ...deps, dataDir, disk: settings.disk, mode: "embedded" });
    if (!settings.ipc) return new LocalRuntime(host, undefined, service);

    const serving = listen(service, settings.logger, settings.random);
    host.beforeClosing(async () => {
      await (await serving)?.close();
    });
    return new LocalRuntime(host, serving, service);
  }

  /** The last log entry whose events have been emitted. */
  get appliedIndex(): number {
    return this.#host.engine.state.appliedIndex;
  }

  get isFailed(): boolean {
    return this.#host.engine.phase === "failed";
  }

  schedule(
    registration: Registration,
    callback: Callback | undefined,
    requestId?: RequestIdSource,
  ): Promise<ScheduleResult> {
    return this.#host.schedule(registration, callback, requestId?.());
  }

  execute<Name extends HandlerName>(
    name: Name,
    input: InputOf<Name>,
    callerTenant: Tenant,
    requestId?: RequestIdSource,
  ): Promise<ResponseOf<Name>> {
    return executeOperation(
      this.#context,
      name,
      requestId ? { ...input, requestId: requestId() } : input,
      callerTenant,
    );
  }

  enqueue(
    jobs: readonly Registration[],
    areIdsNew = false,
    requestId?: RequestIdSource,
  ): Promise<readonly ScheduleResult[]> {
    return requestId ? this.#jobs.enqueueOnce(jobs, areIdsNew, requestId()) : this.#jobs.enqueue(jobs, areIdsNew);
  }

  queue(declaration: QueueDeclaration): void {
    this.#host.engine.queues.declare(declaration);
  }

  task(name: string, task: TaskHandler): void {
    this.#host.task(name, task);
  }

  removeHandlers(task?: string): Promise<void> {
    return this.#host.removeHandlers(task);
  }

  get executing(): readonly Attempt[] {
    return this.#host.engine.dispatcher.executing;
  }

  whenRecorded(): Promise<void> {
    return this.#host.engine.logWriter.caughtUp();
  }

  async register(byTimer: ReadonlyMap<string, Callback>): Promise<void> {
    this.#host.register(byTimer);
  }

  /** This process's callbacks, by timer ID. */
  get callbacks(): ReadonlyMap<string, Callback> {
    return this.#host.callbacks;
  }

  async checkpoint(): Promise<void> {
    const { snapshots, engine } = this.#host;
    await snapshots.checkpoint();
    if (engine.isInService) await engine.finishedTimers.catchUpWithHistory();
  }

  async stats(): Promise<RuntimeStats> {
    return engineStats(this.#host.engine);
  }

  async ready(): Promise<void> {
    await this.#serving;
    this.#host.markStarted();
  }

  onListenersChanged(): void {
    // Nothing to do, because a local engine checks for listeners before each event.
  }

  /** See `EngineHost.stepDown`. */
  stepDown(): Promise<void> {
    return this.#host.stepDown().finally(() => this.#stopWaiting());
  }

  async finished(timerId: string, { runId, signal }: FinishedOptions): Promise<RunResult> {
    const closed = this.#closed.signal;
    const wait = async (until: AbortSignal) =>
      toRunResult(await executeOperation(this.#context, "run.wait", { id: timerId, runId }, null, until));
    return signal === undefined ? wait(closed) : withLinkedSignal([signal, closed], wait);
  }

  async drain(): Promise<void> {
    await this.#host.drain();
    // No more runs can finish, so a request waiting for one would only delay the shutdown.
    const { phase, apps } = this.#host.engine;
    if (phase === "draining" && apps.runCount === 0) this.#stopWaiting();
  }

  close(timeoutMs: number): Promise<void> {
    return this.#host.close(timeoutMs).finally(() => this.#stopWaiting());
  }

  closeNow(): Promise<void> {
    return this.#host.closeNow().finally(() => this.#stopWaiting());
  }

  #stopWaiting(): void {
    this.#closed.abort(new KronError("KRON_STOPPED", "Kron shut down before the run finished"));
  }
}

/**
 * Throws if the journal with ID `expected` is missing, since becoming the leader would create an empty one. Doesn't
 * modify any files.
 */
function requireJournal(expected: string, dataDir: string, { settings }: LocalRuntimeDeps): void {
  const { disk = nodeDisk } = settings;
  const uuid = disk.exists(dataDir) ? readJournalInfo(dataDir, disk).uuid : undefined;
  const actual = Buffer.from(uuid ?? []).toString("hex");
  if (actual === expected) return;
  const message = `Timers have stopped because ${actual === "" ? "the journal is missing from" : "there's a different journal in"} ${dataDir}`;
  throw new KronError("KRON_DIR_LOST", message, {
    hint: "Put the original journal back and this process will resume automatically. To start over without those timers, restart the process",
  });
}

/** An `IpcServer`. */
interface Server {
  close(): Promise<void>;
}

/** Starts serving clients. On failure, logs the error and emits it as a `warning`. */
async function listen(runtime: Required<ServedRuntime>, logger: Logger, random: Random): Promise<Server | undefined> {
  try {
    // Loaded lazily, so that apps with `ipc: false` don't pay for it.
    const { serveRuntime } = await import("../../host/serve.ts");
    return await serveRuntime(runtime, logger, random);
  } catch (cause) {
    const error = isKronError(cause) ? cause : listenError(cause);
    logger.warn(
      { code: error.code, hint: error.hint, err: cause },
      `CLI commands can't connect to this process: ${error.message}`,
    );
    runtime.events.emit("warning", error);
    return undefined;
  }
}

function listenError(cause: unknown): KronError {
  const reason = messageOf(cause);
  return new KronError("KRON_IPC_ENDPOINT", `Cannot listen on the IPC socket: ${reason}`, { cause });
}
