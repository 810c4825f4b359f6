import * as assert from "uvu/assert";
import { EngineWorkApi } from "../../../src/api/workers/engine-work-api.ts";
import { parseTags } from "../../../src/core/model/tags.ts";
import { digest } from "../../../src/core/state/digest.ts";
import { parseJobRegistration } from "../../../src/engine/commands/enqueue/parse-job.ts";
import { EngineRig } from "../../support/engine-rig.ts";
import { suite } from "../../support/suite.ts";

const test = suite("tags");

test("deduplicates tags, and rejects any that the search syntax can't express", () => {
  assert.equal(parseTags(["mail", "customer:4711", "mail", "ü".repeat(100)]).length, 3);
  assert.is(parseTags(Array.from({ length: 20 }, (_, n) => `t${n}`)).length, 20);
  assert.throws(() => parseTags("mail"), /Expected tags to be an array, got "mail"/);
  assert.throws(() => parseTags(Array(21).fill("a")), /at most 20 tags, got 21/);
  for (const tag of ["", "a b", "a,b", 'a"', "a\u001b", "\ud800", "x".repeat(101), 5]) {
    assert.throws(() => parseTags([tag]), /Expected each item in tags to be a string/);
  }
});

test("schedule() updates a timer's tags without changing its due time", async () => {
  const rig = new EngineRig();
  await rig.add("t", { every: "1h", tags: ["a", "b"] });
  const { nextRunAtMs } = rig.view("t");
  await rig.clock.advance("1m");
  assert.is((await rig.add("t", { every: "1h", tags: ["b", "a"] })).action, "unchanged");
  assert.is((await rig.add("t", { every: "1h", tags: ["c"] })).action, "updated");
  rig.restart();
  assert.equal(
    [rig.view("t").tags, rig.view("t").options.tags, rig.view("t").nextRunAtMs],
    [["c"], ["c"], nextRunAtMs],
  );
  await rig.add("t", { every: "2h" });
  assert.equal([rig.view("t").tags, rig.view("t").options.tags], [[], undefined]);
});

test("recreating a cancelled timer clears its tags", async () => {
  const rig = new EngineRig();
  await rig.add("t", { every: "1h", tags: ["old"] });
  await rig.settle(rig.commands.cancel("t", false));
  await rig.add("t", { every: "1h" });
  assert.equal(rig.view("t").tags, []);
});

test("jobs with different tags share one definition", async () => {
  const rig = new EngineRig();
  for (const customer of ["1", "2", "3"]) {
    const options = { task: "mail", tags: [`customer:${customer}`] };
    await rig.settle(
      rig.commands.schedules.schedule(
        parseJobRegistration(customer, options, rig.engine.recurrences, rig.clock.nowMs()),
      ),
    );
  }
  assert.equal([rig.engine.state.definitions.size, rig.view("3").tags], [1, ["customer:3"]]);
});

test("a job inherits its task's tags, even if it was created before the task was registered", async () => {
  const rig = new EngineRig();
  const options = { task: "mail", every: "1m", retry: false, timeout: 0, grace: 0 } as const;
  await rig.add("early", { ...options, tags: ["own", "mail"] });
  rig.engine.taskDefaults.set("mail", { tags: ["mail"] });
  rig.task("mail", () => undefined);
  await rig.add("late", options);
  assert.equal([rig.view("late").tags, rig.view("late").options.tags], [["mail"], undefined]);
  await rig.clock.advance("1m");
  rig.restart();
  assert.equal(rig.view("early").tags, ["mail", "own"]);
  assert.is((await rig.add("late", options)).action, "unchanged");
});

test("the state digest covers tags", async () => {
  const digests = ["a", "b"].map(async (tag) => {
    const rig = new EngineRig();
    await rig.add("t", { every: "1h", tags: [tag] });
    return digest(rig.engine.state);
  });
  assert.is(new Set(await Promise.all(digests)).size, 2);
});

test("a lost worker's task tags apply only while no live worker has that task", async () => {
  const rig = new EngineRig();
  const work = new EngineWorkApi(rig.engine, 30_000);
  const register = (id: string, tag: string, leaseMs: number) =>
    rig.settle(work.registerWorker({ id, tenant: null, tasks: ["mail"], tags: [["mail", tag]], leaseMs }));
  const tagsOfNew = async (id: string): Promise<readonly string[]> => {
    await rig.add(id, { task: "mail", after: "1d" });
    return rig.engine.state.tagsOf(rig.engine.state.items.indexOf(id) as number);
  };
  await register("steady", "post", 3_600_000);
  await register("trial", "tried", 1_000);
  assert.equal(await tagsOfNew("a"), ["tried"]);
  await rig.clock.advance("1m");
  assert.equal(await tagsOfNew("b"), ["post"]);
  await rig.clock.advance("2h");
  assert.equal(await tagsOfNew("c"), ["post"]);
  work.close();
});

test.run();
