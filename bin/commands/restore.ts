/** `kron restore <file>`: makes a data directory from a backup. */

import { randomBytes } from "node:crypto";
import { rmSync } from "node:fs";
import { basename, dirname, join, resolve } from "node:path";
import { hasAlerts } from "../../src/core/apply-alerts.ts";
import { everyRow } from "../../src/core/history.ts";
import { digest } from "../../src/core/state/digest.ts";
import type { State } from "../../src/core/state/state.ts";
import { checkBlock } from "../../src/history/block.ts";
import { SegmentFiles } from "../../src/history/segment-files.ts";
import { hex } from "../../src/journal/base.ts";
import { uuidBytes } from "../../src/journal/codec.ts";
import { nodeDisk } from "../../src/journal/node-disk.ts";
import { createJournal } from "../../src/journal/opening.ts";
import type { Progress, SnapshotStore } from "../../src/ports.ts";
import { missingOfSlots } from "../../src/runners/missing-here.ts";
import type { OpenedDirectory } from "../../src/runtime/open-directory.ts";
import { markAsCopy } from "../../src/runtime/origin-file.ts";
import { allOf, droppedKey, everything, isHistoryKey, metaKey } from "../../src/snapshot/keys.ts";
import { encodeMeta, type SnapshotMeta } from "../../src/snapshot/meta.ts";
import { openStore } from "../../src/snapshot/open-store.ts";
import { systemClock, systemRandom } from "../../src/system/system.ts";
import { answer } from "../answer.ts";
import type { CommandContext } from "../context.ts";
import { CommandError, ExitCode } from "../exit-codes.ts";
import { counted, printable } from "../text/printable.ts";
import { printLabelled } from "../text/table.ts";
import { type OpenedBackup, openBackup } from "./backup.ts";
import { withLockedDirectory } from "./offline/locked-directory.ts";
import { displayZone, fullTime } from "./times.ts";

/** Restores the backup in `file` to the data directory, which must be empty or missing. */
export async function restore(context: CommandContext, file: string): Promise<void> {
  const { dataDir, output, nowMs } = context;
  requireVacant(dataDir);
  const path = resolve(file);
  const backup = await openBackup(path, context.progress);
  const { meta, state } = backup;
  try {
    const { uuid, kind } = await makeDirectoryOf(backup, context);
    const source = hex(meta.uuid);
    const { appliedIndex: asOfEntry, atMs: asOfMs, timerCount: timers } = meta;
    const unfinishedRuns = state.runs.size;
    const facts = { file: path, source, uuid, snapshot: kind, asOfEntry, asOfMs, timers, unfinishedRuns };
    answer(context, facts, () => {
      const lost = `${counted(unfinishedRuns, "run")}; running attempts run again after the next start`;
      printLabelled(output, [
        ["restored:", printable(dataDir)],
        ["as of:", `entry ${asOfEntry}, ${fullTime(asOfMs, displayZone(context), nowMs())}`],
        ["timers:", String(timers)],
        ...(unfinishedRuns > 0 ? [["unfinished: ", lost] as const] : []),
        ["journal:", `${uuid}, instead of ${source}`],
      ]);
      output.message(
        "note: this is a copy. Do not run both it and the original, as each would run every timer. Runs that the original executed after the backup are executed again",
      );
      if (hasAlerts(state)) {
        output.message(
          "note: the first start removes notification rules and heartbeats that it doesn't declare again. To keep them, delete kron.origin in the restored directory",
        );
      }
      noteMissing(context, state);
    });
  } finally {
    await backup.store.close();
  }
}

const missingShownMax = 10;

/** Names the timers whose folder, program or module is not on this machine. */
function noteMissing({ output }: CommandContext, state: State): void {
  const { timers } = state;
  const missingOf = missingOfSlots(state, { baseDir: ".", searchPath: process.env.PATH });
  let count = 0;
  for (let slot = 0; slot < timers.slotCount; slot++) {
    const missing = missingOf(slot);
    if (missing === undefined || ++count > missingShownMax) continue;
    output.message(printable(`note: ${timers.idOf(slot)}: ${missing}; the timer fails until it is there`));
  }
  if (count > missingShownMax) output.message(`note: the same for ${counted(count - missingShownMax, "more timer")}`);
}

/** The sequence numbers of a restored directory continue this far above those of the backup. */
const sequenceLeap = 2 ** 40;

interface RestoredDirectory {
  /** The id of the new journal, in hexadecimal. */
  readonly uuid: string;
  readonly kind: SnapshotStore["kind"];
}

/** Throws a `CommandError` unless `directory` is missing or empty. */
function requireVacant(directory: string): void {
  const found = nodeDisk.stat(directory);
  if (found === undefined) return;
  // `rm -r data/*` leaves this file. The restored directory replaces it.
  const isFile = (name: string): boolean => name !== ".gitignore";
  const names = found.kind === "directory" ? nodeDisk.list(directory).filter(isFile).sort() : undefined;
  if (names?.length === 0) return;
  const shown = names?.slice(0, 3).map(printable).join(", ");
  const got =
    shown === undefined ? "it is not a directory" : `it holds ${shown}${names?.[3] === undefined ? "" : ", …"}`;
  throw new CommandError(
    ExitCode.FAILURE,
    `Expected no directory, or an empty one, at ${printable(directory)}: ${got}`,
    "Restore to a new path with --data-dir, or move the existing files away",
  );
}

/**
 * Makes a data directory from a backup, under another name until it is complete.
 *
 * It gets a new journal id, so that files of the original are refused. Run ids and fencing tokens continue far above those of the backup,
 * as the original may have used more since.
 */
async function makeDirectoryOf(backup: OpenedBackup, context: CommandContext): Promise<RestoredDirectory> {
  const { dataDir: directory, progress } = context;
  const unfinished = join(dirname(directory), `${basename(directory)}.restoring-${randomBytes(4).toString("hex")}`);
  const uuid = systemRandom().bytes(uuidBytes);
  try {
    createJournal(unfinished, nodeDisk, { uuid, firstIndex: backup.meta.appliedIndex + 1 });
    progress.begin("writing the snapshot", "bytes");
    const kind = await writeStore(backup, unfinished, uuid);
    progress.begin("writing the history", "bytes");
    await writeHistory(backup, unfinished, progress);
    await checkOpens({ ...context, dataDir: unfinished }, backup);
    if (hasAlerts(backup.state)) markAsCopy(unfinished);
    nodeDisk.syncDirectory(unfinished);
    place(unfinished, directory);
    return { uuid: hex(uuid), kind };
  } catch (error) {
    rmSync(unfinished, { recursive: true, force: true });
    throw error;
  }
}

async function writeStore(backup: OpenedBackup, directory: string, uuid: Uint8Array): Promise<SnapshotStore["kind"]> {
  const clock = systemClock();
  const store = await openStore(directory, { disk: nodeDisk, clock, wish: "auto", age: () => 0 });
  try {
    await store.write(async (batch) => {
      backup.store.visit(everything, (key, value) => {
        if (!isHistoryKey(key)) batch.put(key, value);
        return true;
      });
      batch.put(metaKey, encodeMeta(metaOf(backup.meta, uuid, clock.nowMs())));
    });
    return store.kind;
  } finally {
    await store.close();
  }
}

async function writeHistory({ store }: OpenedBackup, directory: string, progress: Progress): Promise<void> {
  const keys: Uint8Array[] = [];
  store.visit(allOf("history"), (key) => keys.push(Uint8Array.from(key)) > 0);
  const files = new SegmentFiles({ directory, disk: nodeDisk, count: 0, retention: everyRow });
  try {
    for (const key of keys) {
      const block = checkBlock(Buffer.from(store.get(key) ?? []));
      if (block === undefined) throw new CommandError(ExitCode.FAILURE, "The history of the backup is damaged");
      await files.append(block);
      progress.add(block.bytes.length, "bytes");
    }
    const dropped = store.get(droppedKey);
    if (dropped !== undefined) files.writeDropped(Buffer.from(dropped).toString());
    await files.sync();
  } finally {
    files.close();
  }
}

function metaOf(meta: SnapshotMeta, uuid: Uint8Array, writtenAtMs: number): SnapshotMeta {
  const leapt = meta.recordCount + sequenceLeap;
  const recordCount = leapt <= Number.MAX_SAFE_INTEGER / 2 ? leapt : meta.recordCount;
  // The restored directory belongs to no cluster, even if the original does.
  return { ...meta, uuid, recordCount, serial: meta.serial + 1, writtenAtMs, members: undefined };
}

/** Opens the directory as a start does, which also creates the first segment, and checks that it has the same state. */
async function checkOpens(context: CommandContext, { state: wanted }: OpenedBackup): Promise<void> {
  const notices: string[] = [];
  const open = async (directory: OpenedDirectory): Promise<State> => directory.snapshot.state;
  const report = ({ kind }: { readonly kind: string }): void => void notices.push(kind);
  const state = await withLockedDirectory(context, open, { reportJournal: report, reportSnapshot: report });
  state.recordCount = wanted.recordCount;
  if (notices.length === 0 && digest(state) === digest(wanted)) return;
  const what = notices.length === 0 ? "it is not" : `opening it reports ${notices.join(", ")}`;
  throw new CommandError(ExitCode.FAILURE, `Expected the restored state to be that of the backup, ${what}`);
}

/** Gives the finished directory its name. Replaces an empty one. */
function place(unfinished: string, directory: string): void {
  try {
    rmSync(join(directory, ".gitignore"), { force: true });
    nodeDisk.rename(unfinished, directory);
  } catch (error) {
    const { code } = error as NodeJS.ErrnoException;
    if (code !== "EBUSY" && code !== "EXDEV") throw error;
    const message = `Expected ${printable(directory)} to be a directory that can be replaced, got a mount point`;
    throw new CommandError(ExitCode.FAILURE, message, "Restore into a directory below it with --data-dir");
  }
  nodeDisk.syncDirectory(dirname(directory));
}
