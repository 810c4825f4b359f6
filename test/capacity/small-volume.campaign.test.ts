/** Soaks a full backlog on a small ext4 volume, with failing jobs and kills. The disk must never fill up. */

import assert from "node:assert/strict";
import { fork } from "node:child_process";
import { once } from "node:events";
import { readdirSync, readFileSync, statfsSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { until } from "../../scripts/harness/deadline.ts";
import { LoopVolume } from "../../scripts/harness/loop-volume.ts";
import { repositoryPath } from "../../scripts/harness/repository-path.ts";
import { maxSmallBytes } from "../../src/core/state/items/payload-table.ts";
import { nodeDisk } from "../../src/disk/node-disk.ts";
import { listPayloadFiles, parsePayloadFileName } from "../../src/snapshot/payloads/payload-paths.ts";
import { kronAsync } from "../bin/kron-process.ts";
import { suite } from "../support/suite.ts";
import type { Round } from "./small-volume-app.ts";

const cycleCount = Number(process.env.KRON_ROUNDS ?? 1);
const cycle = ["flow", "flow", "outage", "flow", "bursts", "outage"] as const;

const test = suite("a full backlog on a small volume", cycleCount * 900_000);
test.skipRest(process.platform === "linux" && process.getuid?.() === 0 ? undefined : "loop devices require root");

const scenarios = [
  { mebibytes: 256, payloadBytes: 20_000, profile: "edge" },
  { mebibytes: 256, payloadBytes: 2_000, profile: "edge" },
  { mebibytes: 1024, payloadBytes: 200_000, profile: "edge" },
  // The journal has its whole share.
  { mebibytes: 640, payloadBytes: 200_000, profile: "standard" },
  // About the largest and the smallest that get twice the backlog by default.
  { mebibytes: 288, payloadBytes: 200_000, profile: "standard" },
  { mebibytes: 160, payloadBytes: 200, profile: "standard" },
] as const;

for (const { mebibytes, payloadBytes, profile } of scenarios) {
  const name = `${payloadBytes}-byte jobs on ${mebibytes} MiB, with the ${profile} profile`;

  test(name, async () => {
    const volume = new LoopVolume(mebibytes);
    const options = { dataDir: join(volume.path, "data"), profile };
    const ledgers = { accepted: join(volume.directory, "accepted"), finished: join(volume.directory, "finished") };
    for (const path of Object.values(ledgers)) writeFileSync(path, "");

    const usesFiles = payloadBytes > maxSmallBytes;
    const savedFiles = () => listPayloadFiles(options.dataDir, nodeDisk).filter(parsePayloadFileName);
    const seenFiles = new Set<string>();

    // A little more than the backlog holds.
    const attemptCount = Math.round((mebibytes * 2 ** 20) / (usesFiles ? 2 : 7) / (payloadBytes + 100));
    const kinds = [...Array.from({ length: cycleCount }, () => cycle).flat(), "drain"] as const;

    try {
      for (const kind of kinds) {
        const peak = await runRound(volume, { kind, options, payloadBytes, attemptCount, ledgers });
        process.stdout.write(`${name}: ${kind} peaked at ${Math.round(100 * peak)}% of the disk\n`);
        for (const file of savedFiles()) seenFiles.add(file);
      }

      // Files take 4 MiB, so this many only fit if earlier ones were deleted.
      if (usesFiles) assert.ok(seenFiles.size > mebibytes / 4, `only ${seenFiles.size} payload files were saved`);
      assert.ok(savedFiles().length <= seenFiles.size / 10, "the drain left its payload files behind");

      const finished = readFileSync(ledgers.finished);
      const firstLost = readFileSync(ledgers.accepted).findIndex(
        (mark, number) => mark === 1 && finished[number] !== 1,
      );
      assert.strictEqual(firstLost, -1);

      const doctor = await kronAsync(["doctor", "--data-dir", options.dataDir]);
      assert.strictEqual(doctor.exitCode, 0, doctor.stdout);
    } finally {
      await volume.remove();
    }
  });
}

/** Runs an app until it has done the round's work, and kills it. Resolves to the largest fraction of the disk in use. */
async function runRound(volume: LoopVolume, round: Round): Promise<number> {
  const child = fork(repositoryPath("dist/test/capacity/small-volume-app.js"), [JSON.stringify(round)]);
  const exited = once(child, "exit");
  let isDone = false;
  child.once("message", () => {
    isDone = true;
  });

  let peak = 0;
  const sampler = setInterval(() => {
    const { bavail, blocks } = statfsSync(volume.path);
    peak = Math.max(peak, 1 - bavail / blocks);
  }, 10);

  // A kill during a checkpoint leaves the most behind, but only new jobs are sure to bring one about.
  const isCheckpointing = () => readdirSync(join(volume.path, "data")).some((name) => /snapshot.*\.next$/.test(name));
  const canKill = () => isDone && (round.kind === "outage" || round.kind === "drain" || isCheckpointing());
  const hasExited = () => (child.exitCode ?? child.signalCode) !== null;

  try {
    await until(() => hasExited() || canKill(), `the ${round.kind} round ends`, 300_000);
    assert.ok(!hasExited(), `the app exited during the ${round.kind} round`);
    return peak;
  } finally {
    clearInterval(sampler);
    child.kill("SIGKILL");
    await exited;
  }
}

test.run();
