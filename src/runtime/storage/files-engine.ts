/**
 * Executes operations against a stored directory or store, using an engine that never runs anything. Used by the CLI when Kron isn't
 * running, and by a `Kron` instance before it starts.
 */

import type { AnswerOf, InputOf } from "../../api/contract/operations.ts";
import { carryOut, type ImplementedName } from "../../api/handlers/handlers.ts";
import type { Asked } from "../../api/handlers/reads.ts";
import type { KronSettings } from "../../config/kron-options.ts";
import type { StoreSettings } from "../../config/store-options.ts";
import type { Entry } from "../../core/model/record.ts";
import { State } from "../../core/state/state.ts";
import { Commands, type ScheduleResult } from "../../engine/commands/commands.ts";
import type { Registration } from "../../engine/commands/registration.ts";
import { Engine, type EngineOptions } from "../../engine/engine.ts";
import { EventHub } from "../../engine/events/event-hub.ts";
import type { Recurrences } from "../../engine/scheduling/recurrences.ts";
import { nodeDisk } from "../../journal/fs/node-disk.ts";
import type { Clock, Log } from "../../ports.ts";
import type { StoreNode } from "../../postgres/store-node.ts";
import { systemClock } from "../../system/system.ts";
import type { TimerCalls } from "../runtime.ts";
import { historyOfFiles, readDirectory } from "./read-directory.ts";

const nothing = (): void => undefined;

/** Creates a query context over a state loaded from storage. Its clock never fires, so nothing runs. */
export function filesEngine(
  { state, history, recurrences }: Pick<EngineOptions, "state" | "recurrences"> & Pick<Asked, "history">,
  clock: Clock,
): Asked {
  const events = new EventHub({ has: () => false, emit: nothing });
  const engine = new Engine({
    state,
    history: () => history,
    recurrences,
    events,
    // The real runtime logs any warnings about these changes when it starts.
    logger: { debug: nothing, info: nothing, warn: nothing, error: nothing },
    clock: { nowMs: () => clock.nowMs(), monotonicMs: () => clock.monotonicMs(), wakeAfter: () => nothing },
    runner: { canRun: () => true, start: () => ({ abort: nothing, executingMs: () => 0 }) },
    concurrency: 0,
    orphanAfterMs: 0,
    keepAlive: false,
  });
  return { engine, commands: new Commands(engine, Number.POSITIVE_INFINITY), history, events };
}

/** An in-memory copy of a directory or store, loaded on the first call. Changes aren't persisted. Must be closed. */
export class FilesCopy implements TimerCalls {
  readonly #directory: string;
  readonly #settings: KronSettings;
  readonly #recurrences: Recurrences;
  /** Every call waits on this one promise, which keeps them in order. */
  #loaded: Promise<Asked> | undefined;
  #node: StoreNode | undefined;

  constructor(directory: string, settings: KronSettings, recurrences: Recurrences) {
    this.#directory = directory;
    this.#settings = settings;
    this.#recurrences = recurrences;
  }

  async schedule(registration: Registration): Promise<ScheduleResult> {
    return (await this.#load()).commands.schedule(registration);
  }

  async ask<Name extends ImplementedName>(name: Name, input: InputOf<Name>): Promise<AnswerOf<Name>> {
    return carryOut(await this.#load(), name, input);
  }

  async close(): Promise<void> {
    await this.#loaded?.catch(nothing);
    await this.#node?.close();
  }

  /** Rejects like `readDirectory` or `readStoreState`. */
  #load(): Promise<Asked> {
    const { store } = this.#settings;
    this.#loaded ??= store === undefined ? this.#read(this.#directory) : this.#readStore(store);
    return this.#loaded;
  }

  /** History is queried on demand, so the connection stays open until `close`. */
  async #readStore(store: StoreSettings): Promise<Asked> {
    const [{ StoreNode }, { historyOfStore, readStoreState }] = await Promise.all([
      import("../../postgres/store-node.ts"),
      import("../../postgres/read-store.ts"),
    ]);
    const { random, retention, clock } = this.#settings;
    this.#node = await StoreNode.open(store, { clock: systemClock(), random });
    const { state, snapshot } = await readStoreState(this.#node);
    await snapshot.file?.store.close();
    return this.#createEngine(state, historyOfStore(this.#node.table, { state, retention, clock }));
  }

  async #read(directory: string): Promise<Asked> {
    const { disk = nodeDisk, retention, clock } = this.#settings;
    const read = disk.exists(directory)
      ? await readDirectory(directory, disk, systemClock(), { withHistory: true })
      : undefined;
    const state = read?.state ?? new State();
    await read?.snapshot.file?.store.close();
    return this.#createEngine(state, historyOfFiles(directory, disk, { state, retention, clock }));
  }

  #createEngine(state: State, history: Asked["history"]): Asked {
    const asked = filesEngine({ state, history, recurrences: this.#recurrences }, this.#settings.clock);
    asked.engine.ledger.open(memoryLog(asked.engine), asked.engine);
    return asked;
  }
}

/** A log that commits each entry in a microtask, without storing it. */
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
