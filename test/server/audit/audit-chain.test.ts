import { createHash } from "node:crypto";
import { readFileSync } from "node:fs";
import * as assert from "uvu/assert";
import { repositoryPath } from "../../../scripts/harness/repository-path.ts";
import { isKronError } from "../../../src/primitives/errors.ts";
import {
  AuditChain,
  type AuditRecord,
  emptyChain,
  formatAuditLine,
  hashRecord,
  maxAuditLineBytes,
  nextRecord,
  parseAuditLine,
} from "../../../src/server/audit/audit-record.ts";
import { SimDisk } from "../../support/sim-disk.ts";
import { suite } from "../../support/suite.ts";
import { currentPath, eventOf, readAll } from "./audit-rig.ts";

const test = suite("audit chain");
const event = eventOf(null);
const first = nextRecord(emptyChain, event, "n1", Date.UTC(2026, 5, 10, 10));
const second = nextRecord(first, { ...event, actor: 'é \u0001 " \u2028' }, "n1", Date.UTC(2026, 5, 10, 10, 0, 0, 120));

test("hashRecord() matches the hashes in logs written by other implementations", () => {
  const firstRecord = {
    seq: 1,
    ts: "2026-06-10T10:00:00.123456789Z",
    node_id: "n1",
    action: "worker.poll",
    outcome: "ok",
    status: 200,
    actor: "worker",
    role: "worker",
    tenant_id: "tenant-a",
    reason: null,
    prev_hash: "",
  };
  const hash = "f6f6afe4524252a2c21b7e68f34645f3a37855940b316c71e4a027ab263ea996";
  assert.is(hashRecord(firstRecord), hash);
  assert.is(hashRecord({ ...firstRecord, ts: firstRecord.ts.replace("Z", "+00:00") }), hash);
  const reason = 'unknown token "x" é';
  const secondRecord = { ...firstRecord, seq: 2, prev_hash: hash, reason, tenant_id: null, ts: "2026-06-10T10:00:00Z" };
  assert.is(hashRecord(secondRecord), "a9c8628fbe99a5a184c0bd143d69c31c25f0a970b47fc6717bbb1484c6a46909");
});

test("a record's hash is the SHA-256 of its sorted fields", () => {
  const { hash, ...fields } = second;
  const sorted = Object.entries({ ...fields, ts: "2026-06-10T10:00:00.120+00:00" }).sort(([a], [b]) =>
    a < b ? -1 : 1,
  );
  const text = `{${sorted.map(([name, value]) => `"${name}":${JSON.stringify(value)}`).join()}}`;
  assert.is(hash, createHash("sha256").update(text, "utf8").digest("hex"));
});

test("nextRecord() writes compact timestamps and keeps hostile strings parseable", () => {
  assert.equal([first.ts, second.ts], ["2026-06-10T10:00:00Z", "2026-06-10T10:00:00.120Z"]);
  const long = "\u0001".repeat(5_000);
  const hostile = { ...event, action: long, actor: long, tenant: long, target: long, reason: `\ud800${long}` };
  const line = formatAuditLine(nextRecord(second, hostile, long, 0));
  assert.ok(Buffer.byteLength(line) < maxAuditLineBytes);
  assert.type(parseAuditLine(line), "object");
});

test("check() verifies the golden log line by line", () => {
  const chain = new AuditChain();
  const lines = readFileSync(repositoryPath("test/golden/audit/kron.audit.jsonl"), "utf8").trimEnd().split("\n");
  for (const [index, line] of lines.entries()) assert.is(chain.check(line, index + 1).kind, "good", line);
  assert.is(chain.end?.seq, 4);
});

test("detects a bit flip in any byte of a log", () => {
  const log = readFileSync(repositoryPath("test/golden/audit/kron.audit.jsonl"));
  const disk = new SimDisk();
  const undetected: number[] = [];
  for (let at = 0; at < log.length; at += 1) {
    const corrupted = Buffer.from(log);
    corrupted.writeUInt8(log.readUInt8(at) ^ (1 << (at % 8)), at);
    disk.put(currentPath, corrupted);
    try {
      // If the final newline is damaged, the last record looks like a torn write.
      if (readAll(disk).summary.tornBytes === 0) undetected.push(at);
    } catch (error) {
      assert.ok(isKronError(error, "KRON_AUDIT_TAMPERED"), String(error));
    }
  }
  assert.equal(undetected, []);
});

test("check() identifies how a log was tampered with", () => {
  const third = nextRecord(second, event, "n1", 0);
  const log = [first, second, third].map(formatAuditLine);
  const [a = "", b = "", c = ""] = log;
  const cases: readonly (readonly [string, readonly string[], string])[] = [
    ["a record is missing", [a, c], "record seq=3 sequence mismatch, expected 2"],
    ["a record is duplicated", [a, a], "record seq=1 sequence mismatch, expected 2"],
    ["a field was changed", [a, b.replace('"status":200', '"status":403')], "record seq=2 hash mismatch"],
    ["the first record doesn't start a chain", [b.replace('"seq":2', '"seq":1')], "record seq=1 prev_hash mismatch"],
    ["a record was rewritten", [a, rewritten(second, { actor: "me" }), c], "record seq=3 prev_hash mismatch"],
    ["a field was added", [a.replace("{", '{"actor":"me",')], "line=1 invalid record: not in canonical form"],
    [
      "a field was removed",
      [a.replace('"node_id":"n1",', "")],
      "line=1 invalid record: a field is missing or has the wrong type",
    ],
    ["spaces were added", [`${a} `], "line=1 invalid record: not in canonical form"],
    ["a line isn't an object", ["5"], "line=1 invalid record: a field is missing or has the wrong type"],
  ];
  for (const [description, lines, expected] of cases) {
    const chain = new AuditChain();
    const faults = lines.map((line, index) => chain.check(line, index + 1)).find(({ kind }) => kind === "bad");
    assert.equal(faults, { kind: "bad", fault: expected }, description);
  }
  const truncated = new AuditChain().check(a.slice(0, 50), 7);
  assert.match(truncated.kind === "bad" ? truncated.fault : "", /^line=7 invalid json: /);
  assert.is(new AuditChain().check(c, 1).kind, "good", "a log can start mid-chain if older files were removed");
});

function rewritten(record: AuditRecord, change: Partial<AuditRecord>): string {
  const changed = { ...record, ...change };
  return formatAuditLine({ ...changed, hash: hashRecord(changed) });
}

test.run();
