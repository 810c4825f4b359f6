/** An audit log on a disk that tests can make fail, and readers of what it left. */

import type { Logger } from "../../../src/ports.ts";
import type { AuditEvent, AuditRecord } from "../../../src/server/audit/audit-record.ts";
import { type AuditOptions, AuditWriter } from "../../../src/server/audit/audit-writer.ts";
import { type AuditReadOptions, type AuditSummary, readAudit } from "../../../src/server/audit/read-audit.ts";
import { VirtualClock } from "../../../src/testing.ts";
import type { SimDisk } from "../../support/sim-disk.ts";

/** The directory of all logs of these tests. */
export const directory = "/data";
/** The file that is written to. */
export const currentPath = `${directory}/kron.audit.jsonl`;

/** An event with its own `reason`. */
export const eventOf = (reason: string | null): AuditEvent => ({
  action: "timer.create",
  outcome: "ok",
  status: 200,
  actor: "ci",
  role: "operator",
  tenant: null,
  reason,
});

/** A log, its clock, and what it has said. */
export interface Rig {
  readonly log: AuditWriter;
  readonly clock: VirtualClock;
  readonly said: string[];
}

/** Opens the log on `disk`. */
export function openLog(disk: SimDisk, options: Partial<AuditOptions> = {}): Rig {
  const clock = new VirtualClock();
  const said: string[] = [];
  const say = (_: object, message: string): number => said.push(message);
  const logger: Logger = { debug: say, info: say, warn: say, error: say };
  const common = { directory, nodeId: "n1", fileBytesMax: 1024 * 1024, bytesMax: 2 ** 30, disk, clock, logger };
  return { log: new AuditWriter({ ...common, ...options }), clock, said };
}

/** Everything in a log that is proven, and the summary; throws as `readAudit` does. */
export function readAll(disk: SimDisk, options?: AuditReadOptions): { records: AuditRecord[]; summary: AuditSummary } {
  const records: AuditRecord[] = [];
  const reading = readAudit(disk, directory, options);
  for (;;) {
    const next = reading.next();
    if (next.done === true) return { records, summary: next.value };
    records.push(next.value);
  }
}

/** The reasons of the events in the log. */
export const reasonsOf = (disk: SimDisk): (string | null)[] => readAll(disk).records.map(({ reason }) => reason);
