/** Runs that continue in other processes while another runtime takes over. */

import { equal } from "uvu/assert";
import { Claims } from "../../src/engine/claims.ts";
import type { AttemptEnd, AttemptOrder, Runner } from "../../src/ports.ts";
import { EngineRig } from "../support/engine-rig.ts";
import { suite } from "../support/suite.ts";

const test = suite("engine/claims");

/** Another process that executes runs until the test ends them. */
class OtherProcess implements Pick<Runner, "start"> {
  readonly orders: AttemptOrder[] = [];
  readonly aborted: string[] = [];
  readonly #done: ((end: AttemptEnd) => void)[] = [];

  readonly start: Runner["start"] = (order, done) => {
    this.orders.push(order);
    this.#done.push(done);
    return { abort: ({ message }) => void this.aborted.push(message) };
  };

  end(index: number): void {
    this.#done[index]?.({ kind: "succeeded", result: undefined });
  }
}

/** A second runtime over the log of one that was killed during a run of each of these timers. */
async function successor(...ids: string[]): Promise<{ readonly rig: EngineRig; readonly tokens: number[] }> {
  const rig = new EngineRig({ claimants: ["one", "other"] });
  for (const id of ids) {
    await rig.add(id, { every: "1h", timeout: "10s", retry: { base: "1s" } }, () => new Promise(() => undefined));
    await rig.settle(rig.commands.trigger(id, undefined, 0));
  }
  await rig.clock.advance("4s");
  rig.restart();
  await rig.clock.settle();
  return { rig, tokens: Array.from(rig.engine.data.runs.values(), ({ token }) => token) };
}

test("a claimed run continues, and one without a claim is lost after its time", async () => {
  const { rig, tokens } = await successor("claimed", "left");
  const other = new OtherProcess();
  equal(rig.engine.claim("one", [...tokens.slice(0, 1), 999], other), tokens.slice(0, 1));
  equal(rig.engine.claim("one", tokens.slice(0, 1), other), [], "a run is claimed once");
  const [{ attempt, startedAtMs } = { attempt: 0, startedAtMs: 0 }] = other.orders;
  equal([attempt, rig.clock.nowMs() - startedAtMs], [1, 4_000]);
  other.end(0);
  await rig.clock.advance("9999ms");
  equal(rig.runEvents("left"), ["RUN_DUE 0", "RUN_STARTED 1"]);
  await rig.clock.advance("1ms");
  equal(rig.runEvents("left"), ["RUN_DUE 0", "RUN_STARTED 1", "RUN_LOST 1", "RUN_RETRYING 2"]);
  equal(rig.engine.claim("other", tokens, other), [], "it is too late");
  equal(rig.runEvents("claimed"), ["RUN_DUE 0", "RUN_STARTED 1", "RUN_SUCCEEDED 1"]);
});

test("once all processes have claimed their runs, the others are lost at once", async () => {
  const { rig, tokens } = await successor("first", "left", "second");
  rig.engine.claim("one", tokens.slice(0, 1), new OtherProcess());
  // Neither a second connection nor a process that is not expected takes the place of the other one.
  for (const name of ["one", "new"]) rig.engine.claim(name, [], new OtherProcess());
  equal(rig.engine.claimants, ["other"]);
  await rig.clock.settle();
  equal(rig.runEvents("left").at(-1), "RUN_STARTED 1");
  rig.engine.claim("other", tokens.slice(2), new OtherProcess());
  await rig.clock.settle();
  equal(
    ["first", "left", "second"].map((id) => rig.runEvents(id).at(-1)),
    ["RUN_STARTED 1", "RUN_RETRYING 2", "RUN_STARTED 1"],
  );
});

test("the time in which a runtime was frozen leaves the processes their time to claim", () => {
  const claims = new Claims(0, ["one"]);
  const seconds = [60, 61, 62, 63, 64, 65, 66, 67, 68, 68.9, 69];
  equal(
    seconds.filter((second) => claims.expire(second * 1_000)),
    [69],
  );
});

test("the timeout of a claimed run counts from its start", async () => {
  const { rig, tokens } = await successor("t");
  const other = new OtherProcess();
  rig.engine.claim("one", tokens, other);
  await rig.clock.advance("5999ms");
  equal(other.aborted, []);
  await rig.clock.advance("1ms");
  equal(other.aborted.length, 1);
});

test("a run that had ended in time does not time out because its claim is late", async () => {
  const { rig, tokens } = await successor("t");
  const other = new OtherProcess();
  await rig.clock.advance("9s");
  rig.engine.claim("one", tokens, other);
  await rig.clock.advance("1999ms");
  other.end(0);
  await rig.clock.settle();
  equal(rig.runEvents("t"), ["RUN_DUE 0", "RUN_STARTED 1", "RUN_SUCCEEDED 1"]);
});

test("a run that was cancelled before its claim is asked to stop", async () => {
  const { rig, tokens } = await successor("t");
  const other = new OtherProcess();
  void rig.commands.cancel("t", true);
  await rig.clock.settle();
  rig.engine.claim("one", tokens, other);
  equal(other.aborted.length, 1);
  other.end(0);
  await rig.clock.settle();
  equal(rig.runEvents("t"), ["RUN_DUE 0", "RUN_STARTED 1", "RUN_SUCCEEDED 1"]);
});

test("a runtime is free to leave its log once only other processes execute runs", async () => {
  const rig = new EngineRig();
  const ends: (() => void)[] = [];
  for (const id of ["here", "there"]) {
    await rig.add(id, { every: "1h" }, () => new Promise<void>((resolve) => void ends.push(resolve)));
    await rig.settle(rig.commands.trigger(id, undefined, 0));
  }
  const tokens = Array.from(rig.engine.data.runs.values(), ({ token }) => token);
  // Another process still executes an attempt that was abandoned.
  rig.callbacks.remoteTokens = [...tokens.slice(1), 999];
  let isFree = false;
  rig.engine.step("pause", () => {
    isFree = true;
  });
  await rig.clock.settle();
  equal(isFree, false);
  ends[0]?.();
  await rig.clock.settle();
  equal(isFree, true);
});

test.run();
