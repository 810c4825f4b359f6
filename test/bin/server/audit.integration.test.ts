/** Tests `kron audit` against a golden audit log, both as is and while it grows. */

import { appendFileSync, copyFileSync, readFileSync, renameSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import * as assert from "uvu/assert";
import { readRecordsAfter } from "../../../bin/commands/server/audit.ts";
import { until } from "../../../scripts/harness/deadline.ts";
import { repositoryPath } from "../../../scripts/harness/repository-path.ts";
import { nodeDisk } from "../../../src/disk/node-disk.ts";
import type { Disk } from "../../../src/ports.ts";
import {
  type AuditEvent,
  type AuditRecord,
  formatAuditLine,
  nextRecord,
} from "../../../src/server/audit/audit-record.ts";
import { eventOf } from "../../server/audit/audit-rig.ts";
import { suite } from "../../support/suite.ts";
import { scratchDirectory } from "../command-line.ts";
import { KronBatch } from "../kron-batch.ts";
import { KronProcess } from "../kron-process.ts";

const test = suite("kron audit");
const batch = new KronBatch();
test.after(() => batch.end());

const golden = repositoryPath("test/golden/audit/kron.audit.jsonl");
const lines = readFileSync(golden, "utf8").trimEnd().split("\n");

function logDirectory(): string {
  const directory = scratchDirectory();
  copyFileSync(golden, join(directory, "kron.audit.jsonl"));
  return directory;
}

test("verify accepts an intact log and detects truncation and tampering", async () => {
  const directory = logDirectory();
  const verify = (...args: string[]) => batch.run(["audit", "verify", "--data-dir", directory, ...args]);
  assert.equal(await verify(), { exitCode: 0, stdout: "Audit chain verified: 4 records OK\n", stderr: "" });
  assert.match(
    (await verify("--known", `9:${"0".repeat(64)}`)).stderr,
    /^kron: TAMPERED: truncated after record seq=4/,
  );
  const { lastSeq, lastHash } = JSON.parse((await verify("--json")).stdout);
  assert.is((await verify("--known", `${lastSeq}:${lastHash}`)).exitCode, 0);
  assert.match((await verify("--known", `3:${lastHash}`)).stderr, /record seq=3 doesn't match the known hash/);
  assert.is((await verify("--known", "nine")).exitCode, 2);
  const path = join(directory, "kron.audit.jsonl");
  appendFileSync(path, '{"seq":5');
  assert.match((await verify()).stderr, /^note: the log ends with a torn write \(8 bytes\)/);
  writeFileSync(path, `${lines.slice(1).join("\n")}\n`);
  assert.match((await verify()).stderr, /^note: the log starts at record 2/);
  writeFileSync(path, lines.join("\n").replace('"status":403', '"status":200'));
  const { exitCode, stderr } = await verify();
  assert.equal([exitCode, stderr.split("\n")[0]], [6, "kron: TAMPERED: record seq=3 hash mismatch"]);
});

test("a missing or empty log is an error", async () => {
  const emptied = logDirectory();
  writeFileSync(join(emptied, "kron.audit.jsonl"), "");
  for (const directory of [scratchDirectory(), emptied]) {
    for (const args of [["verify"], ["query"], ["tail", "--no-follow"]]) {
      assert.is((await batch.run(["audit", ...args, "--data-dir", directory])).exitCode, 3, args[0]);
    }
  }
});

test("verify lists the gaps that the server recorded", async () => {
  const directory = logDirectory();
  const event = { ...eventOf("7 records were dropped"), action: "audit.lost" };
  const lost = nextRecord(JSON.parse(lines[3] ?? ""), event, "n1", Date.UTC(2026, 5, 11));
  appendFileSync(join(directory, "kron.audit.jsonl"), `${formatAuditLine(lost)}\n`);
  writeFileSync(join(directory, "kron.audit.behind"), "");
  const { stdout } = await batch.run(["audit", "verify", "--data-dir", directory]);
  assert.equal(stdout.trimEnd().split("\n").slice(1), [
    "gap: record 5 at 2026-06-11T00:00:00Z: 7 records were dropped",
    "gap: the records after 5 couldn't be written to disk",
  ]);
});

test("query combines filters and time ranges", async () => {
  const directory = logDirectory();
  const cases: readonly (readonly [args: string, seqs: readonly number[]])[] = [
    ["", [1, 2, 3, 4]],
    ["--actor worker", [1, 2]],
    ["--actor worker --action timer.create", []],
    ["--since 2026-06-10T10:00:01.5Z", [3, 4]],
    ["--until 2026-06-10T12:00+02:00", [2]],
    ["--since 2026-06-10 --until 2026-06-10", [1, 2, 3, 4]],
    ["--until 2026-06-09", []],
    ["--since 1s --now 2026-06-10T10:00:02Z", [3, 4]],
    // Dates use the display time zone. In Kiritimati, June 11 starts at 10:00 UTC on June 10.
    ["--since 2026-06-11 --tz Pacific/Kiritimati", [1, 2, 3, 4]],
    ["--since 2026-06-11 --tz Pacific/Auckland", []],
    ["--until 2026-06-10 --tz Pacific/Kiritimati", []],
    // Kron for Python's flags keep their original meaning.
    ["--from 2026-06-10T10:00:01.5Z", [3, 4]],
    ["--to 2026-06-10T12:00+02:00", [2]],
    ["--from 2026-06-10 --to 2026-06-10", [1, 2, 3, 4]],
  ];
  for (const [args, seqs] of cases) {
    const words = args.split(" ").filter((word) => word !== "");
    const { stdout, exitCode } = await batch.run(["audit", "query", "--data-dir", directory, ...words]);
    assert.is(exitCode, 0);
    assert.is(stdout, seqs.map((seq) => `${lines[seq - 1]}\n`).join(""), args);
  }
  assert.is((await batch.run(["audit", "query", "--since", "2026-13-01", "--data-dir", directory])).exitCode, 2);
  assert.is((await batch.run(["audit", "query", "--since", "15", "--data-dir", directory])).exitCode, 2);
});

test("tail prints the latest records and follows new ones across a rotation", async () => {
  const directory = logDirectory();
  const existing = await batch.run(["audit", "tail", "-n", "2", "--no-follow", "--data-dir", directory]);
  assert.is(existing.stdout, `${lines.slice(2).join("\n")}\n`);
  const follow = new KronProcess(["audit", "tail", "--limit", "1", "--data-dir", directory]);
  await until(() => follow.stdout === `${lines[3]}\n`, "the last record");
  const event: AuditEvent = {
    action: "timer.list",
    outcome: "ok",
    status: 200,
    actor: "ci",
    role: "reader",
    tenant: null,
    reason: null,
  };
  let lastRecord = JSON.parse(lines[3] ?? "") as AuditRecord;
  for (let count = 0; count < 40; count += 1) {
    lastRecord = nextRecord(lastRecord, event, "n1", Date.UTC(2026, 5, 10));
    if (count === 20)
      renameSync(join(directory, "kron.audit.jsonl"), join(directory, "kron.audit.0000000000000001.jsonl"));
    appendFileSync(join(directory, "kron.audit.jsonl"), `${formatAuditLine(lastRecord)}\n`);
  }
  await until(() => follow.stdout.endsWith(`${formatAuditLine(lastRecord)}\n`), "the added records");
  assert.equal(
    follow.stdout
      .trimEnd()
      .split("\n")
      .map((line) => (JSON.parse(line) as AuditRecord).seq),
    Array.from({ length: 41 }, (_, index) => index + 4),
  );
  follow.child.kill();
  await follow.exited();
});

test("tail doesn't miss records written just before a rotation", () => {
  const directory = logDirectory();
  const path = join(directory, "kron.audit.jsonl");
  let listCount = 0;
  const disk: Disk = {
    ...nodeDisk,
    list(listedPath) {
      const names = nodeDisk.list(listedPath);
      listCount += 1;
      if (listCount === 1) {
        writeFileSync(join(directory, "kron.audit.0000000000000001.jsonl"), `${lines.slice(0, 3).join("\n")}\n`);
        writeFileSync(path, `${lines[3]}\n`);
      }
      return names;
    },
  };
  const { seq, hash } = JSON.parse(lines[0] ?? "") as AuditRecord;
  assert.equal(
    readRecordsAfter(disk, directory, { seq, hash }).map((record) => record.seq),
    [2, 3, 4],
  );
});

test.run();
