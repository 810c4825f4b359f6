import * as assert from "uvu/assert";
import { KeyedMutex } from "../../../src/engine/commands/keyed-mutex.ts";
import { isKronError } from "../../../src/primitives/errors.ts";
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

test.run();
