/** The runtime with an engine in this process, which also serves its socket. */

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

/** The parts that an embedded runtime gets from its `Kron`. */
export interface EmbeddedRuntimeParts {
  readonly settings: KronSettings;
  readonly recurrences: Recurrences;
  /** See `EngineOptions.declaredIds`. */
  readonly declaredIds?: ReadonlySet<string> | undefined;
  readonly events: EventHub;
  phase(): RuntimePhase;
  drainMs(): number;
  /** Shuts down at the request of a client. */
  shutdown(timeoutMs: number): void;
  /** Where the log is, if it is not in the directory. */
  readonly store?: StoreNode | undefined;
  readonly onReplay?: OnReplay | undefined;
  /** Set if this process was attached to the previous runtime. */
  readonly successor?: Successor | undefined;
  /** With a store: the attempts that this process executes while another one owns the log. */
  readonly attempts?: AppAttempts | undefined;
}

/** An engine in this process. */
export class EmbeddedRuntime implements Runtime {
  readonly hasEngine = true;
  readonly #embedded: Embedded;
  readonly #asked: Asked;
  readonly #jobs: Jobs;
  /** Settled when clients can connect, or that has failed. */
  readonly #serving: Promise<Server | undefined> | undefined;
  readonly #isShared: boolean;
  /** Aborted when no run can end any more. */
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
    // All waits for the end of a run listen to it.
    setMaxListeners(0, this.#closed.signal);
  }

  /** Opens `dataDir`, and begins to serve it. Rejects as `Embedded.open` does. */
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

  /** The last entry of the log whose events were emitted. */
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

  /** The callbacks of this process, by timer. */
  get callbacks(): ReadonlyMap<string, Callback> {
    return this.#embedded.callbacks;
  }

  async checkpoint(): Promise<void> {
    const { snapshots, engine } = this.#embedded;
    // The next start on another machine reads only what is in the store.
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
    // Events are created here only if they have listeners, which is checked each time.
  }

  /** As `Embedded.leave`. */
  leave(): Promise<void> {
    return this.#embedded.leave().finally(() => this.#stopWaiting());
  }

  async finished(timerId: string, { runId, signal }: FinishedOptions): Promise<RunResult> {
    const closed = this.#closed.signal;
    const given = signal === undefined ? closed : AbortSignal.any([signal, closed]);
    return resultOf(await carryOut(this.#asked, "run.wait", { id: timerId, runId }, given));
  }

  async drain(): Promise<void> {
    // A process that loses the log closes the runtime meanwhile.
    await Promise.race([this.#embedded.drain(), once(this.#closed.signal, "abort")]);
    // No run can end any more. A request that waits for one would delay the shutdown in vain.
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
    this.#closed.abort(new KronError("KRON_STOPPED", "The runtime was shut down before the run had ended"));
  }
}

/** Refuses to take over where the journal with the id `expected` is missing, as an empty one would be created. Changes no file. */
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
    `No process runs the timers: expected their journal in ${place}, found ${found === "" ? "none" : "another"}`,
    {
      hint: "Put it back, and this process continues by itself. To begin without these timers, start the process again",
    },
  );
}

/** An `IpcServer`. */
interface Server {
  listenAgain(): Promise<void>;
  close(): Promise<void>;
}

/** Serves clients of `runtime`. An error is logged, and reported as a `warning`. */
async function listen(
  runtime: Required<ServedRuntime>,
  logger: Logger,
  random: Random,
  store: StoreNode | undefined,
): Promise<Server | undefined> {
  try {
    // Loaded here, so that applications with `ipc: false` pay nothing.
    const { serveRuntime } = await import("./serve.ts");
    const server = await serveRuntime(runtime, logger, random);
    store?.serve(server);
    return server;
  } catch (cause) {
    const error = isKronError(cause) ? cause : refused(cause);
    logger.warn(
      { code: error.code, hint: error.hint, err: cause },
      `Commands cannot connect to this process: ${error.message}`,
    );
    runtime.events.emit("warning", error);
    store?.serve(undefined);
    return undefined;
  }
}

function refused(cause: unknown): KronError {
  const why = messageOf(cause);
  return new KronError("KRON_IPC_ENDPOINT", `Expected to serve commands on a socket, but: ${why}`, { cause });
}
