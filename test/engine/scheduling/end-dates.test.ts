/** `ends`, for every kind of recurring schedule. */

import { equal, is } from "uvu/assert";
import { checkState } from "../../../src/core/checks/invariants.ts";
import type { ScheduleOptions } from "../../../src/index.ts";
import { EngineRig, rigStart } from "../../support/engine-rig.ts";
import { suite } from "../../support/suite.ts";
import { assertLogVerifies } from "../../support/verify-log.ts";

const test = suite("end dates");

const dayMs = 86_400_000;
const day = (number: number): number => Date.parse(rigStart) + number * dayMs;

/** One daily timer, whose runs are recorded as days since the test began. */
class Daily extends EngineRig {
  readonly days: number[] = [];
  readonly #options: ScheduleOptions;

  constructor(options: ScheduleOptions, start = rigStart) {
    super({ start });
    this.#options = options;
  }

  endOn(number: number | undefined) {
    const options = { ...this.#options, ends: number === undefined ? undefined : day(number) };
    return this.declare("t", options, ({ scheduledAt }) => {
      this.days.push(Math.floor((scheduledAt.getTime() - day(0)) / dayMs));
    });
  }

  async stayDownFor(duration: string): Promise<void> {
    this.crash();
    await this.clock.advance(duration);
    this.start();
  }

  expect(state: string, days: readonly number[]): void {
    equal([this.view("t").state, this.days, checkState(this.engine.state)], [state, days, []]);
    assertLogVerifies(this.store.entries());
  }
}

const schedules = {
  cron: { cron: "0 0 * * *" },
  "calendar interval": { every: "1d", starts: "2026-01-02T00:00", timezone: "UTC" },
  "fixed rate": { every: "1d", overlap: "skip" },
  "fixed delay": { every: "1d" },
} as const;

for (const [name, schedule] of Object.entries(schedules)) {
  const isDelay = name === "fixed delay";

  test(`${name}: runs at its end, stays completed through a crash, and resumes without catching up`, async () => {
    const rig = new Daily(schedule);
    await rig.endOn(2);
    await rig.clock.advance("3d");
    await rig.stayDownFor("2d");
    is((await rig.endOn(2)).action, "unchanged");
    rig.expect("completed", [1, 2]);

    await rig.endOn(undefined);
    await rig.clock.advance("1d");
    rig.expect("scheduled", [1, 2, 6]);
  });

  test(`${name}: after downtime, catches up on its last time or misses it, and no later one`, async () => {
    for (const [within, state, days] of [
      ["30d", "completed", [1]],
      ["1h", "missed", []],
    ] as const) {
      const rig = new Daily({ ...schedule, misfire: { within } });
      await rig.endOn(1.5);
      await rig.stayDownFor("5d");
      await rig.endOn(1.5);
      await rig.clock.advance("2m");
      rig.expect(state, days);
      is(rig.view("t").missedCount, 1 - days.length);
    }
  });

  test.slow(`${name}: the last job retries after the end`, async () => {
    const rig = new Daily(schedule);
    await rig.add("t", { ...schedule, ends: day(1) }, ({ attempt }) => is(attempt, 2));
    await rig.clock.advance("2d");
    equal([rig.view("t").state, rig.historySummary("t")], ["completed", ["SUCCEEDED @86400"]]);
  });

  test.slow(`${name}: a renewal keeps an overdue run and the count of runs`, async () => {
    const rig = new Daily({ ...schedule, times: 3 });
    await rig.endOn(2);
    await rig.clock.advance("1d");
    await rig.stayDownFor("25h");
    await rig.endOn(10);
    await rig.clock.advance("3d");
    rig.expect("completed", [1, 2, 3]);
  });

  test.slow(`${name}: a renewal may race with the last occurrence`, async () => {
    for (const leadMs of [1, 0]) {
      const rig = new Daily(schedule);
      await rig.endOn(1);
      await rig.clock.advance(dayMs - 1);
      rig.log.isHeld = true;
      await rig.clock.advance(1 - leadMs);
      const renewal = rig.endOn(2.5);
      await rig.clock.advance(leadMs);
      rig.log.release();
      await renewal;
      await rig.clock.advance("2d");
      rig.expect("completed", [1, 2]);
    }
  });

  test(`${name}: an end before the next due time completes the timer, with a warning`, async () => {
    for (const ends of [[-1], [0.5], [5, 0.5]]) {
      const rig = new Daily(schedule);
      for (const number of ends) await rig.endOn(number);
      rig.expect("completed", []);
      is(rig.warnings.length, 1);
    }
  });

  test.slow(`${name}: continues after a clock that was past its end is corrected`, async () => {
    for (const step of ["365d", "80h"]) {
      const rig = new Daily(schedule);
      await rig.endOn(3.5);
      await rig.clock.advance("1h");
      rig.clock.stepWallClock(step);
      await rig.clock.advance("10m");
      rig.clock.stepWallClock(`-${step}`);
      await rig.clock.advance("4d");
      // The step looks like downtime, so the latest due time runs early, and only then.
      rig.expect("completed", isDelay ? [1, 1, 2, 3] : [3, 1, 2]);
    }
  });

  test.slow(`${name}: a corrected clock doesn't revive a timer that had already finished`, async () => {
    for (const [ends, times] of [
      [1, undefined],
      [9, 1],
    ]) {
      const rig = new Daily({ ...schedule, times });
      await rig.endOn(ends);
      await rig.add("other", { cron: "0 0 * * *" });
      await rig.clock.advance("25h");
      rig.clock.stepWallClock("365d");
      await rig.clock.advance("10m");
      rig.clock.stepWallClock("-365d");
      await rig.clock.advance("2d");
      rig.expect("completed", [1]);
    }
  });

  test.slow(`${name}: setting a clock that was behind doesn't move a due time past the end`, async () => {
    const rig = new Daily(schedule, "1970-01-02T00:00:00Z");
    await rig.endOn(0.5);
    rig.clock.set(rigStart);
    await rig.clock.advance("2d");
    rig.expect("completed", []);
  });
}

test.run();
