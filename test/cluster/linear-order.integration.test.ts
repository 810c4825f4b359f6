/** The judges of clusters, judged: histories that are right, and ones that must not pass. */

import { is } from "uvu/assert";
import { suite } from "../support/suite.ts";
import { type ClaimCall, type ClaimInput, findDoubleHold } from "./claim-load.ts";
import { findLie, type RegisterCall, type RegisterInput, type RegisterOutput } from "./timer-register.ts";

const test = suite("cluster/linear-order");
const never = Number.POSITIVE_INFINITY;
const first = { kind: "PUT", payload: 1, timeout: 1 } as const;
const second = { kind: "PUT", payload: 2, timeout: 2 } as const;
const get = { kind: "GET" } as const;

/** A call from `beganAt` to `endedAt`. Without an output, its effect is unknown. */
function call(beganAt: number, endedAt: number, input: RegisterInput, output?: RegisterOutput): RegisterCall {
  return { by: "", input, output, beganAt, endedAt };
}

function isExplained(...calls: readonly RegisterCall[]): boolean {
  return findLie(calls) === undefined;
}

test("calls one after another are seen in their order", () => {
  const created = call(1, 2, first, "was not there");
  is(isExplained(created, call(3, 4, get, "read 1/1")), true);
  is(isExplained(created, call(3, 4, get, "read nothing")), false, "a stale read");
  is(isExplained(created, call(3, 4, second, "was there"), call(5, 6, get, "read 1/1")), false, "a lost change");
  is(isExplained(created, call(3, 4, { kind: "DELETE" }, "was not there")), false, "a stale refusal");
  is(isExplained(created, call(3, 4, second, "was there"), call(5, 6, first, "was so")), false, "a stale agreement");
  is(isExplained(call(1, 2, get, "read 1/1"), call(3, 4, first, "was not there")), false, "seen before it was made");
});

test("calls at the same time may have come in any order, which is one for all", () => {
  const both = [call(1, 10, first, "was not there"), call(2, 9, second, "was there")];
  is(isExplained(...both, call(11, 12, get, "read 2/2")), true);
  is(isExplained(...both, call(11, 12, get, "read 1/1")), false, "the second found a timer");
  is(isExplained(...both, call(3, 4, get, "read 2/2"), call(5, 6, get, "read 1/1")), false, "back in time");
});

test("a change of one field keeps the other", () => {
  const patch = { kind: "PATCH", timeout: 7 } as const;
  const calls = [call(1, 2, first, "was not there"), call(3, 10, second, "was there"), call(4, 9, patch, "was there")];
  is(isExplained(...calls, call(11, 12, get, "read 2/7")), true);
  is(isExplained(...calls, call(11, 12, get, "read 2/2")), true);
  is(isExplained(...calls, call(11, 12, get, "read 1/7")), false, "it has undone the other change");
});

test("a change without an answer has come, is still to come, or never comes, but not twice", () => {
  const lost = [call(1, 2, first, "was not there"), call(3, never, second)];
  is(isExplained(...lost, call(5, 6, get, "read 1/1")), true);
  is(isExplained(...lost, call(5, 6, get, "read 1/1"), call(7, 8, get, "read 2/2")), true);
  const third = call(7, 8, { kind: "PUT", payload: 3, timeout: 3 }, "was there");
  is(isExplained(...lost, call(5, 6, get, "read 2/2"), third, call(9, 10, get, "read 2/2")), false);
});

test("a run has one holder at a time, and one end", () => {
  const told = (beganAt: number, kind: ClaimInput["kind"], token: number, output?: "ok" | "refused"): ClaimCall => {
    const endedAt = output === undefined ? never : beganAt + 1;
    return { by: "", input: { kind, runId: "r", token }, output, beganAt, endedAt };
  };
  const isFair = (...calls: readonly ClaimCall[]): boolean => findDoubleHold(calls) === undefined;
  is(isFair(told(1, "claim", 4, "ok"), told(3, "claim", 6, "ok"), told(5, "report", 6, "ok")), true);
  is(isFair(told(1, "claim", 4, "ok"), told(3, "claim", 6, "ok"), told(5, "report", 4, "ok")), false, "a stale holder");
  is(isFair(told(1, "claim", 4, "ok"), told(3, "claim", 4, "ok")), false, "one token for two");
  is(isFair(told(1, "claim", 4, "ok"), told(3, "report", 4, "ok"), told(5, "claim", 6, "ok")), false, "run again");
  is(isFair(told(1, "claim", 4, "ok"), told(3, "report", 4), told(5, "claim", 6, "ok")), true, "nobody knows");
});

test.run();
