/**
 * Answers operations from the files of a directory or a store, with an engine that runs nothing. The command line does so without a runtime,
 * and a `Kron` before its start.
 */

import { carryOut, type ImplementedName, tenantAsked } from "../api/implementations.ts";
import type { AnswerOf, InputOf } from "../api/operations.ts";
import type { Asked } from "../api/reads.ts";
import type { KronSettings } from "../config/kron-options.ts";
import { type Tenant, tenantOf } from "../core/ids.ts";
import type { Entry } from "../core/record.ts";
import { State } from "../core/state/state.ts";
import { Commands, type ScheduleResult } from "../engine/commands.ts";
import { Engine, type EngineOptions } from "../engine/engine.ts";
import { EventHub } from "../engine/event-hub.ts";
import type { Recurrences } from "../engine/recurrences.ts";
import type { Registration } from "../engine/registration.ts";
import { nodeDisk } from "../journal/node-disk.ts";
import type { Clock, Log } from "../ports.ts";
import { systemClock } from "../system/system.ts";
import { historyOfFiles, readDirectory } from "./read-directory.ts";
import type { TimerCalls } from "./runtime.ts";

const nothing = (): void => undefined;

/** What operations need, over a state that was read from files. Nothing runs, because no time comes at which anything is due. */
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
    // The runtime logs warnings of the same changes when it starts.
    logger: { debug: nothing, info: nothing, warn: nothing, error: nothing },
    clock: { nowMs: () => clock.nowMs(), monotonicMs: () => clock.monotonicMs(), wakeAfter: () => nothing },
    runner: { canRun: () => true, start: () => ({ abort: nothing, executingMs: () => 0 }) },
    concurrency: 0,
    orphanAfterMs: 0,
    keepAlive: false,
  });
  return { engine, commands: new Commands(engine, Number.POSITIVE_INFINITY), history, events };
}

/** A copy of a directory or store in memory. Changes stay in it. Each space of a store is read with the first call for it. Must be closed. */
export class FilesCopy implements TimerCalls {
  readonly #directory: string;
  readonly #settings: KronSettings;
  readonly #recurrences: Recurrences;
  readonly #spaces = new Map<number, Promise<Asked>>();
  /** The files of each space are removed when this is called. */
  readonly #releases: (() => void)[] = [];
  readonly #copies: Promise<unknown>[] = [];
  /** All calls wait for the same promise, so they keep their order. */
  #storeCode: ReturnType<typeof loadStoreCode> | undefined;

  constructor(directory: string, settings: KronSettings, recurrences: Recurrences) {
    this.#directory = directory;
    this.#settings = settings;
    this.#recurrences = recurrences;
  }

  async schedule(registration: Registration): Promise<ScheduleResult> {
    return (await this.#of(tenantOf(registration.id))).commands.schedule(registration);
  }

  async ask<Name extends ImplementedName>(name: Name, input: InputOf<Name>): Promise<AnswerOf<Name>> {
    return carryOut(await this.#of(tenantAsked(input)), name, input);
  }

  async close(): Promise<void> {
    await Promise.allSettled(this.#spaces.values());
    for (const release of this.#releases) release();
    await Promise.allSettled(this.#copies);
  }

  /** Rejects as `readDirectory` does. */
  async #of(tenant: Tenant): Promise<Asked> {
    const { store, random } = this.#settings;
    if (store === undefined) return this.#once(0, () => this.#read(this.#directory));
    this.#storeCode ??= loadStoreCode();
    const [{ spaceOf }, { withStoreFiles }] = await this.#storeCode;
    const space = spaceOf(tenant);
    // History is read from the files when it is asked for, so they stay until `close`.
    const read = (resolve: (asked: Asked) => void, reject: (error: unknown) => void): void => {
      const keep = async (files: string): Promise<void> => {
        const asked = await this.#read(files);
        const released = new Promise<void>((release) => this.#releases.push(release));
        resolve(asked);
        await released;
      };
      this.#copies.push(withStoreFiles(store, random, space, keep).catch(reject));
    };
    return this.#once(space, () => new Promise(read));
  }

  #once(space: number, read: () => Promise<Asked>): Promise<Asked> {
    const reading = this.#spaces.get(space) ?? read();
    this.#spaces.set(space, reading);
    return reading;
  }

  async #read(directory: string): Promise<Asked> {
    const { disk = nodeDisk, retention, clock } = this.#settings;
    const read = disk.exists(directory)
      ? await readDirectory(directory, disk, systemClock(), { withHistory: true })
      : undefined;
    const state = read?.state ?? new State();
    await read?.snapshot.file?.store.close();
    const history = historyOfFiles(directory, disk, { state, retention, clock });
    const asked = filesEngine({ state, history, recurrences: this.#recurrences }, clock);
    asked.engine.ledger.open(memoryLog(asked.engine), asked.engine);
    return asked;
  }
}

function loadStoreCode() {
  return Promise.all([import("../postgres/tenant-shares.ts"), import("../postgres/store-files.ts")]);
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
