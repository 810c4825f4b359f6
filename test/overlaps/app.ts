/** The app under test, in a directory or on PostgreSQL. It can restart while callers are using it. */

import assert from "node:assert/strict";
import { DirectoryStorage } from "../../src/admin/directory-storage.ts";
import { PostgresStorage } from "../../src/admin/postgres-storage.ts";
import type { Storage } from "../../src/admin/storage.ts";
import type { InternalOptions } from "../../src/config/kron-options.ts";
import { type Contents, readFiles, readTables } from "../host/erasure/markers.ts";
import { noProgress } from "../support/in-process-export.ts";
import { createKron, freshDirectory } from "../support/runtimes.ts";
import { isKronError, type Kron } from "../support/shipped.ts";

/** What a dependent returns if Kron says that its dependency has been pruned. */
export const prunedInput = "pruned";

export function defineTasks(kron: Kron): void {
  kron.task<{ marker: string }>("make", ({ payload }) => resultOf(payload.marker));
  kron.task("use", async ({ dependencies }) => {
    const [input] = await dependencies();
    const hasReason = input !== undefined && "resultOmittedReason" in input;
    return hasReason ? prunedInput : (input?.result ?? "no result");
  });
}

/** It lacks the marker, since a removed job's result may have to stay. */
export function resultOf(marker: string): string {
  return marker.toUpperCase();
}

export class App {
  /** Set once the history may be full, so that finished jobs may be forgotten. */
  hasPruned = false;
  kron: Kron;
  readonly #options: InternalOptions;
  readonly #dataDir = freshDirectory();
  readonly #store: { readonly url: string; readonly schema: string } | undefined;
  #restarted: Promise<void> | undefined;

  constructor(options: InternalOptions, store?: { readonly url: string; readonly schema: string }) {
    this.#store = store;
    this.#options = { ...options, ...(store ? { dataDir: undefined, store } : { dataDir: this.#dataDir }) };
    this.kron = this.#create();
  }

  #create(): Kron {
    const kron = createKron(this.#options);
    defineTasks(kron);
    return kron;
  }

  restart(): Promise<void> {
    const restart = async (): Promise<void> => {
      await this.kron.shutdown();
      const next = this.#create();
      await next.start();
      this.kron = next;
    };
    this.#restarted = restart().finally(() => {
      this.#restarted = undefined;
    });
    return this.#restarted;
  }

  /** Makes a call, and repeats it if a restart got in its way. Resolves to undefined if it fails with one of `codes`. */
  async call<Result>(
    call: (kron: Kron) => Promise<Result>,
    codes: readonly string[] = [],
  ): Promise<Result | undefined> {
    await this.#restarted;
    const { kron } = this;
    try {
      return await call(kron);
    } catch (error) {
      if (!isKronError(error)) throw error;
      if (codes.includes(error.code)) return undefined;

      await this.#restarted;
      if (this.kron === kron || !["KRON_STOPPED", "KRON_OUTCOME_UNKNOWN"].includes(error.code)) throw error;
      return this.call(call, codes);
    }
  }

  /** Opens the data as a command would. */
  async withStorage<Result>(use: (storage: Storage) => Promise<Result>): Promise<Result> {
    const reporters = { progress: noProgress, onNotice: assert.ifError, onWarning: assert.ifError };
    const options = { ...reporters, dataDir: this.#dataDir, nowMs: Date.now };
    const store = this.#store;
    const storage = store
      ? await PostgresStorage.open(`${store.url}?kron_schema=${store.schema}`, options)
      : new DirectoryStorage(options);
    return use(storage).finally(() => storage.close());
  }

  async readStored(): Promise<Contents> {
    return this.#store ? await readTables(this.#store.url, this.#store.schema) : readFiles(this.#dataDir);
  }
}
