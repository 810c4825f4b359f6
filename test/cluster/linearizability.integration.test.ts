/** Tests the linearizability checkers that the cluster tests rely on, using valid and invalid histories. */

import { is } from "uvu/assert";
import { suite } from "../support/suite.ts";
import { type ClaimCall, type ClaimInput, findDoubleHold } from "./claim-load.ts";
import { findRegisterViolation, type RegisterCall, type RegisterInput, type RegisterOutput } from "./timer-register.ts";

const test = suite("linearizability checker");
const never = Number.POSITIVE_INFINITY;
const first = { kind: "PUT", payload: 1, timeout: 1 } as const;
const second = { kind: "PUT", payload: 2, timeout: 2 } as const;
const get = { kind: "GET" } as const;

/** Creates a call. Omit `output` if its outcome is unknown. */
function call(startedAt: number, endedAt: number, input: RegisterInput, output?: RegisterOutput): RegisterCall {
  return { by: "", input, output, startedAt, endedAt };
}

function isLinearizable(...calls: readonly RegisterCall[]): boolean {
  return findRegisterViolation(calls) === undefined;
}

test("sequential calls take effect in order", () => {
  is(isLinearizable(call(1, 2, get, "not found")), true);
  const create = call(1, 2, first, "absent");
  is(isLinearizable(create, call(3, 4, get, "read 1/1")), true);
  is(isLinearizable(create, call(3, 4, get, "not found")), false, "a stale read");
  is(isLinearizable(create, call(3, 4, second, "existed"), call(5, 6, get, "read 1/1")), false, "a lost change");
  is(isLinearizable(create, call(3, 4, { kind: "DELETE" }, "absent")), false, "a stale not-found response");
  is(
    isLinearizable(create, call(3, 4, second, "existed"), call(5, 6, first, "unchanged")),
    false,
    "a stale unchanged response",
  );
  is(isLinearizable(call(1, 2, get, "read 1/1"), call(3, 4, first, "absent")), false, "a read before the write");
});

test("a read finds nothing before the first write and after a delete", () => {
  is(isLinearizable(call(1, 2, get, "not found")), true);
  const deleted = [call(1, 2, first, "absent"), call(3, 4, { kind: "DELETE" }, "existed")];
  is(isLinearizable(...deleted, call(5, 6, get, "not found")), true);
  is(isLinearizable(...deleted, call(5, 6, get, "read 1/1")), false, "a stale read");
});

test("concurrent calls may take effect in any order, but all readers see the same one", () => {
  const both = [call(1, 10, first, "absent"), call(2, 9, second, "existed")];
  is(isLinearizable(...both, call(11, 12, get, "read 2/2")), true);
  is(isLinearizable(...both, call(11, 12, get, "read 1/1")), false, "the second write saw the first");
  is(
    isLinearizable(...both, call(3, 4, get, "read 2/2"), call(5, 6, get, "read 1/1")),
    false,
    "the reads go back in time",
  );
});

test("updating one field preserves the other", () => {
  const patch = { kind: "PATCH", timeout: 7 } as const;
  const calls = [call(1, 2, first, "absent"), call(3, 10, second, "existed"), call(4, 9, patch, "existed")];
  is(isLinearizable(...calls, call(11, 12, get, "read 2/7")), true);
  is(isLinearizable(...calls, call(11, 12, get, "read 2/2")), true);
  is(isLinearizable(...calls, call(11, 12, get, "read 1/7")), false, "the patch reverted the other write");
});

test("a write with no response takes effect at any later time or never, but not twice", () => {
  const lost = [call(1, 2, first, "absent"), call(3, never, second)];
  is(isLinearizable(...lost, call(5, 6, get, "read 1/1")), true);
  is(isLinearizable(...lost, call(5, 6, get, "read 1/1"), call(7, 8, get, "read 2/2")), true);
  const third = call(7, 8, { kind: "PUT", payload: 3, timeout: 3 }, "existed");
  is(isLinearizable(...lost, call(5, 6, get, "read 2/2"), third, call(9, 10, get, "read 2/2")), false);
});

test("a run has one holder at a time and finishes once", () => {
  const claimCall = (
    startedAt: number,
    kind: ClaimInput["kind"],
    token: number,
    output?: "ok" | "rejected",
  ): ClaimCall => {
    const endedAt = output === undefined ? never : startedAt + 1;
    return { by: "", input: { kind, runId: "r", token }, output, startedAt, endedAt };
  };
  const isValid = (...calls: readonly ClaimCall[]): boolean => findDoubleHold(calls) === undefined;
  is(isValid(claimCall(1, "claim", 4, "ok"), claimCall(3, "claim", 6, "ok"), claimCall(5, "report", 6, "ok")), true);
  is(
    isValid(claimCall(1, "claim", 4, "ok"), claimCall(3, "claim", 6, "ok"), claimCall(5, "report", 4, "ok")),
    false,
    "a stale holder",
  );
  is(isValid(claimCall(1, "claim", 4, "ok"), claimCall(3, "claim", 4, "ok")), false, "a reused token");
  is(
    isValid(claimCall(1, "claim", 4, "ok"), claimCall(3, "report", 4, "ok"), claimCall(5, "claim", 6, "ok")),
    false,
    "a claim after the run finished",
  );
  is(
    isValid(claimCall(1, "claim", 4, "ok"), claimCall(3, "report", 4), claimCall(5, "claim", 6, "ok")),
    true,
    "a report with an unknown outcome",
  );
});

test.run();
