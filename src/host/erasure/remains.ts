/** Accounts for what a pass leaves behind: what to tell its caller, and when the next pass has to look again. */

import type { Leftover } from "../../contract/results/erasure-results.ts";
import { notificationPrefix } from "../../core/model/notification.ts";
import type { FinishedRun } from "../../core/model/runs/history.ts";
import { sessionLimits } from "../../core/state/session-table.ts";
import { eraseDelayMs } from "../../core/state/staleness.ts";
import type { State } from "../../core/state/state.ts";
import type { History } from "../../history/history.ts";
import type { RowFate } from "../../history/row-fate.ts";
import { finishedAtMsOf } from "./erasure-moment.ts";
import type { SetAsideFile } from "./set-aside-files.ts";
import { countUnsentMentions, mentionsRemovedJob } from "./stale-notifications.ts";

/** What a pass couldn't get rid of. */
export interface StorageFailures {
  readonly fileNames: readonly string[];
  readonly hasOldRows: boolean;
}

/** Create it before the snapshots are rewritten, since it notes what those will still have. */
export class Remains {
  /** The finished notifications that mention a removed job. */
  readonly notificationIds: string[] = [];
  /** Set if a stored reply may have a removed job's ID. */
  readonly repliesExpireAtMs: number | undefined;
  readonly #state: State;
  readonly #history: History;
  readonly #unsentCount: number;
  /** The rows of removed jobs whose results another job may still read. */
  readonly #neededRows = new Set<number>();

  constructor(state: State, history: History) {
    this.#state = state;
    this.#history = history;

    const { staleness, sessions, atMs } = state;
    const expiresAtMs = staleness.lastRemovedAtMs + sessionLimits.idleMs;
    this.repliesExpireAtMs = sessions.size > 0 && expiresAtMs >= atMs ? expiresAtMs : undefined;
    this.#unsentCount = countUnsentMentions(state);
  }

  addRow(row: FinishedRun, { kind }: RowFate, nowMs: number): void {
    const { staleness } = this.#state;
    if (kind === "kept" || kind === "listed") {
      const history = this.#history;
      staleness.addRow(
        finishedAtMsOf(history, row),
        row.outcome === "SUCCEEDED",
        row.ownAgeMs,
        history.retention.ageMs,
      );
    } else if (kind === "overdue") {
      staleness.add({ expiresAtMs: nowMs });
    } else if (kind === "needed") {
      staleness.add({ removedAtMs: nowMs });
      this.#neededRows.add(row.seq);
    }

    if (kind === "kept" && row.timerId.startsWith(notificationPrefix)) {
      staleness.add({ oldestNotificationMs: row.finishedAtMs });
      if (mentionsRemovedJob(this.#state, row)) this.notificationIds.push(row.timerId);
    }
  }

  /** It may have what has been removed, so the next pass is due once its day is over. */
  addSetAsideFile({ keptUntilMs }: SetAsideFile): void {
    this.#state.staleness.add({ removedAtMs: keptUntilMs - eraseDelayMs });
  }

  /** Call once the pass has done what it can. Returns what's left. */
  finish({ fileNames, hasOldRows }: StorageFailures): Leftover[] {
    const { staleness, atMs } = this.#state;
    if (this.#unsentCount > 0) staleness.add({ removedAtMs: atMs });
    if (this.repliesExpireAtMs !== undefined) staleness.add({ expiresAtMs: this.repliesExpireAtMs });

    const left: Leftover[] = [];
    if (this.#neededRows.size > 0) left.push({ kind: "results", count: this.#neededRows.size });
    if (this.#unsentCount > 0) left.push({ kind: "notifications", count: this.#unsentCount });
    if (fileNames.length > 0) left.push({ kind: "files", names: fileNames });
    if (hasOldRows) left.push({ kind: "tables" });
    return left;
  }
}
