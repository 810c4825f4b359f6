/** Times the calls through a `Kron`: embedded, attached to another process, or on PostgreSQL. */

import { Kron, type KronOptions } from "kron-scheduler";
import { createTestKron } from "kron-scheduler/testing";
import { internalsOf } from "../../src/app/kron-internals.ts";
import { deepOffsetOf, expectAtLeast, longestStallMs, type Samples } from "./calls.ts";
import { itemOf, type Size, tasks } from "./data-set.ts";
import { kronOptions } from "./fill.ts";

/** Where each call is a round trip, the whole loop would take up to a minute. */
const maxRedeclareLoopMs = 3_000;

export async function timeLibraryCalls(
  samples: Samples,
  size: Size,
  where: KronOptions,
  attach = false,
): Promise<void> {
  const kron = new Kron({ ...kronOptions, ...where });
  // The tasks have handlers, but a rate limit keeps the backlog waiting.
  for (const task of tasks) kron.task(task, { retry: false, rate: "1/1h" }, () => undefined);
  samples.set("startStall", await longestStallMs(() => kron.start({ attach })));
  // This waits for what a start leaves to the background.
  await kron.queues();

  await timeDashboard(samples, kron);
  await timeReads(samples, size, kron);

  // An attached app can only have so many calls waiting.
  const redeclaredCount = Math.min(size.timerCount, 20_000);
  const redeclare = (number: number) => kron.schedule(`digest:${number}`, itemOf(number));
  samples.set(
    "redeclareStall",
    await longestStallMs(() => Promise.all(Array.from({ length: redeclaredCount }, (_, number) => redeclare(number)))),
  );
  samples.set(
    "redeclareLoopStall",
    await longestStallMs(async () => {
      const endMs = performance.now() + maxRedeclareLoopMs;
      for (let number = 0; number < redeclaredCount && performance.now() < endMs; number++) await redeclare(number);
    }),
  );

  const { jobs } = kron;
  const expectChanged = async (changing: Promise<{ readonly changedCount: number }>, count: number) =>
    expectAtLeast((await changing).changedCount, 0.9 * count);
  await samples.once("retry", () => expectChanged(jobs.retryMany({ state: "dead" }), size.finishedCount / 100));
  await samples.repeat("clear", (round) => expectChanged(kron.queue(`task-${round}`).clear(), size.waitingCount / 10));
  await samples.repeat("remove", (round) =>
    expectChanged(jobs.removeMany({ task: `task-${round}`, state: "completed" }), size.finishedCount / 10),
  );
}

async function timeReads(samples: Samples, size: Size, { jobs }: Kron): Promise<void> {
  const list = async (query: Parameters<typeof jobs.list>[0], minimum = 50) =>
    expectAtLeast((await jobs.list(query)).items.length, minimum);
  const countCompleted = async () => expectAtLeast(await jobs.count({ state: "completed" }), 0.99 * size.finishedCount);

  await samples.once("firstPage", () => list({ state: "waiting" }));
  await samples.warmUpAndRepeat("page", () => list({ state: "waiting" }));
  await samples.warmUpAndRepeat("deepPage", () => list({ state: "waiting", offset: deepOffsetOf(size.waitingCount) }));
  await samples.once("firstCount", countCompleted);
  await samples.warmUpAndRepeat("countByState", countCompleted);
  await samples.warmUpAndRepeat("countByTask", (round) => jobs.count({ task: `task-${round}` }));

  await samples.warmUpAndRepeat("customer", (round) => list({ group: `customer-${round}`, state: "completed" }));
  await samples.repeat("deadByGroup", () => jobs.count({ state: "dead", by: "group" }));
  await samples.repeat("errorSearch", () => list('error:"mailbox 1000"', 1));
  await samples.once("textSearch", () => list("user77@example.org", 2));
}

/** Makes the calls that the browser does, until it has whole answers. */
async function timeDashboard(samples: Samples, kron: Kron): Promise<void> {
  const { execute } = internalsOf(kron);
  const complete = async (name: "overview" | "activity" | "timeline", input: object = {}): Promise<void> => {
    while (!(await execute(name, { tenant: "", wait: "4s", ...input }, null)).isComplete);
  };

  await samples.once("overview", () =>
    Promise.all([complete("overview"), complete("activity", { byQueue: true }), kron.queues(), kron.health()]),
  );
  await samples.once("timeline", () => complete("timeline"));
}

export async function timeVirtualDay(samples: Samples): Promise<void> {
  const kron = await createTestKron();
  for (let minute = 0; minute < 20; minute++)
    await kron.schedule(`hourly:${minute}`, { cron: `${minute} * * * *` }, () => undefined);

  await samples.repeat("virtualDay", () => kron.clock.advance("1d"));
  await kron.shutdown();
}
