import * as assert from "uvu/assert";
import { noBacklogLimits } from "../../../src/engine/commands/back-pressure.ts";
import type { RunContext } from "../../../src/index.ts";
import { KronError } from "../../../src/primitives/errors.ts";
import { packRun } from "../../../src/snapshot/codec/page-codec.ts";
import { EngineRig } from "../../support/engine-rig.ts";
import { codeOf } from "../../support/runtimes.ts";
import { suite } from "../../support/suite.ts";

const test = suite("back pressure");

const payload = "x".repeat(1_000);

function scheduleAll(rig: EngineRig, ids: readonly string[], payload?: string): Promise<string[]> {
  return rig.settle(Promise.all(ids.map((id) => codeOf(() => rig.schedule(id, { after: "1h", payload })))));
}

const idsOf = (count: number): string[] => Array.from({ length: count }, (_, n) => `job-${n}`);

for (const resource of ["memory", "disk"] as const) {
  test(`a burst of jobs without payloads stops at the ${resource} limit, until some finish`, async () => {
    const rig = new EngineRig({ backlogLimits: { ...noBacklogLimits, [resource]: 10_000 } });

    const codes = await scheduleAll(rig, idsOf(200));
    assert.equal([...new Set(codes)], ["none", "KRON_BACKLOG_FULL"]);

    await rig.clock.advance("2h");
    assert.is(rig.engine.state.evictable.size, codes.indexOf("KRON_BACKLOG_FULL"));
    assert.ok(rig.engine.backPressure.usage().every(({ usedBytes }) => usedBytes === 0));
    assert.equal(await scheduleAll(rig, ["next"]), ["none"]);
  });
}

test("accepts declarations and changes that add nothing, even over the limit", async () => {
  const backlogLimits = { ...noBacklogLimits };
  const rig = new EngineRig({ backlogLimits });
  await rig.add("job", { after: "1h", payload });
  backlogLimits.memory = 1;

  assert.equal(await scheduleAll(rig, ["job", "other"], payload), ["none", "KRON_BACKLOG_FULL"]);
  assert.is((await rig.declare("nightly", { every: "1d" })).action, "created");
  assert.ok((await rig.settle(rig.commands.cancel("job", false))).changed);
});

test("a write that fails gives its room back", async () => {
  const rig = new EngineRig({ backlogLimits: { ...noBacklogLimits, payloads: 1_500 } });
  await rig.add("first", { after: "1h" });

  rig.log.proposeError = new KronError("KRON_TOO_MANY_WRITES", "too much");
  assert.equal(await scheduleAll(rig, ["a"], payload), ["KRON_TOO_MANY_WRITES"]);

  rig.log.proposeError = undefined;
  assert.equal(await scheduleAll(rig, ["a", "b"], payload), ["none", "KRON_BACKLOG_FULL"]);
});

test.slow("failing jobs stop growing near the heap's limit, and all run once the failures end", async () => {
  const heap = 100_000;
  const rig = new EngineRig({ concurrency: 2, backlogLimits: { ...noBacklogLimits, heap } });
  const ids = idsOf(200);
  let isDown = true;
  for (const id of ids) {
    await rig.add(
      id,
      { after: "1s", retry: { maxAttempts: 100, base: "1s", maxDelay: "1s" } },
      async ({ attempt, log }) => {
        await rig.sleep(30);
        if (!isDown) return;
        log.info(payload);
        throw new Error(String(attempt).repeat(1_000));
      },
    );
  }

  await rig.clock.advance("15s");
  const { state, scheduler } = rig.engine;
  assert.ok(state.runs.bytes > heap && state.runs.bytes < 1.5 * heap, `runs take ${state.runs.bytes} bytes`);
  assert.ok([...state.runs.values()].some(({ metadata }) => (metadata?.log?.droppedCount ?? 0) > 0));
  assert.ok(scheduler.timeline.isHeldForRoom(ids.length - 1));
  assert.equal(await scheduleAll(rig, ["more"]), ["KRON_BACKLOG_FULL"]);

  isDown = false;
  await rig.clock.advance("15s");
  assert.ok(ids.every((id) => rig.view(id).state === "completed"));
  assert.is(state.runs.bytes, 0);
});

const roomBytes = 300_000;
const smallDisk = { ...noBacklogLimits, disk: roomBytes };

function snapshotBytesOf({ engine }: EngineRig): number {
  return [...engine.state.runs.values()].reduce((sum, run) => sum + packRun(run).length, 0);
}

function errorWith(message: string, stack = ""): Error {
  return Object.assign(new Error(message), { stack });
}

const waysToGrow: Record<string, (context: RunContext) => unknown> = {
  "a shared stack": () => Promise.reject(errorWith("Down", payload.repeat(8))),
  "multibyte messages": () => Promise.reject(errorWith("停".repeat(3_000))),
  "changing messages": ({ attempt }) => Promise.reject(errorWith((attempt % 2 ? "no way " : "try,later,").repeat(40))),
  progress: ({ progress }) => progress({ note: payload.repeat(4) }),
  "a cursor on a retry": ({ attempt, saveCursor }) => attempt > 1 && saveCursor(payload.repeat(20)),
};

for (const [name, grow] of Object.entries(waysToGrow)) {
  test.slow(`jobs that grow by ${name} keep to the disk's limit, and all finish`, async () => {
    const rig = new EngineRig({ concurrency: 4, backlogLimits: { ...smallDisk, isDiskFull: true } });
    const ids = idsOf(150);
    let isDown = true;
    for (const id of ids) {
      await rig.add(id, { after: "1s", retry: { maxAttempts: 100, base: "1s", maxDelay: "1s" } }, async (context) => {
        await rig.sleep(30);
        if (!isDown) return;
        await grow(context);
        throw errorWith("Down");
      });
    }

    await rig.clock.advance("25s");
    assert.ok(snapshotBytesOf(rig) < 1.8 * roomBytes, `runs take ${snapshotBytesOf(rig)} bytes`);

    isDown = false;
    await rig.clock.advance("1m");
    assert.ok(ids.every((id) => rig.view(id).state === "completed"));
    assert.ok(rig.engine.backPressure.usage().every(({ usedBytes }) => usedBytes === 0));
  });
}

test.slow("jobs whose cursors don't all fit take turns, without using an attempt", async () => {
  const rig = new EngineRig({ concurrency: 20, backlogLimits: smallDisk });
  const ids = idsOf(20);
  const attempts = new Set<number>();
  let peakBytes = 0;
  for (const id of ids) {
    await rig.add(id, { after: "1s", retry: { maxAttempts: 2 } }, async ({ attempt, cursor, saveCursor }) => {
      attempts.add(attempt);
      if (cursor === undefined) await saveCursor(payload.repeat(21));
      await saveCursor(payload.repeat(60));
      peakBytes = Math.max(peakBytes, snapshotBytesOf(rig));
    });
  }

  await rig.clock.advance("10m");
  assert.ok(ids.every((id) => rig.view(id).state === "completed"));
  assert.equal([...attempts], [1]);
  assert.ok(peakBytes < 1.8 * roomBytes, `runs took ${peakBytes} bytes`);
});

test("an imported timer needs room for its waiting jobs", async () => {
  const rig = new EngineRig({ backlogLimits: { ...noBacklogLimits, heap: 20_000 } });
  await rig.clock.settle();
  const importTimer = (length: number) => {
    const imported = { isPaused: true, waitingAtMs: Array.from({ length }, (_, n) => n + 1) };
    return rig.settle(codeOf(() => rig.schedule("t", { cron: "0 * * * *" }, undefined, { imported })));
  };

  assert.equal([await importTimer(200), await importTimer(1)], ["KRON_BACKLOG_FULL", "none"]);
});

test.run();
