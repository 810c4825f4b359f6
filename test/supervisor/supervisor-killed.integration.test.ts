/** When the supervisor gets SIGKILL, the app exits on its own, and the next supervisor accounts for every run. */

import * as assert from "uvu/assert";
import { until } from "../../scripts/harness/deadline.ts";
import { isAlive } from "../../scripts/harness/processes.ts";
import { kronJson } from "../bin/command-line.ts";
import { suite } from "../support/suite.ts";
import { killAllSupervisors, Supervised } from "./supervised.ts";

const test = suite("supervisor crashes", 90_000);

/** The reaper's grace period, plus a margin for a busy machine. */
const killDeadlineMs = 5_000 + 10_000;

for (const { phase, mode, what } of [
  { phase: "while idle", mode: "plain", what: undefined },
  { phase: "during a run", mode: "plain", what: "wait" },
  { phase: "during a run that never returns", mode: "plain", what: "loop" },
  { phase: "during a run of an app that ignores SIGTERM", mode: "stubborn", what: "ignore" },
]) {
  test(`killed ${phase}: the app exits in time, and the next supervisor accounts for every run`, async () => {
    const supervised = await Supervised.ready(mode);
    if (what !== undefined) await supervised.startRun(what);
    assert.ok((await supervised.kill()) < killDeadlineMs);
    supervised.assertHealthy();
    await checkRecovery(supervised, what === undefined ? 0 : 1);
  });
}

test("killed during startup or a reload: no app process is left behind", async () => {
  const starting = Supervised.start("never");
  await starting.line(/app \d+ generation/);
  assert.ok((await starting.kill()) < killDeadlineMs);
  starting.assertHealthy();

  const reloading = await Supervised.ready();
  reloading.setGeneration("never");
  const next = reloading.next(/generation never/);
  reloading.signal("SIGHUP");
  await next;
  assert.is(reloading.appPids.filter(isAlive).length, 2);
  assert.ok((await reloading.kill()) < killDeadlineMs);
  await checkRecovery(reloading, 0);
});

test("killed while runs are finishing: no attempt is repeated after the restart", async () => {
  const supervised = await Supervised.ready("busy");
  await supervised.line(/started/);
  await until(() => supervised.recordedAttempts().length >= 30, "30 attempts have started");
  // A 30 ms run starts every 20 ms, so some run is always about to finish.
  await supervised.kill();
  supervised.assertHealthy();
  const restarted = await Supervised.ready("busy", [], supervised.directory);
  await restarted.line(/started/);
  await restarted.stop();
  restarted.assertHealthy();
  const recorded = restarted.recordedAttempts().map((line) => line.split(" "));
  const attempts = recorded.map(([, runId, attempt]) => `${runId} ${attempt}`);
  assert.is(new Set(attempts).size, attempts.length, "no attempt started twice");
});

test("killed before recording a result: the app spools it for the next supervisor", async () => {
  const supervised = await Supervised.ready("drain");
  kronJson(["timer", "trigger", "job", "--payload", '{"what":"pause"}', "--data-dir", supervised.dataDir]);
  await supervised.line(/pause .* attempt 1/);
  supervised.signal("SIGSTOP");
  process.kill(supervised.appPid, "SIGUSR2");
  await until(() => supervised.recordedAttempts().some((line) => line.startsWith("done")), "the handler has finished");
  supervised.signal("SIGKILL");
  await until(() => !isAlive(supervised.appPid), "the app has exited");
  const restarted = await Supervised.ready("plain", [], supervised.directory);
  const kron = await restarted.kron();
  const { outcome, attempts } = await until(
    async () => (await kron.timers.history("job"))[0],
    "the result is recorded",
  );
  assert.equal([outcome, attempts], ["SUCCEEDED", 1]);
  await restarted.stop();
});

test("the app exits on its own if both the supervisor and the reaper are killed", async () => {
  const supervised = await Supervised.ready("drain");
  const { appPid } = supervised;
  const reapers = await findReapers(supervised.pid);
  assert.is(reapers.length, 1);
  for (const pid of reapers) process.kill(pid, "SIGKILL");
  assert.ok((await supervised.kill()) < killDeadlineMs);
  assert.not.ok(isAlive(appPid));
});

test.after(killAllSupervisors);
test.run();

/**
 * Restarts the supervisor on the same directory, and asserts that `lostCount` runs were interrupted and then retried
 * successfully.
 */
async function checkRecovery(killed: Supervised, lostCount: number): Promise<void> {
  killed.setGeneration("1");
  const restarted = await Supervised.ready("plain", [], killed.directory);
  if (lostCount > 0) await restarted.line(/attempt 2/);
  await restarted.stop();
  restarted.assertHealthy();
  const { entries } = kronJson(["timer", "history", "job", "--data-dir", restarted.dataDir]) as { entries: Entry[] };
  assert.is(entries.length, lostCount);
  for (const { outcome, failures } of entries) assert.equal([outcome, failures[0]?.outcome], ["SUCCEEDED", "LOST"]);
}

interface Entry {
  readonly outcome: string;
  readonly failures: readonly { readonly outcome: string }[];
}

/** Returns the PIDs of the shell processes among the children of `pid`. */
async function findReapers(pid: number): Promise<number[]> {
  const { readFileSync, readdirSync } = await import("node:fs");
  return readdirSync("/proc").flatMap((name) => {
    try {
      const stat = readFileSync(`/proc/${name}/stat`, "latin1");
      const [, command = "", parent] = /^\d+ \((.*)\) \S (\d+) /.exec(stat) ?? [];
      return Number(parent) === pid && /sh$/.test(command) ? [Number(name)] : [];
    } catch {
      // This entry isn't a process, or the process has exited.
      return [];
    }
  });
}
