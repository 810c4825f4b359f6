/**
 * `kron audit verify`, `tail` and `query`. They read a server's audit log from disk, checking each record against the
 * hash chain.
 */

import { join } from "node:path";
import { checkDirectory } from "../../../src/admin/presence.ts";
import { parseInstant } from "../../../src/core/time/instant.ts";
import { nodeDisk } from "../../../src/disk/node-disk.ts";
import { waitForChange } from "../../../src/output/run-log-reader.ts";
import type { Disk } from "../../../src/ports.ts";
import {
  type AuditRecord,
  auditBytes,
  auditFileName,
  type ChainEnd,
  formatAuditLine,
} from "../../../src/server/audit/audit-record.ts";
import { readAudit, retryOnRotation, verifyAudit } from "../../../src/server/audit/read-audit.ts";
import { systemClock } from "../../../src/system/system.ts";
import { pluralize } from "../../../src/text/format.ts";
import { type CommandContext, jsonVersion, type Options, parseCountOption } from "../../context.ts";
import { CommandError, ExitCode } from "../../exit-codes.ts";
import type { Output } from "../../format/output.ts";
import { printResult } from "../../format/print-result.ts";
import { printable, printableJson, truncateText } from "../../format/printable.ts";
import { parseTimeOption } from "../../format/times.ts";

const pollMs = 500;

/** Verifies the hash chain and prints any gaps. Rejects with `KRON_AUDIT_TAMPERED`. */
export async function auditVerify(context: CommandContext, options: Options<"known">): Promise<void> {
  const { dataDir, output, progress } = context;
  checkDirectory(dataDir);

  const known = options.known === undefined ? undefined : parseKnownRecord(options.known);
  const { records, firstSeq, expiredSeq, end, tornBytes, gaps, isBehind } = retryOnRotation(() => {
    progress.begin("reading the audit log", "bytes", auditBytes(nodeDisk, dataDir));
    return verifyAudit(nodeDisk, dataDir, { known, progress });
  });
  if (records === 0) throw missingAuditLogError(dataDir);

  const last = { lastSeq: end?.seq ?? 0, lastHash: end?.hash ?? null };
  printResult(context, { records, firstSeq, expiredSeq, ...last, tornBytes, gaps, isBehind }, () => {
    output.line(`Audit chain verified: ${pluralize(records, "record")} OK`);
    for (const { seq, ts, reason } of gaps) output.line(printable(`gap: record ${seq} at ${ts}: ${reason}`));
    if (isBehind) output.line(`gap: the records after ${last.lastSeq} couldn't be written to disk`);

    const isExpired = firstSeq <= expiredSeq + 1;
    const cause = isExpired
      ? "older records were removed to stay within --audit-size"
      : "the earlier files are missing";
    if (firstSeq > 1) output.message(`note: the log starts at record ${firstSeq}; ${cause}`);
    if (tornBytes > 0) {
      const tornSize = pluralize(tornBytes, "byte");
      output.message(
        `note: the log ends with a torn write (${tornSize}), which the next start will move to a separate file`,
      );
    }
  });
}

/** A missing log must not pass for an intact one: it may have been deleted, or the directory may be the wrong one. */
function missingAuditLogError(dataDir: string): CommandError {
  const hint = "A server creates one on its first request. Check --data-dir, or find out who deleted the log";
  return new CommandError(ExitCode.NOT_FOUND, `No audit log found in ${printable(dataDir)}`, hint);
}

function parseKnownRecord(text: string): ChainEnd {
  const [, seq, hash] = /^(\d{1,15}):([0-9a-f]{64})$/.exec(text) ?? [];
  if (seq !== undefined && hash !== undefined) return { seq: Number(seq), hash };
  const got = truncateText(text, 100);
  throw new CommandError(ExitCode.USAGE, `Expected --known to be <seq>:<hash>, such as 4711:9f86…, got ${got}`);
}

/**
 * Prints the matching records. If the chain is broken, prints the records before the break, then rejects with
 * `KRON_AUDIT_TAMPERED`.
 */
export async function auditQuery(
  context: CommandContext,
  { actor, action, since, until, to }: Options<"actor" | "action" | "since" | "until" | "to">,
): Promise<void> {
  const { dataDir, output, progress } = context;
  checkDirectory(dataDir);

  const sinceMs = since === undefined ? Number.NEGATIVE_INFINITY : parseTimeOption(since, "--since", context);
  let beforeMs =
    until === undefined ? Number.POSITIVE_INFINITY : parseTimeOption(until, "--until", context, { isAfter: true });
  // `--to` comes from Kron for Python.
  if (to !== undefined) beforeMs = parseTimeOption(to, "--to", context, { isAfter: true });

  const bytes = auditBytes(nodeDisk, dataDir);
  if (bytes === 0) throw missingAuditLogError(dataDir);

  progress.begin("reading the audit log", "bytes", bytes);
  for (const record of readAudit(nodeDisk, dataDir, { progress })) {
    const matchesFilter = (actor ?? record.actor) === record.actor && (action ?? record.action) === record.action;
    const atMs = parseInstant(record.ts, "ts");
    if (matchesFilter && atMs >= sinceMs && atMs < beforeMs) printRecord(output, record);
  }
}

/** Prints the latest records, then follows new ones unless `follow` is false. Rejects with `KRON_AUDIT_TAMPERED`. */
export async function auditTail(context: CommandContext, options: Options<"limit", "follow">): Promise<void> {
  const { dataDir, output } = context;
  checkDirectory(dataDir);
  const limit = parseCountOption(options.limit, "--limit", { fallback: 20, min: 0, max: 100_000 });

  // Always read the last record, since new records are verified against it.
  const latest = retryOnRotation(() => [...readAudit(nodeDisk, dataDir, { last: Math.max(1, limit) })]);
  if (latest.length === 0 && options.follow === false) throw missingAuditLogError(dataDir);
  for (const record of limit === 0 ? [] : latest) printRecord(output, record);

  let lastSeen: ChainEnd = latest.at(-1) ?? { seq: 0, hash: "" };
  const path = join(dataDir, auditFileName);
  while (options.follow !== false) {
    output.flush();
    await waitForChange(nodeDisk.exists(path) ? path : undefined, systemClock(), pollMs);
    for (const record of retryOnRotation(() => readRecordsAfter(nodeDisk, dataDir, lastSeen))) {
      printRecord(output, record);
      lastSeen = record;
    }
  }
}

/** Returns the records after `lastSeen`, even if the log has been rotated since. */
export function readRecordsAfter(disk: Disk, dataDir: string, lastSeen: ChainEnd): AuditRecord[] {
  const added = readAdded(disk, dataDir, lastSeen);
  const isGap = added[0] !== undefined && added[0].seq > lastSeen.seq + 1;
  // A rotation during the read can hide some records. Reading again finds them.
  return isGap ? readAdded(disk, dataDir, lastSeen) : added;
}

function readAdded(disk: Disk, dataDir: string, lastSeen: ChainEnd): AuditRecord[] {
  const known = lastSeen.seq === 0 ? undefined : lastSeen;
  for (let last = 16; ; last *= 4) {
    const records = [...readAudit(disk, dataDir, { last, known })];
    const first = records[0];
    if (first === undefined || first.seq <= lastSeen.seq || records.length < last) {
      return records.filter(({ seq }) => seq > lastSeen.seq);
    }
  }
}

/** Prints a record as it appears in the file. `--json` and `--jsonl` add the format version. */
function printRecord(output: Output, record: AuditRecord): void {
  if (output.options.isJson) output.jsonLine({ version: jsonVersion, ...record });
  else output.line(printableJson(formatAuditLine(record)));
}
