/**
 * Measures a server's per-request overhead: looking up the token, and syncing an audit record before responding.
 *
 * Usage: `node dist/bench/access.js [seconds]`
 */

import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import type { Token } from "../src/core/state/tokens.ts";
import { nodeDisk } from "../src/journal/fs/node-disk.ts";
import type { Logger } from "../src/ports.ts";
import type { AuditEvent } from "../src/server/audit/audit-record.ts";
import { AuditWriter } from "../src/server/audit/audit-writer.ts";
import { verifyAudit } from "../src/server/audit/read-audit.ts";
import { TokenIndex } from "../src/server/auth/authenticator.ts";
import { hashToken } from "../src/server/auth/secrets.ts";
import { systemClock, systemRandom } from "../src/system/system.ts";
import { formatNumber, printTable } from "./support/stats.ts";

const durationMs = Number(process.argv[2] ?? 2) * 1_000;
const ignore = (): void => undefined;
const logger: Logger = { debug: ignore, info: ignore, warn: ignore, error: ignore };
const event: AuditEvent = {
  action: "timer.create",
  outcome: "ok",
  status: 200,
  actor: "ci",
  role: "operator",
  tenant: null,
  reason: null,
};

/** Returns records per second, with each caller waiting for its record to be synced before writing the next. */
async function recordRate(log: AuditWriter, callers: number): Promise<number> {
  const startMs = performance.now();
  let done = 0;
  const call = async (): Promise<void> => {
    while (performance.now() - startMs < durationMs) {
      log.record(event);
      await log.flushed();
      done += 1;
    }
  };
  await Promise.all(Array.from({ length: callers }, call));
  return (done * 1_000) / (performance.now() - startMs);
}

function lookUpRate(tokens: number): number {
  const entries = Array.from({ length: tokens }, (_, number): Token => {
    const limits = { notBeforeMs: null, expiresAtMs: null };
    return {
      name: `t${number}`,
      digest: hashToken(`kron_${number}`),
      role: "reader",
      tenant: null,
      ...limits,
    };
  });
  const index = new TokenIndex(entries, systemRandom());
  const startMs = performance.now();
  let done = 0;
  for (; performance.now() - startMs < durationMs / 4; done += 1) {
    if (index.find(`kron_${done % tokens}`, 0) === undefined) throw new Error("Token not found");
  }
  return (done * 1_000) / (performance.now() - startMs);
}

const directory = mkdtempSync(join(tmpdir(), "kron-bench-access-"));
try {
  const clock = systemClock();
  const log = new AuditWriter({
    directory,
    nodeId: "n1",
    maxFileBytes: 2 ** 26,
    maxBytes: 2 ** 30,
    disk: nodeDisk,
    clock,
    logger,
  });
  const rows: string[][] = [];
  for (const callers of [1, 16, 256]) rows.push([String(callers), formatNumber(await recordRate(log, callers))]);
  await log.close();
  printTable("Durable audit records", ["callers", "records/s"], rows);

  const rssBefore = process.memoryUsage.rss();
  const startMs = performance.now();
  const { records } = verifyAudit(nodeDisk, directory);
  const seconds = (performance.now() - startMs) / 1_000;
  const grownMb = Math.max(0, process.memoryUsage.rss() - rssBefore) / 2 ** 20;
  printTable(
    "Audit log verification",
    ["records", "records/s", "memory MB"],
    [[formatNumber(records), formatNumber(records / seconds), formatNumber(grownMb)]],
  );

  printTable(
    "Token lookup",
    ["tokens", "requests/s"],
    [10, 10_000].map((tokens) => [formatNumber(tokens), formatNumber(lookUpRate(tokens))]),
  );
} finally {
  rmSync(directory, { recursive: true });
}
