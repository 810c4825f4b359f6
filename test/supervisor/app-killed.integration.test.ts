/** Kills the app at the worst moments. Every run still gets one outcome, and the app is restarted. */

import * as assert from "uvu/assert";
import { kronJson } from "../bin/command-line.ts";
import { suite } from "../support/suite.ts";
import { killAllSupervisors, nextEvent, Supervised } from "./supervised.ts";

const test = suite("supervised app crashes");

test("a killed app resumes running its timer after each restart", async () => {
  const supervised = await Supervised.ready("due");
  await supervised.line(/due run_\w+ attempt 1/);
  for (let kill = 0; kill < 2; kill++) {
    const ready = supervised.next(/is ready/);
    process.kill(supervised.appPid, "SIGKILL");
    await ready;
    await supervised.next(/due run_\w+ attempt 1/);
  }
  await supervised.stop();
  const { entries } = kronJson(["timer", "history", "due", "--data-dir", supervised.dataDir]) as { entries: Entry[] };
  // An occurrence that's due while an interrupted run is waiting to retry is skipped as an overlap.
  const outcomes = new Set(["SUCCEEDED", "MISSED", "SKIPPED_OVERLAP"]);
  assert.equal(
    [...new Set(entries.map(({ outcome }) => outcome))].filter((outcome) => !outcomes.has(outcome)),
    [],
  );
  supervised.assertHealthy();
});

test("a run interrupted by process.exit() or SIGKILL is retried", async () => {
  const supervised = await Supervised.ready();
  const attached = await supervised.kron();
  for (const what of ["die", "wait"]) {
    const lost = nextEvent(attached, "RUN_LOST");
    const again = nextEvent(attached, "RUN_SUCCEEDED");
    await supervised.startRun(what);
    if (what === "wait") process.kill(supervised.appPid, "SIGKILL");
    const { runId } = await lost;
    const succeeded = await again;
    assert.equal([succeeded.runId, succeeded.attempt], [runId, 2]);
  }
  assert.is(supervised.appPids.length, 3);
  await supervised.stop();
  supervised.assertHealthy();
});

test("an interrupted job runs in the next process, and finished() returns its result", async () => {
  const supervised = await Supervised.ready();
  const attached = await supervised.kron();
  const job = await attached.enqueue("job", { what: "die" });
  assert.equal([job.isDuplicate, (await job.finished()).result], [false, "again in generation 1"]);
  await supervised.stop();
  supervised.assertHealthy();
});

test("a run has one outcome if the app dies between finishing it and reporting it", async () => {
  const supervised = await Supervised.ready("plain", ["--restart-delay", "10ms", "--max-restarts", "100"]);
  const attached = await supervised.kron();
  for (let run = 0; run < 5; run++) {
    const ready = supervised.next(/is ready/);
    const succeeded = nextEvent(attached, "RUN_SUCCEEDED");
    const runId = await supervised.startRun("finish and die");
    assert.is((await succeeded).runId, runId);
    await ready;
  }
  const entries = await attached.timers.history("job");
  assert.equal(
    entries.map(({ outcome }) => outcome),
    Array(5).fill("SUCCEEDED"),
  );
  await supervised.stop();
  const attempts = supervised.recordedAttempts().map((line) => /run_\w+ \d+/.exec(line)?.[0]);
  assert.ok(attempts.length >= 5, "every run recorded an attempt");
  assert.is(new Set(attempts).size, attempts.length, "no attempt started twice");
  supervised.assertHealthy();
});

test("restarts an app that's killed during startup", async () => {
  const supervised = await Supervised.ready("plain", ["--restart-delay", "10ms"]);
  const starting = supervised.next(/app \d+ generation/);
  process.kill(supervised.appPid, "SIGKILL");
  await starting;
  const again = supervised.next(/app \d+ generation/);
  process.kill(supervised.appPid, "SIGKILL");
  await again;
  await supervised.line(
    /is ready/,
    supervised.lines.findLastIndex((line) => /app \d+ generation/.test(line)),
  );
  await supervised.stop();
  supervised.assertHealthy();
});

test("kills an app that's stuck in an infinite loop, and records a timeout", async () => {
  const supervised = await Supervised.ready();
  const attached = await supervised.kron();
  const timedOut = nextEvent(attached, "RUN_TIMED_OUT", "short");
  const ready = supervised.next(/is ready/);
  await supervised.startRun("loop", "short");
  await timedOut;
  await ready;
  assert.is(supervised.appPids.length, 2);
  const [entry] = await attached.timers.history("short");
  assert.is(entry?.failures[0]?.outcome, "TIMED_OUT");
  await supervised.stop();
  supervised.assertHealthy();
});

test("abandons a callback that ignores its signal, and leaves the app running", async () => {
  const supervised = await Supervised.ready();
  const attached = await supervised.kron();
  const cancelled = nextEvent(attached, "RUN_CANCELLED");
  await attached.jobs.cancel(`job@${await supervised.startRun("ignore")}`, { abort: true });
  assert.is((await cancelled).termination, "abandoned");
  const succeeded = nextEvent(attached, "RUN_SUCCEEDED");
  await attached.timers.trigger("job");
  assert.is((await succeeded).result, supervised.appPids[0]);
  await supervised.stop();
});

test.after(killAllSupervisors);
test.run();

interface Entry {
  readonly outcome: string;
}
