import assert from "node:assert/strict";
import { VirtualClock } from "../../src/testing.ts";
import { createKron, freshDirectory } from "../support/runtimes.ts";
import type { Kron } from "../support/shipped.ts";
import { suite } from "../support/suite.ts";

const test = suite("a task's history option");

async function start(clock: VirtualClock, age: string | undefined, dataDir = freshDirectory()): Promise<Kron> {
  const kron = createKron({ clock, dataDir });
  kron.task("reset", { retry: false, history: age === undefined ? undefined : { age } }, ({ jobId }) => {
    if (jobId === "dead") throw new Error("Bounced");
  });
  await kron.start();
  return kron;
}

async function search(kron: Kron): Promise<string[]> {
  return (await kron.search("secret")).items.map(({ timerId }) => timerId).sort();
}

test("finished jobs disappear and free their IDs, unless they have a longer age of their own", async () => {
  const clock = new VirtualClock();
  const kron = await start(clock, "1m");
  await kron.enqueue("reset", "secret", { id: "completed" });
  await kron.enqueue("reset", "secret", { id: "dead" });
  await kron.enqueue("reset", "secret", { id: "cancelled", after: "1d" });
  await kron.enqueue("reset", "secret", { id: "kept", history: { age: "1h" } });
  await kron.cancel("cancelled");

  await clock.advance("59s");
  assert.deepEqual(await search(kron), ["cancelled", "completed", "dead", "kept"]);

  await clock.advance("2s");
  assert.deepEqual(await search(kron), ["kept"]);
  assert.equal((await kron.queue("reset").status()).dead, 0);
  for (const id of ["completed", "dead", "cancelled"]) {
    assert.equal(await kron.status(id), undefined);
    assert.equal((await kron.enqueue("reset", "again", { id })).action, "created");
  }
  await kron.shutdown();
});

test.slow("a job that was evicted from memory keeps its ID until it expires", async () => {
  const clock = new VirtualClock();
  const kron = await start(clock, "1m");
  // Payloads this large push each other out.
  for (const id of "abcd") {
    await kron.enqueue("reset", Buffer.alloc(3 << 20), { id });
    await clock.settle();
  }
  assert.equal((await kron.enqueue("reset", 1, { id: "a" })).action, "unchanged");

  await clock.advance("2m");
  for (const id of "abcd") assert.equal((await kron.enqueue("reset", 1, { id })).action, "created");
  await kron.shutdown();
});

test("existing jobs and timers pick up the option without changing, and jobs expire while Kron is down", async () => {
  const [clock, dataDir] = [new VirtualClock(), freshDirectory()];
  const actions: string[] = [];
  for (const age of [undefined, "1h", undefined]) {
    const kron = await start(clock, age, dataDir);
    actions.push((await kron.schedule("hourly", { task: "reset", every: "1h" })).action);
    await clock.advance("1s");
    actions.push((await kron.enqueue("reset", 1, { id: "a", after: "1h" })).action);
    await kron.shutdown();
    await clock.advance("2h");
  }
  assert.deepEqual(actions, ["created", "created", "unchanged", "unchanged", "unchanged", "created"]);
});

test.slow("evicted dead jobs leave their queue's count when they expire", async () => {
  const clock = new VirtualClock();
  const kron = createKron({ clock, dataDir: freshDirectory() });
  const task = kron.task("bounce", { retry: false }, () => Promise.reject(new Error("Bounced")));
  await kron.start();
  for (const age of ["1m", "3m", "1d", "1d", "1d"]) {
    await task.enqueue(Buffer.alloc(3 << 20), { history: { age } });
    await clock.settle();
  }

  for (const count of [5, 4, 3]) {
    assert.deepEqual([await task.jobs.count("dead"), (await kron.queue("bounce").counts()).dead], [count, count]);
    await clock.advance("2m");
  }
  await kron.shutdown();
});

test.run();
