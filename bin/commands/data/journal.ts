/** `kron journal verify`, `dump`, `repair` and `compact`: commands for the journal itself. */

import { basename } from "node:path";
import { readingJson, skippedText, snapshotsJson, verdictText } from "../../../src/admin/doctor/next-start.ts";
import {
  type Compacted,
  compactDirectory,
  type EntryVisitor,
  recordJson,
  repairDirectory,
} from "../../../src/admin/journal-maintenance.ts";
import { checkDirectory } from "../../../src/admin/presence.ts";
import type { DirectorySizes } from "../../../src/api/contract/results.ts";
import type { Entry } from "../../../src/core/model/record.ts";
import { formatInstant } from "../../../src/core/time/instant.ts";
import type { EntryWhere } from "../../../src/journal/reader.ts";
import type { RepairReport } from "../../../src/journal/repair.ts";
import { messageOf } from "../../../src/primitives/errors.ts";
import type { ExaminedSnapshot } from "../../../src/snapshot/inspect-snapshots.ts";
import { bytesText, counted } from "../../../src/text/format.ts";
import { tryRuntime, withStorage } from "../../connect/connect.ts";
import { lockOptions } from "../../connect/notes.ts";
import { type CommandContext, jsonVersion, type Options, readCount } from "../../context.ts";
import { ExitCode, type ExitCodeValue } from "../../exit-codes.ts";
import { answer } from "../../format/print-result.ts";
import { printable } from "../../format/printable.ts";
import { type LabelledText, printLabelled } from "../../format/table.ts";

/** Checks every frame and value, and whether all acknowledged entries exist. */
export async function journalVerify(context: CommandContext): Promise<ExitCodeValue> {
  const { output } = context;
  const { reading, records, snapshots, start } = await withStorage(context, (storage) => storage.verify());
  const isDamaged = reading.verdict.kind === "corrupt" || reading.skipped !== undefined;
  answer(context, { ...readingJson(reading), records, snapshots: snapshotsJson(snapshots) }, () => {
    const { entries, firstIndex, lastIndex, durableIndex, segments, bytes } = reading;
    const isApart = !start.isPossible && reading.verdict.kind !== "corrupt";
    printLabelled(output, [
      context.store === undefined ? ["segments:", `${segments} (${bytesText(bytes)})`] : ["size:", bytesText(bytes)],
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

function snapshotText({ path, error, meta, verified }: ExaminedSnapshot): string {
  const name = basename(path);
  if (error !== undefined) return `${name}: BAD: ${printable(messageOf(error))}`;
  if (meta === undefined || verified === undefined) return `${name}: empty`;
  const values = `${counted(verified.values, "value")} (${bytesText(verified.bytes)})`;
  return `${name}: as of entry ${meta.appliedIndex}, ${values}, every checksum is good`;
}

/** Prints the entries from `from` to `to` as lines of JSON, with the names of their fields. */
export async function journalDump(
  context: CommandContext,
  options: Options<"from" | "to" | "limit">,
): Promise<ExitCodeValue> {
  const { output } = context;
  const endless = Number.MAX_SAFE_INTEGER;
  const to = readCount(options.to, "--to", endless, 1, endless);
  const limit = readCount(options.limit, "--limit", endless, 0, endless);
  let next = readCount(options.from, "--from", 1, 1, endless);
  let count = 0;
  const visit: EntryVisitor = (index, term, entry, where) => {
    if (index > to || count >= limit) return false;
    // These entries were dropped after a snapshot, now or earlier. That matters if they were requested.
    if (index > next && (options.from !== undefined || next > 1)) {
      const dropped = `entries ${next} to ${index - 1} are no longer in the journal`;
      output.message(`kron: ${dropped}; a snapshot has replaced them`);
    }
    next = index + 1;
    count += 1;
    output.jsonLine(entryJson(index, term, entry, where));
    return true;
  };
  const reading = await withStorage(context, (storage) => storage.scan(next, visit));
  if (reading?.verdict.kind !== "corrupt") return ExitCode.OK;
  const { segment, offset, firstIndex, lastIndex } = reading.verdict;
  const lost = `acknowledged entries ${firstIndex} to ${lastIndex} cannot be read (${segment}:${offset})`;
  output.message(`kron: ${lost}, the dump ends before them`);
  return ExitCode.PROBLEMS;
}

function entryJson(index: number, term: number, [atMs, ...records]: Entry, where: EntryWhere | undefined): object {
  // The log may hold any whole number, also one that is no date.
  const at = atMs <= 8.64e15 ? formatInstant(atMs) : null;
  return { version: jsonVersion, index, term, atMs, at, ...where, records: records.map(recordJson) };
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
  const { snapshotIndex, ...report } = await repairDirectory(dataDir, acceptLoss);
  const { outcome, damage = null, skipped = null, lastIndex, setAside } = report;
  const lost = lostOf(report);
  const facts = { outcome, damage, skipped, lost: lost ?? null, snapshotIndex, lastIndex, setAside };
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

/** Prints the saved space. Rejects with `KRON_DIR_LOCKED`, and as the start of a runtime does. */
export async function journalCompact(context: CommandContext): Promise<void> {
  const { dataDir, output, progress } = context;
  checkDirectory(dataDir);
  const onHistoryRestored = (restoredRows: number, lostRows: number): void => {
    const restored = counted(restoredRows, "row");
    output.message(`note: history was damaged; the journal has restored ${restored}, and ${lostRows} are lost`);
  };
  const byRuntime = await tryRuntime(context, ({ client }): Promise<Compacted> => {
    progress.begin("the runtime compacts", "");
    return client.call("journal.compact", null, { deadlineMs: compactMsMax });
  });
  const { asOfEntry, before, after } =
    byRuntime ?? (await compactDirectory({ ...lockOptions(context), onHistoryRestored }));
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
