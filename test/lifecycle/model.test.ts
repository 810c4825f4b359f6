/** Random sequences of lifecycle operations, checked against the reference model on a virtual clock. */

import { roundsOf, seedFromEnvironment } from "../support/seeded.ts";
import { suite } from "../support/suite.ts";
import { checkSequence, shrink } from "./check.ts";
import { checkDependencies } from "./check-dependencies.ts";
import { checkQueue } from "./check-queue.ts";
import { checkReleases } from "./check-releases.ts";
import { checkTrees } from "./check-trees.ts";
import { Embedded } from "./deployments.ts";
import { type Call, type Ending, generateRepairs, generateSequence, type Step } from "./sequence.ts";

const test = suite("lifecycle model");

async function checkSeed(seed: number, stepCount: number, generate = generateSequence): Promise<void> {
  const sequence = generate(seed, stepCount);
  await checkSequence(sequence, new Embedded()).catch(async (error: unknown) => {
    throw await shrink(sequence, error, (shorter) => checkSequence(shorter, new Embedded()));
  });
}

test("a short sequence of each kind agrees with its model", async () => {
  const stepCount = 20;
  await checkSeed(seedFromEnvironment(), stepCount);
  await checkQueue(seedFromEnvironment(), stepCount, new Embedded());
  await checkDependencies(seedFromEnvironment(), stepCount, new Embedded());
  await checkTrees(seedFromEnvironment(), stepCount, new Embedded());
  await checkReleases(seedFromEnvironment(), stepCount, new Embedded());
});

/** Each seed is a test of its own, so that a full run doesn't have to fit in one deadline. */
function testSeeds(title: string, count: number, run: (seed: number) => Promise<void>): void {
  for (let round = 0; round < Number(process.env.KRON_ROUNDS ?? roundsOf(count)); round++) {
    const seed = seedFromEnvironment() + round;
    test.slow(`${title} (seed ${seed})`, () => run(seed));
  }
}

testSeeds("an embedded Kron agrees with the model", 30, (seed) => checkSeed(seed, 100));

testSeeds("embedded jobs restart as the model does", 20, (seed) => checkSeed(seed, 60, generateRepairs));

testSeeds("an embedded queue starts jobs in order, within its limits", 25, (seed) =>
  checkQueue(seed, 100, new Embedded()),
);

testSeeds("embedded jobs wait for their dependencies, and are released once", 20, (seed) =>
  checkDependencies(seed, 100, new Embedded()),
);

testSeeds("embedded trees grow, stop, and are repaired as the model's do", 30, (seed) =>
  checkTrees(seed, 100, new Embedded()),
);

testSeeds("embedded timers follow their code through deploys and outages", 10, (seed) =>
  checkReleases(seed, 60, new Embedded()),
);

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

test("retry reopens a cancelled follow-up, even though the run ahead of it finished later", () =>
  check(
    calls(scheduleNow),
    calls({ id, op: "enqueue", when: { after: 1 }, settings, unique: "waiting" }),
    calls({ id, op: "cancel", abort: true }),
    calls({ id, op: "retry" }),
  ));

test("a job that's cancelled before it runs again can restart from the step that last failed", () =>
  check(
    calls({ ...scheduleNow, settings: { ...settings, maxAttempts: 1 } }),
    { op: "runWorkflows", mishap: { step: "reserve", kind: "fail" } },
    calls({ id, op: "enqueue", when: { after: 1 }, settings, unique: "waiting" }),
    calls({ id, op: "cancel" }),
    calls({ id, op: "retry", restart: { from: "reserve" } }),
  ));

test("schedule can't give a running job another payload, and a declaration keeps the old one", () => {
  const atZero: Call = { ...scheduleNow, when: { at: 0 } };
  const edited = { ...atZero, settings: { ...settings, payload: "b" } };
  return check(calls(atZero), calls(edited), calls({ ...edited, declare: true }));
});

test("schedule moves a job to an `at` that an earlier coalesced request didn't get", () =>
  check(
    calls({ id, op: "schedule", when: { at: 2 }, settings, declare: false }),
    calls({ id, op: "enqueue", when: { at: 1 }, settings, unique: "waiting" }),
    calls({ id, op: "schedule", when: { at: 1 }, settings, declare: false }),
    { op: "advance" },
  ));

test("retry reopens a timer's dead run after a skipped occurrence", () =>
  check(
    calls({ id: "timer", op: "schedule", when: { cron: true }, settings, declare: false }),
    { op: "advance" },
    { op: "advance" },
    calls({ id: "timer", op: "end", ending: "die" }),
    calls({ id: "timer", op: "changeJob", action: "retry", back: 0 }),
  ));

test("a timer's job that dies while a change is looking for it is still found", () =>
  check(
    calls({ id: "timer", op: "schedule", when: { every: 2 }, settings, declare: false }),
    { op: "advance" },
    { op: "advance" },
    calls({ id: "timer", op: "changeJob", action: "retry", back: 0 }, { id: "timer", op: "end", ending: "die" }),
  ));

const request = calls({
  id,
  op: "enqueue",
  when: { after: 0 },
  settings: { ...settings, payload: "b" },
  unique: "waiting",
});
const end = (ending: Ending): Step => calls({ id, op: "end", ending });

test("a run with a cursor is followed, whether the request comes before or after the save", async () => {
  const save: Step = { op: "saveCursors", cursor: 1 };
  const rest = [{ op: "advance" }, end("succeed"), end("succeed")] as const;
  await check(calls(scheduleNow), save, end("snooze"), request, request, ...rest);
  await check(calls(scheduleNow), request, save, end("fail"), ...rest);
  await check(calls(scheduleNow), request, calls({ id, op: "cancel" }), save, end("fail"), ...rest);
  await check(calls(scheduleNow), save, end("snooze"), request, calls({ id, op: "promote" }), ...rest);
});

test("an attempt that's back at its first cursor excuses nothing", async () => {
  const saves = [1, 2].map((cursor): Step => ({ op: "saveCursors", cursor }));
  for (const ending of [end("fail"), { op: "crash" }] as const) {
    const attempt = [...saves, ending, { op: "advance" }] as const;
    await check(calls(scheduleNow), ...attempt, ...attempt, ...attempt, ...attempt);
  }
});

test("finished is answered by the first success of the newest run, or of a later one", async () => {
  await check(calls(scheduleNow), { op: "finished", id }, request, end("succeed"), end("fail"));
  await check(calls(scheduleNow), request, { op: "finished", id }, end("succeed"), request, end("succeed"));
});

const takeSteps: Step = { op: "takeSteps" };
const signal = (value: string): Step => calls({ id, op: "signal", value });
const promote = calls({ id, op: "promote" });

test.slow("steps and a signal outlast a sleep, a crash, and a retry", () =>
  check(
    calls(scheduleNow),
    takeSteps,
    end("sleep"),
    signal("a"),
    { op: "advance" },
    { op: "crash" },
    takeSteps,
    end("die"),
    calls({ id, op: "retry" }),
    signal("b"),
    takeSteps,
    end("waitFor"),
  ),
);

test.slow("a signal wins until its job resumes", async () => {
  const wait = end("waitFor");
  await check(calls(scheduleNow), signal("a"), wait, wait);
  await check(calls(scheduleNow), wait, { op: "pauseAll" }, { op: "advance" }, signal("a"), { op: "resumeAll" }, wait);
  await check(calls(scheduleNow), wait, calls({ id, op: "promote", bulk: "filter" }), promote, signal("a"), wait);
});

test.slow("a request can't take over another payload's signal", () =>
  check(
    { op: "pauseAll" },
    calls(scheduleNow),
    signal("a"),
    request,
    { op: "resumeAll" },
    request,
    end("waitFor"),
    end("waitFor"),
  ),
);

test.slow("promoting a running job cuts its snooze short, but not a wait or a backoff", async () => {
  for (const ending of ["snooze", "sleep", "waitFor", "fail"] as const)
    await check(calls(scheduleNow), promote, promote, end(ending), end("snooze"));
});

test.slow("a pause doesn't cut short the snooze or wait that follows a cursor or a step", async () => {
  for (const progress of [{ op: "saveCursors", cursor: 1 }, takeSteps] as const)
    for (const ending of ["snooze", "sleep", "waitFor"] as const)
      await check(calls(scheduleNow), progress, { op: "pauseAll" }, end(ending), { op: "resumeAll" });
});

test("starting over doesn't change the key of an earlier attempt", () =>
  check(calls(scheduleNow), end("fail"), calls({ id, op: "retry", restart: { startOver: true } })));

const scheduleEvery = (every: number): Call => ({ ...scheduleNow, id: "timer", when: { every } });

test("a signal tells a timer's finished job from one that it never had", () => {
  const signal = calls({ id: "timer", op: "signal", value: "a" });
  return check(
    calls(scheduleEvery(1)),
    signal,
    { op: "advance" },
    calls({ id: "timer", op: "end", ending: "succeed" }),
    signal,
  );
});

test("a new interval applies even if the running attempt ends at the same moment", () =>
  check(
    calls(scheduleEvery(2)),
    { op: "advance" },
    { op: "advance" },
    calls(scheduleEvery(1), { id: "timer", op: "end", ending: "succeed" }),
    { op: "advance" },
  ));

test("an interval counts from a cancelled run, not from an extra run behind it", () =>
  check(
    calls(scheduleEvery(1)),
    { op: "advance" },
    calls({ id: "timer", op: "end", ending: "snooze" }),
    calls({ id: "timer", op: "trigger" }),
    calls({ id: "timer", op: "changeJob", action: "cancel", back: 0 }),
    { op: "advance" },
    calls({ id: "timer", op: "end", ending: "succeed" }),
  ));

test("a snapshot matches the journal after a superseded attempt finishes behind another job", () =>
  check(
    calls(scheduleNow),
    calls(scheduleNow),
    calls({ id, op: "cancel" }),
    calls({ id, op: "update", settings: { payload: "b" } }),
    calls({ ...scheduleNow, id: "job-2" }),
    calls({ id: "job-2", op: "end", ending: "succeed" }),
    calls({ id, op: "end", ending: "die" }),
  ));

test("eviction doesn't lose an edit that was made while a superseded attempt was running", () => {
  const steps = [
    calls(scheduleNow),
    calls(scheduleNow),
    calls({ id, op: "cancel" }),
    calls({ id, op: "update", settings: { payload: "b" } }),
    calls({ id, op: "end", ending: "die" }),
  ];
  return checkSequence({ seed: 0, hangs: false, evicts: true, steps }, new Embedded());
});

test("a bulk change finds a job that finishes and is evicted after it's selected", () => {
  const steps = [
    calls({ id, op: "enqueue", when: { after: 0 }, settings, unique: "waiting" }),
    calls({ id, op: "end", ending: "die" }, { id, op: "cancel", bulk: "ids", abort: true }),
  ];
  return checkSequence({ seed: 0, hangs: true, evicts: true, steps }, new Embedded());
});

test("removing by filter covers finished jobs and timers, but not declared jobs", async () => {
  const remove = (id: string) => calls({ id, op: "remove", bulk: "filter" });
  await check(calls(scheduleNow), end("die"), remove(id));
  await check(calls({ ...scheduleNow, declare: true }), end("succeed"), remove(id));
  await check(calls(scheduleEvery(2)), calls({ id: "timer", op: "cancel" }), remove("timer"));
});

test("a merged request waits for a snooze, whichever comes first", async () => {
  const snooze = calls({ id, op: "end", ending: "snooze" });
  const merge = calls({ id, op: "enqueue", when: { after: 0 }, settings, unique: "waiting" });
  await check(calls(scheduleNow), snooze, merge, merge, { op: "advance" });
  await check(calls(scheduleNow), merge, snooze, merge, { op: "advance" });
});

test("a filter skips a timer that has ended", () =>
  check(
    calls({ ...scheduleNow, id: "timer", when: { cron: true, ends: 0 } }),
    calls({ id: "timer", op: "trigger", bulk: "filter" }),
  ));

test("a timer's retried job goes ahead of a later one, if neither has started", () =>
  check(
    calls(scheduleEvery(2)),
    { op: "advance" },
    { op: "advance" },
    calls({ id: "timer", op: "end", ending: "die" }),
    { op: "advance" },
    { op: "pauseAll" },
    calls({ id: "timer", op: "trigger" }),
    calls({ id: "timer", op: "changeJob", action: "retry", back: 0 }),
    { op: "resumeAll" },
  ));

test.run();
