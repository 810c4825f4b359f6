import * as assert from "uvu/assert";
import { EngineRig } from "../../support/engine-rig.ts";
import type { RigAttempt } from "../../support/rig-targets.ts";
import { Seeded, seedFromEnvironment } from "../../support/seeded.ts";
import { suite } from "../../support/suite.ts";

const test = suite("timeouts");

const module = "./job.js";
const once = { after: 0, module, retry: false } as const;

/** A thread pool in virtual time. Attempts queue for a free thread and report how long they've been executing. */
class Threads {
  /** When each attempt started executing, by timer ID. */
  readonly startedAtMs = new Map<string, number>();
  readonly abortedAtMs = new Map<string, number>();
  readonly #rig: EngineRig;
  readonly #durationMs: (attempt: RigAttempt) => number;
  #freeCount: number;
  #waiting: RigAttempt[] = [];

  /** Attempts finish after `durationMs`, or immediately when aborted. */
  constructor(rig: EngineRig, count: number, durationMs: (attempt: RigAttempt) => number) {
    this.#rig = rig;
    this.#freeCount = count;
    this.#durationMs = durationMs;
    rig.targets.onStart = (attempt) => this.#onStart(attempt);
  }

  #onStart(attempt: RigAttempt): void {
    const { timerId } = attempt.spec;
    attempt.executingMs = () => {
      const startedAtMs = this.startedAtMs.get(timerId);
      return startedAtMs === undefined ? undefined : this.#rig.clock.monotonicMs() - startedAtMs;
    };
    attempt.onAbort = () => {
      this.abortedAtMs.set(timerId, this.#rig.clock.monotonicMs());
      if (this.startedAtMs.has(timerId)) return;
      this.#waiting = this.#waiting.filter((other) => other !== attempt);
      attempt.end({ kind: "failed", error: attempt.aborts[0] });
    };
    this.#waiting.push(attempt);
    this.#startNext();
  }

  #startNext(): void {
    const attempt = this.#freeCount > 0 ? this.#waiting.shift() : undefined;
    if (attempt === undefined) return;
    this.#freeCount -= 1;
    this.startedAtMs.set(attempt.spec.timerId, this.#rig.clock.monotonicMs());
    const finish = (kind: "succeeded" | "failed"): void => {
      cancel();
      attempt.end(kind === "failed" ? { kind, error: attempt.aborts[0] } : { kind, result: undefined });
      this.#freeCount += 1;
      this.#startNext();
    };
    const cancel = this.#rig.clock.wakeAfter(this.#durationMs(attempt), () => finish("succeeded"));
    const { onAbort } = attempt;
    attempt.onAbort = () => {
      onAbort?.();
      finish("failed");
    };
  }
}

async function schedule(rig: EngineRig, count: number, options: (n: number) => object): Promise<string[]> {
  const ids = Array.from({ length: count }, (_, n) => `t${n}`);
  await Promise.all(ids.map((id, n) => rig.add(id, { ...once, ...options(n) })));
  return ids;
}

test("time spent waiting for a thread doesn't count toward the timeout", async () => {
  const rig = new EngineRig();
  new Threads(rig, 1, () => 100);
  const ids = await schedule(rig, 8, () => ({ timeout: 150 }));
  await rig.clock.advance("1m");
  assert.equal(
    ids.map((id) => rig.history(id)[0]?.outcome),
    ids.map(() => "SUCCEEDED"),
  );
  assert.ok((rig.history("t7")[0]?.durationMs ?? 0) >= 800, "the wait is part of the duration");
});

test("a queued attempt's timeout starts when it executes, and the error mentions the wait", async () => {
  const rig = new EngineRig();
  const threads = new Threads(rig, 1, ({ spec }) => (spec.timerId === "t0" ? 3_000 : 60_000));
  await schedule(rig, 2, (n) => (n === 0 ? {} : { timeout: "2s" }));
  await rig.clock.advance("4999ms");
  assert.is(rig.view("t1").state, "running");
  await rig.clock.advance("1m");
  assert.is(threads.abortedAtMs.get("t1"), 5_000);
  const [failure] = rig.history("t1")[0]?.failures ?? [];
  assert.equal([failure?.outcome, failure?.durationMs], ["TIMED_OUT", 5_000]);
  assert.match(failure?.error.message ?? "", /timed out after 2000 ms \(not counting 3000 ms spent queued\)$/);
  assert.equal(failure?.error.details, { waitedMs: 3_000 });
});

test("an attempt that didn't queue times out to the millisecond, and the error mentions no wait", async () => {
  for (const executing of ["known", "unknown", "unsupported"] as const) {
    const rig = new EngineRig();
    rig.targets.onStart = (attempt) => {
      const startedMs = rig.clock.monotonicMs();
      if (executing === "known") attempt.executingMs = () => rig.clock.monotonicMs() - startedMs;
      if (executing === "unknown") attempt.executingMs = () => Number.POSITIVE_INFINITY;
      attempt.onAbort = () => attempt.end({ kind: "failed", error: attempt.aborts[0] });
    };
    await rig.add("t", { ...once, timeout: "2s" });
    await rig.clock.advance("1999ms");
    assert.is(rig.targets.last.aborts.length, 0, executing);
    await rig.clock.advance("1ms");
    assert.match(rig.targets.last.aborts[0]?.message ?? "", /timed out after 2000 ms$/, executing);
  }
});

test.slow("a timeout never fires early, and is at most one wakeup late", async () => {
  const random = new Seeded(seedFromEnvironment());
  const below = (n: number): number => random.int(0, n - 1);
  console.log(`seed ${random.seed}`);
  for (let round = 0; round < 20; round++) {
    const rig = new EngineRig();
    const timeouts = Array.from({ length: 12 }, () => 1 + below(500));
    const durationMs = timeouts.map(() => below(600) + below(1_000) / 1_000);
    const indexOf = (id: string): number => Number(id.slice(1));
    const threads = new Threads(rig, 1 + below(3), ({ spec }) => durationMs[indexOf(spec.timerId)] ?? 0);
    const ids = await schedule(rig, 12, (n) => ({ timeout: timeouts[n], after: below(300) }));
    await rig.clock.advance("1m");
    for (const id of ids) {
      const [timeout, took] = [timeouts[indexOf(id)] ?? 0, durationMs[indexOf(id)] ?? 0];
      const executedMs = (threads.abortedAtMs.get(id) ?? Number.NaN) - (threads.startedAtMs.get(id) ?? Number.NaN);
      const label = `round ${round}, ${id}: timeout ${timeout}, took ${took}, stopped after ${executedMs}`;
      if (threads.abortedAtMs.has(id)) assert.ok(executedMs >= timeout && executedMs <= timeout + 2, label);
      else assert.ok(took <= timeout + 1, label);
      assert.is(rig.history(id)[0]?.outcome, threads.abortedAtMs.has(id) ? "DEAD" : "SUCCEEDED", label);
    }
  }
});

test("an event loop stall doesn't time out an attempt that finished in time", async () => {
  const rig = new EngineRig();
  const { clock } = rig;
  await rig.add("ends", { after: 0, timeout: "5s", retry: false }, () => rig.sleep(1_200));
  await rig.add("hangs", { after: 0, timeout: "5s", retry: false }, () => rig.sleep(9_000));
  await rig.add("other", { every: "1s" });
  await clock.advance("500ms");
  const monotonicMs = clock.monotonicMs.bind(clock);
  clock.monotonicMs = () => monotonicMs() + 30_000;
  await clock.advance("1500ms");
  assert.is(rig.history("ends")[0]?.outcome, "SUCCEEDED");
  assert.is(rig.view("hangs").state, "running");
  await clock.advance("1m");
  assert.is(rig.history("hangs")[0]?.failures[0]?.outcome, "TIMED_OUT");
});

test("a second stall while results are being read doesn't time out an attempt that finished in time", async () => {
  const rig = new EngineRig();
  const { clock } = rig;
  await rig.add("hangs", { after: 0, timeout: "5s", retry: false }, () => rig.sleep(9_000));
  await rig.add("ends", { after: 0, timeout: "40s", retry: false }, () => rig.sleep(1_700));
  await rig.add("other", { every: "500ms" });
  const monotonicMs = clock.monotonicMs.bind(clock);
  for (const stallMs of [30_000, 60_000]) {
    await clock.advance("600ms");
    clock.monotonicMs = () => monotonicMs() + stallMs;
  }
  await clock.advance("1m");
  assert.is(rig.history("hangs")[0]?.failures[0]?.outcome, "TIMED_OUT");
  assert.is(rig.history("ends")[0]?.outcome, "SUCCEEDED");
});

test.slow("an attempt that never gets a thread doesn't time out, and can be cancelled immediately", async () => {
  const rig = new EngineRig();
  const threads = new Threads(rig, 0, () => 0);
  await schedule(rig, 2, () => ({ timeout: "1s", grace: "1h" }));
  await rig.clock.advance("1h");
  assert.is(threads.abortedAtMs.size, 0);
  await rig.settle(rig.commands.cancel("t0", true));
  assert.is(rig.history("t0")[0]?.outcome, "CANCELLED");
  rig.engine.dispatcher.abortAll();
  assert.is(rig.engine.dispatcher.executingCount, 0, "shutdown doesn't wait for a queued attempt either");
});

test.run();
