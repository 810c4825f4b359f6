import { deepEqual, throws } from "node:assert/strict";
import { maxOutcomeBytes } from "../../../src/core/model/runs/children.ts";
import { bytesOfEntry, EntryKind, maxStepBytes, maxStepCount } from "../../../src/core/model/runs/ledger.ts";
import { encodeTrusted } from "../../../src/core/values/encoded-value.ts";
import { CallMatcher } from "../../../src/handler/steps/call-matcher.ts";
import { suite } from "../../support/suite.ts";

const test = suite("CallMatcher");

test("a stored result is validated before it's decoded", () => {
  const hugeArray = Buffer.from("ddffffffff", "hex");
  const matcher = new CallMatcher([{ kind: EntryKind.STEP, name: "a", value: encodeTrusted([hugeArray, 0]) }]);
  throws(() => matcher.claimStep("a"), { code: "KRON_PAYLOAD_INVALID" });
});

test("a handler stops at the number of steps that the engine accepts", () => {
  const entries = Array.from({ length: maxStepCount - 1 }, (_, at) => ({
    kind: EntryKind.SLEEP,
    name: `s${at}`,
    value: null,
  }));
  const matcher = new CallMatcher(entries);
  matcher.claimStep("last");
  throws(() => matcher.claimWait(EntryKind.SLEEP, "another"), { code: "KRON_LIMIT_REACHED" });
});

test("a call needs room for its children, and room to carry on after them", () => {
  const calls = (count: number) =>
    Array.from({ length: count }).flatMap((_, at) =>
      [EntryKind.CHILDREN, EntryKind.SEEN].map((kind) => ({ kind: kind, name: `c${at}`, value: null })),
    );
  new CallMatcher(calls(maxStepCount - 1)).claimChildren("last", 1);
  throws(() => new CallMatcher(calls(maxStepCount)).claimChildren("last", 1), { code: "KRON_LIMIT_REACHED" });

  const nearlyFull = new CallMatcher([
    { kind: EntryKind.STEP, name: "a", value: encodeTrusted("x".repeat(maxStepBytes - 10_000)) },
  ]);
  nearlyFull.claimChildren("few", 10);
  throws(() => nearlyFull.claimChildren("many", 10_000), { code: "KRON_LIMIT_REACHED" });

  const entryBytes = bytesOfEntry({ kind: EntryKind.SEEN, name: "a", value: null });
  const withRoomFor = (bytes: number) =>
    new CallMatcher([{ kind: EntryKind.SLEEP, name: "z".repeat(1 + maxStepBytes - entryBytes - bytes), value: null }]);
  const neededBytes = 2 * entryBytes + maxOutcomeBytes;
  withRoomFor(neededBytes).claimChildren("a", 1);
  throws(() => withRoomFor(neededBytes - 1).claimChildren("a", 1), { code: "KRON_LIMIT_REACHED" });
});

test("outcomes are only copied if they're small, and the ledger has plenty of room", () => {
  const isCopied = (storedBytes: number, resultBytes: number): boolean => {
    const matcher = new CallMatcher([
      { kind: EntryKind.STEP, name: "a", value: encodeTrusted("x".repeat(storedBytes)) },
    ]);
    return matcher.createSeenEntry("b", [{ result: "x".repeat(resultBytes) }]).value !== null;
  };
  deepEqual([isCopied(10, 10), isCopied(10, 5_000), isCopied(maxStepBytes / 2, 10)], [true, false, false]);
});

test.run();
