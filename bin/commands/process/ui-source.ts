/**
 * Where `kron ui` gets its data: the runtime if one is running, and otherwise the stored data.
 *
 * Looking for a runtime is cheap and reading the stored data can be slow, so the two are independent. We keep looking
 * even while a read is in progress, which is how the dashboard follows a restart or a failover within a second or two,
 * whatever the size of the data.
 *
 * A leader that shuts down in a deploy has a successor within moments, so calls wait for that instead of reporting an outage.
 */

import { existsSync, readdirSync, statSync } from "node:fs";
import { join } from "node:path";
import { emptyDirectory } from "../../../src/admin/offline.ts";
import { createOfflineClient, type OperationClient } from "../../../src/admin/offline-client.ts";
import { operations } from "../../../src/contract/operations.ts";
import { callOperation } from "../../../src/ipc/call-operation.ts";
import type { Clock } from "../../../src/ports.ts";
import { isKronError } from "../../../src/primitives/errors.ts";
import { systemClock } from "../../../src/system/system.ts";
import { resolvesWithin, sleep } from "../../../src/system/waiting.ts";
import type { CallableName } from "../../../src/ui/allowed-operations.ts";
import { connect, withStorage } from "../../connect/connect.ts";
import { formatLocation } from "../../connect/notes.ts";
import type { CommandContext } from "../../context.ts";

/** How often to look for a runtime while there's none, and how long a call waits for that lookup. */
const dialIntervalMs = 500;
/**
 * Changed data is reread after this long, or after `rereadFactor` times the duration of the last read if that's longer.
 */
const minRereadIntervalMs = 2_000;
const rereadFactor = 20;
/** How long calls wait for a successor. */
const handoverMs = 5_000;

/** A point-in-time view of the stored data. */
export interface StoredData {
  readonly client: OperationClient;
  readonly isEmpty: boolean;
  isStale(): boolean;
  /** Whether another process may be about to serve the data. */
  mayHaveSuccessor(): boolean;
  readonly calls: Set<Promise<unknown>>;
}

/** How to reach a data directory or store. */
export interface SourceDeps {
  readonly clock: Clock;
  /** Resolves to undefined if no runtime is running. */
  dial(): Promise<OperationClient | undefined>;
  read(): Promise<StoredData>;
}

/** Creates the source for the command's data directory or store. */
export function createDashboardSource(context: CommandContext, read = readStoredData): DashboardSource {
  const clock = systemClock();
  return new DashboardSource({
    clock,
    dial: async () =>
      context.isOffline ? undefined : (await withStorage(context, (storage) => storage.findRuntime()))?.client,
    read: () => read(context, clock),
  });
}

/** Executes the dashboard's calls. It does nothing between calls. */
export class DashboardSource {
  readonly #deps: SourceDeps;
  #runtime: OperationClient | undefined;
  #dialing: Promise<void> = Promise.resolve();
  /** On the monotonic clock. Infinity while a dial is in progress. */
  #nextDialMs = 0;
  /** Also monotonic. */
  #handoverUntilMs = 0;
  #stored: Promise<StoredData> | undefined;
  #closingStored: Promise<unknown> = Promise.resolve();

  constructor(deps: SourceDeps) {
    this.#deps = deps;
  }

  /**
   * Connects for the first time, and resolves to whether Kron has any data there. Rejects if the data can't be read.
   */
  async open(): Promise<boolean> {
    await this.#dial();
    return this.#runtime !== undefined || !(await this.#read()).isEmpty;
  }

  async execute(name: CallableName, input: object, signal: AbortSignal, { isRetry = false } = {}): Promise<unknown> {
    const { client, calls } = await this.#current(signal);
    const call = callOperation(client, name, input as never, { signal });
    calls?.add(call);

    try {
      return await call;
    } catch (error) {
      const hasGone = isKronError(error, "KRON_DISCONNECTED") || isKronError(error, "KRON_STOPPED");
      const canRetry = !isRetry && operations[name].kind !== "change" && hasGone;
      if (!canRetry) throw error;
    } finally {
      calls?.delete(call);
    }
    return this.execute(name, input, signal, { isRetry: true });
  }

  async close(): Promise<void> {
    await this.#dialing;
    this.#discardStored();
    await Promise.all([this.#closingStored, this.#runtime?.close()]);
  }

  async #current(signal: AbortSignal): Promise<Pick<StoredData, "client"> & Partial<StoredData>> {
    const { clock } = this.#deps;
    for (;;) {
      if (this.#runtime === undefined) await resolvesWithin(clock, this.#dial(), dialIntervalMs);
      if (this.#runtime !== undefined) return { client: this.#runtime };

      signal.throwIfAborted();
      const pendingRead = this.#read();
      if (!(await resolvesWithin(clock, Promise.allSettled([pendingRead]), dialIntervalMs))) continue;
      const stored = await pendingRead;
      if (pendingRead !== this.#stored) continue;

      if (stored.isStale()) this.#discardStored();
      else if (clock.monotonicMs() >= this.#handoverUntilMs || !stored.mayHaveSuccessor()) return stored;
      else await sleep(clock, dialIntervalMs, signal);
    }
  }

  /**
   * Looks for a runtime, unless we just did. Never rejects: reading the stored data will report any problem with the
   * storage.
   */
  #dial(): Promise<void> {
    const { clock } = this.#deps;
    if (clock.monotonicMs() < this.#nextDialMs) return this.#dialing;

    this.#nextDialMs = Number.POSITIVE_INFINITY;
    this.#dialing = this.#deps
      .dial()
      .catch(() => undefined)
      .then((runtime) => {
        this.#nextDialMs = runtime === undefined ? clock.monotonicMs() + dialIntervalMs : 0;
        if (runtime === undefined) return;
        this.#runtime = runtime;
        this.#discardStored();
        runtime.onClose((cause) => {
          this.#runtime = undefined;
          if (cause?.code === "KRON_STOPPED") this.#handoverUntilMs = clock.monotonicMs() + handoverMs;
        });
      });
    return this.#dialing;
  }

  /** A failed read isn't cached. */
  #read(): Promise<StoredData> {
    if (this.#stored !== undefined) return this.#stored;

    const pendingRead = this.#deps.read();
    pendingRead.catch(() => pendingRead === this.#stored && this.#discardStored());
    this.#stored = pendingRead;
    return pendingRead;
  }

  /** Closes the stored data once its calls have finished. */
  #discardStored(): void {
    const closing = this.#stored?.then(async ({ client, calls }) => {
      await Promise.allSettled(calls);
      await client.close();
    });
    this.#closingStored = Promise.allSettled([this.#closingStored, closing]).then(() => undefined);
    this.#stored = undefined;
  }
}

async function readStoredData(context: CommandContext, clock: Clock): Promise<StoredData> {
  const { dataDir, store, output } = context;
  const startMs = clock.monotonicMs();
  const fingerprint = fingerprintOf(dataDir);
  const connection = await connect({ ...context, isOffline: true }, "read").catch((error: unknown) => {
    if (!isKronError(error, "KRON_PATH_NOT_FOUND") || statSync(dataDir, { throwIfNoEntry: false })?.isFile())
      throw error;
    return undefined;
  });
  output.progress.clear();

  const endMs = clock.monotonicMs();
  const rereadAtMs = endMs + Math.max(minRereadIntervalMs, rereadFactor * (endMs - startMs));
  return {
    client: connection?.client ?? createOfflineClient(emptyDirectory(dataDir), formatLocation(context)),
    isEmpty: connection === undefined,
    isStale: () => clock.monotonicMs() >= rereadAtMs && (store !== undefined || fingerprintOf(dataDir) !== fingerprint),
    mayHaveSuccessor: () => connection?.via === "files" && ["no-leader", "unknown"].includes(connection.absence().kind),
    calls: new Set(),
  };
}

/** Returns a string that changes whenever one of the directory's top-level entries does. */
function fingerprintOf(dataDir: string): string {
  const names = existsSync(dataDir) && statSync(dataDir).isDirectory() ? readdirSync(dataDir) : [];
  return names.map((name) => `${name} ${statSync(join(dataDir, name), { throwIfNoEntry: false })?.mtimeMs}`).join();
}
