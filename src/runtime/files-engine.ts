/** A copy of a data directory in memory, with an engine that runs nothing, for calls before the start. It writes no files. */

import type { KronSettings } from "../config/kron-options.ts";
import type { Entry } from "../core/record.ts";
import { State } from "../core/state/state.ts";
import { Commands, type ScheduleResult } from "../engine/commands.ts";
import { Engine, type EngineOptions } from "../engine/engine.ts";
import type { Recurrences } from "../engine/recurrences.ts";
import type { Registration } from "../engine/registration.ts";
import { nodeDisk } from "../journal/node-disk.ts";
import type { Log, SnapshotStore } from "../ports.ts";
import { HistoryReader } from "../snapshot/history-reader.ts";
import { systemClock } from "../system/system.ts";
import { EngineCalls } from "./engine-calls.ts";
import { readDirectory } from "./read-directory.ts";

const nothing = (): void => undefined;

/** An engine that runs nothing, because no time comes at which anything is due. */
export function idleEngine(options: Pick<EngineOptions, "state" | "recurrences" | "events" | "clock">): Engine {
  const { clock } = options;
  return new Engine({
    ...options,
    // The runtime logs warnings of the same changes when it starts.
    logger: { debug: nothing, info: nothing, warn: nothing, error: nothing },
    clock: { nowMs: () => clock.nowMs(), monotonicMs: () => clock.monotonicMs(), wakeAfter: () => nothing },
    runner: { canRun: () => true, start: () => ({ abort: nothing, executingMs: () => 0 }) },
    concurrency: 0,
    orphanGraceMs: 0,
    keepAlive: false,
  });
}

/** Answers the calls from files. Must be closed. */
export class FilesEngine extends EngineCalls {
  readonly #commands: Commands;
  readonly #store: SnapshotStore | undefined;

  private constructor(engine: Engine, store: SnapshotStore | undefined, settings: KronSettings) {
    const commands = new Commands(engine, settings.maxWaiting);
    const history = new HistoryReader(engine.data, store, settings.retention, settings.clock);
    super({ engine, commands, history });
    this.#commands = commands;
    this.#store = store;
  }

  /** Reads `directory`, if it exists. Rejects as `readDirectory` does. */
  static async open(directory: string, settings: KronSettings, recurrences: Recurrences): Promise<FilesEngine> {
    const disk = settings.disk ?? nodeDisk;
    const isThere = disk.exists(directory);
    const read = isThere ? await readDirectory(directory, disk, systemClock()) : undefined;
    const state = read?.state ?? new State();
    const { clock } = settings;
    const engine = idleEngine({ state, recurrences, events: { has: () => false, emit: nothing }, clock });
    engine.ledger.open(memoryLog(engine), engine);
    return new FilesEngine(engine, read?.snapshot.file?.store, settings);
  }

  schedule(registration: Registration): Promise<ScheduleResult> {
    return this.#commands.schedule(registration);
  }

  async close(): Promise<void> {
    await this.#store?.close();
  }
}

/** Commits each entry in the turn in which it is proposed. */
function memoryLog({ ledger }: Engine): Log {
  return {
    pendingCount: 0,
    pendingBytes: 0,
    propose: (entry: Entry) =>
      queueMicrotask(() => {
        ledger.committed(ledger.state.appliedIndex + 1, ledger.state.appliedTerm, entry);
        ledger.settled();
      }),
    close: () => Promise.resolve(),
  };
}
