import assert from "node:assert/strict";
import { createHash } from "node:crypto";
import { decodeSave, EntryKind, encodeLedger, keyOf, type LedgerEntry } from "../../../src/core/model/runs/ledger.ts";
import { encodeTrusted } from "../../../src/core/values/encoded-value.ts";
import { AttemptLedger } from "../../../src/handler/steps/attempt-ledger.ts";
import { OlderSteps } from "../../../src/handler/steps/older-steps.ts";
import { systemClock } from "../../../src/system/system.ts";
import { suite } from "../../support/suite.ts";

const test = suite("steps from format 6");
const mistake = { code: "KRON_OPTION_INVALID" };

const hashOf = (page: number): number => createHash("sha256").update(encodeTrusted(page)).digest().readUInt32BE();
const stepAt = (name: string, last: number | null): LedgerEntry => ({
  kind: EntryKind.STEP,
  name,
  value: encodeTrusted([null, last]),
});
const roundAt = (name: string, page: number): LedgerEntry => ({
  kind: EntryKind.RECEIVED,
  name,
  value: encodeTrusted(hashOf(page)),
});

function resume(page: number | undefined, ...entries: LedgerEntry[]): OlderSteps {
  const older = OlderSteps.of(
    { cursor: page === undefined ? undefined : encodeTrusted(page), entries },
    () => undefined,
  );
  assert.ok(older);
  return older;
}

test("a job whose first step is from a later format has today's rules", () => {
  for (const entries of [[], [stepAt("charge", 0)]])
    assert.strictEqual(
      OlderSteps.of({ cursor: undefined, entries }, () => undefined),
      undefined,
    );
});

test("a name's uses get their own keys, apart from a name that looks like one", () => {
  const older = resume(undefined, stepAt("a", null));
  const keys = ["a", "a", "a#2"].map((name) => older.keySuffixOf(older.nameStep(name)));
  assert.deepEqual(keys, ["a", "a#2", "a##2"]);
});

test("a name can't repeat once the job has a cursor", () => {
  const older = resume(1, stepAt("send", hashOf(1)));
  older.nameStep("send");
  assert.throws(() => older.nameStep("send"), mistake);
});

test("a loop that snoozes doesn't get an earlier round's step", () => {
  assert.throws(() => resume(2, stepAt("send", hashOf(1)), roundAt("", 2)).nameStep("send"), mistake);
});

test("an earlier cursor's step is only setup if the handler comes back to its wait", () => {
  const replayStep = (): OlderSteps => {
    const older = resume(1, stepAt("open", null), roundAt(keyOf(EntryKind.SLEEP, "rest"), 1));
    older.nameStep("open");
    older.requireNoSkippedStep(encodeTrusted(1));
    return older;
  };
  assert.throws(() => replayStep().requireNoSkippedStep(encodeTrusted(2)), mistake);
  assert.throws(() => replayStep().requireNoSkippedStep(), mistake);

  const older = replayStep();
  older.onWait({ key: { kind: EntryKind.SLEEP, name: "rest" }, isRepeat: false, stored: undefined, signal: undefined });
  assert.doesNotThrow(() => older.requireNoSkippedStep());
});

test("a loop can't repeat a wait's name beside its cursor", () => {
  const repeat = {
    key: { kind: EntryKind.SLEEP, name: "rest" },
    isRepeat: true,
    stored: undefined,
    signal: undefined,
  } as const;
  assert.throws(() => resume(1, stepAt("open", null)).onWait(repeat), mistake);
});

test("a step's failure stands once the handler has carried on to a cursor", async () => {
  const saves: ReturnType<typeof decodeSave>[] = [];
  const ignore = (): undefined => undefined;
  const context = { runId: "1", attempt: 1, maxAttempts: 1, isManual: false, idempotencyKey: "job" };
  const ledger = new AttemptLedger(encodeLedger({ entries: [stepAt("open", null)] }), {
    context: { ...context, signal: new AbortController().signal, log: { info: ignore, warn: ignore, error: ignore } },
    chargedFailures: 0,
    clock: systemClock(),
    keepsResults: () => false,
    identifyCode: () => [],
    send: async (save) => void saves.push(decodeSave(save)),
    callEngine: async () => undefined,
    allowsRetry: async () => false,
    startSpan: ignore,
    leave: ignore,
  });

  const charging = ledger.openSteps().step("charge", () => Promise.reject(new Error("Declined")), undefined);
  await assert.rejects(async () => await charging, /Declined/);
  await ledger.saveCursor(2);

  const withCursor = saves.find(({ cursor }) => cursor !== undefined);
  assert.deepEqual(
    withCursor?.entries.map(({ kind, name }) => [kind, name]),
    [[EntryKind.FAILURE, "charge"]],
  );
});

test.run();
