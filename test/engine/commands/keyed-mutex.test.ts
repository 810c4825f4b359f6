import * as assert from "uvu/assert";
import { executeOperation } from "../../../src/api/handlers/handlers.ts";
import { KeyedMutex } from "../../../src/engine/commands/keyed-mutex.ts";
import { EventHub } from "../../../src/engine/events/event-hub.ts";
import { isKronError } from "../../../src/primitives/errors.ts";
import { EngineRig } from "../../support/engine-rig.ts";
import { codeOf } from "../../support/runtimes.ts";
import { suite } from "../../support/suite.ts";

const test = suite("keyed mutex");

test("runs tasks for one key in order, even after an error, without blocking other keys", async () => {
  const mutex = new KeyedMutex();
  const done: string[] = [];
  let failFirst: (error: Error) => void = () => undefined;
  const first = mutex.run("a", () => new Promise<void>((_, reject) => (failFirst = reject)));
  const others = ["a1", "a2", "b1"].map((name) => mutex.run(name.slice(0, 1), async () => void done.push(name)));
  assert.equal(done, ["b1"]);
  const settled = mutex.settled().then(() => done.push("settled"));
  failFirst(new Error("refused"));
  await first.catch(() => undefined);
  await Promise.all([...others, settled]);
  assert.equal(done, ["b1", "a1", "a2", "settled"]);
  assert.is(mutex.whenUnlocked("a"), undefined);
});

test("limits the number of waiters, and never runs a rejected task", async () => {
  const mutex = new KeyedMutex();
  let finishFirst: () => void = () => undefined;
  let count = 0;
  const change = async (): Promise<void> => {
    count += 1;
  };
  const first = mutex.run("a", () => new Promise<void>((resolve) => (finishFirst = resolve)));
  for (let left = 100_000; left > 0; left -= 1) void mutex.run("a", change);
  assert.throws(
    () => mutex.run("a", change),
    (error: unknown) => isKronError(error, "KRON_BACKLOG_FULL"),
  );
  finishFirst();
  await first;
  await mutex.settled();
  assert.is(count, 100_000);
  await mutex.run("a", change);
  assert.is(count, 100_001);
});

test("enqueues, triggers, and bulk changes share the limit on waiters", async () => {
  const rig = new EngineRig();
  const { engine, commands, runHistory: history } = rig;
  const { locks } = engine;
  const context = { engine, commands, history, events: new EventHub({ has: () => false, emit: () => undefined }) };
  const enqueue = () => executeOperation(context, "job.enqueue", { jobs: [{ task: "mail", id: "a" }] });
  let unlock: () => void = () => undefined;
  locks.hold("a", new Promise<void>((resolve) => (unlock = resolve)));
  const modes = new Map([["a", "mode"]]);
  for (let left = 100_000; left > 0; left -= 1) void locks.share(modes, async () => undefined);
  const codes = Promise.all([
    codeOf(enqueue),
    codeOf(() => commands.trigger("a", undefined)),
    codeOf(() => commands.changeMany(new Map([["a", () => []]]))),
    codeOf(() => commands.pause("a")),
  ]);
  await rig.clock.settle();
  unlock();
  assert.equal(await rig.settle(codes), Array(4).fill("KRON_BACKLOG_FULL"));
  await locks.settled();
  // The backlog has drained, so calls can wait again.
  locks.hold("a", Promise.resolve());
  assert.is(await rig.settle(codeOf(enqueue)), "none");
});

test.run();
