import { is } from "uvu/assert";
import { HealthSchedule } from "../../../src/engine/alerts/health-schedule.ts";
import { VirtualClock } from "../../../src/testing.ts";
import { suite } from "../../support/suite.ts";

const test = suite("health schedule");

for (const [visitedCount, seconds] of [
  [1_000, 30],
  [500_000, 60],
  [5_000_000, 120],
] as const) {
  test(`a busy leader with ${visitedCount} jobs checks every ${seconds} seconds`, async () => {
    const clock = new VirtualClock("2027-01-01T00:00:00Z");
    const schedule = new HealthSchedule(clock, () => undefined);
    schedule.start(async () => ({ isIdle: false, nextDueMs: Number.POSITIVE_INFINITY, visitedCount }));
    schedule.reset();

    await clock.advance("30s");
    schedule.pump(clock.monotonicMs());
    await clock.advance(0);
    schedule.onActivity();
    is(schedule.nextDeadlineMs - clock.monotonicMs(), seconds * 1_000);
  });
}

test.run();
