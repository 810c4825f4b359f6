import { equal, is } from "uvu/assert";
import { decodeLedger, EntryKind, encodeLedger, type LedgerEntry } from "../../../src/core/model/runs/ledger.ts";
import { formatLedger, parseLedger } from "../../../src/core/model/runs/parse-ledger.ts";
import type { Run } from "../../../src/core/model/runs/run.ts";
import { withoutRounds } from "../../../src/core/older-formats/ledgers.ts";
import { withCurrentOptions } from "../../../src/core/older-formats/options.ts";
import { isOlderTaskRow, isOlderTimerRow, withCurrentRowOptions } from "../../../src/core/older-formats/outbox-rows.ts";
import { asStoredIn, withCurrentNames } from "../../../src/core/older-formats/run-fields.ts";
import { decodeValue, encodeTrusted } from "../../../src/core/values/encoded-value.ts";
import { suite } from "../../support/suite.ts";

const test = suite("values that older formats stored");

test("a run's fields have their old names only in an old format", () => {
  const metadata = { progress: 1, ledger: encodeTrusted(7), lastSave: [2, 1] } as const;
  const run = { id: 2, metadata } as Partial<Run> as Run;

  const stored = asStoredIn({ format: 6 }, run).metadata ?? {};
  equal(Object.keys(stored), ["progress", "cursor", "lastCursorSave"]);
  equal(Object.entries(withCurrentNames(stored)), Object.entries(metadata));
  equal(withCurrentNames({ lastCursorSave: [2, 1] }), { lastSave: [2, 1] });
  is(asStoredIn({ format: 7 }, run), run);
});

test("an exported ledger loses its rounds, and nothing else", () => {
  const step: LedgerEntry = { kind: EntryKind.STEP, name: "open", value: encodeTrusted([null, null]) };
  const round: LedgerEntry = { kind: EntryKind.RECEIVED, name: "", value: encodeTrusted(123_456) };
  const text = withoutRounds(formatLedger(encodeLedger({ cursor: encodeTrusted(2), entries: [step, round] })));

  const { cursor, entries } = decodeLedger(parseLedger(text));
  equal([decodeValue(cursor), entries.map(({ name }) => name)], [2, ["open"]]);
  for (const other of [text, "not base64!"]) is(withoutRounds(other), other);
});

test("options that were accepted once get their current equivalents", () => {
  equal(withCurrentOptions({ isolate: "thread-per-run" }), { isolate: "thread", maxRunsPerThread: 1 });
  equal(withCurrentOptions({ history: { count: 3, age: "1s" } }), { history: { count: 3, age: "1m" } });
  for (const options of [{ history: { age: "1d" } }, { history: { count: 3 } }])
    equal(withCurrentOptions(options), options);
});

test("only an outbox row that Kron wrote may have an old option", () => {
  const job = { history: { age: "1s" } };
  equal(withCurrentRowOptions({ requestId: "0123456789abcdef01234567" }, job), { history: { age: "1m" } });
  for (const row of [{}, { requestId: "order-7" }]) is(withCurrentRowOptions(row, job), job);
});

test("an old row's request ID says whether it's a timer, and from a task", () => {
  const kindsOf = (requestId: string) => [isOlderTimerRow({ requestId }), isOlderTaskRow({ requestId })];
  equal(["kron:timer:task:1", "kron:timer:1", "1"].map(kindsOf), [
    [true, true],
    [true, false],
    [false, false],
  ]);
});

test.run();
