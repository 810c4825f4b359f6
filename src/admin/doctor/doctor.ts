/**
 * The `kron doctor` checks for a data directory. Verifies every snapshot, replays the journal from the oldest usable starting point, and
 * checks that the result matches the newest snapshot.
 */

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

/** How many pending occurrences to list. The rest are only counted. */
export const pendingListedMax = 100;

/** Everything that `kron doctor` found. */
export interface Examined {
  readonly state: State;
  readonly runtime: RuntimePresence;
  readonly reading: JournalReading;
  readonly audit: LogAudit;
  /** The index of the snapshot that the replay started from, or 0 if it started from an empty state. */
  readonly baseIndex: number;
  readonly snapshots: readonly ExaminedSnapshot[];
  /** Whether the newest snapshot matches the replayed state. Undefined if they couldn't be compared. */
  readonly isSnapshotRight: boolean | undefined;
  readonly start: Start;
  readonly report: Report;
  readonly files: readonly FileInfo[];
  /** Undefined for PostgreSQL, or if the free space is unknown. */
  readonly disk: DirectorySpace | undefined;
  readonly pending: Pending;
  /** The history as of the snapshot that startup would use. Later rows are in the journal. */
  readonly history: ExaminedHistory;
}

/** Examines a data directory. Rejects with `KRON_PATH_NOT_FOUND` if it doesn't exist or has no data. */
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
  // If a later snapshot covers the damaged entries, restart the replay from there.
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
  progress.begin("verifying history", "bytes");
  const count = (newest?.digest === undefined ? begin : newest).meta?.historyCount ?? 0;
  let history = await examineHistory(new SegmentFiles({ directory, disk, count }), count);
  // Rows pruned since the snapshot could mask missing ones, and only a replay gives the exact count.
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

/** Reports the replay's findings, timers that can't run on this machine, and a clock that's untrusted until `untilMs`. */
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
 * Returns the possible starting points for a replay, oldest first: entry 1 (as undefined) if the journal still has it, the older snapshot
 * if the journal connects to it, and the newest snapshot.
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
 * Replays and verifies the journal, comparing the state with the newest snapshot on reaching its index. An entry that fails to apply stops
 * the replay but not the checksum scan, and is returned as `failedAt` (0 if none).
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
    const message = `The newest snapshot (entry ${index}) doesn't match the replayed journal: its digest is ${newest.digest}, expected ${replayed}. Keep a copy of the directory, then restore a backup or move the snapshot away`;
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
      report.problem("replay-failed", `Cannot replay entry ${index}: ${messageOf(error)}`);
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

/** Reports journal damage, gaps, and unclean shutdowns. */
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
      `The journal ends with a torn write of ${bytesText(verdict.bytes)}; the next start will move it to a separate file`,
    );
  }
  const missing = Math.max(firstIndex, verdict.kind === "dropped" ? verdict.firstIndex : 0) - 1;
  if (missing > baseIndex) {
    const message = `The journal starts at entry ${missing + 1}, and no usable snapshot covers entries ${baseIndex + 1} to ${missing}. Restore a backup with \`kron restore\``;
    report.problem("entries-missing", message);
  }
  if (runtime.state === "ended") {
    const message =
      "Kron didn't shut down cleanly, or this directory was copied while it was running; the next start will recover";
    report.note("runtime-ended", message);
  }
}

/** Reports damage that caused no data loss. It counts as a problem only if the newest snapshot is now the sole copy of those entries. */
function reportSkipped(skipped: Skipped | undefined, isSpareLost: boolean, report: Report): void {
  if (skipped === undefined) return;
  const message = `Check the disk: ${skippedText(skipped)}`;
  if (!isSpareLost) report.note("damage-skipped", message);
  else
    report.problem(
      "spare-damaged",
      `${message}. Only the newest snapshot covers these entries now; run \`kron journal compact\` to create a second copy`,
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
  const wayOut = "stop Kron and run `kron journal compact`, which rebuilds what it can from the journal";
  if (first !== undefined) {
    const where = `Cannot read ${counted(damaged.length, "block")} of history (first: series "${first.series}", row ${first.firstN})`;
    report.problem(
      "history-damaged",
      `${where}; ${counted(missingRows, "row")} missing. No timers are lost. Check the disk, then ${wayOut}`,
    );
  } else if (missingRows > 0) {
    const what = `${counted(missingRows, "row")} of history ${missingRows === 1 ? "is" : "are"} missing`;
    report.problem(
      "history-missing",
      `${what}: files were truncated or deleted. No timers are lost. To fix this, ${wayOut} and writes off the rest`,
    );
  }
}

/** Reports an audit log that fails verification. */
function checkAudit(directory: string, disk: Disk, report: Report): void {
  try {
    besideWriter(() => verifyAudit(disk, directory));
  } catch (error) {
    if (!isKronError(error, "KRON_AUDIT_TAMPERED")) throw error;
    report.problem("audit-tampered", `The audit log has been modified: ${error.message}`);
  }
}

/** Reports timers whose working directory, executable, or module is missing on this machine. */
function checkCommands(state: State, report: Report): void {
  const { timers } = state;
  // Skip `PATH` lookups, since the scheduler's `PATH` may differ from this command's.
  const missingOf = missingOfSlots(state, { baseDir: process.cwd(), searchPath: undefined });
  for (let slot = 0; slot < timers.slotCount; slot += 1) {
    const missing = missingOf(slot);
    if (missing === undefined) continue;
    report.note("missing", `Timer "${timers.idOf(slot)}" cannot run on this machine: ${missing}`);
  }
}

const unfinishedWrite = /^kron\.(aof|audit)\.torn-/;
const setAsideSnapshot = /^kron\.snapshot(\.pages)?\.damaged-/;
/** Temporary files from a snapshot write, including LMDB's lock file. */
const leftover = /^kron\.snapshot.*(\.next|-lock)$/;

interface FileInfo {
  readonly name: string;
  readonly bytes: number;
  /** In octal, such as `0600`. */
  readonly mode: string;
}

/** Lists Kron's files in `directory` and reports any problems with them. */
function checkFiles(directory: string, reading: JournalReading, runtime: RuntimePresence, report: Report): FileInfo[] {
  const keeps = exposure(lstatSync(directory), userOfProcess()) === undefined || keepsModes(directory);
  if (!keeps)
    report.note(
      "modes-not-kept",
      "This file system doesn't support permissions, so its mount options determine who can read the directory",
    );
  checkMode(directory, "", keeps, report);
  const files: FileInfo[] = [];
  for (const name of nodeDisk.list(directory).sort()) {
    if (!name.startsWith("kron.")) continue;
    const found = checkMode(directory, name, keeps, report);
    if (found === undefined) continue;
    files.push({ name, bytes: found.bytes, mode: octal(found.mode) });
    if (unfinishedWrite.test(name)) {
      report.note("set-aside", `${name} contains data that was removed during recovery or repair; Kron never reads it`);
    }
    if (setAsideSnapshot.test(name)) {
      report.note("set-aside", `${name} is a snapshot that failed to load at startup; Kron no longer reads it`);
    }
    // A running scheduler may still be writing these.
    if (leftover.test(name) && runtime.state !== "running") {
      report.note("leftover", `${name} is an incomplete snapshot; Kron will delete it`);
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
      `${sidecarName} is missing. The next start will create it; until then, corruption near the end of the journal can be mistaken for a torn write`,
    );
  }
  return files.filter(({ name }) => name !== nextName);
}

function checkMode(directory: string, name: string, keeps: boolean, report: Report) {
  const found = nodeDisk.stat(name === "" ? directory : join(directory, name));
  const shown = name === "" ? "The directory" : name;
  if (found === undefined) return undefined;
  if (name !== "" && found.kind !== "file" && name !== "kron.sock") {
    report.problem("not-a-file", `${shown} is not a regular file`);
  }
  const uid = userOfProcess();
  if (uid === undefined || !keeps) return found;
  if ((found.mode & 0o077) !== 0) {
    const wanted = name === "" ? "0700" : "0600";
    report.problem(
      "mode-too-open",
      `${shown} has mode ${octal(found.mode)}, expected ${wanted}: other users can access it`,
    );
  }
  if (found.uid !== uid)
    report.note("other-owner", `${shown} is owned by UID ${found.uid}, but you're running as UID ${uid}`);
  return found;
}

function checkSidecar(directory: string, report: Report): void {
  const path = join(directory, sidecarName);
  const file = nodeDisk.openRead(path);
  try {
    const sidecar = readSidecar(nodeDisk, file, path);
    if (sidecar === undefined) {
      report.note("sidecar-unreadable", `${sidecarName} is damaged; the next start will recreate it`);
    } else if (sidecar.syncFailed) {
      report.problem(
        "sync-failed",
        `An fsync failed after entry ${sidecar.durable}, so later entries may not be on disk`,
      );
    }
  } finally {
    nodeDisk.close(file);
  }
}

function octal(mode: number): string {
  return (mode & 0o7777).toString(8).padStart(4, "0");
}

/** Disk usage for a data directory. */
export interface DirectorySpace extends DiskSpace {
  /** The total size of Kron's files. */
  readonly usedBytes: number;
}

/** With less free space than this, Kron rejects writes or soon will. */
const fullBytes = 1024 * 1024;

/** Measures disk usage and reports low free space. Returns undefined if the free space is unknown. */
function checkSpace(
  directory: string,
  files: readonly { readonly name: string; readonly bytes: number }[],
  report: Report,
): DirectorySpace | undefined {
  const space = diskSpace(directory);
  if (space === undefined) return undefined;
  const usedBytes = files.reduce((sum, { bytes }) => sum + bytes, 0);
  const segmentBytes = files.find(({ name }) => name === activeName)?.bytes ?? 0;
  // Each journal segment can be up to twice the size of the previous one.
  const nextBytes = Math.min(2 * segmentBytes, profileLimits.standard.segmentBytesMax);
  if (space.freeBytes < fullBytes) {
    report.problem("disk-full", "The disk is full: Kron can't start runs or save changes until you free up space");
  } else if (space.freeBytes < usedBytes + nextBytes) {
    // A checkpoint writes a new snapshot and a copy of the previous one before it deletes anything.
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

/** Reports unusable, missing, and leftover snapshots. */
async function reportSnapshots(findings: SnapshotFindings, report: Report): Promise<void> {
  const { found, snapshots, start } = findings;
  for (const snapshot of snapshots) {
    const name = basename(snapshot.path);
    if (snapshot.error !== undefined) reportUnusable(snapshot, start, report);
    const isApart = snapshot.generation === "older" && snapshot.meta !== undefined && !connects(snapshot.meta, found);
    if (isApart && snapshot.error === undefined) {
      const message = `${name} ends at entry ${snapshot.meta?.appliedIndex}, but the journal starts at ${found.firstIndex}; run \`kron journal compact\` to recreate it`;
      report.note("older-snapshot-apart", message);
    }
  }
  const newest = newestOf(snapshots);
  if (newest === undefined) reportMissing(findings, report);
  else reportNewest(newest, findings, report);
  if (newest?.kind === "file" && newest.error === undefined && newest.fileBytes >= plainBytesMax) {
    const trouble = await lmdbTrouble();
    if (trouble !== undefined) {
      report.note(
        "snapshot-in-plain-file",
        `The snapshot is stored in a plain file, ${basename(newest.path)}, because ${trouble}`,
      );
    }
  }
}

function reportUnusable({ path, generation, error }: ExaminedSnapshot, start: Start, report: Report): void {
  const fault = isKronError(error, "KRON_SNAPSHOT_FOREIGN") ? "foreign" : "damaged";
  const what = `Cannot use ${basename(path)}: ${messageOf(error)}`;
  const isOlder = generation === "older";
  const wayOut = isOlder ? "run `kron journal compact` to recreate it" : startText(start);
  report.problem(`${isOlder ? "older-snapshot" : "snapshot"}-${fault}`, `${what}; ${wayOut}`);
}

/** Describes what the next startup will do without the newest snapshot. */
function startText(start: Start): string {
  if (!start.isPossible) return "Kron can't start without it. Put it back, or restore a backup with `kron restore`";
  const source = start.from === "older-snapshot" ? "the older snapshot and the journal" : "the journal";
  return `nothing is lost: the next start will use ${source} and rename the damaged file`;
}

function reportMissing({ found, snapshots, start }: SnapshotFindings, report: Report): void {
  if (snapshots.length === 0) return;
  if (found.firstIndex > 1) report.problem("snapshot-missing", `The newest snapshot is missing; ${startText(start)}`);
  else report.note("snapshot-missing", "The newest snapshot is missing, but the journal has all the data");
}

function reportNewest(newest: ExaminedSnapshot, { snapshots, reading }: SnapshotFindings, report: Report): void {
  for (const other of snapshots) {
    if (other.generation !== "newest" || other === newest || other.error !== undefined) continue;
    report.note(
      "leftover",
      `${basename(other.path)} is older than ${basename(newest.path)}; the next checkpoint will delete it`,
    );
  }
  const { verdict, lastIndex } = reading;
  const appliedIndex = newest.digest === undefined ? 0 : (newest.meta?.appliedIndex ?? 0);
  if (appliedIndex <= lastIndex || verdict.kind === "corrupt" || verdict.kind === "dropped") return;
  report.problem(
    "journal-behind-snapshot",
    `The journal ends at entry ${lastIndex}, but the snapshot is at entry ${appliedIndex}. Put back the matching journal, or restore a backup`,
  );
}

/**
 * Returns why LMDB can't be used on this machine, if it can't. Probes in a temporary directory, since `doctor` never writes to the data
 * directory.
 */
async function lmdbTrouble(): Promise<string | undefined> {
  try {
    const trouble = await tryLmdbElsewhere();
    return trouble === undefined ? undefined : `LMDB doesn't work on this machine (${trouble})`;
  } catch (error) {
    // A failed probe says nothing about the data directory, so don't let it fail the whole check.
    return `LMDB couldn't be tested on this machine (${messageOf(error)})`;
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

/** A problem or note. `code` is stable, so scripts can rely on it. */
export interface ReportLine {
  readonly code: string;
  readonly index?: number;
  readonly timerId?: string;
  readonly message: string;
}

/**
 * Collects findings. Problems cause exit code 6, and notes don't. All are counted, but only the first `findingsKept` of each kind are
 * retained.
 */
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

  /** Adds findings from the log verifier. `count` is their total before truncation. */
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
