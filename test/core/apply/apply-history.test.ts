import assert from "node:assert/strict";
import { apply } from "../../../src/core/apply/apply.ts";
import { encodeDefinition } from "../../../src/core/model/items/definition-codec.ts";
import type { StoredDependent } from "../../../src/core/model/items/dependent.ts";
import { Kind } from "../../../src/core/model/record.ts";
import { isImportedRow } from "../../../src/core/model/record-shape.ts";
import { findInvalidField, lostLedger } from "../../../src/core/model/runs/imported-row.ts";
import { encodeLedger } from "../../../src/core/model/runs/ledger.ts";
import { Status } from "../../../src/core/model/runs/outcome.ts";
import { rejectLostProgress } from "../../../src/core/plan/restart-plans.ts";
import { encodeTrusted } from "../../../src/core/values/encoded-value.ts";
import { importedRowOf } from "../../support/imported-rows.ts";
import { boom, createState, definitionOf, onceOf, StateLab } from "../../support/state-lab.ts";
import { suite } from "../../support/suite.ts";

const test = suite("importing history");
const recurring = { timerId: "report", definition: encodeDefinition(definitionOf()) };

test("leaves a tombstone at each job's last row, and counts nothing toward health", () => {
  const lab = new StateLab();
  const rows = [
    importedRowOf({ outcome: "DEAD", jobRowCount: 0 }),
    importedRowOf({ jobRowCount: 2, isDismissed: true, payload: encodeTrusted(7) }),
    importedRowOf({ timerId: "late", outcome: "MISSED", isDismissed: true, definition: encodeDefinition(onceOf()) }),
    importedRowOf({ ...recurring, outcome: "DEAD", isManual: true, run: 36 }),
    importedRowOf(recurring),
  ];
  lab.do([Kind.HISTORY_IMPORTED, 0, rows]);

  const { tombstones, items, tallies, historyCount } = lab.state;
  const { lastRow, status, rowCount } = tombstones.get("receipt") ?? {};
  assert.deepEqual([lastRow, status, rowCount], [2, Status.COMPLETED, 2]);
  assert.equal(tombstones.get("late")?.status, Status.DISMISSED);
  assert.equal(tombstones.ofTimerJob("report@run_0000000010")?.lastRow, 4);
  assert.deepEqual([historyCount, tombstones.size, items.size, tallies.size], [5, 3, 0, 0]);
  assert.equal(lab.history("receipt").length, 2);
});

test("before format 8, only appends where the record says", () => {
  const lab = new StateLab();
  lab.state.format = 7;
  const rows = [importedRowOf()];
  lab.do([Kind.HISTORY_IMPORTED, 0, rows]);
  lab.rejected([Kind.HISTORY_IMPORTED, 0, rows], "KRON_CONFLICT");

  const steps = encodeLedger({ entries: [] });
  for (const newer of [{ ownPayload: encodeTrusted(1) }, { detail: { ledger: steps } }, { detail: { parentId: "a" } }])
    assert.deepEqual([isImportedRow(importedRowOf(newer), 7), isImportedRow(importedRowOf(newer), 8)], [false, true]);
  assert.ok(isImportedRow(importedRowOf({ detail: { ledger: lostLedger } }), 7));
});

test("rows that arrive late still refer to each other, and a new run never gets an imported one's ID", () => {
  const lab = new StateLab();
  const rows = [importedRowOf({ run: 900 })];
  lab.rejected([Kind.HISTORY_IMPORTED, 1, rows], "KRON_CONFLICT");
  lab.do([Kind.HISTORY_IMPORTED, 0, [...rows, ...rows]]);

  const dependentOf = (row: number): StoredDependent => [
    "finished",
    "completed",
    0,
    [
      ["a", Status.COMPLETED, 1],
      ["b", Status.COMPLETED, row],
    ],
  ];
  lab.do([
    Kind.HISTORY_IMPORTED,
    1,
    [...rows, importedRowOf({ timerId: "last", detail: { dependencies: dependentOf(2) } })],
  ]);
  assert.deepEqual(lab.history("last")[0]?.detail?.dependencies, dependentOf(3));

  assert.ok(lab.due(lab.create("new", onceOf(), 10_000), 10_000, 0).id > 900);
});

test("applies without a history sink, and not at all if a definition is unreadable", () => {
  const state = createState();
  const rows = [importedRowOf(), importedRowOf({ definition: [] })];
  assert.throws(() => apply(state, 1, 0, [1, [Kind.HISTORY_IMPORTED, 0, rows]]), { code: "KRON_JOURNAL_CORRUPT" });

  apply(state, 1, 0, [1, [Kind.HISTORY_IMPORTED, 0, rows.slice(0, 1)]]);
  assert.equal(state.historyCount, 1);
});

test("names a row's invalid field", () => {
  const failure = { attempt: 1, outcome: "FAILED", endedAtMs: 5, durationUs: 1, error: boom, worker: null } as const;
  const detail = {
    failures: [{ ...failure, token: 0, termination: null }],
    encodedResult: encodeTrusted("sent"),
    log: { lines: [[1, 1, "info", "Sending"] as const], droppedCount: 0 },
    progress: 0.5,
  };
  for (const ledger of [lostLedger, encodeTrusted("page 2")])
    assert.ok(isImportedRow(importedRowOf({ detail: { ...detail, ledger } })));

  const invalid = {
    timerId: "",
    definition: 1,
    payload: Uint8Array.of(0xc1),
    finishedAtMs: -1,
    outcome: "OK",
    other: 1,
  };
  for (const [name, value] of Object.entries(invalid))
    assert.equal(findInvalidField({ ...importedRowOf(), [name]: value }), name);
  for (const [name, value] of Object.entries({ failures: [failure], ledger: Uint8Array.of(0xc1, 1), dependencies: [] }))
    assert.equal(findInvalidField({ ...importedRowOf(), detail: { [name]: value } }), name);
  assert.deepEqual(
    [null, importedRowOf({ definition: [] })].map((row) => isImportedRow(row)),
    [false, false],
  );
});

test("refuses to retry a job whose progress was lost, by name", () => {
  const refusal = { code: "KRON_TIMER_STATE", message: /"refund"/ };
  assert.throws(() => rejectLostProgress("refund", { ledger: lostLedger, error: boom }), refusal);
  rejectLostProgress("refund", { ledger: encodeTrusted("page 2"), error: boom });
});

test.run();
