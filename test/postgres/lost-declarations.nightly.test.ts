import { equal, is } from "uvu/assert";
import { until } from "../../scripts/harness/deadline.ts";
import { postgresMissing } from "../../scripts/harness/postgres-server.ts";
import type { Kron } from "../../src/index.ts";
import { suite } from "../support/suite.ts";
import { Stores } from "./stores.ts";

const test = suite("declarations that the database loses", 90_000);
const stores = new Stores(test);
const apps: Kron[] = [];
const errors: string[] = [];

/** Starts an app with a callback for each ID, at the given interval. */
async function boot(kron: Kron, timers: Readonly<Record<string, string>> = {}): Promise<Kron> {
  apps.push(kron.on("error", ({ code }) => errors.push(code)));
  for (const [id, every] of Object.entries(timers)) await kron.schedule(id, { every }, () => id);
  await kron.start();
  return kron;
}

async function untilTimersAre(kron: Kron, expected: string): Promise<void> {
  const list = async () => (await kron.list()).map(({ id, options, state }) => `${id} ${options.every} ${state}`);
  await until(async () => (await list()).sort().join(", ") === expected, expected);
}

test.skipRest(postgresMissing);

test.afterEach(async () => {
  errors.length = 0;
  await Promise.all(apps.splice(0).map((kron) => kron.shutdown({ drain: 0 })));
});

test("the leader and a follower repeat their lost declarations, and no others, after each restore", async () => {
  const create = stores.createFactory({}, "2s");
  const leader = await boot(create(), { edited: "1h", retired: "1h" });
  await leader.timers.cancel("retired");
  const dump = await stores.server.dump(stores.schema);
  await leader.schedule("late", { every: "1h", declare: true }, () => "late");
  await boot(create(), { edited: "2h", added: "1h" });

  for (let round = 0; round < 2; round++) {
    // Once this is gone, we're looking at the restored data.
    await leader.schedule("requested", { every: "1h", task: "other" });
    await stores.server.restore(stores.schema, dump);
    await untilTimersAre(leader, "added 1h scheduled, edited 2h scheduled, late 1h scheduled, retired 1h cancelled");
    is(await (await leader.timers.trigger("added")).result(), "added");
  }
  equal(errors, []);
});

test("a declaration that can't be repeated is an error, and the others come back", async () => {
  const create = stores.createFactory({}, "2s");
  const kron = await boot(create());
  const deployTask = async (options: object) => {
    const worker = create();
    worker.task("other", options, () => undefined);
    await (await boot(worker)).shutdown();
  };
  await deployTask({ group: () => "acme" });
  await kron.schedule("taken", { every: "2h", task: "other", group: "acme" });
  const dump = await stores.server.dump(stores.schema);

  // In the dump, this task's timers need a group.
  await deployTask({});
  await kron.schedule("taken", { every: "1h", declare: true, task: "other" });
  await kron.schedule("free", { every: "1h", declare: true }, () => "free");

  await stores.server.restore(stores.schema, dump);
  await until(() => errors.length > 0, "the error is emitted");
  await untilTimersAre(kron, "free 1h scheduled, taken 2h scheduled");
  equal(errors, ["KRON_CHANGES_LOST"]);
});

test("after a reset, workers ask for a restart, and recover once any process has started", async () => {
  const create = stores.createFactory({}, "2s");
  await boot(create(), { first: "1h" });
  await boot(create(), { second: "1h" });

  await stores.server.sql(`drop schema ${stores.schema} cascade`);
  await until(() => errors.length === 2, "both emit an error");
  await untilTimersAre(await boot(create()), "first 1h scheduled, second 1h scheduled");
  equal(errors, ["KRON_STORE_UNUSABLE", "KRON_STORE_UNUSABLE"]);
});

test.run();
