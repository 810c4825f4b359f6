/** The part of `kron doctor` about snapshots: which can be used, and what happens to the others. */

import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { basename, join } from "node:path";
import { isKronError, messageOf } from "../../../src/core/errors.ts";
import { bytesText } from "../../../src/core/figures.ts";
import type { FoundJournal } from "../../../src/journal/base.ts";
import { nodeDisk } from "../../../src/journal/node-disk.ts";
import type { JournalReading } from "../../../src/journal/reader.ts";
import { connects } from "../../../src/snapshot/choose-snapshot.ts";
import { type ExaminedSnapshot, newestOf } from "../../../src/snapshot/examine-snapshots.ts";
import { probeLmdb } from "../../../src/snapshot/lmdb-probe.ts";
import { plainBytesMax } from "../../../src/snapshot/open-store.ts";
import type { RuntimePresence } from "../runtime-presence.ts";
import { type DisplayZone, timeInText } from "../times.ts";
import type { Report } from "./doctor-report.ts";
import type { Start } from "./doctor-start.ts";

/** The results of the examination. */
export interface SnapshotFindings {
  readonly directory: string;
  readonly found: FoundJournal;
  readonly snapshots: readonly ExaminedSnapshot[];
  readonly reading: JournalReading;
  readonly runtime: RuntimePresence;
  readonly start: Start;
}

/** Reports each snapshot. */
export async function reportSnapshots(findings: SnapshotFindings, report: Report): Promise<void> {
  const { found, snapshots, start } = findings;
  for (const snapshot of snapshots) {
    const name = basename(snapshot.path);
    if (snapshot.error !== undefined) reportUnusable(snapshot, start, report);
    for (const problem of snapshot.verified?.problems ?? []) {
      report.problem("history-damaged", `${name}: ${problem}; ${historyWayOut(snapshot)}`);
    }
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

/** The snapshots in one line. */
export function snapshotsText(snapshots: readonly ExaminedSnapshot[], zone: DisplayZone, nowMs: number): string {
  if (snapshots.length === 0) return "none";
  return snapshots
    .map(({ path, meta, fileBytes, error }) => {
      if (error !== undefined || meta === undefined) return `${basename(path)} cannot be used`;
      const when = timeInText(meta.writtenAtMs, zone, nowMs);
      return `${basename(path)} as of entry ${meta.appliedIndex}, ${bytesText(fileBytes)}, written ${when}`;
    })
    .join("; ");
}

/** The snapshots for `--json`. */
export function snapshotsJson(snapshots: readonly ExaminedSnapshot[]): object[] {
  return snapshots.map(({ path, kind, generation, fileBytes, error, meta, digest, verified }) => ({
    name: basename(path),
    kind,
    generation,
    bytes: fileBytes,
    usable: digest !== undefined,
    error: isKronError(error) ? { code: error.code, message: error.message } : null,
    appliedIndex: meta?.appliedIndex ?? null,
    writtenAtMs: meta?.writtenAtMs ?? null,
    digest: digest ?? null,
    values: verified?.values ?? null,
    historyRows: verified?.historyRows ?? null,
    historyBytes: verified?.historyBytes ?? null,
  }));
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
  if (start.from === "snapshot") return "the next start uses the rest of it; a backup may have the lost history";
  const source = start.from === "older-snapshot" ? "the older snapshot and the journal" : "the journal";
  return `nothing is lost: the next start uses ${source}, and renames the damaged file`;
}

function historyWayOut({ generation }: ExaminedSnapshot): string {
  if (generation === "older") return "`kron journal compact` creates it again";
  return "no timers are lost; stop the runtime and run `kron journal compact`, which restores what the older snapshot and the journal still hold";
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
