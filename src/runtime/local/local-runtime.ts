/** The runtime for an engine in this process. It also serves the engine's socket. */

import { once, setMaxListeners } from "node:events";
import { type FinishedOptions, type RunResult, resultOf } from "../../api/contract/finished.ts";
import type { AnswerOf, InputOf } from "../../api/contract/operations.ts";
import { carryOut, type ImplementedName } from "../../api/handlers/handlers.ts";
import type { Asked } from "../../api/handlers/reads.ts";
import { engineFigures, type RuntimePhase, type ServedRuntime } from "../../api/handlers/served-runtime.ts";
import type { KronSettings } from "../../config/kron-options.ts";
import type { ScheduleResult } from "../../engine/commands/commands.ts";
import { Jobs } from "../../engine/commands/jobs.ts";
import type { Registration } from "../../engine/commands/registration.ts";
import type { EventHub } from "../../engine/events/event-hub.ts";
import type { Recurrences } from "../../engine/scheduling/recurrences.ts";
import { nodeDisk } from "../../journal/fs/node-disk.ts";
import { findJournal } from "../../journal/inspect.ts";
import type { Logger, Random } from "../../ports.ts";
import type { StoreNode } from "../../postgres/store-node.ts";
import { isKronError, KronError, messageOf } from "../../primitives/errors.ts";
import type { Callback } from "../../runners/callback-context.ts";
import type { AppAttempts } from "../attached/app-attempts.ts";
import type { Successor } from "../attached/remote-runtime.ts";
import type { NamedFunction, Runtime, RuntimeFigures } from "../runtime.ts";
import { Embedded, type OnReplay } from "./engine-host.ts";
import { embeddedService, outputEvents } from "./local-service.ts";

/** The dependencies that a local runtime gets from its `Kron` instance. */
export interface EmbeddedRuntimeParts {
  readonly settings: KronSettings;
  readonly recurrences: Recurrences;
  /** See `EngineOptions.declaredIds`. */
  readonly declaredIds?: ReadonlySet<string> | undefined;
  readonly events: EventHub;
  phase(): RuntimePhase;
  drainMs(): number;
  /** Shuts down at a client's request. */
  shutdown(timeoutMs: number): void;
  /** Set if the log is in PostgreSQL instead of the directory. */
  readonly store?: StoreNode | undefined;
  readonly onReplay?: OnReplay | undefined;
  /** Set if this process was attached to the previous leader. */
  readonly successor?: Successor | undefined;
  /** With a store, the attempts that this process runs while another is the leader. */
  readonly attempts?: AppAttempts | undefined;
}

/** A `Runtime` whose engine is in this process. */
export class EmbeddedRuntime implements Runtime {
  readonly hasEngine = true;
  readonly #embedded: Embedded;
  readonly #asked: Asked;
  readonly #jobs: Jobs;
  /** Settles once clients can connect, or once listening has failed. */
  readonly #serving: Promise<Server | undefined> | undefined;
  readonly #isShared: boolean;
  /** Aborted once no more runs can finish. */
  readonly #closed = new AbortController();

  private constructor(
    embedded: Embedded,
    serving: Promise<Server | undefined> | undefined,
    asked: Asked,
    isShared = false,
  ) {
    this.#asked = asked;
    this.#jobs = new Jobs(embedded.engine);
    this.#isShared = isShared;
    this.#embedded = embedded;
    this.#serving = serving;
    // Every pending `finished()` call listens to this signal.
    setMaxListeners(0, this.#closed.signal);
  }

  /** Opens `dataDir` and starts serving it. Rejects like `Embedded.open`. */
  static async open(dataDir: string, parts: EmbeddedRuntimeParts): Promise<EmbeddedRuntime> {
    const { settings, recurrences, events, store, onReplay, successor, attempts } = parts;
    const output = outputEvents(events, settings.logger);
    if (successor !== undefined) await requireJournal(successor.journal, dataDir, parts);
    const embedded = await Embedded.open(dataDir, {
      settings,
      recurrences,
      declaredIds: parts.declaredIds,
      events,
      output,
      lockJournal: store?.lockJournal,
      isTemporary: store !== undefined,
      startsPaused: true,
      onReplay,
      hasNetwork: store !== undefined,
      heir: attempts,
    });
    (attempts ?? successor?.attempts)?.connectHere(embedded.engine.apps, embedded.output);
    const service = embeddedService(embedded, { ...parts, dataDir, disk: settings.disk, mode: "embedded" });
    if (!settings.ipc && store === undefined) return new EmbeddedRuntime(embedded, undefined, service);
    const serving = listen(service, settings.logger, settings.random, store);
    embedded.onWrittenAnew(() => void serving.then((server) => server?.listenAgain()));
    embedded.beforeClosing(async () => {
      store?.stopServing();
      await (await serving)?.close();
    });
    return new EmbeddedRuntime(embedded, serving, service, store !== undefined);
  }

  /** The last log entry whose events have been emitted. */
  get appliedIndex(): number {
    return this.#embedded.engine.data.appliedIndex;
  }

  get isFailed(): boolean {
    return this.#embedded.engine.state === "failed";
  }

  schedule(registration: Registration, callback: Callback | undefined): Promise<ScheduleResult> {
    return this.#embedded.schedule(registration, callback);
  }

  ask<Name extends ImplementedName>(name: Name, input: InputOf<Name>): Promise<AnswerOf<Name>> {
    return carryOut(this.#asked, name, input);
  }

  enqueue(jobs: readonly Registration[], areIdsNew?: boolean): Promise<readonly ScheduleResult[]> {
    return this.#jobs.enqueue(jobs, areIdsNew);
  }

  task(name: string, task: NamedFunction): void {
    this.#embedded.task(name, task);
  }

  async register(byTimer: ReadonlyMap<string, Callback>): Promise<void> {
    this.#embedded.register(byTimer);
  }

  /** This process's callbacks, by timer ID. */
  get callbacks(): ReadonlyMap<string, Callback> {
    return this.#embedded.callbacks;
  }

  async checkpoint(): Promise<void> {
    const { snapshots, engine } = this.#embedded;
    // With a store, upload the snapshot too, because the next leader may be on another machine.
    await (this.#isShared ? snapshots.compact() : snapshots.checkpoint());
    if (engine.isInService) await engine.ended.catchUpWithHistory();
  }

  async figures(): Promise<RuntimeFigures> {
    return engineFigures(this.#embedded.engine);
  }

  async ready(): Promise<void> {
    await this.#serving;
    this.#embedded.noteStarted();
  }

  noteListeners(): void {
    // Nothing to do, because a local engine checks for listeners before each event.
  }

  /** See `Embedded.leave`. */
  leave(): Promise<void> {
    return this.#embedded.leave().finally(() => this.#stopWaiting());
  }

  async finished(timerId: string, { runId, signal }: FinishedOptions): Promise<RunResult> {
    const closed = this.#closed.signal;
    const given = signal === undefined ? closed : AbortSignal.any([signal, closed]);
    return resultOf(await carryOut(this.#asked, "run.wait", { id: timerId, runId }, given));
  }

  async drain(): Promise<void> {
    // If this process stops being the leader, the runtime is closed mid-drain.
    await Promise.race([this.#embedded.drain(), once(this.#closed.signal, "abort")]);
    // No more runs can finish, so a request waiting for one would only delay the shutdown.
    const { state, apps } = this.#embedded.engine;
    if (state === "draining" && apps.runCount === 0) this.#stopWaiting();
  }

  close(timeoutMs: number): Promise<void> {
    return this.#embedded.close(timeoutMs).finally(() => this.#stopWaiting());
  }

  closeNow(): Promise<void> {
    return this.#embedded.closeNow().finally(() => this.#stopWaiting());
  }

  #stopWaiting(): void {
    this.#closed.abort(new KronError("KRON_STOPPED", "Kron shut down before the run finished"));
  }
}

/** Throws if the journal with ID `expected` is missing, since becoming the leader would create an empty one. Doesn't modify any files. */
async function requireJournal(
  expected: string,
  dataDir: string,
  { store, settings }: EmbeddedRuntimeParts,
): Promise<void> {
  const { disk = nodeDisk } = settings;
  const inDirectory = () => (disk.exists(dataDir) ? findJournal(dataDir, disk).uuid : undefined);
  const found = Buffer.from((store === undefined ? inDirectory() : (await store.table.head()).uuid) ?? []).toString(
    "hex",
  );
  if (found === expected) return;
  const [code, place] =
    store === undefined ? (["KRON_DIR_LOST", dataDir] as const) : (["KRON_STORE_UNUSABLE", "the store"] as const);
  throw new KronError(
    code,
    `Timers have stopped because ${found === "" ? "the journal is missing from" : "there's a different journal in"} ${place}`,
    {
      hint: "Put the original journal back and this process will resume automatically. To start over without those timers, restart the process",
    },
  );
}

/** An `IpcServer`. */
interface Server {
  listenAgain(): Promise<void>;
  close(): Promise<void>;
}

/** Starts serving clients. On failure, logs the error and emits it as a `warning`. */
async function listen(
  runtime: Required<ServedRuntime>,
  logger: Logger,
  random: Random,
  store: StoreNode | undefined,
): Promise<Server | undefined> {
  try {
    // Loaded lazily, so that apps with `ipc: false` don't pay for it.
    const { serveRuntime } = await import("./serve.ts");
    const server = await serveRuntime(runtime, logger, random);
    store?.serve(server);
    return server;
  } catch (cause) {
    const error = isKronError(cause) ? cause : refused(cause);
    logger.warn(
      { code: error.code, hint: error.hint, err: cause },
      `CLI commands can't connect to this process: ${error.message}`,
    );
    runtime.events.emit("warning", error);
    store?.serve(undefined);
    return undefined;
  }
}

function refused(cause: unknown): KronError {
  const why = messageOf(cause);
  return new KronError("KRON_IPC_ENDPOINT", `Cannot listen on the IPC socket: ${why}`, { cause });
}
