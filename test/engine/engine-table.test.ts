/**
 * Runs every cell of the engine's transition table on a real engine, and checks that its behavior matches the resulting
 * state.
 */

import assert from "node:assert/strict";
import { Kind } from "../../src/core/model/record.ts";
import { type EngineEvent, type EnginePhase, engineTable } from "../../src/engine/engine-table.ts";
import { KronError } from "../../src/primitives/errors.ts";
import { EngineRig, Work } from "../support/engine-rig.ts";
import { suite } from "../support/suite.ts";

const test = suite("engine state transitions");

const events: readonly EngineEvent[] = [
  "open",
  "lead",
  "leadPaused",
  "yield",
  "resume",
  "retire",
  "drain",
  "stop",
  "fail",
];

/** The next state for each event, in the order of `events`. "-" means no change. */
const expected: Readonly<Record<EnginePhase, string>> = {
  new: "      following -       -      -         -       -        -        stopped failed",
  following: "-         running paused -         -       -        -        stopped failed",
  paused: "   -         -       -      following running retiring draining stopped failed",
  running: "  -         -       -      following -       retiring draining stopped failed",
  retiring: " -         -       -      following -       -        draining stopped failed",
  draining: " -         -       -      following -       -        -        stopped failed",
  stopped: "  -         -       -      -         -       -        -        -       failed",
  failed: "   -         -       -      -         -       -        -        -       -",
};

/** The events that take a new engine to each state. */
const pathTo: Readonly<Record<EnginePhase, readonly EngineEvent[]>> = {
  new: [],
  following: ["open"],
  paused: ["open", "leadPaused"],
  running: ["open", "lead"],
  retiring: ["open", "lead", "retire"],
  draining: ["open", "lead", "drain"],
  stopped: ["open", "lead", "stop"],
  failed: ["open", "lead", "fail"],
};

const leading: ReadonlySet<string> = new Set(["paused", "running", "retiring", "draining"]);

async function send(rig: EngineRig, event: EngineEvent): Promise<void> {
  const notLeaderError = (): KronError => new KronError("KRON_NOT_LEADER", "Not the leader");
  // A real runtime unregisters its handlers before retiring its engine.
  if (event === "retire") rig.callbacks.leave(0);
  if (event === "open") rig.engine.open({ log: rig.log, runtimeId: "boot", notLeaderError });
  // A new engine isn't listening for log failures yet, so it gets the event directly.
  else if (event === "fail" && rig.engine.phase !== "new")
    rig.engine.logWriter.failed(new KronError("KRON_STORE_FAILED", "The log has failed"));
  else rig.engine.step(event);
  await rig.clock.settle();
}

function countOf(rig: EngineRig, kind: number): number {
  return rig.store.entries().flatMap(([, ...records]) => records.filter(([found]) => found === kind)).length;
}

for (const state of Object.keys(engineTable) as EnginePhase[]) {
  test(`handles every event in the ${state} state as the table specifies`, async () => {
    assert.deepEqual(Object.keys(engineTable[state]), events);
    const first = new EngineRig();
    await first.add("beat", { every: "1m" });
    first.engine.step("stop");
    await first.clock.settle();
    for (const [column, event] of events.entries()) {
      const cell = `${state} × ${event}`;
      const rig = new EngineRig({ isNew: true, idleTurns: 1 });
      rig.replicate(first);
      const work = new Work(rig, 0);
      rig.runner.register(0, work.run);
      for (const earlier of pathTo[state]) await send(rig, earlier);
      assert.strictEqual(rig.engine.phase, state, cell);
      const stopCount = countOf(rig, Kind.RUNTIME_STOPPED);
      const entryCount = rig.store.length;

      await send(rig, event);
      const next = expected[state].trim().split(/ +/)[column]?.replace("-", state) ?? "";
      assert.strictEqual(rig.engine.phase, next, cell);
      const isStopRecorded = event === "stop" && leading.has(state);
      assert.strictEqual(countOf(rig, Kind.RUNTIME_STOPPED) - stopCount, isStopRecorded ? 1 : 0, cell);
      if (next === "stopped" || next === "failed") assert.strictEqual(rig.clock.pendingTimeouts, 0, cell);
      await rig.clock.advance("1m");
      assert.strictEqual(work.startedAt.length, next === "running" ? 1 : 0, cell);
      assert.strictEqual(rig.engine.checkWritable() === undefined, leading.has(next), cell);
      if (!leading.has(next) && !isStopRecorded) assert.strictEqual(rig.store.length, entryCount, cell);
    }
  });
}

test.run();
