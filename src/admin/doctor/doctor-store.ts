/** The `kron doctor` checks for PostgreSQL: replays and verifies the log from the latest snapshot, and verifies the history. */

import { checkState } from "../../core/checks/invariants.ts";
import { LogAudit } from "../../core/checks/verify.ts";
import { everyRow } from "../../core/model/history.ts";
import { refuseLater } from "../../core/model/record-shape.ts";
import { findPending } from "../../core/plan/pending.ts";
import { Recurrences } from "../../engine/scheduling/recurrences.ts";
import { examineHistory } from "../../history/archive.ts";
import { nodeDisk } from "../../journal/fs/node-disk.ts";
import { historyOfStore, readStoreState } from "../../postgres/read-store.ts";
import type { StoreNode } from "../../postgres/store-node.ts";
import { HistoryTable } from "../../postgres/tables/history-table.ts";
import { assert } from "../../primitives/assert.ts";
import { messageOf } from "../../primitives/errors.ts";
import { examineSnapshots } from "../../snapshot/inspect-snapshots.ts";
import { systemClock } from "../../system/system.ts";
import { systemZones } from "../../system/zone-source.ts";
import { presenceOf } from "../presence.ts";
import { type Examined, pendingListedMax, Report, reportHistory, reportJournal, reportState } from "./doctor.ts";
import type { Start } from "./next-start.ts";

/** Examines the store. Occurrences due by `nowMs` count as pending. Rejects with the same errors as `readStoreState`. */
export async function examineStore(node: StoreNode, nowMs: number): Promise<Examined> {
  const recurrences = new Recurrences(systemZones());
  const recurrenceOf: Recurrences["make"] = (...args) => recurrences.make(...args);
  const report = new Report();
  let audit: LogAudit | undefined;
  let failedAt = 0;
  const { state, snapshot, snapshotDir, reading, hasLeader } = await readStoreState(node, (base) => {
    audit = new LogAudit(base, recurrenceOf);
    return (index, term, entry) => {
      refuseLater(index, term, entry);
      try {
        if (failedAt === 0) audit?.take(index, term, entry);
      } catch (error) {
        failedAt = index;
        report.problem("replay-failed", `Cannot replay entry ${index}: ${messageOf(error)}`);
      }
    };
  });
  await snapshot.file?.store.close();
  assert(audit !== undefined, "the log was replayed");
  const baseIndex = reading.firstIndex - 1;
  let start: Start = { isPossible: true, from: snapshot.file === undefined ? "journal" : "snapshot", baseIndex };
  if (failedAt === 0) {
    audit.finish();
    for (const problem of checkState(state)) report.problem("state-invariant", problem);
  } else start = { isPossible: false, why: `entry ${failedAt} cannot be replayed`, isStale: false };
  const runtime = presenceOf(state, hasLeader);
  reportJournal(reading, runtime, baseIndex, report);
  const clock = systemClock();
  const snapshots = await examineSnapshots(
    { directory: snapshotDir, disk: nodeDisk, clock },
    { ...reading, hasSegments: true },
  );
  const count = snapshot.file?.meta.historyCount ?? 0;
  let history = await examineHistory(new HistoryTable(node.table, 0), count);
  // Rows pruned since the snapshot could mask missing ones, so get the exact count from a replay.
  if (start.isPossible && history.ranges.some(({ lastN }) => lastN > count)) {
    history = { ...history, missingRows: Math.max(history.missingRows, await countMissingRows(node)) };
  }
  reportHistory(history, report);
  // A PostgreSQL store uses the database's clock, not this machine's.
  reportState(audit, state.distrust?.untilMs, report);
  const pending = findPending(state, nowMs, recurrenceOf, pendingListedMax);
  const notApplicable = { isSnapshotRight: undefined, files: [], disk: undefined };
  return { state, runtime, reading, audit, baseIndex, snapshots, start, report, pending, history, ...notApplicable };
}

async function countMissingRows(node: StoreNode): Promise<number> {
  const { state, snapshot } = await readStoreState(node);
  await snapshot.file?.store.close();
  const history = historyOfStore(node.table, { state, retention: everyRow, clock: systemClock() });
  await history.verify();
  return history.missingRows;
}
