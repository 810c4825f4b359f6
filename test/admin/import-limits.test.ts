/** A history block stores the differences between numbers, so an import has to refuse any that are too far apart for it. */

import assert from "node:assert/strict";
import { ImportParser } from "../../src/admin/import/import-parser.ts";
import { Recurrences } from "../../src/engine/scheduling/recurrences.ts";
import { systemZones } from "../../src/system/zone-source.ts";
import { suite } from "../support/suite.ts";

const test = suite("an import's numbers");
const atMs = Date.UTC(2027, 0, 1);
/** PostgreSQL numbers its records by the microsecond. */
const lateRecordNumber = Date.UTC(2100, 0, 1) * 1_000;

function problemLinesOf(recordCount: number, numbers: Record<string, number>): number[] {
  const lines = [
    { kind: "export", format: 3, stored: { recordCount, usedThroughMs: 0, retention: [] } },
    { kind: "timer", id: "a", options: { task: "send", every: "1h" }, state: { numbers } },
    { kind: "end" },
  ];

  const parser = new ImportParser(new Recurrences(systemZones()));
  for (const [at, line] of lines.entries()) parser.addLine({ number: at + 1, text: JSON.stringify(line) });
  parser.finish();
  parser.close();
  return parser.problems.map(({ line }) => line);
}

test("may be as large as Kron's own", () => {
  const numbers = { createdAtMs: atMs, rank: lateRecordNumber, declaredTime: Number.MAX_SAFE_INTEGER };
  assert.deepEqual(problemLinesOf(lateRecordNumber, numbers), []);
});

test("leave room for the records that follow", () => {
  assert.deepEqual(problemLinesOf(2 ** 52 - 1, {}), [1]);
  assert.deepEqual(problemLinesOf(0, { reopenKeyRun: 2 ** 52 }), [2]);
});

test("are within the range of a date if they're times", () => {
  for (const name of ["createdAtMs", "lastScheduledAtMs", "reopenScheduledAtMs"])
    assert.deepEqual(problemLinesOf(0, { [name]: lateRecordNumber }), [2], name);
});

test.run();
