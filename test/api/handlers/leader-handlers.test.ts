import { rejects } from "node:assert/strict";
import { equal, is } from "uvu/assert";
import { LeaderAnswers } from "../../../src/api/handlers/leader-handlers.ts";
import { KronError } from "../../../src/primitives/errors.ts";
import { suite } from "../../support/suite.ts";

const test = suite("leader-only requests");
const elsewhere = new KronError("KRON_NOT_LEADER", "Another one leads");
const isWritten = (result: string): boolean => result === "written";

/** Creates a node that calls `caughtUp` to confirm its leadership with the cluster. */
function node(caughtUp: (lose: () => void) => Promise<void>): { answers: LeaderAnswers; lose: () => void } {
  let why: KronError | undefined;
  const lose = (): void => {
    why = elsewhere;
  };
  return { answers: new LeaderAnswers({ whyNotHere: () => why, caughtUp: () => caughtUp(lose) }), lose };
}

test("a follower never responds from its local state", async () => {
  const { answers, lose } = node(async () => undefined);
  lose();
  let asked = 0;
  const change = async (): Promise<string> => {
    asked += 1;
    return "written";
  };
  await rejects(answers.of(change, isWritten), elsewhere);
  is(asked, 0);
});

test("a write returns immediately, but a no-op or rejection first confirms leadership", async () => {
  let questions = 0;
  const { answers } = node(async () => {
    questions += 1;
  });
  const missing = new KronError("KRON_TIMER_NOT_FOUND", "There is none");
  const unknown = new KronError("KRON_OUTCOME_UNKNOWN", "Nobody knows");
  is(await answers.of(async () => "written", isWritten), "written");
  await rejects(
    answers.of(() => Promise.reject<string>(unknown), isWritten),
    unknown,
  );
  is(questions, 0);
  is(await answers.of(async () => "unchanged", isWritten), "unchanged");
  await rejects(
    answers.of(() => Promise.reject<string>(missing), isWritten),
    missing,
  );
  is(questions, 2);
});

test("a partitioned leader redirects its callers once it loses leadership", async () => {
  const missing = new KronError("KRON_TIMER_NOT_FOUND", "There is none");
  for (const change of [() => Promise.resolve("unchanged"), () => Promise.reject<string>(missing)]) {
    const { answers } = node(async (lose) => {
      lose();
      throw new KronError("KRON_DEADLINE", "No majority has answered");
    });
    const outcome = await answers.of(change, isWritten).catch((error: unknown) => error);
    equal(outcome, elsewhere);
  }
});

test.run();
