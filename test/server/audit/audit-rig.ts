/** Helpers for writing and reading an audit log on a simulated disk. */

import type { Logger } from "../../../src/ports.ts";
import type { AuditEvent, AuditRecord } from "../../../src/server/audit/audit-record.ts";
import { type AuditOptions, AuditWriter } from "../../../src/server/audit/audit-writer.ts";
import { type AuditReadOptions, type AuditSummary, readAudit } from "../../../src/server/audit/read-audit.ts";
import { VirtualClock } from "../../../src/testing.ts";
import type { SimDisk } from "../../support/sim-disk.ts";

/** The audit log's directory on the simulated disk. */
export const directory = "/data";
/** The active log file. */
export const currentPath = `${directory}/kron.audit.jsonl`;

/** Returns a sample event with the given `reason`. */
export const eventOf = (reason: string | null): AuditEvent => ({
  action: "timer.create",
  outcome: "ok",
  status: 200,
  actor: "ci",
  role: "operator",
  tenant: null,
  reason,
});

/** An audit writer, its clock, and the messages it has logged. */
export interface Rig {
  readonly log: AuditWriter;
  readonly clock: VirtualClock;
  readonly messages: string[];
}

/** Opens an audit log on `disk`. */
export function openLog(disk: SimDisk, options: Partial<AuditOptions> = {}): Rig {
  const clock = new VirtualClock();
  const messages: string[] = [];
  const record = (_: object, message: string): number => messages.push(message);
  const logger: Logger = { debug: record, info: record, warn: record, error: record };
  const common = { directory, nodeId: "n1", maxFileBytes: 1024 * 1024, maxBytes: 2 ** 30, disk, clock, logger };
  return { log: new AuditWriter({ ...common, ...options }), clock, messages };
}

/** Reads and verifies the log, returning its records and summary. Throws the same errors as `readAudit`. */
export function readAll(disk: SimDisk, options?: AuditReadOptions): { records: AuditRecord[]; summary: AuditSummary } {
  const records: AuditRecord[] = [];
  const reading = readAudit(disk, directory, options);
  for (;;) {
    const next = reading.next();
    if (next.done === true) return { records, summary: next.value };
    records.push(next.value);
  }
}

/** Returns the `reason` of every record in the log. */
export const reasonsOf = (disk: SimDisk): (string | null)[] => readAll(disk).records.map(({ reason }) => reason);
