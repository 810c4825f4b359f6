import * as assert from "uvu/assert";
import { EngineRig } from "../../support/engine-rig.ts";
import { RigApp } from "../../support/rig-app.ts";
import { suite } from "../../support/suite.ts";
import { attemptRefOf, WorkerRig } from "../../support/worker-rig.ts";

const test = suite("jobs that were interrupted by repeated crashes");
const hang = () => new Promise(() => undefined);

/** Returns an engine without handlers, whose jobs `a`, `b`, and `c` have been through two crashes. */
async function crashTwice(): Promise<EngineRig> {
  const rig = new EngineRig();
  for (const id of ["a", "b", "c"]) await rig.add(id, { task: "mail", after: 0 });
  for (let count = 0; count < 2; count++) {
    rig.task("mail", hang);
    await rig.clock.advance("1s");
    assert.is(runningIds(rig), "a b c");
    rig.restart();
  }
  await rig.clock.advance("1s");
  return rig;
}

function runningIds({ engine: { state: engineState } }: EngineRig): string {
  const running = [...engineState.runs.values()].filter(({ state }) => state === "running");
  return running.map(({ itemIndex }) => engineState.items.idOf(itemIndex)).join(" ");
}

for (const [maxInterruptions, poisonLimit, jobMs] of [
  [1, 1, 5_000],
  [2, 2, 5_000],
  [5, 5, 5_000],
  [1, 5, 5_000],
  [2, 2, 70_000],
] as const) {
  test(`only the job that crashes ends up dead, with a limit of ${poisonLimit} beside ${jobMs} ms jobs with ${maxInterruptions}`, async () => {
    const rig = new EngineRig();
    const ids = ["a", "poison", "b", "c"];
    const define = () => rig.task("mail", () => rig.sleep(jobMs));
    for (const id of ids) {
      const retry = { maxInterruptions: id === "poison" ? poisonLimit : maxInterruptions, base: "1s" };
      await rig.add(id, { task: "mail", after: 0, retry });
    }

    define();
    for (let second = 0; second < 240; second++) {
      await rig.clock.advance("1s");
      if (rig.view("poison").state !== "running") continue;
      rig.restart();
      define();
    }

    assert.equal(
      ids.map((id) => rig.view(id).state),
      ["completed", "dead", "completed", "completed"],
    );
  });
}

test("suspects keep their order, and hold up their own queue for a limited time", async () => {
  const rig = await crashTwice();
  rig.task("mail", hang);
  rig.task("sms", hang, { concurrency: 1 });
  await rig.add("later", { task: "mail", after: 0 });
  await rig.add("other", { task: "sms", after: 0 });
  await rig.clock.advance("30s");
  assert.is(runningIds(rig), "a other");
  assert.ok(
    rig.engine.scheduler.delays.of(rig.engine.state.items.indexOf("b") ?? -1).some(({ kind }) => kind === "crashes"),
  );

  await rig.clock.advance("1m");
  assert.is(runningIds(rig), "a b other");
  await rig.clock.advance("1m");
  assert.is(runningIds(rig), "a b c other later");
});

test("each app runs one suspect at a time", async () => {
  const rig = await crashTwice();
  const apps = [await RigApp.start(rig, { concurrency: 50 }), await RigApp.start(rig, { concurrency: 5 })];
  for (const app of apps) app.task("mail", hang);
  await rig.clock.advance("10s");
  assert.equal(
    apps.map(({ app }) => app.runCount),
    [1, 1],
  );
});

test("each worker runs one suspect at a time, even after a restart", async () => {
  const work = new WorkerRig(await crashTwice());
  const claimIds = async (worker: string) => (await work.claim(worker, { max: 9 })).map(({ timerId }) => timerId);
  const first = await work.claimOne("w1");
  assert.equal(await claimIds("w2"), ["b"]);

  work.restart();
  await work.rig.clock.advance("1s");
  assert.equal(await claimIds("w1"), []);
  await work.succeed("w1", first);
  assert.equal(await claimIds("w1"), ["c"]);
});

test("graceful shutdowns don't make a job a suspect", async () => {
  const work = new WorkerRig(new EngineRig());
  for (const id of ["a", "b"]) await work.rig.add(id, { task: "mail", after: 0 });

  for (let count = 0; count < 4; count++) {
    const claims = await work.claim("w", { max: 2 });
    assert.is(claims.length, 2);
    for (const claim of claims) await work.report("w", { ...attemptRefOf(claim), outcome: "interrupted" });
    await work.rig.clock.advance("1s");
  }
});

test.run();
