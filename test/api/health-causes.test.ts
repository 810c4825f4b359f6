/** An issue names the cause that its jobs really have. */

import { equal, match } from "uvu/assert";
import type { Kron, QueueOptions } from "../../src/index.ts";
import { VirtualClock } from "../../src/testing.ts";
import { createKron, freshDirectory } from "../support/runtimes.ts";
import { suite } from "../support/suite.ts";

const test = suite("the causes of health issues");

async function causesOf(kron: Kron): Promise<string[]> {
  return (await kron.health()).issues.map((issue) => `${issue.task} ${"cause" in issue && issue.cause}`).sort();
}

test("an outage doesn't give every dead job one error", async () => {
  for (const [errors, expected] of [
    [
      [...Array(9).fill("550 no such mailbox"), ...Array(11).fill("refused")],
      /20 jobs are dead\. 11 have .*: refused$/,
    ],
    [Array(6).fill("refused"), /6 jobs are dead\. All have similar errors, such as: refused$/],
    [["ant", "bee", "cat", "dog", "eel"], /5 jobs are dead\. Their errors include: \w+$/],
  ] as const) {
    const clock = new VirtualClock();
    await using kron = createKron({ clock });
    kron.task<string>("mail", { retry: false }, ({ payload }) => Promise.reject(new Error(payload)));
    await kron.start();
    await kron.enqueueMany(errors.map((payload) => ({ task: "mail", payload })));
    await clock.advance("1m");
    match((await kron.health()).issues[0]?.message ?? "", expected);
  }
});

test("a tree walk that uses up its slots is deadlocked, and so is a job that waits for it", async () => {
  const clock = new VirtualClock();
  const kron = createKron({ clock });
  kron.task<number>("folder", { concurrency: 2 }, async ({ payload: depth }) => {
    if (depth === 0) return;
    const children = await kron.enqueueMany([1, 2].map(() => ({ task: "folder", payload: depth - 1 })));
    await Promise.all(children.map((child) => child.result()));
  });
  kron.task("backup", { expect: { within: "1m" } }, async () => (await kron.enqueue("folder", 2)).result());
  await kron.start();
  await kron.enqueueMany([{ task: "folder", payload: 0 }, { task: "backup" }]);

  await clock.advance("30m");
  equal(await causesOf(kron), ["backup deadlock", "folder deadlock"]);
  await kron.shutdown({ drain: 0 }).catch(() => undefined);
});

test("waiting for a job that hangs isn't a deadlock", async () => {
  const clock = new VirtualClock();
  const kron = createKron({ clock });
  kron.task("walk", { concurrency: 2, expect: { within: "1m" } }, async ({ payload: isRoot, signal }) => {
    if (!isRoot) return new Promise<unknown>((resolve) => signal.addEventListener("abort", resolve));
    const children = await kron.enqueueMany([1, 2].map(() => ({ task: "walk", payload: false })));
    return Promise.all(children.map((child) => child.result()));
  });
  await kron.start();
  await kron.enqueue("walk", true);

  await clock.advance("30m");
  equal(await causesOf(kron), ["walk hanging"]);
  await kron.shutdown({ drain: 0 }).catch(() => undefined);
});

test("a parent that waits for a child behind it in an ordered group is deadlocked", async () => {
  const [clock, dataDir] = [new VirtualClock(), freshDirectory()];
  const deploy = async (options: QueueOptions): Promise<Kron> => {
    const kron = createKron({ clock, dataDir });
    kron.queue("sync", options);
    kron.task("parent", { queue: "sync" }, ({ invoke }) =>
      invoke("part", "child", null, { group: "ada", after: "1m" }),
    );
    kron.task("child", { queue: "sync" }, () => undefined);
    await kron.start();
    return kron;
  };

  // In a queue that's already ordered, `invoke` refuses such a child.
  const first = await deploy({});
  await first.enqueue("parent", null, { group: "ada" });
  await clock.advance("1s");
  await first.shutdown();

  await using kron = await deploy({ ordered: true });
  await clock.advance("30m");
  equal(await causesOf(kron), ["child deadlock"]);
  match((await kron.health()).issues[0]?.message ?? "", /ordered group/);
});

test.run();
