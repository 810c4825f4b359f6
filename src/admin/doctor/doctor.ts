/** Examines all snapshots, and audits the journal from the oldest usable one on. The newest snapshot must agree with the result. */

import { lstatSync, mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { basename, join } from "node:path";
import { checkState } from "../../core/checks/invariants.ts";
import { LogAudit } from "../../core/checks/verify.ts";
import { type Finding, findingsKept } from "../../core/checks/verify-timers.ts";
import { everyRow } from "../../core/model/history.ts";
import { refuseLater } from "../../core/model/record-shape.ts";
import { findPending, type Pending } from "../../core/plan/pending.ts";
import { distrustedUntilMs, distrustHint, distrustText } from "../../core/state/clock-history.ts";
import { digest } from "../../core/state/digest.ts";
import { State } from "../../core/state/state.ts";
import { Recurrences } from "../../engine/scheduling/recurrences.ts";
import { type ExaminedHistory, examineHistory } from "../../history/archive.ts";
import { listHistory } from "../../history/history-files.ts";
import { SegmentFiles } from "../../history/segment-files.ts";
import { type Base, emptyBase, type FoundJournal, type Skipped } from "../../journal/format/base.ts";
import { profileLimits } from "../../journal/format/limits.ts";
import { readSidecar } from "../../journal/format/sync-marker.ts";
import { activeName, nextName, sidecarName } from "../../journal/fs/files.ts";
import { nodeDisk } from "../../journal/fs/node-disk.ts";
import { exposure, keepsModes, userOfProcess } from "../../journal/fs/ownership.ts";
import { findJournal } from "../../journal/inspect.ts";
import { beginJournal, countedDisk, type JournalReading, readJournal } from "../../journal/reader.ts";
import type { Disk } from "../../ports.ts";
import { isKronError, messageOf } from "../../primitives/errors.ts";
import { missingOfSlots } from "../../runners/preflight.ts";
import { historyOfFiles, readDirectory } from "../../runtime/storage/read-directory.ts";
import { besideWriter, verifyAudit } from "../../server/audit/read-audit.ts";
import { probeLmdb } from "../../snapshot/backends/lmdb-write.ts";
import { plainBytesMax } from "../../snapshot/backends/open-backend.ts";
import { connects } from "../../snapshot/choose-snapshot.ts";
import type { SnapshotMeta } from "../../snapshot/codec/meta.ts";
import {
  type ExaminedSnapshot,
  examineSnapshots,
  loadExamined,
  newestOf,
  olderOf,
} from "../../snapshot/inspect-snapshots.ts";
import type { ReadingContext } from "../../snapshot/read-snapshot.ts";
import { type DiskSpace, diskSpace } from "../../system/disk-space.ts";
import { systemClock } from "../../system/system.ts";
import { systemZones } from "../../system/zone-source.ts";
import { bytesText, counted } from "../../text/format.ts";
import { type DirectoryOptions, retriedBesideWriter } from "../offline.ts";
import { checkDirectory, checkThere, findRuntime, type RuntimePresence } from "../presence.ts";
import { isStale, judgeStart, type Start, skippedText, verdictText } from "./next-start.ts";

/** The most pending occurrences in the list; the others are only counted. */
export const pendingListedMax = 100;

/** The results. */
export interface Examined {
  readonly state: State;
  readonly runtime: RuntimePresence;
  readonly reading: JournalReading;
  readonly audit: LogAudit;
  /** The audit began after this entry, with the state of a snapshot; 0 for the beginning. */
  readonly baseIndex: number;
  readonly snapshots: readonly ExaminedSnapshot[];
  /** Whether the newest snapshot agrees with the journal; undefined if they could not be compared. */
  readonly isSnapshotRight: boolean | undefined;
  readonly start: Start;
  readonly report: Report;
  readonly files: readonly FileInfo[];
  /** Undefined for a store, or if it is unknown. */
  readonly disk: DirectorySpace | undefined;
  readonly pending: Pending;
  /** As of the snapshot that a start uses. The journal has the later rows. */
  readonly history: ExaminedHistory;
}

/** Examines a directory. Rejects with `KRON_PATH_NOT_FOUND` if there is nothing to examine. */
export async function examine(context: DirectoryOptions): Promise<Examined> {
  checkDirectory(context.dataDir);
  return await retriedBesideWriter(() => examineOnce(context), isStale);
}

async function examineOnce(context: DirectoryOptions): Promise<Examined> {
  const { dataDir: directory, nowMs, progress } = context;
  const disk = countedDisk(nodeDisk, progress);
  const recurrences = new Recurrences(systemZones());
  const recurrenceOf: Recurrences["make"] = (...args) => recurrences.make(...args);
  const found = findJournal(directory, disk);
  progress.begin("verifying snapshots", "bytes");
  const readingContext = { directory, disk, clock: systemClock() };
  const snapshots = await examineSnapshots(readingContext, found);
  const newest = newestOf(snapshots);
  const auditFrom = async (source: ExaminedSnapshot | undefined) => {
    const begin = await beginningOf(readingContext, found, source);
    const parts = { begin, audit: new LogAudit(begin.state, recurrenceOf), report: new Report() };
    beginJournal(progress, directory, disk, begin.base);
    return { ...parts, ...replay(readingContext, parts.audit, { base: begin.base, newest }, parts.report) };
  };
  const [oldest, ...later] = sourcesOf(found, snapshots);
  let audited = await auditFrom(oldest);
  let skipped: Skipped | undefined;
  let isSpareLost = false;
  // A later snapshot may have the damaged entries. Then the audit begins there.
  for (const source of later) {
    const { verdict } = audited.reading;
    if (verdict.kind !== "corrupt" || verdict.firstIndex > (source?.meta?.appliedIndex ?? 0)) continue;
    skipped ??= verdict;
    isSpareLost = source === newest;
    audited = await auditFrom(source);
  }
  const { begin, audit, report, reading, failedAt, isSnapshotRight } = audited;
  if (snapshots.length === 0) checkThere(directory, reading);
  const { state } = audit;
  const runtime = findRuntime(directory, state);
  const baseIndex = begin.meta?.appliedIndex ?? 0;
  reportJournal(reading, runtime, baseIndex, report);
  const start = await judgeStart(readingContext, found, { reading, baseIndex, failedAt });
  if (start.isPossible) reportSkipped(skipped ?? reading.skipped, isSpareLost, report);
  await reportSnapshots({ found, snapshots, reading, start }, report);
  progress.begin("verifying the history", "bytes");
  const count = (newest?.digest === undefined ? begin : newest).meta?.historyCount ?? 0;
  let history = await examineHistory(new SegmentFiles({ directory, disk, count }), count);
  // Rows dropped since the snapshot would hide as many missing ones, and only a replay can tell how many there are.
  if (start.isPossible && history.ranges.some(({ lastN }) => lastN > count)) {
    history = { ...history, missingRows: Math.max(history.missingRows, await countMissingByReplay(directory, disk)) };
  }
  reportHistory(history, report);
  const files = checkFiles(directory, reading, runtime, report);
  const space = checkSpace(directory, files, report);
  checkAudit(directory, disk, report);
  reportState(audit, distrustedUntilMs(state, nowMs()), report);
  const pending = findPending(state, nowMs(), recurrenceOf, pendingListedMax);
  return {
    state,
    runtime,
    reading,
    audit,
    baseIndex,
    snapshots,
    isSnapshotRight,
    start,
    report,
    files,
    disk: space,
    pending,
    history,
  };
}

/** Reports what the replay found, timers that can't run here, and a clock that is distrusted until `untilMs`. */
export function reportState({ state, findings }: LogAudit, untilMs: number | undefined, report: Report): void {
  checkCommands(state, report);
  if (untilMs !== undefined) report.note("clock-behind", `${distrustText(untilMs)}. ${distrustHint}`);
  report.addFindings("problems", findings.problems, findings.problemCount);
  report.addFindings("notes", findings.notes, findings.noteCount);
}

interface Beginning {
  readonly state: State;
  readonly meta: SnapshotMeta | undefined;
  readonly base: Base | undefined;
}

/**
 * Where an audit can begin, oldest first: entry 1 (undefined) if the journal still has it, the older snapshot if the journal continues from
 * it, and the newest.
 */
function sourcesOf(found: FoundJournal, snapshots: readonly ExaminedSnapshot[]): (ExaminedSnapshot | undefined)[] {
  const usable = [olderOf(snapshots, found), newestOf(snapshots)].filter((one) => one?.digest !== undefined);
  return found.firstIndex > 1 || !found.hasSegments ? usable : [undefined, ...usable];
}

async function beginningOf(
  context: ReadingContext,
  found: FoundJournal,
  begin: ExaminedSnapshot | undefined,
): Promise<Beginning> {
  if (begin === undefined) return { state: new State(), meta: undefined, base: emptyBase(found) };
  const { state, meta } = await loadExamined(begin, context, found);
  const base = meta === undefined ? undefined : { index: meta.appliedIndex, term: meta.appliedTerm, uuid: meta.uuid };
  return { state, meta, base };
}

/**
 * Reads and audits the journal. An entry that cannot be replayed (`failedAt`, 0 for none) ends the audit, but not the reading. The state at
 * the newest snapshot is compared with that snapshot.
 */
function replay(
  { directory, disk }: Pick<ReadingContext, "directory" | "disk">,
  audit: LogAudit,
  { base, newest }: { readonly base: Base | undefined; readonly newest: ExaminedSnapshot | undefined },
  report: Report,
) {
  let failedAt = 0;
  let isSnapshotRight: boolean | undefined;
  const compare = (index: number): void => {
    if (newest?.digest === undefined || newest.meta?.appliedIndex !== index) return;
    const replayed = digest(audit.state);
    isSnapshotRight = replayed === newest.digest;
    if (isSnapshotRight) return;
    const message = `The newest snapshot, as of entry ${index}, differs from the state that the entries give: ${newest.digest}, expected ${replayed}; keep the directory, and restore a backup or set the snapshot aside`;
    report.problem("snapshot-differs", message);
  };
  compare(base?.index ?? 0);
  const take: Parameters<typeof readJournal>[2] = (index, term, entry) => {
    refuseLater(index, term, entry);
    if (failedAt > 0) return;
    try {
      audit.take(index, term, entry);
    } catch (error) {
      failedAt = index;
      report.problem("replay-failed", `Entry ${index} cannot be replayed: ${messageOf(error)}`);
      return;
    }
    compare(index);
  };
  const reading = readJournal(directory, disk, take, base === undefined ? {} : { base });
  if (failedAt === 0) {
    audit.finish();
    for (const problem of checkState(audit.state)) report.problem("state-invariant", problem);
  }
  return { reading, failedAt, isSnapshotRight };
}

/** Reports damage and gaps in the journal, and a runtime that didn't close it. */
export function reportJournal(
  reading: JournalReading,
  runtime: RuntimePresence,
  baseIndex: number,
  report: Report,
): void {
  const { verdict, firstIndex } = reading;
  if (verdict.kind === "corrupt") report.problem("journal-damaged", verdictText(reading));
  if (verdict.kind === "torn" && runtime.state !== "running") {
    report.note(
      "torn-tail",
      `An unfinished write of ${bytesText(verdict.bytes)} ends the journal; the next start sets it aside`,
    );
  }
  const missing = Math.max(firstIndex, verdict.kind === "dropped" ? verdict.firstIndex : 0) - 1;
  if (missing > baseIndex) {
    const message = `The journal begins at entry ${missing + 1}, and no usable snapshot here holds entries ${baseIndex + 1} to ${missing}: restore a backup with \`kron restore\``;
    report.problem("entries-missing", message);
  }
  if (runtime.state === "ended") {
    const message =
      "The runtime did not close the journal, or this is a backup made while it was running; the next start recovers";
    report.note("runtime-ended", message);
  }
}

/** Reports damage that costs nothing. It is a problem if only the newest snapshot has the damaged entries. */
function reportSkipped(skipped: Skipped | undefined, isSpareLost: boolean, report: Report): void {
  if (skipped === undefined) return;
  const message = `Check the disk: ${skippedText(skipped)}`;
  if (!isSpareLost) report.note("damage-skipped", message);
  else
    report.problem(
      "spare-damaged",
      `${message}. Only the newest snapshot has these entries now; \`kron journal compact\` makes a second copy`,
    );
}

async function countMissingByReplay(directory: string, disk: Disk): Promise<number> {
  const clock = systemClock();
  const { state, snapshot } = await readDirectory(directory, disk, clock, { withHistory: true });
  await snapshot.file?.store.close();
  const history = historyOfFiles(directory, disk, { state, retention: everyRow, clock });
  await history.verify();
  return history.missingRows;
}

/** Reports damaged and missing history. */
export function reportHistory({ damaged, missingRows }: ExaminedHistory, report: Report): void {
  const [first] = damaged;
  const wayOut = "stop the runtime and run `kron journal compact`, which restores what the journal still has";
  if (first !== undefined) {
    const where = `${counted(damaged.length, "block")} of history cannot be read, one in the series "${first.series}" from row ${first.firstN} on`;
    report.problem(
      "history-damaged",
      `${where}; ${counted(missingRows, "row")} missing, but no timers. Check the disk; ${wayOut}`,
    );
  } else if (missingRows > 0) {
    const what = `${counted(missingRows, "row")} of history ${missingRows === 1 ? "is" : "are"} missing`;
    report.problem(
      "history-missing",
      `${what}: files were truncated or deleted. No timers are lost. To fix this, ${wayOut} and writes off the rest`,
    );
  }
}

/** Reports a changed or incomplete audit log. */
function checkAudit(directory: string, disk: Disk, report: Report): void {
  try {
    besideWriter(() => verifyAudit(disk, directory));
  } catch (error) {
    if (!isKronError(error, "KRON_AUDIT_TAMPERED")) throw error;
    report.problem("audit-tampered", `The audit log was changed: ${error.message}`);
  }
}

/** Reports timers whose directory, program or module is missing here. */
function checkCommands(state: State, report: Report): void {
  const { timers } = state;
  // A runtime may have another PATH than this command.
  const missingOf = missingOfSlots(state, { baseDir: process.cwd(), searchPath: undefined });
  for (let slot = 0; slot < timers.slotCount; slot += 1) {
    const missing = missingOf(slot);
    if (missing === undefined) continue;
    report.note("missing", `Timer "${timers.idOf(slot)}" cannot run on this machine: ${missing}`);
  }
}

const unfinishedWrite = /^kron\.(aof|audit)\.torn-/;
const setAsideSnapshot = /^kron\.snapshot(\.pages)?\.damaged-/;
/** Files that are being written, and the lock file that LMDB has meanwhile. */
const leftover = /^kron\.snapshot.*(\.next|-lock)$/;

interface FileInfo {
  readonly name: string;
  readonly bytes: number;
  /** Octal, such as `0600`. */
  readonly mode: string;
}

/** Lists Kron's files in `directory`, and reports problems with them. */
function checkFiles(directory: string, reading: JournalReading, runtime: RuntimePresence, report: Report): FileInfo[] {
  const keeps = exposure(lstatSync(directory), userOfProcess()) === undefined || keepsModes(directory);
  if (!keeps)
    report.note("modes-not-kept", "The file system has no modes: how it is mounted decides who can read the directory");
  checkMode(directory, "", keeps, report);
  const files: FileInfo[] = [];
  for (const name of nodeDisk.list(directory).sort()) {
    if (!name.startsWith("kron.")) continue;
    const found = checkMode(directory, name, keeps, report);
    if (found === undefined) continue;
    files.push({ name, bytes: found.bytes, mode: octal(found.mode) });
    if (unfinishedWrite.test(name)) {
      report.note("set-aside", `${name} holds bytes that recovery or repair set aside; Kron never reads it`);
    }
    if (setAsideSnapshot.test(name)) {
      report.note("set-aside", `${name} is a snapshot that a start could not use; Kron never reads it again`);
    }
    // A running runtime may still be writing them.
    if (leftover.test(name) && runtime.state !== "running") {
      report.note("leftover", `${name} is an unfinished snapshot; Kron removes it`);
    }
  }
  for (const name of listHistory(directory, nodeDisk).map((one) => `history/${one}`)) {
    const found = checkMode(directory, name, keeps, report);
    if (found !== undefined) files.push({ name, bytes: found.bytes, mode: octal(found.mode) });
  }
  const names = new Set(files.map(({ name }) => name));
  if (names.has(sidecarName)) checkSidecar(directory, report);
  else if (reading.segments > 0) {
    report.note(
      "sidecar-missing",
      `${sidecarName} is missing. The next start creates it; until then, damage to the last writes can look like an unfinished write`,
    );
  }
  return files.filter(({ name }) => name !== nextName);
}

function checkMode(directory: string, name: string, keeps: boolean, report: Report) {
  const found = nodeDisk.stat(name === "" ? directory : join(directory, name));
  const shown = name === "" ? "The directory" : name;
  if (found === undefined) return undefined;
  if (name !== "" && found.kind !== "file" && name !== "kron.sock") {
    report.problem("not-a-file", `${shown} is not a plain file`);
  }
  const uid = userOfProcess();
  if (uid === undefined || !keeps) return found;
  if ((found.mode & 0o077) !== 0) {
    const wanted = name === "" ? "0700" : "0600";
    report.problem(
      "mode-too-open",
      `${shown} has mode ${octal(found.mode)}, expected ${wanted}: other users can read it`,
    );
  }
  if (found.uid !== uid) report.note("other-owner", `${shown} belongs to user ${found.uid}, this is user ${uid}`);
  return found;
}

function checkSidecar(directory: string, report: Report): void {
  const path = join(directory, sidecarName);
  const file = nodeDisk.openRead(path);
  try {
    const sidecar = readSidecar(nodeDisk, file, path);
    if (sidecar === undefined) {
      report.note("sidecar-unreadable", `${sidecarName} is damaged; the next start creates it again`);
    } else if (sidecar.syncFailed) {
      report.problem(
        "sync-failed",
        `A sync failed after entry ${sidecar.durable}: later entries may not be on the disk`,
      );
    }
  } finally {
    nodeDisk.close(file);
  }
}

function octal(mode: number): string {
  return (mode & 0o7777).toString(8).padStart(4, "0");
}

/** The space on the disk of a data directory. */
export interface DirectorySpace extends DiskSpace {
  /** What Kron's files take. */
  readonly usedBytes: number;
}

/** With less, Kron refuses changes, or soon will. */
const fullBytes = 1024 * 1024;

/** Measures the disk of `directory`, which has these files, and reports if there is little space. Undefined if it is unknown. */
function checkSpace(
  directory: string,
  files: readonly { readonly name: string; readonly bytes: number }[],
  report: Report,
): DirectorySpace | undefined {
  const space = diskSpace(directory);
  if (space === undefined) return undefined;
  const usedBytes = files.reduce((sum, { bytes }) => sum + bytes, 0);
  const segmentBytes = files.find(({ name }) => name === activeName)?.bytes ?? 0;
  // Each segment of the journal has up to twice the size of the one before.
  const nextBytes = Math.min(2 * segmentBytes, profileLimits.standard.segmentBytesMax);
  if (space.freeBytes < fullBytes) {
    report.problem("disk-full", "The disk is full: Kron starts no runs and refuses changes until there is space");
  } else if (space.freeBytes < usedBytes + nextBytes) {
    // A checkpoint writes a new snapshot and a copy of the last one before it deletes anything.
    const message = `The disk has only ${bytesText(space.freeBytes)} left, which may not be enough for the next checkpoint`;
    report.note("disk-nearly-full", message);
  }
  return { usedBytes, ...space };
}

interface SnapshotFindings {
  readonly found: FoundJournal;
  readonly snapshots: readonly ExaminedSnapshot[];
  readonly reading: JournalReading;
  readonly start: Start;
}

/** Reports each snapshot. */
async function reportSnapshots(findings: SnapshotFindings, report: Report): Promise<void> {
  const { found, snapshots, start } = findings;
  for (const snapshot of snapshots) {
    const name = basename(snapshot.path);
    if (snapshot.error !== undefined) reportUnusable(snapshot, start, report);
    const isApart = snapshot.generation === "older" && snapshot.meta !== undefined && !connects(snapshot.meta, found);
    if (isApart && snapshot.error === undefined) {
      const message = `${name} is as of entry ${snapshot.meta?.appliedIndex}, but the journal begins at ${found.firstIndex}; \`kron journal compact\` creates it again`;
      report.note("older-snapshot-apart", message);
    }
  }
  const newest = newestOf(snapshots);
  if (newest === undefined) reportMissing(findings, report);
  else reportNewest(newest, findings, report);
  if (newest?.kind === "file" && newest.error === undefined && newest.fileBytes >= plainBytesMax) {
    const trouble = await lmdbTrouble();
    if (trouble !== undefined) {
      report.note("snapshot-in-plain-file", `${basename(newest.path)} keeps the snapshot, as ${trouble}`);
    }
  }
}

function reportUnusable({ path, generation, error }: ExaminedSnapshot, start: Start, report: Report): void {
  const fault = isKronError(error, "KRON_SNAPSHOT_FOREIGN") ? "foreign" : "damaged";
  const what = `${basename(path)} cannot be used: ${messageOf(error)}`;
  const isOlder = generation === "older";
  const wayOut = isOlder ? "`kron journal compact` creates it again" : startText(start);
  report.problem(`${isOlder ? "older-snapshot" : "snapshot"}-${fault}`, `${what}; ${wayOut}`);
}

/** The effect of the next start on an unusable newest snapshot. */
function startText(start: Start): string {
  if (!start.isPossible)
    return "the runtime cannot start without it: put it back, or restore a backup with `kron restore`";
  const source = start.from === "older-snapshot" ? "the older snapshot and the journal" : "the journal";
  return `nothing is lost: the next start uses ${source}, and renames the damaged file`;
}

function reportMissing({ found, snapshots, start }: SnapshotFindings, report: Report): void {
  if (snapshots.length === 0) return;
  if (found.firstIndex > 1) report.problem("snapshot-missing", `There is no newest snapshot; ${startText(start)}`);
  else report.note("snapshot-missing", "There is no newest snapshot; the journal holds everything");
}

function reportNewest(newest: ExaminedSnapshot, { snapshots, reading }: SnapshotFindings, report: Report): void {
  for (const other of snapshots) {
    if (other.generation !== "newest" || other === newest || other.error !== undefined) continue;
    report.note(
      "leftover",
      `${basename(other.path)} is older than ${basename(newest.path)}; the next checkpoint removes it`,
    );
  }
  const { verdict, lastIndex } = reading;
  const appliedIndex = newest.digest === undefined ? 0 : (newest.meta?.appliedIndex ?? 0);
  if (appliedIndex <= lastIndex || verdict.kind === "corrupt" || verdict.kind === "dropped") return;
  report.problem(
    "journal-behind-snapshot",
    `The journal ends at entry ${lastIndex}, the snapshot is as of ${appliedIndex}: put the journal back that belongs to it, or restore a backup`,
  );
}

/** Why LMDB cannot be used here, if so. Tries it in another directory, as `doctor` writes nothing to the examined one. */
async function lmdbTrouble(): Promise<string | undefined> {
  try {
    const trouble = await tryLmdbElsewhere();
    return trouble === undefined ? undefined : `LMDB does not work on this machine (${trouble})`;
  } catch (error) {
    // This says nothing about the directory, which may be fine.
    return `LMDB could not be tried on this machine (${messageOf(error)})`;
  }
}

async function tryLmdbElsewhere(): Promise<string | undefined> {
  const elsewhere = mkdtempSync(join(tmpdir(), "kron-probe-"));
  try {
    return await probeLmdb(elsewhere, nodeDisk);
  } finally {
    rmSync(elsewhere, { recursive: true, force: true });
  }
}

/** A problem or note; `code` is stable. */
export interface ReportLine {
  readonly code: string;
  readonly index?: number;
  readonly timerId?: string;
  readonly message: string;
}

/** Problems lead to exit code 6, notes do not. The first ones of each are kept, and all are counted. */
export class Report {
  readonly problems: ReportLine[] = [];
  readonly notes: ReportLine[] = [];
  problemCount = 0;
  noteCount = 0;

  problem(code: string, message: string): void {
    this.#add("problems", { code, message });
    this.problemCount += 1;
  }

  note(code: string, message: string): void {
    this.#add("notes", { code, message });
    this.noteCount += 1;
  }

  /** Adds the findings of the log's audit, of which there were `count`. */
  addFindings(kind: "problems" | "notes", findings: readonly Finding[], count: number): void {
    for (const { code, index, timerId, message } of findings) {
      this.#add(kind, { code, message, ...(index > 0 && { index }), ...(timerId !== undefined && { timerId }) });
    }
    if (kind === "problems") this.problemCount += count;
    else this.noteCount += count;
  }

  #add(kind: "problems" | "notes", line: ReportLine): void {
    if (this[kind].length < findingsKept) this[kind].push(line);
  }
}
