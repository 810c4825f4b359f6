/** A machine without an RTC boots with a clock that is behind, and NTP corrects it later. */

import * as assert from "uvu/assert";
import { checkState } from "../../../src/core/checks/invariants.ts";
import type { ScheduleOptions } from "../../../src/core/options/timer-options.ts";
import { jobPlanOf } from "../../../src/core/plan/change-plans.ts";
import { EngineRig, rigStart } from "../../support/engine-rig.ts";
import { roundsOf, Seeded, seedFromEnvironment } from "../../support/seeded.ts";
import { suite } from "../../support/suite.ts";
import { assertLogVerifies } from "../../support/verify-log.ts";

const test = suite("clocks that are behind");

const minuteMs = 60_000;
const hourMs = 60 * minuteMs;
const dayMs = 24 * hourMs;
const startMs = Date.parse(rigStart);
const unsetTimes = ["1970-01-01T00:00:20Z", "2000-01-01T00:00:20Z"] as const;
const wrongTimes = [...unsetTimes, "2025-06-01T00:00:00Z", "2025-10-01T00:00:00Z"] as const;
const retry = { maxAttempts: 3, backoff: "fixed", base: "2h", maxDelay: "2h", jitter: false } as const;

/** An engine on a machine whose wall clock may differ from the true time. */
class Machine {
  readonly rig: EngineRig;
  readonly runs: { id: string; trueMs: number; scheduledAtMs: number }[] = [];
  #downMs = 0;

  constructor(wallTime: string = rigStart) {
    this.rig = new EngineRig({ start: wallTime, idleTurns: 2 });
    this.#defineTask();
  }

  get trueMs(): number {
    return startMs + this.#downMs + this.rig.clock.monotonicMs();
  }

  /** Cuts the power for `downMs`, then boots with the clock set to `wallTime`, or to the true time. */
  async reboot(downMs: number, wallTime?: string | number): Promise<void> {
    this.rig.crash();
    this.#downMs += downMs;
    this.rig.clock.set(wallTime ?? this.trueMs);
    this.rig.start();
    this.#defineTask();
    await this.rig.clock.settle();
  }

  syncClock(): void {
    this.rig.clock.stepWallClock(this.trueMs - this.rig.clock.nowMs());
  }

  /** Timers whose ID starts with `failing` always throw. */
  add(id: string, options: ScheduleOptions): Promise<unknown> {
    return this.rig.add(id, { task: "work", retry, ...options });
  }

  /** Lets a long time pass without waking the engine every 30 seconds, by rebooting with the true time. */
  async skip(ms: number): Promise<void> {
    await this.reboot(ms);
    await this.rig.clock.advance("2m");
  }

  timesOf(id: string): number[] {
    return this.runs.filter((run) => run.id === id).map(({ trueMs }) => trueMs);
  }

  #defineTask(): void {
    this.rig.task("work", ({ timerId: id, scheduledAt }) => {
      this.runs.push({ id, trueMs: this.trueMs, scheduledAtMs: scheduledAt.getTime() });
      if (id.startsWith("failing")) throw new Error("Failed on purpose");
    });
  }
}

const schedules: Readonly<Record<string, ScheduleOptions>> = {
  after: { after: "30d" },
  at: { at: startMs + 200 * dayMs },
  delay: { every: "7d" },
  rate: { every: "7d", overlap: "skip" },
  cron: { cron: "2 0 * * 0" },
};

test("existing due times don't move while the clock is behind", async () => {
  for (const wrongTime of wrongTimes) {
    for (const isReboot of [true, false]) {
      const machine = new Machine();
      const { rig } = machine;
      for (const [id, options] of Object.entries(schedules)) await machine.add(id, options);
      await machine.add("failing", { after: 0 });
      const dueTimes = () => [
        ...Object.keys(schedules).map((id) => rig.view(id).nextRunAtMs),
        ...Array.from(rig.engine.state.runs.values(), ({ retryAtMs }) => retryAtMs),
      ];
      const acknowledged = dueTimes();
      if (isReboot) await machine.reboot(10 * minuteMs, wrongTime);
      else rig.clock.set(wrongTime);
      await rig.clock.advance("5m");
      assert.is(rig.engine.state.untrustedClock?.untilMs, startMs);
      assert.is(rig.warnings.length, 1);
      machine.syncClock();
      await rig.clock.advance("5m");
      assert.is(rig.engine.state.untrustedClock, undefined);
      assert.equal(dueTimes(), acknowledged);
      assert.is(machine.runs.length, 1, wrongTime);
      assertLogVerifies(rig.store.entries());
    }
  }
});

test("booting with a time before the last run isn't mistaken for a correction", async () => {
  const machine = new Machine();
  await machine.skip(150 * dayMs);
  await machine.add("after", { after: "30d" });
  await machine.reboot(hourMs, startMs + 10 * minuteMs);
  await machine.rig.clock.advance("5m");
  machine.syncClock();
  await machine.rig.clock.advance("5m");
  assert.equal(machine.runs, []);
});

test.slow("delays that start while the clock is behind keep their duration", async () => {
  const boots = [
    ...wrongTimes.map((time) => [false, time] as const),
    ...unsetTimes.map((time) => [true, time] as const),
  ];
  for (const [isFirstBoot, wrongTime] of boots) {
    const machine = new Machine(isFirstBoot ? wrongTime : rigStart);
    const { rig } = machine;
    await rig.clock.settle();
    if (!isFirstBoot) await machine.reboot(60 * dayMs, wrongTime);
    const calledAtMs = machine.trueMs;
    for (const [id, options] of Object.entries(schedules)) await machine.add(id, options);
    await machine.add("failing", { after: 0 });
    await machine.add("soon", { after: "1m" });
    await machine.add("minutely", { cron: "* * * * *" });
    await rig.clock.advance("5m");
    assert.equal(
      machine.runs.map(({ id }) => id),
      ["failing", "soon"],
    );
    machine.syncClock();
    await rig.clock.advance("3m10s");
    assert.equal(
      ["after", "delay", "rate"].map((id) => Number(rig.view(id).nextRunAtMs) - calledAtMs),
      [30 * dayMs, 7 * dayMs, 7 * dayMs],
    );
    assert.equal(
      Array.from(rig.engine.state.runs.values(), ({ retryAtMs }) => retryAtMs - calledAtMs),
      [2 * hourMs],
    );
    assert.equal(
      machine.runs.slice(2).map(({ id, scheduledAtMs }) => [id, (scheduledAtMs - calledAtMs) / minuteMs]),
      [6, 7, 8].map((minute) => ["minutely", minute]),
    );
    assert.equal([rig.view("cron").missedCount, rig.view("minutely").missedCount], [0, 0]);
    if (!isFirstBoot) assert.is(rig.history("soon")[0]?.finishedAtMs, startMs, "it doesn't expire early");
    assertLogVerifies(rig.store.entries());
  }
});

/** Boots with a clock that's a day behind but later than the log, and starts each kind of delay. */
async function bootWithSavedClock(): Promise<{ machine: Machine; dueTimes: () => number[] }> {
  const machine = new Machine();
  const { rig } = machine;
  await machine.add("earlier", { after: "30d" });
  await machine.reboot(dayMs + hourMs, startMs + hourMs);
  await machine.add("at", { at: startMs + 9 * dayMs });
  await machine.add("after", { after: "30m" });
  await machine.add("delay", { every: "1h" });
  await machine.add("failing", { after: 0 });
  await rig.clock.advance("5m");

  const dueTimes = () => [
    ...["earlier", "at", "after", "delay"].map((id) => Number(rig.view(id).nextRunAtMs)),
    ...Array.from(rig.engine.state.runs.values(), ({ retryAtMs }) => retryAtMs),
  ];
  return { machine, dueTimes };
}

test("setting a trusted clock forward moves only the delays that started since the boot", async () => {
  for (const isDiskFull of [false, true]) {
    const { machine, dueTimes } = await bootWithSavedClock();
    const { rig } = machine;
    const before = dueTimes();

    rig.log.isFull = isDiskFull;
    rig.clock.stepWallClock("3h");
    await rig.clock.advance("2m");
    machine.syncClock();
    rig.clock.suspend("5m");
    await rig.clock.advance("2m");
    rig.log.isFull = false;
    await rig.clock.advance("2m");

    assert.equal(
      dueTimes().map((ms, n) => ms - Number(before[n])),
      [0, 0, dayMs, dayMs, dayMs],
    );
    assert.is(machine.runs.length, 1);
    assertLogVerifies(rig.store.entries());
  }
});

test("steps that cancel out leave delays as they were", async () => {
  for (const steps of [
    ["365d", "-365d"],
    ["1d", "2d", "-3d"],
    ["3d", "-1d", "-2d"],
    ["-20s", "20s", "-20s", "20s"],
  ]) {
    const { machine, dueTimes } = await bootWithSavedClock();
    const { rig } = machine;
    const before = dueTimes();

    for (const step of steps) {
      rig.clock.stepWallClock(step);
      await rig.clock.advance("31s");
    }

    assert.equal(dueTimes(), before, steps.join());
    assertLogVerifies(rig.store.entries());
  }
});

test("a delayed job can be promoted just after a trusted clock is set", async () => {
  const { machine } = await bootWithSavedClock();
  machine.syncClock();
  await Promise.all([machine.rig.changeJob("after", "promote"), machine.rig.clock.advance("5m")]);
  assert.is(machine.timesOf("after").length, 1);
});

test("a job scheduled just after the correction isn't moved by it", async () => {
  const machine = new Machine(unsetTimes[0]);
  await machine.add("before", { after: "1h" });
  machine.syncClock();
  await machine.add("after", { after: "1h" });
  await machine.rig.clock.advance("1m");
  for (const id of ["before", "after"]) assert.is(machine.rig.view(id).nextRunAtMs, startMs + hourMs);
});

/** Returns a machine that has booted in the past, so that new delays are provisional. */
async function bootWithWrongClock(wallTime: string | number = unsetTimes[1]): Promise<Machine> {
  const machine = new Machine();
  await machine.rig.clock.settle();
  await machine.reboot(hourMs, wallTime);
  return machine;
}

test("a timer that's rescheduled just after a step back starts on time", async () => {
  const machine = await bootWithWrongClock();
  const { rig } = machine;
  await machine.add("timer", { every: "1m", overlap: "skip" });
  await rig.clock.advance("90s");
  rig.clock.set(rig.clock.nowMs() - dayMs);
  await machine.add("timer", { every: "5m", overlap: "skip" });
  assert.is(rig.view("timer").nextRunAtMs, rig.clock.nowMs() + 5 * minuteMs);
  assertLogVerifies(rig.store.entries());
});

const promotions: Readonly<Record<string, (rig: EngineRig) => Promise<unknown>>> = {
  "by ID": (rig) => rig.changeJob("job", "promote"),
  "in bulk": (rig) =>
    rig.commands.changeMany(new Map([["job", (context) => jobPlanOf("promote", false, undefined)(context, 0)]])),
};

for (const [how, promote] of Object.entries(promotions)) {
  test(`a delayed job can be promoted ${how} just after the correction`, async () => {
    const machine = await bootWithWrongClock();
    await machine.add("job", { after: "30d" });
    machine.syncClock();
    await Promise.all([promote(machine.rig), machine.rig.clock.advance("5m")]);
    assert.is(machine.timesOf("job").length, 1);
    assertLogVerifies(machine.rig.store.entries());
  });
}

test("a due job doesn't start while its cancellation waits for a clock step to be recorded", async () => {
  const machine = await bootWithWrongClock(startMs - 10 * minuteMs);
  await machine.add("job", { at: startMs + minuteMs });
  await machine.add("other", { at: startMs + minuteMs });
  machine.rig.clock.set(startMs + 2 * minuteMs);
  await Promise.all([machine.rig.commands.cancel("job", false), machine.rig.clock.advance("5m")]);
  assert.equal(
    machine.runs.map(({ id }) => id),
    ["other"],
  );
});

test("a due retry doesn't start while its cancellation waits for a clock step to be recorded", async () => {
  const machine = new Machine();
  const { rig } = machine;
  await machine.add("failing", { after: 0 });
  await machine.reboot(3 * hourMs, unsetTimes[1]);
  machine.syncClock();
  await Promise.all([rig.commands.cancel("failing", false), rig.clock.advance("5m")]);
  assert.is(machine.timesOf("failing").length, 1);
});

const cronChanges: Readonly<Record<string, (machine: Machine) => Promise<unknown>>> = {
  resuming: ({ rig }) => rig.commands.resume("cron"),
  cancelling: ({ rig }) => rig.commands.cancel("cron", false),
  rescheduling: (machine) => machine.add("cron", { every: "1d" }),
};

for (const [name, change] of Object.entries(cronChanges)) {
  test(`${name} a paused cron timer only counts the occurrences since the correction as missed`, async () => {
    const machine = await bootWithWrongClock();
    const { rig } = machine;
    await machine.add("cron", { cron: "30 * * * *" });
    await Promise.all([rig.commands.pause("cron"), rig.clock.settle()]);
    machine.syncClock();
    await rig.clock.advance("2h");
    await Promise.all([change(machine), rig.clock.settle()]);
    assert.is(assertLogVerifies(rig.store.entries()).missed, 2);
    assert.equal(machine.runs, []);
  });
}

test("a clock that catches up with the log is trusted again", async () => {
  const machine = new Machine();
  await machine.add("minutely", { cron: "* * * * *" });
  await machine.reboot(0, startMs - 10 * minuteMs);
  await machine.rig.clock.advance("9m59s");
  assert.ok(machine.rig.engine.state.untrustedClock);
  await machine.rig.clock.advance("61s");
  assert.equal([machine.rig.engine.state.untrustedClock, machine.runs.length], [undefined, 1]);
});

test("trusting a clock in 1970 writes no negative times", async () => {
  const machine = new Machine();
  const { rig } = machine;
  for (const [id, options] of Object.entries(schedules)) await machine.add(id, options);
  await rig.clock.advance("1h");
  await machine.reboot(0, unsetTimes[0]);
  assert.is(await rig.settle(rig.engine.clockMonitor.trust()), true);
  assert.is(await rig.settle(rig.engine.clockMonitor.trust()), false);
  assert.equal(rig.eventsOf("error"), []);
  for (const id of ["after", "delay", "rate", "cron"]) assert.ok(Number(rig.view(id).nextRunAtMs) < 31 * dayMs, id);
});

/** Drives a machine through random boots, clock steps, full disks, and calls. */
async function simulate(random: Seeded): Promise<void> {
  const machine = new Machine(random.pick([rigStart, ...unsetTimes]));
  const { rig } = machine;
  /** For each timer: the earliest true time of its first attempt, and the shortest gap between attempts. */
  const expectations = new Map<string, { earliestMs: number; gapMs: number }>();
  let isWrong = rig.clock.nowMs() !== startMs;
  // A clock that's behind but later than every log entry is undetectable, so use only unset times until the log has
  // seen the true time.
  let detectable: readonly string[] = unsetTimes;
  const oneTimeIds: string[] = [];
  await rig.clock.settle();
  for (let step = 0; step < 40; step++) {
    const action = random.int(0, 9);
    if (action <= 1) {
      isWrong = random.chance(0.7);
      await machine.reboot(random.pick([0, hourMs, 40 * dayMs]), isWrong ? random.pick(detectable) : undefined);
    } else if (action <= 3) {
      isWrong = random.chance(0.3);
      rig.log.isFull = random.chance(0.3);
      rig.clock.set(isWrong ? random.pick(detectable) : machine.trueMs);
      await rig.clock.advance("31s");
      rig.log.isFull = false;
      await rig.clock.advance("2s");
    } else {
      const delayMs = random.pick([2 * minuteMs, hourMs, 30 * dayMs]);
      const earliestMs = machine.trueMs + delayMs;
      const kind = random.pick(["after", "failing", "at", "delay", "rate", "cron"] as const);
      const id = `${kind}-${step}`;
      const options: Record<typeof kind, ScheduleOptions> = {
        after: { after: delayMs },
        failing: { after: delayMs },
        at: { at: earliestMs },
        delay: { every: delayMs },
        rate: { every: delayMs, overlap: "skip" },
        cron: { cron: "*/5 * * * *" },
      };
      const gapMs = kind === "failing" ? 2 * hourMs : kind === "delay" ? delayMs : 0;
      expectations.set(id, { earliestMs: kind === "cron" ? machine.trueMs : earliestMs, gapMs });
      if (kind === "after" || kind === "at") oneTimeIds.push(id);
      await machine.add(id, options[kind]);
    }
    await rig.clock.advance(random.int(0, 3 * minuteMs));
    if (!isWrong) detectable = wrongTimes;
  }
  await machine.skip(0);
  await machine.skip(31 * dayMs);

  for (const [id, { earliestMs, gapMs }] of expectations) {
    const times = machine.timesOf(id);
    // A job that ran may have expired by now.
    assert.ok(times.length > 0 || rig.view(id).missedCount > 0, `${id} never came due`);
    for (const [n, trueMs] of times.entries()) {
      assert.ok(trueMs >= (n === 0 ? earliestMs : Number(times[n - 1]) + gapMs), `attempt ${n} of ${id} ran early`);
    }
  }
  for (const { id, trueMs, scheduledAtMs } of machine.runs) {
    assert.ok(scheduledAtMs <= trueMs, `${id} ran before its due time`);
    if (id.startsWith("cron"))
      assert.ok(scheduledAtMs >= Number(expectations.get(id)?.earliestMs), `${id} ran for an old date`);
  }
  for (const id of oneTimeIds) assert.is(machine.timesOf(id).length, 1, id);
  assert.equal(rig.eventsOf("error"), []);
  assert.equal(checkState(rig.engine.state), []);
  assertLogVerifies(rig.store.entries());
}

test.slow("nothing runs before its true due time, under any sequence of boots and clock corrections", async () => {
  const isReplay = process.env.KRON_SEED !== undefined;
  const firstSeed = isReplay ? seedFromEnvironment() : 1;
  const rounds = isReplay ? 1 : Number(process.env.KRON_ROUNDS ?? roundsOf(40));
  for (let seed = firstSeed; seed < firstSeed + rounds; seed++) {
    await simulate(new Seeded(seed)).catch((error: Error) => {
      throw new Error(`KRON_SEED=${seed}: ${error.stack}`);
    });
  }
});

test.run();
