/**
 * Writes an export: a header, the settings, the items, the history, and a closing line. It has the state as the next
 * start would find it, and `Omissions` accounts for everything else. See docs/reference/file-formats.md.
 *
 * `test/admin/exported-state.test.ts` fails if a part of the state is neither exported nor listed as left out.
 */

import type { QueryContext } from "../../api/shared/query-context.ts";
import { RemovedJobs } from "../../api/shared/removed-jobs.ts";
import { apply } from "../../core/apply/apply.ts";
import { isEncodedState } from "../../core/model/items/imported-state.ts";
import { Kind } from "../../core/model/record.ts";
import { type FinishedRun, newestRun } from "../../core/model/runs/history.ts";
import type { LoggedError } from "../../core/model/runs/logged-error.ts";
import { Status } from "../../core/model/runs/outcome.ts";
import { withCorrectedTimes } from "../../core/state/items/reservations.ts";
import type { Starts } from "../../core/state/queues/queue-starts.ts";
import type { State } from "../../core/state/state.ts";
import { encodeTrusted, isLostValue } from "../../core/values/encoded-value.ts";
import { toJsonValue } from "../../core/values/json.ts";
import { createOfflineContext } from "../../host/storage/offline-engine.ts";
import { hex } from "../../journal/format/base.ts";
import type { Progress } from "../../ports.ts";
import { isKronError, KronError } from "../../primitives/errors.ts";
import { systemClock } from "../../system/system.ts";
import { hasUnacceptedLoss } from "../lost-history.ts";
import type { Offline } from "../offline.ts";
import { isOvertaken, type ReadAgain } from "../overtaken.ts";
import { checkLineStructure, exportFormat, maxLineBytes } from "./export-format.ts";
import { historyLine, inputLine, jobStatusOf, subjectOf } from "./history-line.ts";
import { exportedStateOf, itemLine } from "./item-line.ts";
import { findLostItems } from "./lost-items.ts";
import { Selection } from "./selection.ts";
import { reservationLines, settingsLines } from "./settings-lines.ts";

export interface ExportOptions {
  /** The version of the CLI's JSON output. */
  readonly version: number;
  /** The journal's ID. */
  readonly uuid: Uint8Array | undefined;
  readonly nowMs: number;
  readonly hasHistory: boolean;
  readonly withSecrets: boolean;
  readonly progress: Progress;
  /** Serializes a line, without its newline. */
  readonly format: (line: object) => string;
  readonly write: (text: string) => void;
  /** Set it if Kron may be running on the source. */
  readonly readAgain?: ReadAgain;
}

/** What an export doesn't have, or doesn't have as it was. */
export interface Omissions {
  /** See `findLostItems`. */
  readonly lostIds: string[];
  /** Jobs and timers that have a line that an import would refuse. */
  readonly oversizedIds: string[];
  /** Whether some of the history that it needs can't be read. */
  isHistoryDamaged: boolean;
  /** Attempts that were running. */
  interrupted: number;
  /** Completed and cancelled jobs, without the history. */
  finishedJobs: number;
  /** Notifications that haven't been delivered. They belong to this runtime's rules. */
  notifications: number;
  tokens: number;
  /** Whether a rate limit is counting recent starts. The destination's count starts at 0. */
  readonly hasRecentStarts: boolean;
  /** Items whose secrets were redacted, and evicted jobs whose options were left out because of theirs. */
  redactedTimers: number;
  redactedJobs: number;
}

/**
 * Changes `source.state`, which must be a private copy. Rejects with a history read error, or whatever `write` throws. If
 * it's overtaken, it rejects with `KRON_BACKUP_FAILED` before the closing line, so that an import refuses it.
 */
export async function writeExport(
  source: Pick<Offline, "state" | "history" | "recurrences">,
  options: ExportOptions,
): Promise<Omissions> {
  const { state, history } = source;
  const { version, uuid, nowMs, hasHistory, readAgain } = options;
  const origin = { source: uuid === undefined ? null : hex(uuid), asOfEntry: state.appliedIndex, asOfMs: state.atMs };

  const context = createOfflineContext(source, { ...systemClock(), nowMs: () => state.atMs });
  const interrupted = interruptAttempts(context);
  if (hasHistory) await reservePrunedIds(state, history);
  const selection = await Selection.of(state, history, hasHistory);
  const writer = new ExportWriter(context, selection, options);
  const itemIndexes = writer.listItems();

  const { recordCount, tombstones, retention } = state;
  writer.write({
    ...{ kind: "export", version, format: exportFormat, ...origin, exportedAtMs: nowMs },
    ...{ timers: itemIndexes.length, history: hasHistory },
    stored: { recordCount, usedThroughMs: tombstones.usedThroughMs, retention: retention ?? [] },
  });
  for (const line of settingsLines(state, options.withSecrets)) writer.write(line);
  if (hasHistory) for (const line of reservationLines(state)) writer.write(line);
  writer.writeItems(itemIndexes);
  const historyLines = await writer.writeHistory();

  if (selection.hasRows && readAgain && (await isOvertaken(source, origin.asOfEntry, readAgain)))
    throw overtakenError();
  writer.write({ kind: "end", historyLines });

  const isHistoryDamaged = selection.hasRows && (await hasUnacceptedLoss(history, history.isDamaged));
  return { ...writer.omissions, interrupted, isHistoryDamaged };
}

function overtakenError(): KronError {
  const message = "The export is incomplete: Kron erased or pruned some of the history before it was read";
  return new KronError("KRON_BACKUP_FAILED", message, { hint: "Export again", details: { isIncomplete: true } });
}

/** Ends the running attempts as a crash would, since the copy can't wait for their results. Returns how many there were. */
function interruptAttempts({ engine }: QueryContext): number {
  const { state, results } = engine;
  const error: LoggedError = ["Error", "The job was exported during this attempt", "", null];
  const records = [...state.runs.values()]
    .filter((run) => run.state === "running")
    .map((run) => results.failure(run, { kind: Kind.RUN_LOST, token: run.token, durationUs: 0, error }));

  apply(state, state.appliedIndex + 1, state.appliedTerm, [state.atMs, ...records]);
  return records.length;
}

/** A job that was evicted after its rows were pruned has neither a row nor a reservation, until the next pruning. */
async function reservePrunedIds({ tombstones, clockCorrections }: State, history: Offline["history"]): Promise<void> {
  await history.verify();
  const pruned = withCorrectedTimes(history.pruned, clockCorrections);
  tombstones.drop({}, { pruned, cutoff: { completedMs: 0, failedMs: 0 } });
}

class ExportWriter {
  readonly omissions: Omissions;
  readonly #context: QueryContext;
  readonly #state: State;
  readonly #selection: Selection;
  readonly #options: ExportOptions;

  constructor(context: QueryContext, selection: Selection, options: ExportOptions) {
    this.#context = context;
    this.#state = context.engine.state;
    this.#selection = selection;
    this.#options = options;

    const { tokens = [], tombstones } = this.#state;
    const { completed, cancelled } = tombstones.counts;
    this.omissions = {
      ...{ lostIds: [], oversizedIds: [], isHistoryDamaged: false },
      ...{ interrupted: 0, notifications: 0, redactedTimers: 0, redactedJobs: 0 },
      finishedJobs: options.hasHistory ? 0 : completed + cancelled,
      hasRecentStarts: hasRecentStarts(this.#state, options.nowMs),
      tokens: options.withSecrets ? 0 : tokens.length,
    };
  }

  /** Lists items by ID, and then tasks' jobs and anything with a run in queue order. An import numbers runs in this order. */
  listItems(): number[] {
    const state = this.#state;
    const { items, evictable } = state;
    const lost = findLostItems(state);
    const listed: { readonly id: string; readonly itemIndex: number; readonly place: number }[] = [];
    for (let itemIndex = 0; itemIndex < items.indexCount; itemIndex++) {
      const id = items.idOf(itemIndex);
      if (id === undefined) continue;

      const runs = state.runs.ofItem(itemIndex);
      const { notification, target } = state.definitionOf(itemIndex);
      if (notification !== undefined) {
        if (!evictable.has(itemIndex)) this.omissions.notifications += 1;
      } else if (lost.has(itemIndex)) {
        this.omissions.lostIds.push(id);
      } else {
        const isQueued = state.isJob(itemIndex) && target.kind === "task";
        listed.push({ id, itemIndex, place: runs[0]?.id ?? (isQueued ? items.rank.get(itemIndex) : 0) });
      }
    }

    return listed.sort((a, b) => a.place - b.place || (a.id < b.id ? -1 : 1)).map(({ itemIndex }) => itemIndex);
  }

  writeItems(itemIndexes: readonly number[]): void {
    const { progress, withSecrets } = this.#options;
    progress.begin("writing timers", "timers", itemIndexes.length);

    for (const itemIndex of itemIndexes) {
      const line = itemLine(this.#state, itemIndex, withSecrets);
      const id = this.#state.items.ids.read(itemIndex);
      if (line.redacted !== undefined) this.omissions.redactedTimers += 1;

      if (this.#selection.hasItem(itemIndex)) {
        const state = exportedStateOf(this.#state, itemIndex);
        const isOversized = state.runs !== undefined && !isEncodedState(encodeTrusted(state));
        this.write({ ...line, state: toJsonValue(state, "tagged") }, id, isOversized);
      } else {
        this.omissions.finishedJobs += 1;
        this.write(line, id);
      }
      progress.add(1, "timers");
    }
  }

  /** Writes the selected rows, newest first, and then the other ones that jobs need. Resolves to how many it wrote. */
  async writeHistory(): Promise<number> {
    const { history } = this.#context;
    const { progress } = this.#options;
    const selection = this.#selection;
    if (!selection.hasRows) return 0;

    progress.begin("writing history", "runs");
    const removed = new RemovedJobs(this.#context);
    const missing = new Set(selection.inputRows);
    // The jobs whose last run was superseded, until the scan reaches the row that has their payload.
    const undescribed = new Set<string>();
    let count = 0;

    for await (const { rows } of history.read({})) {
      for (const row of rows) {
        if (!selection.hasRow(row) || row.definition?.notification !== undefined || (await removed.hasRow(row)))
          continue;

        this.write(historyLine(this.#state, row, this.#describe(row, undescribed)), row.timerId);
        missing.delete(row.seq);
        count += 1;
      }
      progress.add(rows.length, "runs");
    }

    for (const seq of [...missing].sort((a, b) => b - a)) {
      const row = await newestRun(history, { above: seq - 1, below: seq + 1, includesExpired: true });
      if (row === undefined || row.erasure === "all") continue;

      this.write(inputLine(row), row.timerId);
      count += 1;
    }

    return count;
  }

  /** Returns the options of a job that has no line of its own, on the rows that a retry would take them from. */
  #describe(row: FinishedRun, undescribed: Set<string>): object | undefined {
    const { timerId, isOneShot, hasOwnPayload } = row;
    if (!isOneShot || this.#state.items.indexOf(timerId) !== undefined) return undefined;

    const status = jobStatusOf(this.#state, row);
    if (status === undefined && !undescribed.delete(timerId)) return undefined;
    if (hasOwnPayload) undescribed.add(timerId);

    const { omissions } = this;
    const isCounted = !this.#options.hasHistory && (status === Status.COMPLETED || status === Status.CANCELLED);
    if (isCounted) omissions.finishedJobs -= 1;

    const subject = subjectOf(row, this.#options.withSecrets);
    if (subject === undefined && status !== undefined && !isLostValue(row.payload)) omissions.redactedJobs += 1;
    return subject;
  }

  /** A line that an import would refuse is written anyway, so that nothing takes the file for a whole one. */
  write(line: object, id = "", isOversized = false): void {
    const text = this.#options.format(line);
    if (isOversized || !fitsInLine(text)) this.omissions.oversizedIds.push(id);
    this.#options.write(text);
  }
}

function hasRecentStarts({ queueStarts, queues }: State, nowMs: number): boolean {
  const isRecent = ({ withinMs, timesMs }: Starts): boolean => (timesMs.at(-1) ?? 0) + withinMs > nowMs;
  return (
    Array.from(queueStarts.entries()).some(([, starts]) => isRecent(starts)) || queues.groupStarts.lists().length > 0
  );
}

function fitsInLine(text: string): boolean {
  try {
    checkLineStructure(text);
    return Buffer.byteLength(text) <= maxLineBytes;
  } catch (error) {
    if (isKronError(error)) return false;
    throw error;
  }
}
