/** Random sequences of lifecycle operations, checked against the reference model on a virtual clock. */

import { roundsOf, seedFromEnvironment } from "../support/seeded.ts";
import { suite } from "../support/suite.ts";
import { checkSequence, shrink } from "./check.ts";
import { checkQueue } from "./check-queue.ts";
import { Embedded } from "./deployments.ts";
import { type Call, generateSequence, type Step } from "./sequence.ts";

const test = suite("lifecycle model");

test("an embedded Kron agrees with the model", async () => {
  for (let round = 0; round < roundsOf(30); round++) {
    const sequence = generateSequence(seedFromEnvironment() + round, 100);
    await checkSequence(sequence, new Embedded()).catch(async (error: unknown) => {
      throw await shrink(sequence, error, (shorter) => checkSequence(shorter, new Embedded()));
    });
  }
});

test("an embedded queue starts jobs in order, within its limits", async () => {
  for (let round = 0; round < roundsOf(25); round++)
    await checkQueue(seedFromEnvironment() + round, 100, new Embedded());
});

// Sequences that once failed.

const id = "job-1";
const settings = { payload: "a", maxAttempts: 2, timesOut: false, hasCutoff: false };
const scheduleNow: Call = { id, op: "schedule", when: { after: 0 }, settings, declare: false };
const calls = (...concurrent: Call[]): Step => ({ op: "calls", calls: concurrent });
const check = (...steps: Step[]) => checkSequence({ seed: 0, hangs: false, evicts: false, steps }, new Embedded());

test("a new job starts even if the call queued behind it changes nothing", () =>
  check(calls(scheduleNow, { id, op: "resume" })));

test("a snoozed job is waiting once it's due, even if nothing has been written since", () =>
  check(calls(scheduleNow), calls({ id, op: "end", ending: "snooze" }), { op: "pauseAll" }, { op: "advance" }));

test.run();
