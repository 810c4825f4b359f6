/**
 * The embedded mode: a directory, its journal, an engine and callbacks in the importing process. `kron.ts` has the
 * methods for users.
 */

import type { KronSettings } from "../../config/kron-options.ts";
import { isFunction } from "../../core/model/definition.ts";
import type { HistorySource } from "../../core/model/history.ts";
import { Status } from "../../core/model/outcome.ts";
import { processText } from "../../core/model/run-details.ts";
import type { State } from "../../core/state/state.ts";
import type { ClusterControl } from "../../engine/cluster-control.ts";
import { Commands, type ScheduleResult } from "../../engine/commands/commands.ts";
import { GivenCallbacks, type Registration } from "../../engine/commands/registration.ts";
import { Engine } from "../../engine/engine.ts";
import type { EventSink } from "../../engine/events/events.ts";
import type { App } from "../../engine/execution/apps.ts";
import type { Attempt } from "../../engine/execution/attempt.ts";
import { killMsMax } from "../../engine/execution/attempt.ts";
import type { DataOrigin } from "../../engine/maintenance/inherited-hooks.ts";
import type { Recurrences } from "../../engine/scheduling/recurrences.ts";
import type { LockRuntimeJournal, RuntimeJournal } from "../../history/runtime-journal.ts";
import type { JournalNotice } from "../../journal/format/errors.ts";
import type { Replay } from "../../journal/journal.ts";
import { asOpenError } from "../../journal/opening.ts";
import type { Clock, Logger } from "../../ports.ts";
import { CallbackRunner } from "../../runners/callback.ts";
import type { Callback, OutputSink } from "../../runners/callback-context.ts";
import { missingVariables } from "../../runners/environment.ts";
import type { ModuleHosts } from "../../runners/module/module-hosts.ts";
import { makeTargetRunners, RunnerSet, TargetTools } from "../../runners/target-runners.ts";
import type { CheckpointKeeper } from "../../snapshot/checkpointer.ts";
import type { SnapshotNotice } from "../../snapshot/errors.ts";
import { processName } from "../../system/process/process-name.ts";
import type { Reaper } from "../../system/process/reaper.ts";
import { nextTurn, randomId, systemClock } from "../../system/system.ts";
import { within, withRealTime } from "../../system/waiting.ts";
import type { AppAttempts } from "../attached/app-attempts.ts";
import { appSurroundings, removeEnds } from "../attached/app-processes.ts";
import { shutdownTimeout } from "../call-arguments.ts";
import type { NamedFunction } from "../runtime.ts";
import type { DirectoryNews } from "../storage/guarded-directory.ts";
import {
  DirectoryOpening,
  type DirectorySettings,
  keepSnapshots,
  type OpenedDirectory,
} from "../storage/open-directory.ts";
import { directoryOrigin } from "../storage/origin-file.ts";
import { lockOwnJournal } from "../storage/own-journal.ts";
import type { OnApplied } from "../storage/read-directory.ts";
import { workCheck } from "./idle-detector.ts";
import { keepingOutput } from "./output-recorder.ts";

/** Time for an attempt to end after its signal was aborted at shutdown. */
const abortGraceMs = 2_000;

/** Time for the short runs of applications to end before this runtime does. */
const handOverMs = 500;

/** Called when an engine has loaded the snapshot, before it replays what follows. */
export type OnReplay = (state: State) => OnApplied;

/** The parts that an embedded runtime gets from its owner. */
export interface EmbeddedParts {
  readonly settings: KronSettings;
  readonly recurrences: Recurrences;
  /** See `EngineOptions.declaredIds`. */
  readonly declaredIds?: ReadonlySet<string> | undefined;
  readonly events: EventSink;
  readonly output: OutputSink;
  /** Locks the log; default the journal of this process alone. */
  readonly lockJournal?: LockRuntimeJournal | undefined;
  /** Whether the directory is in the folder for temporary files, as the log is in a database. */
  readonly isTemporary?: boolean;
  /** Whether no run begins before `noteStarted`, as the application makes changes first. */
  readonly startsPaused?: boolean;
  /** Writes the lines of the start and the end; default the logger, at the level `info`. */
  readonly tell?: Logger["info"];
  /** Receives the state of the snapshot. The result is called for each later entry of the log. */
  readonly onReplay?: OnReplay | undefined;
  /** Whether applications on other machines can attach. */
  readonly hasNetwork?: boolean;
  /**
   * Whether a shutdown waits for the runs of all applications, as none of them takes over. By default it waits only for those that shut down
   * too, and the others get runs until this process has ended its own.
   */
  readonly waitsForApps?: boolean;
  /** Continues the attempts if this process loses the log. By default they are stopped. */
  readonly heir?: AppAttempts | undefined;
}

/** An opened directory with the parts that run its timers. */
interface Opened extends OpenedDirectory<RuntimeJournal> {
  readonly engine: Engine;
  readonly output: OutputSink;
  readonly callbacks: CallbackRunner;
  readonly runners: RunnerSet;
  readonly tools: TargetTools;
  /** Closes the runners: now, or when the modules, commands and requests that the heir continues have ended. */
  readonly closeRunners: () => Promise<void>;
}

/** Notices of the journal after which old segments should make room. */
const shortages: ReadonlySet<JournalNotice["kind"]> = new Set([
  "space-runs-out",
  "next-segment-failed",
  "write-refused",
]);

/** An open directory with an engine that runs its timers. */
export class Embedded {
  readonly engine: Engine;
  readonly commands: Commands;
  readonly snapshots: CheckpointKeeper;
  readonly history: HistorySource;
  readonly #directory: string;
  readonly #opened: Opened;
  readonly #clock: Clock;
  /** Writes a line with the name of the log. */
  readonly #log: Logger["info"];
  /** Timers that this process has scheduled; those of its clients are not included. */
  readonly #scheduled = new GivenCallbacks();
  readonly #stopWatching: (() => void) | undefined;
  readonly #waitsForApps: boolean;
  /** In a cluster, resolves when this node has tried to leave the lead to another one. */
  #leftLead: Promise<void> | undefined;
  #beforeClosing: () => Promise<void> = () => Promise.resolve();
  #onWrittenAnew: () => void = () => undefined;
  /** The callers of `whenDrained`; undefined once the directory is being closed. */
  #onDrained: (() => void)[] | undefined = [];

  private constructor(
    directory: string,
    opened: Opened,
    snapshots: CheckpointKeeper,
    { settings, tell = settings.logger.info, waitsForApps = false }: EmbeddedParts,
  ) {
    const { engine, journal } = opened;
    const { clock } = settings;
    this.#waitsForApps = waitsForApps;
    this.engine = engine;
    this.commands = new Commands(engine, settings.maxWaiting, isHeapFull);
    this.snapshots = snapshots;
    this.history = opened.history;
    this.#directory = directory;
    this.#opened = opened;
    this.#log = (fields, message) => tell({ ...(journal.logFields ?? { dataDir: directory }), ...fields }, message);
    this.#clock = withRealTime(clock);
    const isWorking = workCheck(engine, opened.callbacks);
    this.#stopWatching = clock.onIdle?.(() => !isWorking() && journal.pendingCount === 0 && !snapshots.isBusy);
  }

  /** Locks and recovers `directory`, and starts its engine. Throws what the journal and the snapshot throw. */
  static async open(directory: string, parts: EmbeddedParts): Promise<Embedded> {
    const { settings } = parts;
    // A start takes real time, also with a virtual clock.
    const realClock = systemClock();
    const beganMs = realClock.monotonicMs();
    const listeners: DirectoryListeners = {};
    const directorySettings = reportingTo(directory, parts, listeners);
    const opening = new DirectoryOpening<RuntimeJournal>(directory, directorySettings);
    let opened: Opened;
    const isReplica = (): boolean => (opened.journal.cluster?.()?.view().nodes.length ?? 1) > 1;
    const hasOwnFiles = parts.isTemporary !== true && settings.disk === undefined;
    const origin = hasOwnFiles ? directoryOrigin(directory, isReplica) : undefined;
    try {
      // 1. Lock the log: the directory, or the log in a database.
      const log = await opening.lock(parts.lockJournal ?? lockOwnJournal);
      // 2. Load the state from the snapshot.
      const snapshot = await opening.loadSnapshot(log);
      // 3. Make an engine with this state, and its runners.
      const made = makeEngine(directory, snapshot.state, () => opened.history, origin, parts);
      // 4. Apply the entries after the snapshot.
      const replay = replayInto(made.engine, parts.onReplay?.(snapshot.state));
      opened = { ...(await opening.recover(log, snapshot, replay, ({ archive }) => archive)), ...made };
    } catch (error) {
      return await opening.abandon(error);
    }
    const { engine, journal, snapshot } = opened;
    const found = foundAtStart(opened);
    // 5. Write checkpoints from now on.
    const snapshots = keepSnapshots(directory, opened, directorySettings, journal.members?.bind(journal));
    engine.onSettled(() => snapshots.note());
    listeners.shortage = () => snapshots.makeRoom();
    // 6. Open the log for writing. The engine leads at once, or in a cluster when its node is elected.
    const lead = (): void => engine.step(parts.startsPaused === true ? "leadPaused" : "lead");
    try {
      await journal.begin({ engine, snapshots, snapshot, boot: parts.heir?.id ?? randomId(settings.random, 8), lead });
    } catch (error) {
      await opened.runners.close();
      await snapshots.abandon();
      await snapshot.store.close();
      await journal.close();
      throw error;
    }
    // A heartbeat that's declared again must not be compared with the one that's being removed.
    if (origin?.isCopy() === true) await engine.ledger.caughtUp();
    removeEnds(directory, engine.data);
    snapshots.pruneHistory();
    const embedded = new Embedded(directory, opened, snapshots, parts);
    listeners.writtenAnew = () => embedded.#onWrittenAnew();
    embedded.#log({ ...found, tookMs: Math.round(realClock.monotonicMs() - beganMs) }, "The engine has started");
    return embedded;
  }

  /** Receives the log lines and the progress of attempts, and keeps them with their runs. */
  get output(): OutputSink {
    return this.#opened.output;
  }

  /** The processes that execute modules; undefined until a module has needed one. */
  get hosts(): ModuleHosts | undefined {
    return this.#opened.tools.hosts;
  }

  /** Ends child processes when this process is killed. */
  reaper(): Promise<Reaper> {
    return this.#opened.tools.reaper();
  }

  get cluster(): ClusterControl | undefined {
    return this.#opened.journal.cluster?.();
  }

  /** The uuid of the journal, in hexadecimal digits. */
  get uuid(): string {
    return Buffer.from(this.#opened.journal.uuid).toString("hex");
  }

  /** `stop` is called when runs have ended, before the directory is closed. */
  beforeClosing(stop: () => Promise<void>): void {
    this.#beforeClosing = stop;
  }

  /** Resolves when the runs of a shutdown have ended or were stopped. An answer that is sent then still reaches its client. */
  whenDrained(): Promise<void> {
    return new Promise((resolve) => (this.#onDrained === undefined ? resolve() : this.#onDrained.push(resolve)));
  }

  /** `listener` is called when the directory was deleted, and has its journal and snapshot again. Other files are missing. */
  onWrittenAnew(listener: () => void): void {
    this.#onWrittenAnew = listener;
  }

  /** Schedules a timer, with a callback if that is its target. */
  schedule(registration: Registration, callback: Callback | undefined): Promise<ScheduleResult> {
    const { callbacks } = this.#opened;
    const attach = (slot: number): void => {
      if (callback !== undefined) callbacks.register(slot, callback);
    };
    return this.commands.schedule(registration, attach, this.#scheduled);
  }

  /** The application has started: runs begin. */
  noteStarted(): void {
    this.engine.step("resume");
    this.#scheduled.endStart(this.engine.clock.monotonicMs());
  }

  /** Leaves the log to another process. Runs of other processes continue. */
  async leave(): Promise<void> {
    await within(this.#clock, Promise.all([this.#step("drain"), this.commands.settled()]), abortGraceMs);
    await this.closeNow();
  }

  /** Registers callbacks for recorded timers, and drops all others. */
  register(byTimer: ReadonlyMap<string, Callback>): void {
    const { data } = this.engine;
    for (const [id, callback] of byTimer) {
      const slot = data.timers.slotOf(id);
      if (slot === undefined || data.timers.status.get(slot) === Status.CANCELLED) continue;
      this.#opened.callbacks.register(slot, callback);
      // It had scheduled them while another process ran them.
      this.#scheduled.add(slot, data.timers.reference(slot));
      this.engine.noteCallback(slot);
    }
  }

  /** The callbacks of this process, by timer. */
  get callbacks(): ReadonlyMap<string, Callback> {
    const { timers } = this.engine.data;
    const byTimer = new Map<string, Callback>();
    for (const [slot, callback] of this.#opened.callbacks.all()) {
      const id = timers.idOf(slot);
      if (id !== undefined) byTimer.set(id, callback);
    }
    return byTimer;
  }

  /** Executes runs of timers with `task: name` with a function. */
  task(name: string, { callback, limit, attempts }: NamedFunction): void {
    this.engine.taskDefaults.set(name, attempts);
    this.#opened.callbacks.registerTask(name, callback, limit);
    this.engine.noteTasks();
  }

  /** The tasks of this process itself. */
  get tasks(): readonly string[] {
    return this.#opened.callbacks.tasks;
  }

  /** As `Runtime.drain`. Applications may still get runs, see `waitsForApps`. */
  async drain(): Promise<void> {
    // Without a cluster no turn passes, so no run begins after this call.
    this.#leftLead ??= this.#opened.journal.retire?.();
    if (this.#leftLead !== undefined) await this.#leftLead;
    if (this.#mayRetire) await this.#retire();
    else await Promise.all([this.#step("drain"), this.engine.apps.whenIdle((app) => this.#waitsFor(app))]);
  }

  /**
   * Starts no more runs, waits `timeoutMs`, then stops the others, by force or by abandoning them. Closes the directory in any case.
   * Rejects with `KRON_SHUTDOWN_TIMEOUT` if it had to abandon runs.
   *
   * The runs of other applications than its own are never stopped: they continue under the next runtime.
   */
  async close(timeoutMs: number): Promise<void> {
    const { engine } = this;
    const { dispatcher, apps } = engine;
    const endMs = this.#clock.monotonicMs() + timeoutMs;
    this.#leftLead ??= this.#opened.journal.retire?.();
    if (this.#leftLead !== undefined) await this.#leftLead;
    const leftMs = (): number => Math.max(0, endMs - this.#clock.monotonicMs());
    if (this.#mayRetire) await within(this.#clock, this.#retire(), timeoutMs);
    // Changes that wait for others are still made.
    const idle = this.#step("drain").then(() => this.commands.settled());
    if (apps.isBusy(() => true)) {
      await within(
        this.#clock,
        apps.whenIdle(() => true),
        Math.min(handOverMs, leftMs()),
      );
      await within(
        this.#clock,
        apps.whenIdle((app) => this.#waitsFor(app)),
        leftMs(),
      );
    }
    let abandoned: string[] = [];
    if (!(await within(this.#clock, idle, leftMs()))) {
      engine.cutAll();
      if (!(await within(this.#clock, idle, abortGraceMs))) {
        abandoned = engine.terminateAll();
        const isTerminating = dispatcher.executingCount > 0;
        if (isTerminating && !(await within(this.#clock, idle, killMsMax))) abandoned.push(...dispatcher.abandonAll());
        await within(this.#clock, idle, abortGraceMs);
      }
    }
    await this.closeNow();
    if (abandoned.length > 0) throw shutdownTimeout(abandoned);
  }

  get #mayRetire(): boolean {
    return !this.#waitsForApps && this.engine.apps.isUsed;
  }

  #waitsFor({ state }: App): boolean {
    return this.#waitsForApps || state === "draining";
  }

  /** Leaves new runs to other processes. Resolves when the runs of this one have ended. */
  #retire(): Promise<void> {
    this.#opened.runners.retire();
    return this.#step("retire");
  }

  /** Changes the state of the engine. Resolves when the attempts of this process and of its own applications have ended. */
  async #step(event: "retire" | "drain"): Promise<void> {
    const { engine } = this;
    await new Promise<void>((whenIdle) => engine.step(event, whenIdle));
    await engine.apps.whenIdle(({ isOwn }) => isOwn);
  }

  /**
   * Closes the directory without waiting for runs; the next start records them as lost. Closes everything in any case, and rejects with the
   * first error.
   */
  async closeNow(): Promise<void> {
    const { engine, snapshots } = this;
    const { journal, snapshot, closeRunners } = this.#opened;
    const failures: unknown[] = [];
    const attempt = async (step: () => Promise<unknown>): Promise<void> => {
      try {
        await step();
      } catch (error) {
        failures.push(error);
      }
    };
    const isFirst = this.#onDrained !== undefined;
    const waiting = this.#onDrained ?? [];
    this.#onDrained = undefined;
    for (const resolve of waiting) resolve();
    if (waiting.length > 0) await nextTurn();
    await attempt(this.#beforeClosing);
    engine.abortAll();
    engine.step("stop");
    await attempt(closeRunners);
    await attempt(() => journal.drain());
    const isLastRead = engine.state !== "failed" && journal.isRemote !== true;
    await attempt(() => (isLastRead ? snapshots.close() : snapshots.abandon()));
    await attempt(() => snapshot.store.close());
    await attempt(() => journal.close());
    this.#stopWatching?.();
    if (isFirst) {
      const { appliedIndex } = engine.data;
      const fields = { snapshotIndex: snapshots.snapshotIndex, entries: appliedIndex - snapshots.snapshotIndex };
      const hasFailed = engine.state === "failed" || failures.length > 0;
      const interruptedRuns = journal.cluster === undefined ? engine.ownRunCount : undefined;
      this.#log(
        { ...fields, interruptedRuns },
        hasFailed ? "The engine has stopped after a failure" : "The engine has stopped",
      );
    }
    if (failures.length > 0) throw asOpenError(failures[0], this.#directory, "close");
  }
}

/** Who is told what happens to the directory. They are set when they exist. */
interface DirectoryListeners {
  /** The disk is full, or nearly. */
  shortage?: () => void;
  /** The directory was deleted, and has its journal and snapshot again. */
  writtenAnew?: () => void;
}

function reportingTo(directory: string, parts: EmbeddedParts, listeners: DirectoryListeners): DirectorySettings {
  const { logger } = parts.settings;
  const reportDirectory = (news: DirectoryNews): void => {
    // No timer depends on temporary files, and a snapshot that fails is reported.
    if (parts.isTemporary !== true) logDirectoryNews(logger, directory, news);
    // A call of the journal may be under way.
    if (news.kind === "written-anew") queueMicrotask(() => listeners.writtenAnew?.());
  };
  return {
    ...parts.settings,
    reportJournal: (notice) => {
      logger.warn({ ...notice }, noticeMessages[notice.kind]);
      if (shortages.has(notice.kind)) listeners.shortage?.();
    },
    reportSnapshot: (notice) => logger.warn({ ...notice }, noticeMessages[notice.kind]),
    // The other nodes of a cluster have the log. A node without its files joins as a new member.
    isTemporary: parts.isTemporary,
    reportDirectory: parts.lockJournal === undefined || parts.isTemporary === true ? reportDirectory : undefined,
  };
}

function replayInto({ ledger, data }: Engine, onApplied: OnApplied | undefined): Replay {
  return (index, term, entry) => {
    const applied = ledger.replay(index, term, entry);
    onApplied?.(data, entry, applied);
  };
}

/** What a start has read, for its line in the log. */
function foundAtStart({ engine, journal, snapshot }: Opened): object {
  const { appliedIndex, isRunning, timers } = engine.data;
  const read = { snapshotIndex: snapshot.index, entries: appliedIndex - snapshot.index, timers: timers.size };
  // In a cluster the runs belong to the leader, which may be alive.
  if (journal.cluster !== undefined) return read;
  return { ...read, afterCrash: isRunning, interruptedRuns: engine.ownRunCount };
}

function logDirectoryNews(logger: Logger, dataDir: string, news: DirectoryNews): void {
  if (news.kind === "written-anew") {
    const hint = "Keep it outside the folders that deployments change: dataDir, --data-dir or KRON_HOME";
    logger.warn({ dataDir, hint }, "The data directory was deleted, and is written anew; no timer is lost");
  } else logger.error({ code: news.error.code, hint: news.error.hint }, `Timers stop. ${news.error.message}`);
}

function makeEngine(
  dataDir: string,
  state: State,
  history: () => HistorySource,
  origin: DataOrigin | undefined,
  parts: EmbeddedParts,
): Omit<Opened, keyof OpenedDirectory> {
  const { settings, events, recurrences } = parts;
  const output: OutputSink = keepingOutput(parts.output, () => engine);
  const { clock, logger, concurrency, orphanAfterMs, keepAlive } = settings;
  const { timers } = state;
  const referenceOf = (slot: number): number => timers.reference(slot);
  const targetOf = (slot: number) => state.definitionOf(slot).target;
  const callbacks = new CallbackRunner(clock, output, referenceOf);
  const settledMs = (): number => state.lived.settledMs(state.atMs, clock.nowMs());
  const targetParts = { ...settings, dataDir, output, settledMs };
  const tools = new TargetTools(targetParts);
  const runners = new RunnerSet(callbacks, makeTargetRunners(targetParts, tools), targetOf, () => tools.close());
  const { heir, hasNetwork = false } = parts;
  let inherited: readonly Attempt[] = [];
  const engine = new Engine({
    history,
    state,
    clock,
    runner: runners,
    events,
    logger,
    recurrences,
    declaredIds: parts.declaredIds,
    concurrency,
    orphanAfterMs,
    keepAlive,
    process: processText(processName()),
    surroundings: appSurroundings(dataDir, hasNetwork),
    notify: settings.notify,
    origin,
    missingVariables: (text) => missingVariables(text, process.env),
    sendHeartbeat: (heartbeat) => tools.sendHeartbeat(heartbeat),
    heir:
      heir &&
      ((attempts) => {
        inherited = attempts.filter(({ order }) => !isFunction(order.target));
        heir.adopt(attempts);
      }),
  });
  const closeRunners = async (): Promise<void> => {
    if (heir === undefined || inherited.length === 0) return await runners.close();
    const warn = (err: unknown): void => logger.warn({ err }, "The runners of an earlier engine could not be closed");
    heir.closeAfter(inherited, () => void runners.close().catch(warn));
  };
  return { engine, output, callbacks, runners, tools, closeRunners };
}

/** The message for each notice, whose members are logged with it. */
const noticeMessages: Readonly<Record<(JournalNotice | SnapshotNotice)["kind"], string>> = {
  "modes-not-kept": "The file system keeps no owners and modes: other users may be able to read the data directory",
  "torn-tail-cut": "An unfinished write from before a crash was set aside; it had nothing that was confirmed as synced",
  "damage-skipped":
    "Damaged bytes in the journal were skipped; they are not needed, so nothing is lost. Check the disk",
  "sidecar-rebuilt": "kron.sync was missing or damaged, and was created again",
  "sidecar-stale": "kron.sync cannot be written",
  "tail-rewritten": "The end of the journal was written again, as the disk had failed to sync it",
  "write-refused": "The disk refused a write",
  "space-runs-out": "The disk is nearly full",
  "next-segment-failed": "The next file of the journal cannot be prepared; Kron tries again",
  "drop-failed": "An old file of the journal cannot be removed; Kron tries again",
  "snapshot-in-plain-file": "LMDB does not work here, so a plain file keeps the snapshots",
  "snapshot-set-aside": "A damaged snapshot was set aside; nothing is lost",
  "history-damaged": "Some history is damaged and not shown; no timers are lost. Run `kron doctor`, and check the disk",
  "history-lost": "History could not be written for too long, and some is lost; no timers are lost",
  "history-missing":
    "Some history is missing because it was truncated or deleted. No timers are lost. Run `kron doctor`",
  "dead-runs-pruned":
    "Dead runs have filled history.size, so the oldest are being pruned. Fix the failures or raise the limit",
  "history-not-dropped": "Old history cannot be removed; Kron tries again",
  "checkpoint-failed": "A snapshot cannot be written; Kron tries again, and the journal keeps everything",
};

/** This includes garbage that was not collected yet, so some memory is left. */
const fullShare = 0.8;

/** Whether objects use nearly as much memory as they may, see `--max-old-space-size`. */
function isHeapFull(): boolean {
  // Loaded with the first call, as it takes some milliseconds.
  const { used_heap_size, heap_size_limit } = process.getBuiltinModule("node:v8").getHeapStatistics();
  return used_heap_size > fullShare * heap_size_limit;
}
