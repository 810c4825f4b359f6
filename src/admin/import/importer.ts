/**
 * Writes a parsed export to a running or stopped Kron, through its operations. It checks for conflicts first, and every
 * step can be repeated, so an interrupted import continues when it's run again.
 */

import { maxRowsPerCall } from "../../contract/operations/admin-operations.ts";
import { maxKeepOldMs } from "../../contract/operations/token-operations.ts";
import type { InputOf } from "../../contract/operations.ts";
import { roughBytes } from "../../contract/rough-bytes.ts";
import { referencesOf } from "../../core/model/runs/row-references.ts";
import { markFields } from "../../core/state/sync-marks.ts";
import type { LoggedToken } from "../../core/state/tokens.ts";
import type { Caller } from "../../ipc/caller.ts";
import type { Progress } from "../../ports.ts";
import { isKronError } from "../../primitives/errors.ts";
import { type ExistingTimer, inBatches, type OpenStore } from "../timer-store.ts";
import type { ImportParser } from "./import-parser.ts";
import { splitIntoStages } from "./import-stages.ts";
import type { NumberedRow } from "./imported-history.ts";
import type { ImportedItem } from "./imported-item.ts";

export type OnConflict = "fail" | "skip" | "replace";

export interface ImportOptions {
  readonly onConflict: OnConflict;
  readonly isDryRun: boolean;
  readonly nowMs: () => number;
  readonly progress: Progress;
}

/** What the destination has that keeps an import from starting. */
export interface Conflicts {
  /** Unfinished jobs and timers whose IDs are in use. */
  readonly existingIds: readonly string[];
  /** Finished jobs whose IDs belong to unfinished ones, which would do the work again. */
  readonly pendingIds: readonly string[];
  /** Jobs and timers whose progress `replace` can't add to the existing ones. */
  readonly irreplaceableIds: readonly string[];
  readonly tokenNames: readonly string[];
}

/** Limits the payload bytes that are waiting to be written at any one time. */
const maxBatchBytes = 8 * 1024 * 1024;
/** A batch of history is one log entry. */
const maxHistoryBatchBytes = 512 * 1024;

/** One import. If the runtime exits partway through, call `run` again with the stored data. */
export class Importer {
  readonly counts = { created: 0, replaced: 0, skipped: 0, historyImported: 0 };
  /** The jobs whose history was left out, because the destination has others with their IDs. */
  readonly displacedIds = new Set<string>();
  readonly #parser: ImportParser;
  readonly #options: ImportOptions;
  readonly #remaining: Set<ImportedItem>;
  /** The destination's number for each of the export's history rows. */
  readonly #rows = new Map<number, number>();
  #existing: ReadonlyMap<string, ExistingTimer> = new Map();
  #existingTokens: readonly string[] = [];
  #hasChecked = false;

  constructor(parser: ImportParser, options: ImportOptions) {
    this.#parser = parser;
    this.#options = options;
    this.#remaining = new Set(parser.items);
  }

  /** Resolves to the conflicts if there are any that `onConflict` doesn't settle, in which case it has changed nothing. */
  async run(store: OpenStore): Promise<Conflicts | undefined> {
    const conflicts = this.#hasChecked ? undefined : await this.#findConflicts(store);
    if (conflicts !== undefined) return conflicts;

    const { caller } = store;
    const { history, settings } = this.#parser;
    if (this.#options.isDryRun) {
      this.counts.historyImported = history.rowCount;
      await this.#importItems(store);
      return undefined;
    }

    if (settings.source !== undefined) await caller.call("state.import", settings.source);
    await this.#importReservedIds(caller);
    // Pauses and limits go before timers, or a job could start despite them.
    await this.#importControls(caller);
    await this.#importHistory(caller);
    await this.#importItems(store);
    await this.#importTokens(caller);

    const isOurs = (id: string): boolean => this.#options.onConflict === "replace" || !this.#isInUse(id);
    await store.mark(settings.marks.filter((mark) => isOurs(markFields(mark).id)));
    return undefined;
  }

  async #findConflicts(store: OpenStore): Promise<Conflicts | undefined> {
    const { items, history, settings } = this.#parser;
    const { onConflict } = this.#options;
    this.#existing = await store.findExisting(new Set([...items.map(({ id }) => id), ...history.jobIds]));
    this.#existingTokens = settings.tokens?.length ? await store.tokenNames() : [];
    this.#hasChecked = true;

    const existing = items.filter(({ id, isFinished }) => !isFinished && this.#isInUse(id));
    const finishedIds = [
      ...history.finishedIds,
      ...items.flatMap((each) => (each.isFinished && each.isJob ? each.id : [])),
    ];
    const pendingIds = [...new Set(finishedIds)].filter((id) => this.#existing.get(id)?.isFinished === false);
    const irreplaceable = existing.filter((item) => item.hasProgress && !this.#isImported(item));
    const tokenNames = new Set(
      settings.tokens?.map(([name]) => name).filter((name) => this.#existingTokens.includes(name)),
    );

    const isFailing = onConflict === "fail";
    const conflicts = {
      existingIds: isFailing ? existing.map(({ id }) => id) : [],
      pendingIds: isFailing ? pendingIds : [],
      irreplaceableIds: onConflict === "replace" ? irreplaceable.map(({ id }) => id) : [],
      tokenNames: isFailing ? [...tokenNames] : [],
    };
    for (const id of pendingIds) this.displacedIds.add(id);
    return Object.values(conflicts).some(({ length }) => length > 0) ? conflicts : undefined;
  }

  /** A cancelled item's ID is free. */
  #isInUse(id: string): boolean {
    return this.#existing.get(id)?.isCancelled === false;
  }

  /** Whether the item that has its ID is the same one, from an earlier try. */
  #isImported({ id, createdAtMs }: ImportedItem): boolean {
    return this.#isInUse(id) && this.#existing.get(id)?.createdAtMs === createdAtMs;
  }

  async #importControls(caller: Caller): Promise<void> {
    const { pauses, queues } = this.#parser.settings;
    const isActive = ({ until }: { readonly until?: unknown }): boolean =>
      Number(until ?? Number.POSITIVE_INFINITY) > this.#options.nowMs();

    for (const pause of pauses.filter(isActive)) await caller.call("all.pause", pause);
    for (const queue of queues) {
      for (const pause of queue.pauses.filter(isActive)) await caller.call("queue.pause", pause);
      for (const update of queue.updates) await caller.call("queue.update", update);
    }
  }

  async #importTokens(caller: Caller): Promise<void> {
    const { tokens } = this.#parser.settings;
    if (tokens === undefined || (await caller.call("token.import", { tokens })).isImported) return;

    const isReplacing = this.#options.onConflict === "replace";
    const added = tokens.filter(([name]) => isReplacing || !this.#existingTokens.includes(name));
    for (const name of new Set(added.map(([name]) => name))) await caller.call("token.revoke", { name });
    // A name has several tokens while it's being rotated, and each keeps its own expiry.
    for (const token of added) await caller.call("token.create", { token, ...keepingOthers(token, added) });
  }

  async #importReservedIds(caller: Caller): Promise<void> {
    try {
      for (const ids of this.#parser.settings.reservedIds) await caller.call("ids.import", ids);
    } catch (error) {
      if (this.#options.onConflict === "fail" || !isKronError(error, "KRON_CONFLICT")) throw error;
    }
  }

  /** Rows from an earlier try count as imported. */
  async #importHistory(caller: Caller): Promise<void> {
    const { history } = this.#parser;
    const { progress } = this.#options;
    if (history.rowCount > 0) progress.begin("writing history", "runs", history.rowCount);

    this.counts.historyImported = 0;
    let claimedRows: readonly number[] = [];
    for (const batch of splitIntoBatches(history.rows())) {
      const references = new Set(batch.flatMap(({ row }) => referencesOf(row.detail).map(({ row }) => row)));
      const { rows } = await caller.call("history.import", {
        rows: batch.map(({ row }) => row),
        sourceRows: batch.map(({ sourceRow }) => sourceRow),
        knownRows: Array.from(references, (source) => [source, this.#rows.get(source) ?? 0] as const),
        // Its rows would pass for those of the job that has its ID here.
        findOnly: batch.flatMap(({ row, isOneShot }, at) => (isOneShot && this.#existing.has(row.timerId) ? at : [])),
        claimedRows,
      });

      claimedRows = rows;
      for (const [at, { row, sourceRow }] of batch.entries()) {
        this.#rows.set(sourceRow, rows[at] as number);
        if (rows[at] === 0) this.displacedIds.add(row.timerId);
        else this.counts.historyImported += 1;
      }
      progress.add(batch.length, "runs");
    }
  }

  async #importItems(store: OpenStore): Promise<void> {
    const { progress } = this.#options;
    progress.begin("writing timers", "timers", this.#remaining.size);

    const largestBytes = this.#parser.items.reduce((largest, { payloadBytes }) => Math.max(largest, payloadBytes), 1);
    const concurrency = Math.min(store.concurrency, Math.ceil(maxBatchBytes / largestBytes));
    for (const stage of splitIntoStages([...this.#remaining])) {
      await inBatches(stage, concurrency, async (item) => {
        const change = await this.#importItem(store, item);
        if (!item.isFinished) this.counts[change] += 1;
        this.#remaining.delete(item);
        progress.add(1, "timers");
      });
    }
  }

  async #importItem(store: OpenStore, item: ImportedItem): Promise<"created" | "replaced" | "skipped"> {
    const { caller } = store;
    const { onConflict, isDryRun } = this.#options;
    const { id, isFinished, hasProgress, isPaused } = item;
    const exists = isFinished ? this.#existing.has(id) : this.#isInUse(id);
    if (exists && (onConflict === "skip" || isFinished || hasProgress)) return "skipped";
    if (isDryRun) return exists ? "replaced" : "created";

    const input = this.#parser.scheduleInputOf(item, { exists, rowOf: (source) => this.#rows.get(source) ?? 0 });
    if (!exists) return this.#createItem(store, item, input);

    // Send both calls together, so that the timer can't fire between them.
    const scheduled = caller.call("timer.schedule", input);
    const verb = isPaused ? "pause" : "resume";
    const status = item.isJob
      ? caller.call("job.act", { id, action: verb })
      : caller.call(`timer.${verb}`, { id, ...(!isPaused && { catchUp: true }) });
    const [{ action }, { changed }] = await Promise.all([scheduled, status.catch(ignoreFinished)]);
    return action !== "unchanged" || changed ? "replaced" : "skipped";
  }

  /** Another import may have created it since the check, and so may a call of this one's whose response was lost. */
  async #createItem(
    store: OpenStore,
    item: ImportedItem,
    input: InputOf<"timer.schedule">,
  ): Promise<"created" | "skipped"> {
    const { id, createdAtMs } = item;
    try {
      const { action } = await store.caller.call("timer.schedule", {
        ...input,
        ifAbsent: input.imported?.state !== undefined,
      });
      return action === "unchanged" ? "skipped" : "created";
    } catch (error) {
      const existing = isKronError(error, "KRON_CONFLICT")
        ? (await store.findExisting(new Set([id]))).get(id)
        : undefined;
      if (existing === undefined || existing.createdAtMs !== createdAtMs) throw error;
      return "skipped";
    }
  }
}

/** Without a limit on the name's other tokens that's later than their own, creating this one would fail or cut them short. */
function keepingOthers([name]: LoggedToken, tokens: readonly LoggedToken[]): { readonly keepOldMs?: number } {
  return tokens.filter(([other]) => other === name).length > 1 ? { keepOldMs: maxKeepOldMs } : {};
}

function* splitIntoBatches(rows: Iterable<NumberedRow>): Generator<NumberedRow[]> {
  let batch: NumberedRow[] = [];
  let bytes = 0;
  for (const numbered of rows) {
    batch.push(numbered);
    bytes += roughBytes(numbered.row);
    if (batch.length < maxRowsPerCall && bytes < maxHistoryBatchBytes) continue;

    yield batch;
    batch = [];
    bytes = 0;
  }
  if (batch.length > 0) yield batch;
}

/** A job that has already finished here can't be paused or resumed. */
function ignoreFinished(error: unknown): { readonly changed: false } {
  if (isKronError(error, "KRON_JOB_STATE") || isKronError(error, "KRON_TIMER_STATE")) return { changed: false };
  throw error;
}
