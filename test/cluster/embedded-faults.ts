/** Faults to inject into an embedded cluster, one at a time. Each one restores the cluster before it returns. */

import assert from "node:assert/strict";
import { existsSync, readdirSync, rmSync } from "node:fs";
import type { Seeded } from "../support/seeded.ts";
import type { EmbeddedLab } from "./embedded-lab.ts";
import type { NodeNetwork } from "./node-network.ts";

type Fault = (lab: EmbeddedLab, random: Seeded, network: NodeNetwork) => Promise<void>;

/** libfaketime, from Debian's `faketime` package. Unlike a stub for `Date.now`, it also reaches the node's thread. */
const faketime = (existsSync("/usr/lib") ? readdirSync("/usr/lib") : [])
  .map((name) => `/usr/lib/${name}/faketime/libfaketimeMT.so.1`)
  .find((path) => existsSync(path));

/** Why `wrongClock` can't be injected on this machine, if it can't. */
export const wrongClockMissing = faketime === undefined ? "libfaketime is not installed" : undefined;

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

  async leaderSuspended(lab) {
    const { leader, others } = await lab.roles();
    leader.child?.kill("SIGSTOP");
    await lab.checkProgress(others);
    leader.child?.kill("SIGCONT");
  },

  async partitioned(lab, random, network) {
    const { leader, others: followers } = await lab.roles();
    const isolated = random.chance(0.7) ? leader : random.pick(followers);
    const others = lab.apps.filter((app) => app !== isolated);
    for (const { endpoints } of others) {
      network.cut(isolated.endpoints, endpoints);
      network.cut(endpoints, isolated.endpoints);
    }
    await lab.checkProgress(others);
    network.heal();
    await lab.checkProgress([isolated]);
  },

  async blankDisk(lab, random) {
    const app = random.pick(lab.apps);
    await app.stop();
    rmSync(app.dataDir, { recursive: true });
    await lab.restart([app]);
  },

  async rollingRestart(lab) {
    for (const app of lab.apps) {
      assert.equal(await app.stop("SIGTERM"), 0);
      await lab.restart([app]);
    }
  },

  /** After a power cut, one board comes back 23 hours ahead, and another stays down for a while. */
  async wrongClock(lab, random) {
    const wrong = random.pick(lab.apps);
    const others = lab.apps.filter((app) => app !== wrong);
    const env = { LD_PRELOAD: faketime, FAKETIME: "+23h", FAKETIME_DONT_FAKE_MONOTONIC: "1", NO_FAKE_STAT: "1" };
    await lab.close();
    await Promise.all([lab.restart([wrong], env), lab.restart(others.slice(1))]);
    await lab.restart(others.slice(0, 1));
    await lab.checkProgress();
    await wrong.stop();
    await lab.restart([wrong]);
  },
} satisfies Readonly<Record<string, Fault>>;
