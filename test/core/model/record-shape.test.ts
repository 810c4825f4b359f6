import { readFileSync } from "node:fs";
import { inspect } from "node:util";
import * as assert from "uvu/assert";
import { apply } from "../../../src/core/apply/apply.ts";
import { maxFormat } from "../../../src/core/model/format.ts";
import { encodeDefinition } from "../../../src/core/model/items/definition-codec.ts";
import { type Entry, Kind } from "../../../src/core/model/record.ts";
import { checkEntry, recordFields, rejectNewerVersion } from "../../../src/core/model/record-shape.ts";
import { digest } from "../../../src/core/state/digest.ts";
import { State } from "../../../src/core/state/state.ts";
import { maxInstantMs } from "../../../src/core/time/instant.ts";
import { encodeTrusted } from "../../../src/core/values/encoded-value.ts";
import { isKronError } from "../../../src/primitives/errors.ts";
import { importedRowOf } from "../../support/imported-rows.ts";
import { boom, boomWith, definitionOf } from "../../support/state-lab.ts";
import { suite } from "../../support/suite.ts";

const test = suite("record validation");
const definition = encodeDefinition(definitionOf());
const validRecords: readonly (readonly unknown[])[] = [
  [Kind.RUNTIME_STARTED, "boot"],
  [Kind.RUNTIME_STARTED, "boot", 4_294_967_296],
  [Kind.RUNTIME_STOPPED],
  [Kind.CLOCK_STEPPED, -5],
  [Kind.CLOCK_DISTRUSTED, -5, 9],
  [Kind.CLOCK_TRUSTED, 5],
  [Kind.FORMAT_RAISED, maxFormat],
  [Kind.ALL_PAUSED, "acme", 5, "move"],
  [Kind.ALL_RESUMED, "", 0],
  [Kind.TIMER_RESTORED, "a", definition, 1, null, [], null, 1, 2, 3, 4, 5, 6, 1, 0, 0, 3, 0],
  [Kind.IDS_DROPPED, 5, 0],
  [Kind.IDS_DROPPED, 5, 0, 5, 0, [1, 5, 8, 9], 7, [], 0, 3, 2],
  [Kind.JOB_PRUNED, "a", 5, 7],
  [Kind.ERASURE_STARTED],
  [Kind.IDS_IMPORTED, 1, 2, new Uint8Array()],
  [Kind.TIMER_CREATED, "a", definition, 0, maxInstantMs, Uint8Array.of(1)],
  [Kind.TIMER_CREATED, "a", 7, 0, 0, null],
  [Kind.TIMER_UPDATED, 1, definition, 0, -1, null],
  [Kind.TIMER_PAUSED, 1],
  [Kind.TIMER_RESUMED, 1],
  [Kind.TIMER_CANCELLED, 1],
  [Kind.TIMER_PROMOTED, 1],
  [Kind.TIMER_BLOCKED, "a", 0, ["b"]],
  [Kind.RUN_DEPENDENCY_FAILED, 1],
  [Kind.RUN_EXPIRED, 1],
  [Kind.RUN_DISCARDED, 1, boom],
  [Kind.RUN_REJECTED, -1, ["KronError", "Taken", null, "KRON_ID_TAKEN"]],
  [Kind.RUN_IMPORTED, -1, 1_000],
  [Kind.TIMER_DISMISSED, 1, "ada"],
  [Kind.TIMER_REMOVED, "a"],
  [Kind.TIMER_DECLARED, 1, 5],
  [Kind.TIMER_RUNS_IMPORTED, 1, 5, 1_000],
  [Kind.TIMER_OPTIONS_INHERITED, 1, definition, 2],
  [Kind.RUN_REOPENED, 1, null],
  [Kind.RUN_SNOOZED, 1, 1, 5],
  [Kind.RUN_CANCEL_REQUESTED, 1, "requested", 1],
  [Kind.TIMERS_EVICTED, []],
  [Kind.TIMERS_EVICTED, [1, 16_777_217]],
  [Kind.RUN_DUE, 1, 2, 3, 0, 1],
  [Kind.RUN_TRIGGERED, 1, 0, null],
  [Kind.RUN_STARTED, 1, 1],
  [Kind.RUN_SUCCEEDED, 1, 1, 0, 0, Uint8Array.of(1), null],
  [Kind.RUN_SUCCEEDED, 1, 1, 0, 0, null, "note"],
  [Kind.RUN_FAILED, 1, 1, 0, 0, 0, boom],
  [Kind.RUN_TIMED_OUT, 1, 1, 0, 0, 0, ["E", "m", "stack", "CODE"]],
  [Kind.RUN_LOST, 1, 1, 0, 0, 0, boom],
  [Kind.RUN_LOST, 1, 1, 0, 0, 0, boom, null, 1],
  [Kind.RUN_LOST, 1, 1, 0, 0, 0, boomWith({ exitCode: 1 })],
  [Kind.RUN_CANCELLED, 1, "requested", 0],
  [Kind.RUN_MISSED, 1, 2, 3, 2, 4, "late"],
  [Kind.RUN_SKIPPED_OVERLAP, 1, 2, 3, 2, 4],
  [Kind.RUN_CLAIMED, 0, 1, 3],
  [Kind.RUN_RELEASED, 2, 2],
  [Kind.RUN_LEASE_EXPIRED, 1, 1, 0, 0, 0, boom],
  [Kind.RUN_RETRY_ADVANCED, 1],
  [Kind.RUN_LEDGER_SAVED, 1, 1, Buffer.of(7)],
  [Kind.RUN_LOGGED, 1, [[5, 1, "info", "line", "{}"]], 0],
  [Kind.WORKER_REGISTERED, "w", ["mail", ""], 1_000],
  [Kind.WORKER_REGISTERED, "w", [], 1_000],
  [Kind.WORKER_HEARTBEAT, 1],
  [Kind.WORKER_LOST, 1],
  [Kind.REQUEST_RECORDED, "r", 2],
  [Kind.CLAIM_RECORDED, "r"],
  [Kind.CALL_RECORDED, "client", 2, 1, 1, 1, "null"],
  [Kind.TOKEN_CREATED, ["ci", "a".repeat(64), "reader", null, null, 5], 0],
  [Kind.TOKEN_REVOKED, "ci"],
  [Kind.TOKENS_IMPORTED, []],
  [Kind.RETENTION_SET, [0, 0, 0, 0, 50, 0]],
  [Kind.HISTORY_IMPORTED, 0, [importedRowOf()]],
  [Kind.STATE_IMPORTED, 900, 5, [0, 2 ** 35]],
  [Kind.TIMER_STATE_IMPORTED, -1, encodeTrusted({ numbers: { rank: 7 } })],
  [Kind.PROCESS_LOST, "\u241fapp", "mail@web-1:7", 5],
  [Kind.TASK_PAUSED, "transcode", "media", 0, "", ""],
  [Kind.TASK_RESUMED, "transcode", "media", 0],
  [Kind.TASKS_DECLARED, "acme", ["sync"], ["ask"]],
  [Kind.SYNC_MARKED, [["a", "main", "", "f00d"]]],
  [Kind.ISSUE_OPENED, "k", "hung-runs", "hung", 1, 5, "acme", "q", "t", "id", "running", "Hung", "Fix"],
  [Kind.ISSUE_ESCALATED, "k", "hung-runs", "hung", 1, 5, "acme", "q", "t", "id", "running", "Hung", "Fix"],
  [Kind.ISSUE_DOWNGRADED, "k", "hung-runs", "hung", 1, 5, "acme", "q", "t", "id", "running", "Hung", "Fix"],
  [Kind.ISSUE_CLEARED, "k", "hung-runs", "hung", 1, 5, "acme", "q", "t", "id", "running", "Hung", "Fix"],
  [Kind.NODE_LOST, "n1"],
  [Kind.NODE_RECOVERED, "n1"],
  [Kind.NODE_REMOVED, "n1"],
  [Kind.CLOCK_CORRECTED, 1, 2, 3],
];

function assertBadEntry(
  data: unknown,
  message: RegExp,
  code: "KRON_JOURNAL_CORRUPT" | "KRON_DATA_VERSION" = "KRON_JOURNAL_CORRUPT",
): void {
  assert.throws(
    () => checkEntry(data, "kron.aof:40"),
    (error: unknown) => isKronError(error, code) && message.test(error.message),
    `${String(message)} for ${inspect(data)}`,
  );
}

test("has a schema for every record kind, and accepts valid records", () => {
  for (const kind of Object.values(Kind)) assert.ok(recordFields(kind) !== undefined, String(kind));
  assert.is(recordFields(99), undefined);
  const entry = [5, ...validRecords];
  assert.is(checkEntry(entry, "here"), entry);
  assert.equal(checkEntry([0], "here"), [0]);
});

test("rejects a record with too few or too many fields", () => {
  for (const record of validRecords) {
    const fields = recordFields(record[0] as number) ?? [];
    const requiredCount = fields.filter(({ isOptional }) => !isOptional).length;
    assertBadEntry(
      [5, [...record, ...new Array<number>(fields.length + 2 - record.length).fill(1)]],
      /with \d+ fields/,
      "KRON_DATA_VERSION",
    );
    if (requiredCount > 0) assertBadEntry([5, record.slice(0, requiredCount)], /fields, expected/);
  }
});

test("rejects malformed entries and records", () => {
  for (const data of [
    null,
    {},
    "x",
    [],
    [-1],
    [1.5],
    ["1"],
    [maxInstantMs + 1],
    [Number.NaN],
    [null, validRecords[0]],
  ]) {
    assertBadEntry(data, /Bad entry at kron\.aof:40: expected \[atMs/);
  }
  for (const record of [null, 1, "x", {}]) assertBadEntry([5, record], /record 0 is not a tuple/);
});

test("reports an unknown record kind as a version mismatch", () => {
  for (const kind of [0, 99, "20", null, undefined, {}, Object.create(null), [20]]) {
    assertBadEntry([5, validRecords[1], [kind]], /a record of kind .* at kron\.aof:40/, "KRON_DATA_VERSION");
  }
});

test("names the invalid field and its value", () => {
  for (const [record, message] of [
    [
      [Kind.RUNTIME_STARTED, 5],
      /record 0 \(RUNTIME_STARTED\) has a bad runtimeId: expected a well-formed string, got 5/,
    ],
    [[Kind.CLOCK_STEPPED, 0.5], /bad deltaMs: expected an integer/],
    [
      [Kind.TIMER_CREATED, "a", definition, 0, -1, null],
      /bad nextAtMs: expected a timestamp from 1970 to 9999, got -1/,
    ],
    [[Kind.TIMER_CREATED, "a", definition, maxInstantMs + 1, 0, null], /bad anchorMs/],
    [[Kind.TIMER_CREATED, "a", [[3], 2], 0, 0, null], /bad definition: expected a timer definition/],
    [[Kind.TIMER_CREATED, "a", null, 0, 0, null], /bad definition/],
    [[Kind.TIMER_CREATED, "a", -1, 0, 0, null], /bad definition/],
    [[Kind.TIMER_UPDATED, 1, definition, 0, -2, null], /bad nextAtMs: .* or -1/],
    [[Kind.RUN_RETRY_ADVANCED, 1, 0, "start"], /bad restart/],
    [[Kind.TIMER_RESUMED, -1], /bad timer: expected a non-negative integer/],
    [[Kind.TIMER_PAUSED, -2], /bad timer: expected an integer of at least -1/],
    [[Kind.TIMER_PAUSED, 2 ** 53], /bad timer/],
    [[Kind.TIMER_PAUSED, 1n], /bad timer: .* got a bigint/],
    [[Kind.RUN_DUE, 1, 2, 3, 0, 3], /bad start: expected 0, 1, or 2/],
    [[Kind.RUN_DUE, 1, 2, 3, 0, true], /bad start/],
    [[Kind.RUN_SUCCEEDED, 1, 1, 0, 0, null, 5], /bad resultOmittedReason: expected a string or null/],
    [[Kind.RUN_FAILED, 1, 1, 0, 0, 0, ["E", "m", null]], /bad error: expected \[name, message, stack, code\]/],
    [[Kind.RUN_FAILED, 1, 1, 0, 0, 0, "E"], /bad error/],
    [[Kind.RUN_FAILED, 1, 1, 0, 0, 0, [1, "m", null, null]], /bad error/],
    [[Kind.RUN_FAILED, 1, 1, 0, 0, 0, ["E", 1, null, null]], /bad error/],
    [[Kind.RUN_FAILED, 1, 1, 0, 0, 0, ["E", "m", 1, null]], /bad error/],
    [[Kind.RUN_FAILED, 1, 1, 0, 0, 0, ["E", "m", null, 1]], /bad error/],
  ] as const) {
    assertBadEntry([5, record], message);
  }
});

test("the termination method is optional, but must be a known value", () => {
  const failed = [Kind.RUN_FAILED, 1, 1, 0, 0, 0, boom];
  const cancelled = [Kind.RUN_CANCELLED, 1, "requested", 0];
  for (const termination of ["thread-terminated", "process-terminated", "process-killed", "abandoned"]) {
    checkEntry([5, [...failed, termination], [...cancelled, termination]], "here");
  }
  for (const record of [failed, cancelled]) {
    for (const termination of [undefined, 1, {}])
      assertBadEntry([5, [...record, termination]], /bad termination: expected a forced termination method/);
    assertBadEntry([5, [...record, "vaporized"]], /ended as "vaporized"/, "KRON_DATA_VERSION");
    assertBadEntry([5, [...record, "abandoned", 1, 1, 1]], /with \d+ fields/, "KRON_DATA_VERSION");
  }
  assertBadEntry([5, [...cancelled, null]], /bad termination/);
  for (const extraFields of [[null], [null, 1], ["abandoned", 0]]) checkEntry([5, [...failed, ...extraFields]], "here");
  assertBadEntry([5, [...failed, null, 2]], /bad interrupted: expected 0 or 1/);
});

test("error details must be a small object of plain data", () => {
  const failed = (details: unknown) => [5, [Kind.RUN_FAILED, 1, 1, 0, 0, 0, [...boom, details]]];
  checkEntry(failed({}), "here");
  for (const details of [null, undefined, [], "text", 1, new Date(0), { at: new Map() }, { text: "x".repeat(2_048) }])
    assertBadEntry(failed(details), /bad error: expected \[name, message, stack, code\] with optional details/);
  assertBadEntry([5, [Kind.RUN_FAILED, 1, 1, 0, 0, 0, [...boom, {}, 1]]], /bad error/);
});

test("both validation and apply() reject a newer format, leaving the state unchanged", () => {
  const newerEntry: Entry = [5, [Kind.CLOCK_STEPPED, 1], [Kind.FORMAT_RAISED, maxFormat + 1]];
  assertBadEntry(newerEntry, /can't read format \d+ in the log/, "KRON_DATA_VERSION");
  assert.throws(() => rejectNewerVersion(1, 0, newerEntry), /can't read format/);
  const state = new State();
  assert.throws(() => apply(state, 1, 0, newerEntry), /can't read format/);
  assert.is(digest(state), digest(new State()));
  state.format += 1;
  assert.is.not(digest(state), digest(new State()));
  for (const format of [0, "1"]) assertBadEntry([5, [Kind.FORMAT_RAISED, format]], /bad format/);
  rejectNewerVersion(1, 0, [5, [Kind.FORMAT_RAISED, 0]]);
});

test("rejects a log that has to be migrated", () => {
  assertBadEntry([5, [Kind.FORMAT_RAISED, 2]], /has to be migrated/, "KRON_DATA_VERSION");
});

test("docs/internals/journal-format.md lists every record kind and its fields", () => {
  const page = readFileSync("docs/internals/journal-format.md", "utf8").replaceAll(/ \([^)\n]*\)/g, "");
  const fieldsOf = (kind: number): string | undefined =>
    recordFields(kind)
      ?.map(({ name, isOptional }) => `${name}${isOptional ? "?" : ""}`)
      .join(", ");
  for (const [name, kind] of Object.entries(Kind)) {
    const row = new RegExp(`^\\| +${kind} \\| \`${name}\` +\\|(.*)\\|$`, "m").exec(page)?.[1]?.trim();
    assert.is(row?.startsWith("as ") ? fieldsOf(Number(row.slice(3))) : row, fieldsOf(kind), name);
  }
});

test.run();
