/** The kinds of background work, and how to make each happen. */

import { AsyncLocalStorage } from "node:async_hooks";
import { randomBytes } from "node:crypto";
import { until } from "../../scripts/harness/deadline.ts";
import { openBackup } from "../../src/admin/backup.ts";
import { restoreDirectory } from "../../src/admin/restore.ts";
import type { Storage } from "../../src/admin/storage.ts";
import { internalsOf } from "../../src/app/kron-internals.ts";
import type { InternalOptions } from "../../src/config/kron-options.ts";
import type { Archive } from "../../src/history/archive.ts";
import { SegmentFiles } from "../../src/history/segment-files.ts";
import { HistoryTable } from "../../src/postgres/tables/history-table.ts";
import { isKronError } from "../../src/primitives/errors.ts";
import { exportLines, importLines, noProgress } from "../support/in-process-export.ts";
import { freshDirectory } from "../support/runtimes.ts";
import type { App } from "./app.ts";
import type { Caller } from "./caller.ts";
import { type Copy, checkErasure } from "./oracle.ts";

export interface WorkContext {
  readonly app: App;
  readonly callers: readonly Caller[];
  /** Resolves once the callers have each taken this many more steps. */
  steps(count: number): Promise<void>;
  /** Starts the other work, if it's still waiting to, and resolves once it has finished. */
  overlap(): Promise<void>;
}

interface Work {
  readonly options?: InternalOptions;
  run(context: WorkContext): Promise<Copy | undefined>;
}

export const historyBytes = 1 << 20;

export const works: Readonly<Record<WorkName, Work>> = {
  checkpoint: {
    // A call to `checkpoint()` would erase too.
    options: { checkpoint: { records: 8 } },
    run: (context) => alongside(context, context.steps(10)),
  },
  erasure: { run: (context) => alongside(context, checkErasure(context.app, context.callers)) },
  prune: { run: (context) => alongside(context, overfill(context.app)) },
  eviction: {
    run: (context) =>
      alongside(
        context,
        runFillers(context.app, 10, () => "y".repeat(500_000)),
      ),
  },
  backup: { run: (context) => copy(context, backUp) },
  export: { run: (context) => copy(context, exportAll) },
  shutdown: { run: (context) => alongside(context, context.app.restart()) },
};

export type WorkName = "checkpoint" | "erasure" | "prune" | "eviction" | "backup" | "export" | "shutdown";

async function alongside({ overlap }: WorkContext, running: Promise<unknown>): Promise<undefined> {
  await Promise.all([running, overlap()]);
}

async function overfill(app: App): Promise<void> {
  app.hasPruned = true;
  const firstId = await runFillers(app, 48, () => randomBytes(historyBytes / 32));
  await until(async () => (await app.call((kron) => kron.jobs.get(firstId))) === undefined, "the history is pruned");
}

/** Resolves to the first one's ID. */
async function runFillers(app: App, count: number, paddingOf: () => unknown): Promise<string> {
  const prefix = randomBytes(4).toString("hex");
  const jobs = Array.from({ length: count }, (_, at) => ({
    task: "make",
    id: `${prefix}-${at}`,
    payload: { marker: "filler", padding: paddingOf() },
  }));
  await app.call((kron) => kron.enqueueMany(jobs));
  // The first may have been pruned by now.
  await app.call((kron) => kron.jobs.finished(`${prefix}-${count - 1}`));
  return `${prefix}-0`;
}

// A copy is most exposed between reading the state and the history, so that's where the other work happens. The app
// runs the bundle, so this only holds up the copy.

const beforeHistory = new AsyncLocalStorage<() => Promise<void>>();

for (const archive of [SegmentFiles.prototype, HistoryTable.prototype] as Archive[]) {
  const { find } = archive;
  archive.find = async function* (...args) {
    await beforeHistory.getStore()?.();
    yield* find.apply(this, args);
  };
}

type Copier = (storage: Storage) => Promise<Omit<Copy, "candidates">>;

async function copy({ app, callers, steps, overlap }: WorkContext, copier: Copier): Promise<Copy> {
  const firstStates = callers.map(({ acknowledgedAt }) => acknowledgedAt);
  const hold = (): Promise<void> => steps(8).then(overlap);
  let held: Promise<void> | undefined;

  const made = await app.withStorage((storage) =>
    beforeHistory.run(() => (held ??= beforeHistory.exit(hold)), copier, storage),
  );
  await (held ?? overlap());
  return { ...made, candidates: new Map(callers.map((caller, at) => [caller, caller.states.slice(firstStates[at])])) };
}

async function backUp(storage: Storage): ReturnType<Copier> {
  const [path, dataDir] = [freshDirectory(), freshDirectory()];
  await storage.backUp(path, { withUncommitted: false });

  const backup = await openBackup(path, noProgress);
  await restoreDirectory(backup, dataDir, noProgress, { isOriginal: true }).finally(() => backup.close());
  return { dataDir };
}

/** Exports again if it says to. */
async function exportAll(storage: Storage, attemptsLeft = 5): ReturnType<Copier> {
  const source = await storage.read({ withPayloads: true });
  try {
    const lines = await exportLines(source, { readAgain: () => storage.read() });
    const load: Copy["load"] = (kron, nowMs) =>
      importLines(lines, (name, input) => internalsOf(kron).execute(name, input, null), { nowMs });
    return { dataDir: freshDirectory(), load };
  } catch (error) {
    if (attemptsLeft === 1 || !isKronError(error, "KRON_BACKUP_FAILED")) throw error;
    return await exportAll(storage, attemptsLeft - 1);
  } finally {
    await source.close();
  }
}
