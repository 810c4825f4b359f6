/**
 * How dependencies interact with time, batches, eviction, and retention. The lifecycle model covers the state changes
 * themselves.
 */

import { equal, is, ok } from "uvu/assert";
import { quiet } from "../../../scripts/harness/quiet.ts";
import { defaultStateLimits } from "../../../src/core/state/state.ts";
import { Kron, NonRetriableError } from "../../../src/index.ts";
import { VirtualClock } from "../../../src/testing.ts";
import { checkDirectory } from "../../lifecycle/deployments.ts";
import { codeOf, freshDirectory } from "../../support/runtimes.ts";
import { suite } from "../../support/suite.ts";

const test = suite("dependents");

interface App {
  readonly kron: Kron;
  readonly clock: VirtualClock;
  /** The IDs of the jobs that have succeeded, in order. */
  readonly ran: string[];
  stateOf(id: string): Promise<string | undefined>;
}

/** Runs a scenario, and then `kron doctor`. A job dies if its payload is "bad". */
function scenario(name: string, run: (app: App) => Promise<void>, limits = {}): void {
  test(name, async () => {
    const original = { ...defaultStateLimits };
    const [clock, dataDir] = [new VirtualClock(), freshDirectory()];
    // The bundle has its own copy of the limits.
    const kron = new Kron({ clock, dataDir, logger: quiet, snapshot: "file", ipc: false, maxBacklog: 1_000_000 });
    const ran: string[] = [];
    kron.task("work", ({ timerId, payload }) => {
      if (payload === "bad") throw new NonRetriableError("Bad payload");
      ran.push(timerId);
    });

    Object.assign(defaultStateLimits, limits);
    try {
      await kron.start();
      await run({ kron, clock, ran, stateOf: async (id) => (await kron.jobs.get(id))?.state });
    } finally {
      await kron.shutdown();
      Object.assign(defaultStateLimits, original);
    }
    equal(await checkDirectory(dataDir), []);
  });
}

function chain(length: number) {
  return Array.from({ length }, (_, n) => ({
    task: "work",
    id: `link-${n}`,
    ...(n === 0 ? { payload: "bad" } : { dependsOn: [`link-${n - 1}`] }),
  }));
}

scenario(
  "time spent blocked doesn't count toward expireAfter, and dependents start in order",
  async ({ kron, clock, ran }) => {
    const head = await kron.enqueue("work", null, { id: "head", after: "10m" });
    for (const id of ["c", "a", "b"]) await kron.enqueue("work", null, { id, dependsOn: [head], expireAfter: "1m" });
    is((await kron.queue("work").counts()).blocked, 3);
    equal((await kron.jobs.get("a"))?.dependencies, { on: "completed", total: 1, done: 0 });

    await clock.advance("11m");
    equal(ran, ["head", "c", "a", "b"]);
  },
);

for (const order of [["head"], ["head", "tail"], ["tail", "head"]]) {
  scenario(`a delay still applies after retrying ${order.join(" and ")}`, async ({ kron, clock, ran, stateOf }) => {
    await kron.enqueue("work", "bad", { id: "head" });
    await kron.enqueue("work", null, { id: "tail", dependsOn: ["head"], after: "10m" });
    await kron.jobs.finished("tail");

    await kron.jobs.update("head", { payload: "good" });
    is((await kron.jobs.retryMany({ ids: order })).changedCount, order.length);
    await clock.advance("9m");
    is(await stateOf("tail"), "scheduled");

    await clock.advance("2m");
    equal(ran, ["head", "tail"]);
  });
}

scenario("a failure spreads down a chain that's longer than a batch, and one retry repairs it", async ({ kron }) => {
  let deadCount = 0;
  kron.on("job:dead", () => deadCount++);
  await kron.enqueueMany(chain(600));
  await kron.jobs.finished("link-599");

  const { error, attempts } = (await kron.jobs.get("link-599")) ?? {};
  equal([error?.code, attempts, deadCount], ["KRON_DEPENDENCY_FAILED", 0, 600]);
  equal(error?.details, { dependencyId: "link-598", rootId: "link-0" });

  await kron.queue("work").pause();
  await kron.jobs.retry("link-0");
  is((await kron.queue("work").counts()).blocked, 599);
});

scenario("a job can depend on one whose enqueue hasn't been awaited", async ({ kron, ran }) => {
  const [, tail] = await Promise.all([
    kron.enqueue("work", null, { id: "head" }),
    kron.enqueue("work", null, { dependsOn: ["head"] }),
  ]);
  await tail.result();
  equal(ran, ["head", tail.id]);
});

scenario("an invalid dependency rejects the whole batch", async ({ kron }) => {
  await kron.schedule("timer", { task: "work", every: "1h" });
  const codeFor = (dependsOn: unknown) =>
    codeOf(() =>
      kron.enqueueMany([
        { task: "work", id: "self", dependsOn: dependsOn as string[] },
        { task: "work", id: "later" },
      ]),
    );

  for (const id of ["unknown", "timer", "self", "later"]) is(await codeFor([id]), "KRON_DEPENDENCY_INVALID", id);

  const longIds = Array.from({ length: 2_000 }, (_, n) => String(n).padEnd(1_000, "x"));
  const malformed = [
    "a",
    { id: "a" },
    [7],
    [null],
    [Promise.resolve()],
    { jobs: [], on: "dead" },
    Array(10_001).fill("a"),
    longIds,
  ];
  for (const value of malformed) is(await codeFor(value), "KRON_OPTION_INVALID");
  is(await kron.jobs.count({}), 0);
});

scenario("a follow-up whose dependency has failed dies once the active run is over", async ({ kron, stateOf }) => {
  let stateWhileActive: string | undefined;
  await kron.enqueue("work", "bad", { id: "head" });
  await kron.jobs.finished("head");
  kron.task("again", async () => {
    await kron.enqueue("again", null, { id: "tail", unique: "waiting", dependsOn: ["head"] });
    stateWhileActive = await stateOf("tail");
  });

  await (await kron.enqueue("again", null, { id: "tail" })).finished();
  await kron.jobs.finished("tail");
  is(stateWhileActive, "running");
  equal(
    (await kron.jobs.history("tail")).map(({ outcome }) => outcome),
    ["DEAD", "SUCCEEDED"],
  );
});

scenario("a dependency that becomes a recurring timer counts as cancelled", async ({ kron }) => {
  await kron.schedule("head", { task: "work", after: "1h" });
  await kron.enqueue("work", null, { id: "tail", dependsOn: ["head"] });
  await kron.schedule("head", { task: "work", every: "1h" });
  is((await kron.jobs.finished("tail")).state, "dead");
});

scenario(
  "evicted jobs still count as dependencies, and keep their own",
  async ({ kron, clock, ran, stateOf }) => {
    await kron.enqueueMany([
      { task: "work", id: "done" },
      { task: "work", id: "late", after: "10m" },
      { task: "work", id: "dead", payload: "bad", dependsOn: ["done"] },
      { task: "work", id: "cancelled", dependsOn: ["done", "late"] },
    ]);
    await kron.jobs.finished("dead");
    await kron.jobs.cancel("cancelled");
    // Eviction only happens every thousand jobs.
    await kron.enqueueMany(Array.from({ length: 1_100 }, () => ({ task: "filler", after: "1h" })));
    await kron.jobs.cancelMany({ task: "filler" });
    await clock.advance("1s");
    equal((await kron.jobs.get("cancelled"))?.dependencies, { on: "completed", total: 2, done: 1 });

    await kron.jobs.update("dead", { payload: "good" });
    await kron.jobs.retryMany({ ids: ["dead", "cancelled"] });
    await kron.enqueue("work", null, { id: "new", dependsOn: ["done"] });
    is(await stateOf("cancelled"), "blocked");
    ok((await kron.jobs.get("dead"))?.dependencies);

    await clock.advance("11m");
    equal(ran, ["done", "dead", "new", "late", "cancelled"]);
  },
  { maxEvictable: 0 },
);

for (const action of ["cancel", "remove"] as const) {
  scenario(
    `a bulk ${action} stops a whole pipeline, without killing or releasing any of it`,
    async ({ kron, clock, ran }) => {
      let deadCount = 0;
      kron.on("job:dead", () => deadCount++);
      const onFinished = { dependsOn: { jobs: ["link-0"], on: "finished" } } as const;
      const jobs = [
        { task: "work", id: "link-0", after: "1h" },
        ...chain(450).slice(1),
        { task: "work", id: "callback", ...onFinished },
      ];
      await kron.enqueueMany(jobs.map((job) => ({ ...job, tags: ["video"] })));
      await kron.enqueue("work", null, { id: "unselected", ...onFinished });

      const { matchedCount, changedCount } = await kron.jobs[`${action}Many`]({ tags: ["video"] });
      await clock.advance("1s");
      equal([matchedCount, changedCount, deadCount, ran], [jobs.length, jobs.length, 0, ["unselected"]]);
    },
  );
}

/** Eviction only happens every thousand jobs. */
async function evictFinished({ kron, clock }: App): Promise<void> {
  await clock.advance("1s");
  await kron.enqueueMany(Array.from({ length: 1_100 }, () => ({ task: "filler", after: "1h" })));
  await kron.jobs.cancelMany({ task: "filler" });
  await clock.advance("1s");
}

scenario(
  "health reports the root of a failure whose jobs have been evicted, and the next step once that's dismissed",
  async (app) => {
    const { kron } = app;
    const reportedTasks = async () => (await kron.health()).issues.map(({ task }) => task);
    await kron.enqueueMany([
      { task: "work", id: "root", payload: "bad" },
      { task: "embed", id: "next", dependsOn: ["root"] },
      { task: "finish", dependsOn: ["next"] },
    ]);
    await evictFinished(app);
    equal(await reportedTasks(), ["work"]);

    await kron.jobs.dismissMany({ ids: ["root"] });
    equal(await reportedTasks(), ["embed"]);
  },
  { maxEvictable: 0 },
);

const repairs: Record<string, (kron: Kron, id: string) => Promise<unknown>> = {
  "a retry": (kron, id) => kron.jobs.retry(id),
  "a bulk retry": (kron, id) => kron.jobs.retryMany({ ids: [id] }),
};

for (const [name, repair] of Object.entries(repairs)) {
  scenario(
    `${name} repairs dependents that have been evicted`,
    async (app) => {
      const { kron, stateOf } = app;
      const links = chain(1_200);
      await kron.enqueueMany([...links, { task: "work", id: "dismissed", dependsOn: ["link-0"] }]);
      await kron.jobs.finished("dismissed");
      await kron.jobs.dismissMany({ ids: ["dismissed"] });
      await evictFinished(app);

      await kron.queue("work").pause();
      await repair(kron, "link-0");
      is((await kron.queue("work").counts()).blocked, links.length - 1);
      is(await stateOf("dismissed"), "dismissed");
    },
    { maxEvictable: 0 },
  );
}

scenario(
  "an evicted dependent keeps its delay, and waits until each failed dependency has been retried",
  async (app) => {
    const { kron, clock, ran, stateOf } = app;
    await kron.enqueueMany([
      { task: "work", id: "a", payload: "bad" },
      { task: "work", id: "b", payload: "bad", after: 500 },
      { task: "work", id: "tail", dependsOn: ["a", "b"], after: "10m" },
    ]);
    // Dying twice gives it a second history row.
    await kron.jobs.finished("tail");
    await kron.jobs.retry("a");

    for (const id of ["a", "b"]) {
      await evictFinished(app);
      is(await stateOf("tail"), "dead");
      await kron.jobs.update(id, { payload: "good" });
      await kron.jobs.retry(id);
    }
    await clock.advance("9m");
    is(await stateOf("tail"), "scheduled");

    await clock.advance("2m");
    equal(ran, ["a", "b", "tail"]);
  },
  { maxEvictable: 0 },
);

scenario(
  "a retry doesn't close a cycle through evicted dependents",
  async (app) => {
    const { kron, clock } = app;
    await kron.enqueueMany(chain(2));
    await evictFinished(app);
    await kron.enqueue("work", null, { id: "link-0", unique: "waiting", dependsOn: ["link-1"] });
    await evictFinished(app);

    await kron.jobs.retry("link-0");
    await clock.advance("1s");
    is((await kron.queue("work").counts()).blocked, 0);
  },
  { maxEvictable: 0 },
);

scenario(
  "a retry changes nothing until the evicted dependents fit in the backlog",
  async (app) => {
    const { kron, stateOf } = app;
    const payload = "x".repeat(600_000);
    await kron.enqueueMany([...chain(1), { task: "work", id: "tail", payload, dependsOn: ["link-0"] }]);
    await evictFinished(app);
    await kron.queue("work").pause();

    await kron.enqueue("work", payload, { id: "large" });
    is(await codeOf(() => kron.jobs.retry("link-0")), "KRON_BACKLOG_FULL");
    is(await stateOf("link-0"), "dead");

    await kron.jobs.cancel("large");
    await kron.jobs.retry("link-0");
    is(await stateOf("tail"), "blocked");
  },
  { maxEvictable: 0 },
);

test.run();
