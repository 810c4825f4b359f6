/**
 * `npm run soak -- [--store] [--minutes N] [--seed N]`: runs three apps under a light load for an hour, with deploys
 * and kills, on a shared data directory or on PostgreSQL. Nothing may be lost, only a killed process's finished work
 * may be repeated, and memory, disk use, and latency must stay flat. On PostgreSQL, a backlog must keep a standby.
 *
 * A restart would hide a leak, so after the first sixth, the leader and one follower are spared until the end. Growth
 * is measured over the second half. A new leader starts with a tightly packed snapshot, which takes about ten minutes
 * to reach its working size, and the journal and the older generation follow it. The journal then fills and empties
 * every eight minutes or so, which can trip the disk check in a short run. The last line is the verdict.
 */

import { setTimeout as sleep } from "node:timers/promises";
import { parseArgs } from "node:util";
import { median } from "../../bench/stats.ts";
import { until } from "../../scripts/harness/deadline.ts";
import { defaultStateLimits } from "../../src/core/state/state.ts";
import { addBacklog, checkBacklog, isStandbyMessage } from "../postgres/backlog.ts";
import { freshSeed, Seeded } from "../support/seeded.ts";
import { Kron, type KronOptions } from "../support/shipped.ts";
import { checkWithDoctor } from "../torture/doctor-check.ts";
import { type App, Fleet } from "./fleet.ts";
import { createOrder } from "./order.ts";

const { values: flags } = parseArgs({
  options: {
    store: { type: "boolean", default: false },
    minutes: { type: "string", default: "60" },
    seed: { type: "string", default: String(freshSeed()) },
  },
});
const [minutes, seed] = [Number(flags.minutes), Number(flags.seed)];
if (!(minutes > 0) || !Number.isInteger(seed)) throw new Error("--minutes must be positive, and --seed an integer");
const stepMs = 20_000;
/** With the default limits, this load would take days to level off. */
const limits = {
  segmentSize: "1MiB",
  checkpoint: { size: "2MiB" },
  history: { size: "8MiB" },
};
/** How much each metric may rise from the earlier samples to the later ones: by a factor, plus a constant. */
const tolerances = {
  "leader heap MB": [1.05, 0.5],
  "follower heap MB": [1.05, 0.5],
  "engine thread heap MB": [1.05, 0.5],
  "standby thread heap MB": [1.05, 0.5],
  "leader RSS MB": [1.1, 5],
  "follower RSS MB": [1.1, 5],
  "disk MB": [1.1, 0.25],
  "start delay p50 ms": [1.5, 5],
} as const;
type Sample = Record<keyof typeof tolerances, number>;

console.log(`Soaking ${flags.store ? "PostgreSQL" : "a data directory"} for ${minutes} minutes, with --seed ${seed}`);
const problems = await Fleet.run(flags.store ? "postgres" : "files", seed, limits, soak).catch((error) => [
  error.stack,
]);
for (const problem of problems.slice(0, 50)) console.log(problem);
console.log(problems.length === 0 ? "PASSED" : `FAILED: ${problems.length} problems`);
process.exitCode = problems.length === 0 ? 0 : 1;

async function soak(fleet: Fleet): Promise<readonly string[]> {
  const { ledger, apps } = fleet;
  const random = new Seeded(seed);
  const { options } = apps[0] as App;
  await fillRetention(options, random);
  if (flags.store) await addBacklog(options);
  fleet.hasWorkflows = true;
  await fleet.start();

  const startMs = performance.now();
  const elapsedMinutes = (): number => (performance.now() - startMs) / 60_000;
  const samples: Sample[] = [];
  const faultCounts = { SIGTERM: 0, SIGKILL: 0 };
  let spared: readonly [leader: App, follower: App] | undefined;
  while (elapsedMinutes() < minutes && ledger.problems.length === 0) {
    const stepEnded = sleep(stepMs);
    const leader = await fleet.leader();
    const followers = apps.filter((app) => app !== leader);
    // The standby is the follower to spare, since it has a state that could leak.
    const follower = flags.store ? await findStandby(followers) : (followers[0] as App);
    const other = followers.find((app) => app !== follower) as App;
    if (elapsedMinutes() > minutes / 6) spared ??= [leader, follower];
    const candidates =
      spared === undefined ? [leader, leader, follower, other] : apps.filter((app) => !spared?.includes(app));
    const signal = random.pick(["SIGTERM", "SIGKILL"] as const);
    // A deploy restarts every process in turn.
    for (const victim of signal === "SIGTERM" ? new Set(candidates) : [random.pick(candidates)]) {
      await victim.stop(signal);
      await victim.start();
      faultCounts[signal] += 1;
    }
    await fleet.waitForProgress();
    await stepEnded;
    await fleet.audit();
    const current = await fleet.leader();
    const sample = await measure(fleet, spared ?? [current, current === follower ? other : follower]);
    if (elapsedMinutes() > minutes / 2) samples.push(sample);
    const summary = Object.entries(sample).map(([name, value]) => `${name} ${value.toFixed(1)}`);
    console.log(`${elapsedMinutes().toFixed(1)} min: ${ledger.acknowledgedCount} jobs, ${summary.join(", ")}`);
  }
  const problems = await fleet.finish();
  const expected = { mayBeEmpty: false, mayHaveFailedSync: false, isSettled: true };
  for (const location of fleet.locations) problems.push(...(await checkWithDoctor(location, expected, false)));
  if (flags.store) await checkBacklog(options);
  console.log(
    `${ledger.acknowledgedCount} jobs, ${ledger.startCount} attempts, ${faultCounts.SIGTERM} graceful restarts, ${faultCounts.SIGKILL} kills. ` +
      `The ledger and kron doctor found ${problems.length} problems`,
  );
  const { counts } = fleet.workflows;
  console.log(
    `${counts.replayedSteps} replayed steps, ${counts.signals} signals, ${counts.restartedJobs} restarted jobs, ` +
      `and timeouts of ${counts.timedOutWaits} waits and ${counts.timedOutSteps} steps`,
  );
  console.log(
    `${counts.childResults} children, ${counts.repairedTrees} repaired and ${counts.cancelledTrees} cancelled trees`,
  );
  if (Object.values(counts).includes(0)) problems.push("Steps, waits, restarts, and children weren't exercised");
  const { payloadFilesWritten, payloadFilesDeleted } = fleet.payloadFiles.counts;
  console.log(`${payloadFilesWritten} payload files written, ${payloadFilesDeleted} deleted`);
  if (!fleet.payloadFiles.hasSeenBoth) problems.push("No payload file was replaced");
  if (flags.store && samples.some((sample) => sample["engine thread heap MB"] === 0))
    problems.push("The spared leader had no engine thread to measure");
  if (flags.store && samples.some((sample) => sample["standby thread heap MB"] === 0))
    problems.push("The spared follower didn't stay the standby");
  return [...problems, ...findGrowth(samples)];
}

function findStandby(followers: readonly App[]): Promise<App> {
  return until(() => followers.find(({ stderr }) => isStandbyMessage(stderr)), "there is a standby");
}

/** Finishes more jobs than the state and the history retain, so that the soak starts with both at their limits. */
async function fillRetention(options: KronOptions, random: Seeded): Promise<void> {
  const kron = new Kron(options);
  kron.task("filler", () => undefined);
  await kron.start();
  for (let count = 0; count <= defaultStateLimits.maxEvictable; count += 1_000) {
    const createJobs = (after?: string) =>
      Array.from({ length: 1_000 }, () => ({
        task: "filler",
        payload: { order: createOrder(random.int(0, 2 ** 30)) },
        after,
      }));
    await (await kron.enqueueMany(createJobs())).at(-1)?.finished();
    await kron.enqueueMany(createJobs("1d"));
  }
  await kron.queue("filler").clear();
  await kron.shutdown();
}

async function measure(fleet: Fleet, [leader, follower]: readonly [App, App]): Promise<Sample> {
  const [leaderMemory, followerMemory] = [await leader.call("memory"), await follower.call("memory")];

  return {
    "leader heap MB": leaderMemory.heapBytes / 2 ** 20,
    "follower heap MB": followerMemory.heapBytes / 2 ** 20,
    "engine thread heap MB": leaderMemory.engineHeapBytes / 2 ** 20,
    "standby thread heap MB": followerMemory.engineHeapBytes / 2 ** 20,
    "leader RSS MB": leaderMemory.rssBytes / 2 ** 20,
    "follower RSS MB": followerMemory.rssBytes / 2 ** 20,
    "disk MB": (await fleet.diskBytes()) / 2 ** 20,
    "start delay p50 ms": median(fleet.delaysMs.splice(0)),
  };
}

/** Compares the medians of the earlier and later samples. */
function findGrowth(samples: readonly Sample[]): string[] {
  const halves = [samples.slice(0, samples.length >> 1), samples.slice(samples.length >> 1)];
  return Object.entries(tolerances).flatMap(([name, [factor, constant]]) => {
    const [before = 0, after = 0] = halves.map((half) => median(half.map((sample) => sample[name as keyof Sample])));
    const limit = before * factor + constant;
    console.log(`${name}: ${before.toFixed(1)}, then ${after.toFixed(1)} (limit: ${limit.toFixed(1)})`);
    return after <= limit ? [] : `${name} grew past its limit`;
  });
}
