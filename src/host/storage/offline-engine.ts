/**
 * Executes operations against a stored directory or store, using an engine that never runs anything. Used by the CLI
 * when Kron isn't running, and by a `Kron` instance before it starts.
 */

import type { InputOf, ResponseOf } from "../../api/contract/operations.ts";
import { executeOperation, type HandlerName } from "../../api/handlers/handlers.ts";
import type { QueryContext } from "../../api/handlers/query-context.ts";
import type { TimerCalls } from "../../attach/runtime.ts";
import type { KronSettings } from "../../config/kron-options.ts";
import type { StoreSettings } from "../../config/store-options.ts";
import type { Tenant } from "../../core/model/ids.ts";
import type { Entry } from "../../core/model/record.ts";
import type { State } from "../../core/state/state.ts";
import { Commands } from "../../engine/commands/commands.ts";
import type { Registration } from "../../engine/commands/registration.ts";
import type { ScheduleResult } from "../../engine/commands/schedules.ts";
import { Engine, type EngineOptions } from "../../engine/engine.ts";
import { EventHub } from "../../engine/events/event-hub.ts";
import type { Recurrences } from "../../engine/scheduling/recurrences.ts";
import { toOpenError } from "../../journal/format/errors.ts";
import { nodeDisk } from "../../journal/fs/node-disk.ts";
import type { Clock, Log } from "../../ports.ts";
import type { StoreNode } from "../../postgres/store-node.ts";
import { inMicrotask } from "../../primitives/microtask.ts";
import { createState } from "../../snapshot/spill-files.ts";
import { systemClock } from "../../system/system.ts";
import { historyOfFiles, readDirectory } from "./read-directory.ts";

const noop = (): void => undefined;

/** Creates a query context over a state loaded from storage. Its clock never fires, so nothing runs. */
export function createOfflineContext(
  { state, history, recurrences }: Pick<EngineOptions, "state" | "recurrences"> & Pick<QueryContext, "history">,
  clock: Clock,
  backlogLimits?: EngineOptions["backlogLimits"],
): QueryContext {
  const events = new EventHub({ has: () => false, emit: noop });
  const engine = new Engine({
    state,
    history: () => history,
    recurrences,
    events,
    backlogLimits,
    // The real runtime logs any warnings about these changes when it starts.
    logger: { debug: noop, info: noop, warn: noop, error: noop },
    clock: { nowMs: () => clock.nowMs(), monotonicMs: () => clock.monotonicMs(), wakeAfter: () => noop },
    runner: { canRun: () => true, start: () => ({ abort: noop, executingMs: () => 0 }) },
    concurrency: 0,
    orphanAfterMs: 0,
    keepAlive: false,
  });
  return { engine, commands: new Commands(engine), history, events };
}

/** An in-memory copy of a directory or store, loaded on the first call. Changes aren't persisted. Must be closed. */
export class InMemoryCopy implements TimerCalls {
  readonly #directory: string;
  readonly #settings: KronSettings;
  readonly #recurrences: Recurrences;
  /** Every call waits on this one promise, which keeps them in order. */
  #loaded: Promise<QueryContext> | undefined;
  #node: StoreNode | undefined;

  constructor(directory: string, settings: KronSettings, recurrences: Recurrences) {
    this.#directory = directory;
    this.#settings = settings;
    this.#recurrences = recurrences;
  }

  async schedule(registration: Registration): Promise<ScheduleResult> {
    return (await this.#load()).commands.schedules.schedule(registration);
  }

  async execute<Name extends HandlerName>(
    name: Name,
    input: InputOf<Name>,
    callerTenant: Tenant,
  ): Promise<ResponseOf<Name>> {
    return executeOperation(await this.#load(), name, input, callerTenant);
  }

  async close(): Promise<void> {
    const context = await this.#loaded?.catch(() => undefined);
    context?.engine.state.close();
    await this.#node?.close();
  }

  /** Rejects like `readDirectory` or `readStoreState`. */
  #load(): Promise<QueryContext> {
    const { store } = this.#settings;
    const onReadError = (error: unknown) => Promise.reject(toOpenError(error, this.#directory, "read"));
    this.#loaded ??= store === undefined ? this.#read(this.#directory).catch(onReadError) : this.#readStore(store);
    return this.#loaded;
  }

  /** History is queried on demand, so the connection stays open until `close`. */
  async #readStore(store: StoreSettings): Promise<QueryContext> {
    const [{ StoreNode }, { historyOfStore, readStoreState }] = await Promise.all([
      import("../../postgres/store-node.ts"),
      import("../../postgres/read-store.ts"),
    ]);

    const { random, retention, clock } = this.#settings;
    this.#node = await StoreNode.open(store, { clock: systemClock(), random });
    const { state, snapshot } = await readStoreState(this.#node);
    await snapshot.file?.backend.close();
    return this.#createEngine(state, historyOfStore(this.#node.table, { state, retention, clock }));
  }

  async #read(directory: string): Promise<QueryContext> {
    const { disk = nodeDisk, retention, clock } = this.#settings;
    const stored = disk.exists(directory)
      ? await readDirectory(directory, disk, systemClock(), { withHistory: true })
      : undefined;
    const state = stored?.state ?? createState();
    await stored?.snapshot.file?.backend.close();
    return this.#createEngine(state, historyOfFiles(directory, disk, { state, retention, clock }));
  }

  #createEngine(state: State, history: QueryContext["history"]): QueryContext {
    const context = createOfflineContext({ state, history, recurrences: this.#recurrences }, this.#settings.clock);
    context.engine.logWriter.open(memoryLog(context.engine), context.engine);
    return context;
  }
}

/** A log that commits each entry in a microtask, without storing it. */
function memoryLog({ logWriter }: Engine): Log {
  return {
    pendingCount: 0,
    pendingBytes: 0,
    propose: (entry: Entry) =>
      inMicrotask(() => {
        logWriter.committed(logWriter.state.appliedIndex + 1, logWriter.state.appliedTerm, entry);
        logWriter.settled();
      }),
    close: () => Promise.resolve(),
  };
}
