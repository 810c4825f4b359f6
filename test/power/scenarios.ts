/** What Kron is doing when the power goes. Each scenario gets a new volume. */

import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { existsSync, readdirSync, rmSync } from "node:fs";
import { join } from "node:path";
import type { KronOptions } from "../support/shipped.ts";
import type { Cut, Machine } from "./machine.ts";

export interface Scenario {
  readonly name: string;
  readonly options: KronOptions;
  /** Throws if it finds a problem. */
  run(machine: Machine): Promise<void>;
}

/** Makes rolls and checkpoints come every few dozen jobs. */
const smallFiles = { segmentSize: "64KiB", checkpoint: { size: "64KiB" }, snapshot: "file" } as const;

const largeBacklog = { checkpoint: { size: "2MiB" }, history: { size: "16MiB" } } as const;

const commit: Cut = { before: "^(write|sync) .*aof$", within: 60 };
const tornCommit: Cut = { before: "^sync .*aof$", within: 50, survival: "random pages" };
const early = (within: number): Cut => ({ before: "^(sync|rename|truncate)", within, isFromStart: true });

export const scenarios: readonly Scenario[] = [
  { name: "first start", options: { profile: "edge" }, run: cutAt(early(12), early(18)) },
  { name: "steady work", options: {}, run: cutAt(commit, tornCommit) },
  {
    name: "segment rolls",
    options: smallFiles,
    run: cutAt(
      { before: "^rename .*aof", within: 6 },
      { before: "^(sync|truncate|unlink) .*(aof[.]|/data$)", within: 16 },
    ),
  },
  {
    name: "file checkpoints",
    options: smallFiles,
    run: cutAt({ before: "^(sync|rename) .*snapshot", within: 8 }, { before: "snapshot", within: 12 }),
  },
  {
    name: "LMDB checkpoints",
    options: { ...smallFiles, snapshot: "lmdb" },
    run: cutAt(
      { before: "^(sync|rename) .*snapshot", within: 6 },
      // An update in place.
      { before: "^(write|sync) .*snapshot$", within: 6 },
    ),
  },
  {
    name: "history",
    options: { ...smallFiles, history: { size: "128KiB" } },
    run: cutAt({ before: "^(write|sync) .*history", within: 12 }, { before: "^unlink .*history|dropped", within: 6 }),
  },
  { name: "recovery", options: smallFiles, run: cutAt(tornCommit, early(6), early(8)) },
  { name: "backup and restore", options: smallFiles, run: backUpAndRestore },
  { name: "payload files", options: { ...largeBacklog, snapshot: "file" }, run: churnPayloadFiles },
  { name: "payload files with LMDB", options: { ...largeBacklog, snapshot: "lmdb" }, run: churnPayloadFiles },
  { name: "erasure", options: { profile: "edge", snapshot: "file" }, run: erase({ hasBacklog: false }) },
  { name: "erasure with payload files and LMDB", options: { snapshot: "lmdb" }, run: erase({ hasBacklog: true }) },
];

/** Shows that the cuts are real, and that the ledger notices: without the journal's syncs, jobs must be lost. */
export const control: Scenario = {
  name: "control",
  options: { profile: "edge" },
  async run(machine) {
    await machine.work({ ...commit, within: 10, survival: "nothing", skipSyncs: "kron[.](aof|sync)$" });

    const lost = (await machine.drain()).filter(({ rule }) => rule === "lost");
    assert.ok(lost.length > 0, "Skipping syncs lost nothing, so the cuts prove nothing on this machine");
    console.log(`  skipping syncs lost ${lost.length} jobs, as it should`);
  },
};

function cutAt(...cuts: readonly Cut[]): Scenario["run"] {
  return async (machine) => {
    for (const cut of cuts) await machine.work(cut);
    await machine.verify();
  };
}

/** A cut that never comes is a failure, so this also proves that files are written, emptied, and deleted. */
async function churnPayloadFiles(machine: Machine): Promise<void> {
  machine.hasBacklog = true;
  await cutAt(
    { before: "^unlink .*payloads/[0-9a-f]+$", within: 3 },
    { before: "^(sync|rename) .*payloads", within: 9 },
    { before: "^(sync|rename) .*snapshot", within: 12 },
    { before: "^write .*payloads", within: 60 },
  )(machine);

  assert.notDeepEqual(readdirSync(join(machine.dataDir, "payloads")), []);
}

function erase({ hasBacklog }: { readonly hasBacklog: boolean }): Scenario["run"] {
  return async (machine) => {
    Object.assign(machine, { hasBacklog, isErasing: true });
    await cutAt(
      { before: "^(sync|rename) .*history", within: 16 },
      { before: "^(rename|unlink) .*aof", within: 9 },
      { before: "^(sync|rename) .*snapshot", within: 12 },
    )(machine);
  };
}

async function backUpAndRestore(machine: Machine): Promise<void> {
  const { volume, dataDir } = machine;
  const backup = join(volume.path, "backup");
  await machine.work(tornCommit);

  await interrupt(machine, ["backup", backup], early(7), backup);
  assert.deepEqual(
    readdirSync(volume.path).filter((name) => name.startsWith("backup")),
    ["backup"],
  );

  rmSync(dataDir, { recursive: true });
  execFileSync("sync", ["--file-system", volume.path]);

  await interrupt(machine, ["restore", backup], early(26), dataDir);
  await machine.verify();
}

/** Cuts the power during a command that atomically creates `path`, and runs it again if that isn't there afterward. */
async function interrupt(machine: Machine, args: readonly string[], cut: Cut, path: string): Promise<void> {
  const hasFinished = await machine.command(args, cut);
  if (existsSync(path)) return;

  assert.ok(!hasFinished, `kron ${args[0]} succeeded, but ${path} is gone`);
  await machine.command(args);
}
