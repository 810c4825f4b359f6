/** `kron journal verify`, `dump`, `repair` and `compact`: commands for the journal itself. */

import { basename } from "node:path";
import type { DirectorySizes } from "../../src/api/results.ts";
import { directorySizes } from "../../src/api/served-runtime.ts";
import { decodeDefinition } from "../../src/core/definition-codec.ts";
import { isKronError, KronError, messageOf } from "../../src/core/errors.ts";
import { bytesText } from "../../src/core/figures.ts";
import { everyRow } from "../../src/core/history.ts";
import { type Entry, kindName, type LogRecord, type NotifyRule } from "../../src/core/record.ts";
import { isNotifyRule, recordFields, refuseLater } from "../../src/core/record-shape.ts";
import { redactDefinition } from "../../src/core/redact.ts";
import { formatInstant } from "../../src/core/time/instant.ts";
import { examineHistory } from "../../src/history/archive.ts";
import { deflatedNow } from "../../src/history/block.ts";
import { RecentBlocks } from "../../src/history/recent-blocks.ts";
import { SegmentFiles } from "../../src/history/segment-files.ts";
import { nodeDisk } from "../../src/journal/node-disk.ts";
import {
  beginJournal,
  countedDisk,
  type EntryWhere,
  type JournalReading,
  readJournal,
} from "../../src/journal/reader.ts";
import { type RepairReport, repairJournal } from "../../src/journal/repair.ts";
import { findJournal } from "../../src/journal/survey.ts";
import { keepSnapshots } from "../../src/runtime/open-directory.ts";
import { readBase, readByOlder } from "../../src/runtime/read-directory.ts";
import { type ExaminedSnapshot, examineSnapshots } from "../../src/snapshot/examine-snapshots.ts";
import { olderSnapshotPath, snapshotPath, storeKinds } from "../../src/snapshot/snapshot-files.ts";
import { systemClock } from "../../src/system/system.ts";
import { answer } from "../answer.ts";
import { type CommandContext, jsonVersion, type Options, readCount } from "../context.ts";
import { ExitCode, type ExitCodeValue } from "../exit-codes.ts";
import { counted, printable } from "../text/printable.ts";
import { type LabelledText, printLabelled } from "../text/table.ts";
import { isStale, judgeStart, readingJson, skippedText, snapshotsJson, verdictText } from "./doctor/doctor-start.ts";
import { askLive } from "./live.ts";
import { withLockedDirectory } from "./offline/locked-directory.ts";
import { retriedBesideWriter } from "./offline/offline.ts";
import { checkDirectory, checkThere } from "./runtime-presence.ts";

/** Checks every frame and value, and whether all acknowledged entries exist. */
export async function journalVerify(context: CommandContext): Promise<ExitCodeValue> {
  const { dataDir, output } = context;
  checkDirectory(dataDir);
  const { reading, records, snapshots, start } = await retriedBesideWriter(() => verify(context), isStale);
  if (snapshots.length === 0) checkThere(dataDir, reading);
  const isDamaged = reading.verdict.kind === "corrupt" || reading.skipped !== undefined;
  answer(context, { ...readingJson(reading), records, snapshots: snapshotsJson(snapshots) }, () => {
    const { entries, firstIndex, lastIndex, durableIndex, segments, bytes } = reading;
    const isApart = !start.isPossible && reading.verdict.kind !== "corrupt";
    printLabelled(output, [
      ["segments:", `${segments} (${bytesText(bytes)})`],
      ["entries:", `${entries}${entries === 0 ? "" : ` (${firstIndex} to ${lastIndex})`}, ${records} records`],
      ["synced:", `up to entry ${durableIndex} at least`],
      ...snapshots.map((snapshot): LabelledText => ["snapshot:", snapshotText(snapshot)]),
      ["verdict:", verdictText(reading)],
      ...(reading.skipped === undefined ? [] : [["skipped:", skippedText(reading.skipped)] as const]),
      ...(isDamaged && start.isPossible ? [["start:", "possible, and nothing is lost"] as const] : []),
      ...(isApart ? [["together:", printable(start.why)] as const] : []),
    ]);
  });
  const hasProblem = snapshots.some(({ error }) => error !== undefined);
  return isDamaged || !start.isPossible || hasProblem ? ExitCode.PROBLEMS : ExitCode.OK;
}

async function verify({ dataDir: directory, progress }: CommandContext) {
  const disk = countedDisk(nodeDisk, progress);
  const context = { directory, disk, clock: systemClock() };
  const found = findJournal(directory, disk);
  progress.begin("verifying snapshots", "bytes");
  const snapshots = await examineSnapshots(context, found);
  let records = 0;
  beginJournal(progress, directory, disk, undefined);
  const reading = readJournal(directory, disk, (index, term, entry) => {
    refuseLater(index, term, entry);
    records += entry.length - 1;
  });
  // Whether journal and snapshots together have everything.
  const start = await judgeStart(context, found, { reading, baseIndex: 0, failedAt: 0 });
  return { reading, records, snapshots, start };
}

function snapshotText({ path, error, meta, verified }: ExaminedSnapshot): string {
  const name = basename(path);
  if (error !== undefined) return `${name}: BAD: ${printable(messageOf(error))}`;
  if (meta === undefined || verified === undefined) return `${name}: empty`;
  const values = `${counted(verified.values, "value")} (${bytesText(verified.bytes)})`;
  return `${name}: as of entry ${meta.appliedIndex}, ${values}, every checksum is good`;
}

/** How often the dump continues after a writer has dropped the next entries. */
const triesMax = 20;

/** Ends a reading after the last requested entry. */
class Enough extends Error {}

/** Prints the entries from `from` to `to` as lines of JSON, with the names of their fields. */
export async function journalDump(
  context: CommandContext,
  options: Options<"from" | "to" | "limit">,
): Promise<ExitCodeValue> {
  const { dataDir, output } = context;
  const endless = Number.MAX_SAFE_INTEGER;
  const to = readCount(options.to, "--to", endless, 1, endless);
  const limit = readCount(options.limit, "--limit", endless, 0, endless);
  let next = readCount(options.from, "--from", 1, 1, endless);
  checkDirectory(dataDir);
  let count = 0;
  const onEntry = (index: number, term: number, entry: Entry, where: EntryWhere): void => {
    if (index > to || count >= limit) throw new Enough("All requested entries were printed");
    refuseLater(index, term, entry);
    // These entries were dropped after a snapshot, now or earlier. That matters if they were requested.
    if (index > next && (options.from !== undefined || next > 1)) {
      const dropped = `entries ${next} to ${index - 1} are no longer in the journal`;
      output.message(`kron: ${dropped}; a snapshot has replaced them`);
    }
    next = index + 1;
    count += 1;
    output.jsonLine(entryJson(index, term, entry, where));
  };
  for (let tries = 1; ; tries += 1) {
    const reading = readUntilEnough(dataDir, next, onEntry);
    if (reading === undefined) return ExitCode.OK;
    if (reading.verdict.kind === "dropped" && tries < triesMax) continue;
    checkThere(dataDir, reading);
    if (reading.verdict.kind !== "corrupt") return ExitCode.OK;
    const { segment, offset, firstIndex, lastIndex } = reading.verdict;
    const lost = `acknowledged entries ${firstIndex} to ${lastIndex} cannot be read (${segment}:${offset})`;
    output.message(`kron: ${lost}, the dump ends before them`);
    return ExitCode.PROBLEMS;
  }
}

function readUntilEnough(
  directory: string,
  from: number,
  onEntry: Parameters<typeof readJournal>[2],
): JournalReading | undefined {
  try {
    return readJournal(directory, nodeDisk, onEntry, { from });
  } catch (error) {
    if (error instanceof Enough) return undefined;
    throw error;
  }
}

function entryJson(index: number, term: number, [atMs, ...records]: Entry, where: EntryWhere): object {
  // The log may hold any whole number, also one that is no date.
  const at = atMs <= 8.64e15 ? formatInstant(atMs) : null;
  return { version: jsonVersion, index, term, atMs, at, ...where, records: records.map(recordJson) };
}

function recordJson(record: LogRecord): object {
  const [kind, ...values] = record;
  const fields = recordFields(kind) ?? [];
  const members = values.map((value, at) => {
    const name = fields[at]?.[0] ?? "";
    if (name === "rules" && Array.isArray(value) && value.every(isNotifyRule))
      return [name, value.map(ruleJson)] as const;
    return [name, name === "definition" ? definitionJson(value) : value] as const;
  });
  return { kind: kindName(kind), ...Object.fromEntries(members) };
}

function ruleJson([definition, on, gatherMs, repeatMs, match, name]: NotifyRule): object {
  return { definition: definitionJson(definition), on, gatherMs, repeatMs, match, name };
}

/** A definition with names and without secrets, or the number of an earlier one. */
function definitionJson(field: unknown): unknown {
  if (typeof field === "number") return field;
  try {
    return redactDefinition(decodeDefinition(field));
  } catch (error) {
    // A definition that cannot be decoded is shown unchanged.
    if (isKronError(error)) return field;
    throw error;
  }
}

/** Entries that neither the journal nor the snapshot has any more. */
interface Lost {
  readonly firstIndex: number;
  readonly lastIndex: number;
}

/**
 * Cuts a damaged journal before the damage, with `--accept-loss`. Without it, prints what would be lost. Rejects with `KRON_DIR_LOCKED`, or
 * if the snapshot cannot be used either.
 */
export async function journalRepair(
  context: CommandContext,
  { acceptLoss = false }: Options<never, "acceptLoss">,
): Promise<ExitCodeValue> {
  const { dataDir, output } = context;
  checkDirectory(dataDir);
  const clock = systemClock();
  const base = await readBase(dataDir, nodeDisk, clock);
  // Checked first, so that no lock file is created in a directory without a journal, and nothing of a later version is cut.
  const reading = readJournal(dataDir, nodeDisk, refuseLater, { base });
  if (base === undefined) checkThere(dataDir, reading);
  const report = repairJournal(dataDir, nodeDisk, { acceptLoss, clock, base });
  const { outcome, damage = null, skipped = null, lastIndex, setAside } = report;
  const lost = lostOf(report);
  const facts = { outcome, damage, skipped, lost: lost ?? null, snapshotIndex: base?.index ?? 0, lastIndex, setAside };
  answer(context, facts, () => printRepair(context, report, lost));
  if (outcome !== "loss not accepted") return ExitCode.OK;
  output.message("hint: restore a backup, or delete the damaged entries with `kron journal repair --accept-loss`");
  return ExitCode.PROBLEMS;
}

/** Entries in the snapshot are not lost, even if they are damaged in the journal. */
function lostOf({ knownIndex, lastIndex }: RepairReport): Lost | undefined {
  return knownIndex > lastIndex ? { firstIndex: lastIndex + 1, lastIndex: knownIndex } : undefined;
}

function printRepair({ output }: CommandContext, report: RepairReport, lost: Lost | undefined): void {
  const { outcome, damage, skipped, lastIndex, setAside } = report;
  if (skipped !== undefined) output.message(`note: ${skippedText(skipped)}`);
  if (damage === undefined) {
    output.line("nothing to do: no confirmed changes are missing");
    return;
  }
  const { firstIndex, lastIndex: lastDamaged, segment, offset, fault } = damage;
  const text = lost === undefined ? "nothing is" : `entries ${lost.firstIndex} to ${lost.lastIndex} are`;
  output.line(`damage:    entries ${firstIndex} to ${lastDamaged}, from ${segment}:${offset} on (${fault})`);
  output.line(`kept:      ${lastIndex === 0 ? "nothing" : `everything up to entry ${lastIndex}`}`);
  if (lost === undefined) output.line("           the snapshot holds the damaged entries");
  for (const path of setAside) output.line(`set aside: ${printable(path)}`);
  output.line(outcome === "repaired" ? `repaired, ${text} lost` : "nothing was changed");
}

// `kron journal compact`: writes both generations of the snapshot, and drops the segments that they replace. The runtime does this. Without
// one, this process does it with the lock of the directory, and runs no timers. It then also restores damaged history.

/** A checkpoint of a million timers takes seconds; a slow disk may take minutes. */
const compactMsMax = 3_600_000;

interface Compacted {
  readonly asOfEntry: number;
  readonly before: DirectorySizes;
  readonly after: DirectorySizes;
}

/** Prints the saved space. Rejects with `KRON_DIR_LOCKED`, and as the start of a runtime does. */
export async function journalCompact(context: CommandContext): Promise<void> {
  const { dataDir, output, progress } = context;
  checkDirectory(dataDir);
  const byRuntime = await askLive(context, ({ client }): Promise<Compacted> => {
    progress.begin("the runtime compacts", "");
    return client.call("journal.compact", null, { deadlineMs: compactMsMax });
  });
  const { asOfEntry, before, after } = byRuntime ?? (await compactFiles(context));
  const via = byRuntime === undefined ? "files" : "socket";
  const sizes = (sizeOf: (sizes: DirectorySizes) => string): string =>
    `${sizeOf(before)} before, ${sizeOf(after)} after`;
  answer(context, { via, asOfEntry, before, after }, () =>
    printLabelled(output, [
      ["snapshot:", `as of entry ${asOfEntry}, and an older one of the same size`],
      [
        "journal:",
        sizes(({ segments, journalBytes }) => `${counted(segments, "segment")} (${bytesText(journalBytes)})`),
      ],
      ["snapshots:", sizes(({ snapshotBytes }) => bytesText(snapshotBytes))],
      ["in all:", sizes(({ journalBytes, snapshotBytes }) => bytesText(journalBytes + snapshotBytes))],
    ]),
  );
}

async function compactFiles(context: CommandContext): Promise<Compacted> {
  const { dataDir } = context;
  const snapshots = storeKinds.flatMap((kind) => [snapshotPath(dataDir, kind), olderSnapshotPath(dataDir, kind)]);
  // Checked first, so that no lock file is created in a directory without a journal.
  if (!snapshots.some((path) => nodeDisk.exists(path))) {
    const reading = readJournal(dataDir, nodeDisk, () => undefined, { from: Number.MAX_SAFE_INTEGER });
    checkThere(dataDir, reading);
  }
  const before = directorySizes(dataDir, nodeDisk);
  const asOfEntry = await compact(context);
  return { asOfEntry, before, after: directorySizes(dataDir, nodeDisk) };
}

/** Resolves with the index of the snapshot. */
async function compact(context: CommandContext, mayMend = true): Promise<number> {
  const { dataDir } = context;
  // The options of the runtime are unknown here. So the kind of snapshot stays.
  const isPlain = nodeDisk.exists(snapshotPath(dataDir, "file")) && !nodeDisk.exists(snapshotPath(dataDir, "lmdb"));
  const more = { snapshot: isPlain ? "file" : "auto" } as const;
  try {
    const index = await withLockedDirectory(
      context,
      async (opened, settings) => {
        if (mayMend && (await mendHistory(context, opened.history.recent.baseCount))) return undefined;
        const snapshots = keepSnapshots(dataDir, opened, settings);
        // Nothing is proposed. The journal is only started to drop segments.
        const ignore = (): void => undefined;
        opened.journal.start({ committed: ignore, settled: ignore, refused: ignore, failed: ignore });
        await snapshots.compact({ writeOffMissing: true });
        await snapshots.close();
        return snapshots.snapshotIndex;
      },
      more,
    );
    // The files of history have changed, so they are opened again.
    return index ?? (await compact(context, false));
  } catch (error) {
    if (!isKronError(error, "KRON_DIR_LOCKED")) throw error;
    throw new KronError(error.code, error.message, {
      hint: "A runtime also compacts by itself. This one has no socket for commands, so stop it first",
      cause: error,
      details: error.details,
    });
  }
}

/**
 * If any of the first `count` rows of history are lost, writes all rows again that the journal still has. Resolves with whether it has
 * written. The caller has the lock.
 */
async function mendHistory({ dataDir: directory, output, progress }: CommandContext, count: number): Promise<boolean> {
  const examine = () => examineHistory(new SegmentFiles({ directory, disk: nodeDisk, count }), count);
  progress.begin("verifying the history", "");
  const before = await examine();
  if (before.missingRows === 0 && before.damaged.length === 0) return false;
  const replayed = await readByOlder(directory, nodeDisk, systemClock(), { progress, withHistory: true }, true);
  await replayed?.snapshot.file?.store.close();
  const recent =
    replayed !== undefined && replayed.state.historyCount >= count ? RecentBlocks.of(replayed.state) : undefined;
  if (recent !== undefined) {
    const files = new SegmentFiles({ directory, disk: nodeDisk, count: recent.baseCount, retention: everyRow });
    try {
      recent.closeAll();
      for (const block of recent.waiting) await files.append(deflatedNow(block));
      await files.sync();
    } finally {
      files.close();
    }
  }
  const { missingRows } = await examine();
  const restored = counted(before.missingRows - missingRows, "row");
  output.message(`note: history was damaged; the journal has restored ${restored}, and ${missingRows} are lost`);
  return recent !== undefined;
}
