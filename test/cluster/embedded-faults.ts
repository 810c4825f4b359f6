/** Faults to inject into an embedded cluster, one at a time. Each one restores the cluster before it returns. */

import assert from "node:assert/strict";
import { existsSync, readdirSync, rmSync } from "node:fs";
import { setTimeout as sleep } from "node:timers/promises";
import type { DiskFault } from "../support/disk-switch.ts";
import type { Seeded } from "../support/seeded.ts";
import type { AppProcess, EmbeddedLab } from "./embedded-lab.ts";
import type { ProxyNetwork } from "./proxy-network.ts";

type Fault = (lab: EmbeddedLab, random: Seeded, network: ProxyNetwork) => Promise<void>;

/** libfaketime, from Debian's `faketime` package. Unlike a stub for `Date.now`, it also affects the node's thread. */
const faketime = (existsSync("/usr/lib") ? readdirSync("/usr/lib") : [])
  .map((name) => `/usr/lib/${name}/faketime/libfaketimeMT.so.1`)
  .find((path) => existsSync(path));

/** Why `wrongClock` can't be injected on this machine, if it can't. */
export const wrongClockSkipReason = faketime === undefined ? "libfaketime is not installed" : undefined;

/**
 * How long a fault lasts after the other apps have recovered. The longest outlasts an app's lease and a link's receipt
 * timeout.
 */
const lingerMs = [0, 0, 3_000, 12_000] as const;

/** Each function injects a fault, and asserts that the unaffected apps make progress during it. */
export const embeddedFaults = {
  async leaderKilled(lab) {
    const { leader, others } = await lab.roles();
    await leader.stop();
    await lab.checkProgress(others);
    await lab.restart([leader]);
  },

  async allKilled(lab) {
    await lab.close();
    await lab.restart(lab.apps);
    await lab.checkProgress();
  },

  async allStopped(lab) {
    assert.deepEqual(await Promise.all(lab.apps.map((app) => app.stop("SIGTERM"))), [0, 0, 0]);
    await lab.restart(lab.apps);
    await lab.checkProgress();
  },

  async quorumLost(lab, random) {
    const { victim: survivor, others } = await pickVictim(lab, random);
    await Promise.all(others.map((app) => app.stop()));
    await sleep(random.pick(lingerMs));
    await lab.restart(others.slice(1));
    await lab.checkProgress([survivor]);
    await lab.restart(others.slice(0, 1));
  },

  async suspended(lab, random) {
    const { victim, others } = await pickVictim(lab, random);
    lab.allowLostLeases([victim]);
    victim.child?.kill("SIGSTOP");
    await lab.checkProgress(others);
    await sleep(random.pick(lingerMs));
    victim.child?.kill("SIGCONT");
    await lab.checkProgress([victim]);
  },

  async appBlocked(lab, random) {
    const { victim, others } = await pickVictim(lab, random);
    await Promise.all([victim.call("block", 2_000 + random.pick(lingerMs)), lab.checkProgress(others)]);
    await lab.checkProgress([victim]);
  },

  /** Cuts all of one node's connections, or only those that it dials or accepts. */
  async partitioned(lab, random, network) {
    const { victim, others } = await pickVictim(lab, random);
    lab.allowLostLeases([victim]);
    const direction = random.pick(["both", "both", "outbound", "inbound"]);
    for (const { endpoints } of others) {
      if (direction !== "inbound") network.cut(victim.endpoints, endpoints);
      if (direction !== "outbound") network.cut(endpoints, victim.endpoints);
    }
    await lab.checkProgress(others);
    await sleep(random.pick(lingerMs));
    network.heal();
    await lab.checkProgress([victim]);
  },

  /** Makes one node mute or deaf, so that each of its connections only works one way. */
  async partitionedOneWay(lab, random, network) {
    const { victim, others } = await pickVictim(lab, random);
    lab.allowLostLeases([victim]);
    const isMute = random.chance(0.5);
    for (const { endpoints } of others) {
      if (isMute) network.mute(victim.endpoints, endpoints);
      else network.mute(endpoints, victim.endpoints);
    }
    await lab.checkProgress(others);
    await sleep(random.pick(lingerMs));
    network.heal();
    await lab.checkProgress([victim]);
  },

  /** Sends jobs to a follower that's just been cut off. Its process is alive, and its connection still looks open. */
  async followerPartitioned(lab, random, network) {
    const { leader, others } = await lab.roles();
    const victim = random.pick(others);
    lab.allowLostLeases([victim]);
    for (const { endpoints } of lab.apps) network.cut(victim.endpoints, endpoints);

    await Promise.all(Array.from({ length: 10 }, () => lab.checkProgress([leader])));
    network.heal();
    await lab.checkProgress([victim]);
  },

  /** Overlaps several faults, without waiting for the cluster to recover from any of them. */
  async overlapping(lab, random, network) {
    for (let remaining = 3; remaining > 0; remaining -= 1) {
      const [app, other] = [random.pick(lab.apps), random.pick(lab.apps)];
      lab.allowLostLeases([app, other]);
      if (random.chance(0.3)) network.heal();
      if (random.chance(0.5)) network.cut(app.endpoints, other.endpoints);
      if (random.chance(0.3)) network.delay(other.endpoints, app.endpoints, random.int(1, 500));
      if (random.chance(0.5)) app.child?.kill("SIGSTOP");
      await sleep(random.int(0, 3_000));
      app.child?.kill("SIGCONT");
      if (random.chance(0.5)) {
        await other.stop();
        other.spawn();
        lab.allowLostLeases([other]);
      }
    }
    network.heal();
    await lab.resumeLoad();
    await lab.checkProgress();
  },

  diskFull: (lab, random) => breakOneDisk(lab, random, "full"),
  diskStalled: (lab, random) => breakOneDisk(lab, random, "stalled"),
  allDisksFull: (lab, random) => breakAllDisks(lab, random, "full"),
  allDisksStalled: (lab, random) => breakAllDisks(lab, random, "stalled"),

  async allDisksSlow(lab) {
    for (const { disk } of lab.apps) disk.inject("slow");
    await lab.checkProgress();
    for (const { disk } of lab.apps) disk.heal("slow");
  },

  async blankDisk(lab, random) {
    const app = random.pick(lab.apps);
    await app.stop();
    rmSync(app.dataDir, { recursive: true });
    await lab.restart([app]);
  },

  async rollingRestart(lab) {
    for (const app of lab.apps) {
      assert.strictEqual(await app.stop("SIGTERM"), 0);
      await lab.restart([app]);
    }
  },

  /** After a power cut, one board comes back 23 hours ahead or 26 years behind, and another stays down for a while. */
  async wrongClock(lab, random) {
    const wrong = random.pick(lab.apps);
    const others = lab.apps.filter((app) => app !== wrong);
    const offset = random.pick(["+23h", "-26y"]);
    const env = { LD_PRELOAD: faketime, FAKETIME: offset, FAKETIME_DONT_FAKE_MONOTONIC: "1", NO_FAKE_STAT: "1" };
    await lab.close();
    await Promise.all([lab.restart([wrong], env), lab.restart(others.slice(1))]);
    await lab.restart(others.slice(0, 1));
    await lab.checkProgress();
    // The board with the wrong clock is now one of only two candidates.
    const { leader } = await lab.roles();
    await leader.stop();
    await lab.checkProgress(lab.apps.filter((app) => app !== leader));
    await lab.restart([leader]);
    await wrong.stop();
    await lab.restart([wrong]);
  },
} satisfies Readonly<Record<string, Fault>>;

async function breakOneDisk(lab: EmbeddedLab, random: Seeded, fault: DiskFault): Promise<void> {
  const { victim, others } = await pickVictim(lab, random);
  // A blocking sync stops the node's thread, which carries its app's heartbeats.
  if (fault === "stalled") lab.allowLostLeases([victim]);
  victim.disk.inject(fault);
  await lab.checkProgress(others);
  await sleep(random.pick(lingerMs));
  victim.disk.heal(fault);
  await lab.checkProgress([victim]);
}

async function breakAllDisks(lab: EmbeddedLab, random: Seeded, fault: DiskFault): Promise<void> {
  if (fault === "stalled") lab.allowLostLeases(lab.apps);
  for (const { disk } of lab.apps) disk.inject(fault);
  await sleep(3_000 + random.pick(lingerMs));
  for (const { disk } of lab.apps) disk.heal(fault);
  await lab.checkProgress();
}

/** Picks a fault's victim, usually the leader. */
async function pickVictim(
  lab: EmbeddedLab,
  random: Seeded,
): Promise<{ readonly victim: AppProcess; readonly others: readonly AppProcess[] }> {
  const { leader, others: followers } = await lab.roles();
  const victim = random.chance(0.7) ? leader : random.pick(followers);
  return { victim, others: lab.apps.filter((app) => app !== victim) };
}
