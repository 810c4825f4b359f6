import { throws } from "node:assert/strict";
import { EntryKind, maxStepCount } from "../../../src/core/model/runs/ledger.ts";
import { encodeTrusted } from "../../../src/core/values/encoded-value.ts";
import { CallMatcher } from "../../../src/runners/steps/call-matcher.ts";
import { suite } from "../../support/suite.ts";

const test = suite("CallMatcher");

test("a stored result is validated before it's decoded", () => {
  const hugeArray = Buffer.from("ddffffffff", "hex");
  const matcher = new CallMatcher([[EntryKind.STEP, "a", encodeTrusted([hugeArray, 0])]]);
  throws(() => matcher.claimStep("a"), { code: "KRON_PAYLOAD_INVALID" });
});

test("a handler stops at the number of steps that the engine accepts", () => {
  const entries = Array.from({ length: maxStepCount - 1 }, (_, at) => [EntryKind.SLEEP, `s${at}`, null] as const);
  const matcher = new CallMatcher(entries);
  matcher.claimStep("last");
  throws(() => matcher.claimWait(EntryKind.SLEEP, "another"), { code: "KRON_LIMIT_REACHED" });
});

test.run();
