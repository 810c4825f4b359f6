import * as assert from "uvu/assert";
import { encodeDefinition } from "../../../src/core/model/items/definition-codec.ts";
import { Kind } from "../../../src/core/model/record.ts";
import { noBacklogLimits } from "../../../src/engine/commands/back-pressure.ts";
import type { RunContext } from "../../../src/index.ts";
import { KronError } from "../../../src/primitives/errors.ts";
import { packRun } from "../../../src/snapshot/codec/page-codec.ts";
import { EngineRig } from "../../support/engine-rig.ts";
import { codeOf } from "../../support/runtimes.ts";
import { ServiceRig } from "../../support/service-rig.ts";
import { onceOf, storedValue } from "../../support/state-lab.ts";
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

const varyingOptions = {
  timeout: (n: number) => ({ timeout: 1_000 + n }),
  group: (n: number) => ({ group: `group-${n}` }),
  task: (n: number) => ({ task: `task-${n}` }),
};

for (const [name, optionsOf] of Object.entries(varyingOptions)) {
  for (const change of name === "task" ? ["new jobs"] : ["new jobs", "updates"]) {
    test(`a burst of ${change} that differ in their ${name} stops at the heap limit`, async () => {
      const rig = new EngineRig({ backlogLimits: { ...noBacklogLimits, heap: 40_000 } });
      const burst = async (vary: (n: number) => object) => {
        const calls = idsOf(100).map((id, n) => {
          const registration = rig.registrationOf(id, { task: "send", after: "1h", ...vary(n) });
          return codeOf(() => rig.commands.schedules.schedule(registration, () => undefined));
        });
        return [...new Set(await rig.settle(Promise.all(calls)))];
      };
      if (change === "updates") assert.equal(await burst(() => optionsOf(100)), ["none"]);

      assert.equal(await burst(optionsOf), ["none", "KRON_BACKLOG_FULL"]);
      assert.ok(rig.engine.backPressure.usage().every(({ usedBytes, limitBytes }) => usedBytes <= limitBytes));
    });
  }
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

test("a backlog that's full of similar jobs still lets one change its options", async () => {
  const backlogLimits = { ...noBacklogLimits, heap: 1_000_000 };
  const service = new ServiceRig({ backlogLimits });
  await service.call("job.enqueue", { jobs: ["urgent", "other"].map((id) => ({ id, task: "mail", after: "1h" })) });
  backlogLimits.memory = 1;

  for (const options of [{ priority: 5 }, { group: "vip" }, { task: "renamed" }])
    assert.is(await codeOf(() => service.call("job.update", { id: "urgent", options })), "none");
});

test("a write that fails gives its room back", async () => {
  const rig = new EngineRig({ backlogLimits: { ...noBacklogLimits, payloads: 1_500 } });
  await rig.add("first", { after: "1h" });

  rig.log.proposeError = new KronError("KRON_TOO_MANY_WRITES", "too much");
  assert.equal(await scheduleAll(rig, ["a"], payload), ["KRON_TOO_MANY_WRITES"]);

  rig.log.proposeError = undefined;
  assert.equal(await scheduleAll(rig, ["a", "b"], payload), ["none", "KRON_BACKLOG_FULL"]);
});

const growingCalls = {
  "job.enqueue": { jobs: [{ task: "mail", after: "1h", payload }] },
  "timer.schedule": { id: "new", options: { task: "mail", after: "1h", payload } },
  "timer.trigger": { id: "daily", payload },
};

for (const [name, input] of Object.entries(growingCalls)) {
  test(`${name} keeps no reservation, whether or not it's written`, async () => {
    const service = new ServiceRig({ backlogLimits: { ...noBacklogLimits, payloads: 1_500 } });
    const { rig } = service;
    const usage = () => rig.engine.backPressure.usage();
    await rig.add("daily", { every: "1d", task: "mail" });
    const before = usage();

    rig.log.isFull = true;
    assert.is(await codeOf(() => service.call(name, input)), "KRON_DISK_FULL");
    assert.equal(usage(), before);

    rig.log.isFull = false;
    await rig.clock.advance("1m");
    await service.call(name, input);
    const after = usage();
    rig.restart();
    assert.equal(usage(), after);
  });
}

test("withRoomFor() only holds its room during the write", async () => {
  const { backPressure } = new EngineRig({ backlogLimits: { ...noBacklogLimits, payloads: 1_500 } }).engine;
  const record = [Kind.TIMER_CREATED, "job", encodeDefinition(onceOf({})), 1, 1, storedValue(payload)] as const;
  const write = () => codeOf(() => backPressure.withRoomFor(record, async () => undefined));

  assert.equal(await Promise.all([write(), write()]), ["none", "KRON_BACKLOG_FULL"]);
  assert.is(await write(), "none");
});

test("a retry keeps no reservation for the dependents that it restores", async () => {
  const service = new ServiceRig({
    backlogLimits: { ...noBacklogLimits, payloads: 10_000 },
    limits: { maxEvictable: 0 },
  });
  const { rig } = service;
  rig.task("mail", () => Promise.reject(new Error("Down")));
  const jobs = [
    { task: "mail", id: "first", retry: false },
    { task: "mail", id: "second", dependsOn: ["first"], payload },
  ];
  await service.call("job.enqueue", { jobs });
  await rig.clock.advance("1m");

  // The latest dead job is never evicted, and a new leader checks the others right away.
  await rig.add("newer", { after: 0, task: "mail", retry: false });
  rig.restart();
  await rig.clock.advance("1m");
  assert.is(rig.engine.state.items.indexOf("second"), undefined);

  await rig.settle(rig.changeJob("first", "retry"));
  const usage = rig.engine.backPressure.usage();
  rig.restart();

  assert.equal(rig.engine.backPressure.usage(), usage);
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
  const importItem = (length: number) => {
    const imported = { isPaused: true, waitingAtMs: Array.from({ length }, (_, n) => n + 1) };
    return rig.settle(codeOf(() => rig.schedule("t", { cron: "0 * * * *" }, undefined, { imported })));
  };

  assert.equal([await importItem(200), await importItem(1)], ["KRON_BACKLOG_FULL", "none"]);
});

test.run();
