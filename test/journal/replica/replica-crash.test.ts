/**
 * Simulates power loss on a cluster node. However much of the last write reached the disk, recovery must find every
 * earlier write plus a prefix of the last one. Damage to a synced write must be rejected.
 */

import { equal, is, ok } from "uvu/assert";
import { frameHeaderBytes } from "../../../src/journal/format/frame.ts";
import { segmentHeaderBytes } from "../../../src/journal/format/segment-header.ts";
import { readJournal } from "../../../src/journal/reader.ts";
import type { ReplicaEntry, ReplicaState } from "../../../src/ports.ts";
import { isKronError } from "../../../src/primitives/errors.ts";
import { casesOf, roundsOf, Seeded } from "../../support/seeded.ts";
import { type CrashChoice, SimDisk } from "../../support/sim-disk.ts";
import { suite } from "../../support/suite.ts";
import { directory, turns } from "../harness.ts";
import { describeLog, Model, type OpenedNode, openNode, replicaEntry, write } from "../replica-harness.ts";

const test = suite("replica journal crash");
const seeds = roundsOf(60);

interface Step {
  readonly state: ReplicaState;
  readonly entries: readonly ReplicaEntry[];
}

/** Picks a random valid write: an append, a replacement of uncommitted entries, or only a hard state. */
function nextStep(model: Model, below: (limit: number) => number): Step {
  const { term, commit } = model.state;
  const isNewTerm = below(4) === 0;
  const last = model.entries.length;
  const first = isNewTerm && last > commit ? commit + 1 + below(last - commit) : last + 1;
  const stepTerm = isNewTerm ? term + 1 : term;
  const count = below(5);
  const entries = Array.from({ length: count }, (_, at) =>
    replicaEntry(first + at, stepTerm, below(3) === 0 ? below(2_000) : 0),
  );
  const end = count === 0 ? last : first + count - 1;
  const vote = isNewTerm ? below(4) : model.state.vote;
  return { state: { term: stepTerm, vote, commit: commit + below(end - commit + 1) }, entries };
}

/**
 * Lists the possible results of an interrupted write: nothing, only the hard state, or the hard state and a prefix of
 * the entries.
 */
function outcomes(model: Model, { state, entries }: Step): Model[] {
  const partial = Array.from({ length: entries.length + 2 }, (_, at) => model.after(state, entries, at - 1));
  return [model, ...partial];
}

/** The vote file and the journal are synced concurrently, so either may be ahead. */
function check(node: OpenedNode, possible: readonly Model[], what: string): Model {
  const { state } = node.journal;
  const text = describeLog(node);
  const match = possible.findLast((model) => model.text === text);
  ok(match !== undefined, `${what}: found ${text}, expected one of\n${possible.map((model) => model.text).join("\n")}`);
  const votes = possible.map((model) => `${model.state.term} ${model.state.vote}`);
  ok(votes.includes(`${state.term} ${state.vote}`), `${what}: expected term and vote ${votes.join(" or ")}`);
  const minLastIndex = possible[0]?.state.commit ?? 0;
  ok(state.commit >= 0 && state.commit <= node.journal.lastIndex, `${what}: commit ${state.commit}`);
  ok(node.journal.lastIndex >= minLastIndex, `${what}: committed entries survive`);
  equal(
    node.replayed.map(([index, term]) => `${index}.${term}`).join(" "),
    (match as Model).entries
      .slice(0, state.commit)
      .map(({ index, term }) => `${index}.${term}`)
      .join(" "),
    what,
  );
  const after = new Model();
  after.entries = (match as Model).entries;
  // A recovered commit index may lag, but no leader replaces an entry that was committed before the crash.
  after.state = { ...state, commit: Math.max(state.commit, minLastIndex) };
  return after;
}

for (const lost of ["old", "garbage"] as const) {
  test(`preserves terms, votes, and synced entries across random crashes, with ${lost} data in lost sectors`, async () => {
    for (let seed = 1; seed <= seeds; seed += 1) {
      const seeded = new Seeded(seed * 7 + (lost === "old" ? 0 : 1));
      const below = (limit: number): number => seeded.int(0, limit - 1);
      let disk = new SimDisk();
      let node = await openNode(disk);
      let model = new Model();
      for (let generation = 0; generation < 4; generation += 1) {
        for (let writes = below(12); writes > 0; writes -= 1) {
          const step = nextStep(model, below);
          await write(node, step.state, ...step.entries);
          model = model.after(step.state, step.entries);
        }
        const step = nextStep(model, below);
        disk.holdSyncs = true;
        node.journal.write(step.state, step.entries, () => ok(false, "nothing was synced"));
        await turns(2);
        const choice: CrashChoice = {
          sector: () => (below(3) === 0 ? lost : "new"),
          size: () => (below(2) === 0 ? "new" : "old"),
          names: (count) => below(count + 1),
        };
        disk = disk.crash(choice);
        node = await openNode(disk);
        model = check(node, outcomes(model, step), `seed ${seed}, generation ${generation}`);
      }
    }
  });
}

test("rejects damage to a synced write even if the earlier entries form a valid log", async () => {
  const disk = new SimDisk();
  const node = await openNode(disk, { limits: { minSegmentBytes: 16_384, maxSegmentBytes: 16_384 } });
  await write(node, { term: 2, vote: 1, commit: 1 }, ...[1, 2, 3, 4].map((index) => replicaEntry(index, 2)));
  // This replaces entries 3 and 4. If it were lost, the log would end with entries that a new leader has overwritten.
  await write(node, { term: 3, vote: 2, commit: 1 }, replicaEntry(3, 3));
  await write(node, { term: 3, vote: 2, commit: 1 }, replicaEntry(4, 3));
  await node.journal.close();
  const path = `${directory}/kron.aof`;
  const bytes = disk.contents(path);
  let rejectedCount = 0;
  for (let at = 512; at < 2_048; at += 7) {
    // Sector padding is never read.
    if (bytes.subarray(at & ~7, (at & ~7) + 8).every((byte) => byte === 0)) continue;
    const damaged = disk.copy();
    const corrupted = Buffer.from(bytes);
    corrupted[at] = (corrupted[at] ?? 0) ^ 0x10;
    damaged.put(path, corrupted);
    const code = await openNode(damaged).then(
      () => "opened",
      (error: { code: string }) => error.code,
    );
    ok(code === "KRON_JOURNAL_CORRUPT" || code === "KRON_DATA_VERSION", `byte ${at}: ${code}`);
    rejectedCount += 1;
  }
  ok(rejectedCount > 40, `${rejectedCount} bytes`);
});

test.slow("skips damage that the snapshot covers and never loses an acknowledged entry", async () => {
  const disk = new SimDisk();
  const node = await openNode(disk, {
    limits: { minSegmentBytes: 2_048, maxSegmentBytes: 2_048, lowSpaceSegmentBytes: 1_024 },
  });
  const state = (term: number, commit: number) => ({ term, vote: 1, commit });
  await write(node, state(1, 0), replicaEntry(1, 1), replicaEntry(2, 1));
  await write(node, state(1, 1), replicaEntry(3, 1), replicaEntry(4, 1), replicaEntry(5, 1));
  await write(node, state(2, 2), replicaEntry(4, 2), replicaEntry(5, 2));
  await write(node, state(2, 4), replicaEntry(6, 2), replicaEntry(7, 2));
  await write(node, state(2, 6), replicaEntry(8, 2), replicaEntry(9, 2));
  const all = node.journal.read(1, 10, Number.POSITIVE_INFINITY);
  const { uuid } = node.journal;
  await node.journal.close();
  const frames = new Map<number, { path: string; offset: number; bytes: number }>();
  readJournal(
    directory,
    disk,
    (index, _term, _entry, { segment, offset, bytes }) => {
      frames.set(index, { path: `${directory}/${segment}`, offset, bytes });
    },
    { withUncommitted: true },
  );
  for (const index of [2, 4, 6, 7, 9]) {
    const base = { index, term: all[index - 1]?.term ?? 0, uuid };
    for (const path of disk.paths().filter((item) => item.includes(".aof"))) {
      const bytes = disk.contents(path);
      for (const at of casesOf([...bytes.keys()].filter((item) => bytes[item] !== 0 || item % 64 === 0))) {
        const what = `snapshot ${index}, ${path}:${at}`;
        const [hit = 0, frame] =
          [...frames].find(([, item]) => item.path === path && at >= item.offset && at < item.offset + item.bytes) ??
          [];
        const damaged = disk.copy();
        damaged.put(path, Buffer.from(bytes).fill((bytes[at] ?? 0) ^ 4, at, at + 1));
        const opened = await openNode(damaged, {}, base).catch((error: unknown) => {
          ok(isKronError(error, "KRON_JOURNAL_CORRUPT"), what);
          // Only the last frame's header shows that the write had no more entries.
          const isLastHeader = hit === 9 && at < (frame?.offset ?? 0) + frameHeaderBytes;
          ok(at >= segmentHeaderBytes && (hit === 0 || hit > index || isLastHeader), `${what} was rejected`);
          return undefined;
        });
        if (opened === undefined) continue;
        const { journal, replayed } = opened;
        ok(journal.firstIndex <= index + 1 && journal.lastIndex === 9 && journal.state.term === 2, what);
        equal(journal.read(journal.firstIndex, 10, Number.POSITIVE_INFINITY), all.slice(journal.firstIndex - 1), what);
        is(journal.term(index), base.term, what);
        equal(
          replayed.map(([item]) => item),
          all.slice(index, 6).map((item) => item.index),
          what,
        );
        await write(opened, state(2, 9), replicaEntry(10, 2));
        is((await openNode(damaged.copy(), {}, base)).journal.lastIndex, 10, what);
      }
    }
  }
});

test.run();
