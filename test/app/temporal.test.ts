/** Temporal's values in a handler's calls, filters, and `configure()`. `modes/scripts.ts` has the options of jobs and timers. */

import { equal, is, match } from "uvu/assert";
import { type HistoryQuery, Kron, RetryAfterError, SnoozeError } from "../../src/index.ts";
import { createTestKron } from "../../src/testing.ts";
import { codeOf } from "../support/runtimes.ts";
import { suite } from "../support/suite.ts";

const test = suite("Temporal values");

const hour = Temporal.Duration.from({ hours: 1 });
const hourMs = 3_600_000;

test("a sleep, a snooze, and a retry each take a duration, an instant, or a zoned time", async () => {
  const delays = [
    () => hour,
    (now: Temporal.Instant) => now.add(hour),
    (now: Temporal.Instant) => now.add(hour).toZonedDateTimeISO("Asia/Tokyo"),
  ];
  for (const delayFrom of delays) {
    const kron = new Kron({ logger: false });
    const startsMs: number[] = [];
    const task = kron.task("wait", async ({ startedAt, sleep }) => {
      const delay = delayFrom(startedAt.toTemporalInstant());
      startsMs.push(startedAt.getTime());
      await sleep("nap", delay);
      if (startsMs.length === 2) throw new SnoozeError(delay);
      if (startsMs.length === 3) throw new RetryAfterError("Busy", delay);
    });

    await using app = await createTestKron(kron);
    await task.enqueue();
    await app.clock.advance(Temporal.Duration.from({ hours: 5 }));
    equal(
      startsMs.map((ms) => (ms - (startsMs[0] ?? 0)) / hourMs),
      [0, 1, 2, 3],
    );
  }
});

test("a duration in months is rejected, unless it's a calendar interval", async () => {
  await using app = await createTestKron(new Kron({ logger: false }));
  const error = await app.enqueue("mail", {}, { after: Temporal.Duration.from({ months: 1 }) }).catch((each) => each);
  is(error.code, "KRON_DURATION_INVALID");
  match(error.message, "P1M");
});

test("a filter takes an age, a date, or a local time", async () => {
  await using app = await createTestKron(new Kron({ logger: false }));
  await app.schedule("tick", { every: "1h" }, () => undefined);
  await app.clock.advance("3h");

  const countSince = async (since: HistoryQuery["since"]) => (await app.timers.history("tick", { since })).length;
  is(await countSince(Temporal.Duration.from({ minutes: 90 })), 2);
  is(await countSince(Temporal.PlainDate.from("2026-01-01")), 3);
  is(await countSince(Temporal.PlainDateTime.from("2026-01-01T02:30")), 1);
});

test("configure() notices that a duration has changed", async () => {
  const kron = new Kron({ logger: false, history: { age: hour } });
  await using _app = await createTestKron(kron);

  kron.configure({ history: { age: Temporal.Duration.from("PT1H") } });
  is(await codeOf(() => kron.configure({ history: { age: hour.add(hour) } })), "KRON_OPTION_INVALID");
});

test.run();
