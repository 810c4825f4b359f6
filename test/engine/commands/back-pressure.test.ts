import * as assert from "uvu/assert";
import { noBacklogLimits } from "../../../src/engine/commands/back-pressure.ts";
import { KronError } from "../../../src/primitives/errors.ts";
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
    const rig = new EngineRig({ backlogLimits: { ...noBacklogLimits, [resource]: 20_000 } });

    const codes = await scheduleAll(rig, idsOf(200));
    assert.equal([...new Set(codes)], ["none", "KRON_QUEUE_FULL"]);

    await rig.clock.advance("2h");
    assert.is(rig.engine.state.evictable.size, codes.indexOf("KRON_QUEUE_FULL"));
    assert.ok(rig.engine.backPressure.usage().every(({ usedBytes }) => usedBytes === 0));
    assert.equal(await scheduleAll(rig, ["next"]), ["none"]);
  });
}

test("accepts declarations and changes that add nothing, even over the limit", async () => {
  const backlogLimits = { ...noBacklogLimits };
  const rig = new EngineRig({ backlogLimits });
  await rig.add("job", { after: "1h", payload });
  backlogLimits.memory = 1;

  assert.equal(await scheduleAll(rig, ["job", "other"], payload), ["none", "KRON_QUEUE_FULL"]);
  assert.is((await rig.declare("nightly", { every: "1d" })).action, "created");
  assert.ok((await rig.settle(rig.commands.cancel("job", false))).changed);
});

test("a write that fails gives its room back", async () => {
  const rig = new EngineRig({ backlogLimits: { ...noBacklogLimits, payloads: 1_500 } });
  await rig.add("first", { after: "1h" });

  rig.log.proposeError = new KronError("KRON_BACKLOG_FULL", "too much");
  assert.equal(await scheduleAll(rig, ["a"], payload), ["KRON_BACKLOG_FULL"]);

  rig.log.proposeError = undefined;
  assert.equal(await scheduleAll(rig, ["a", "b"], payload), ["none", "KRON_QUEUE_FULL"]);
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
  assert.ok(scheduler.timeline.isHeldForMemory(ids.length - 1));
  assert.equal(await scheduleAll(rig, ["more"]), ["KRON_QUEUE_FULL"]);

  isDown = false;
  await rig.clock.advance("15s");
  assert.ok(ids.every((id) => rig.view(id).state === "completed"));
  assert.is(state.runs.bytes, 0);
});

test.run();
