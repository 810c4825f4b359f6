import { mock } from "node:test";
import { guideSuite, importPeer, type PeerContext } from "./guide.ts";
import { Calls, kronDays, noop, toDay } from "./timers.ts";

const test = guideSuite("node-schedule", "node-cron");

interface Job {
  reschedule(spec: unknown): void;
  invoke(date: Date): void;
  nextInvocation(): Pick<Date, "toISOString">;
  cancel(): void;
}

const { default: schedule } = await importPeer<{
  default: {
    scheduleJob(spec: unknown, handler: (date: Date) => void): Job;
    Range: new (start: number, end: number, step: number) => object;
  };
}>(["node-schedule@2.1.2"], "node-schedule");

const daily = ["01-02", "01-03", "01-04"];
const mondays = ["01-05", "01-12", "01-19"];

test.scenario("the first Monday of each month", {
  quotes: ['| A rule with both `date` and `dayOfWeek` | Add `dayMatch: "and"`'],
  peer: () => [runPeer({ hour: 0, minute: 0, date: [1, 2, 3, 4, 5, 6, 7], dayOfWeek: 1, tz: "UTC" })],
  kron: (context) => kronDays(context, { cron: "0 0 1-7 * 1", dayMatch: "and" }),
  both: [["01-05", "02-02", "03-02"]],
});

test.scenario("a range with a step stops short of its end", {
  quotes: ["A `Range` with a step leaves out its end", "Omitted fields other than `second` become `*`"],
  peer: () => [runPeer({ hour: 0, minute: 0, date: new schedule.Range(2, 6, 2), tz: "UTC" })],
  kron: (context) => kronDays(context, { cron: "0 0 2-4/2 * *" }),
  both: [["01-02", "01-04", "02-02"]],
});

const expressions = ["0 0 1-31 * 1", "0 0 * * 1", "0 0 */2 * 1"];

test.scenario("expressions with both day fields differ", {
  quotes: [
    "`0 0 1-31 * 1` runs daily, so write a full range as `*`",
    "`0 0 */2 * 1` means Mondays that fall on odd days",
  ],
  peer: () => expressions.map((rule) => runPeer({ rule, tz: "UTC" })),
  kron: (context) => kronDays(context, ...expressions.map((cron) => ({ cron }))),
  difference: {
    peer: [mondays, mondays, ["01-03", "01-05", "01-07"]],
    kron: [daily, mondays, ["01-05", "01-19", "02-09"]],
  },
});

const [starts, ends] = [new Date("2026-01-02T12:00Z"), new Date("2026-01-04T12:00Z")];

test.scenario("nothing comes due past the end, even after downtime", {
  quotes: ["| `{ start, end, rule }` | `starts` and `ends` |"],
  peer: () => runPeer({ start: starts, end: ends, rule: "0 0 * * *", tz: "UTC" }),
  async kron({ create, clock }) {
    const days: string[] = [];
    for (const _ of [1, 2]) {
      const kron = create();
      await kron.schedule("t", { cron: "0 0 * * *", starts, ends }, ({ scheduledAt }) => days.push(toDay(scheduledAt)));
      await kron.start();
      await clock.advance("60h");
      await kron.shutdown();
      await clock.advance("30h");
    }
    return days;
  },
  both: ["01-03", "01-04"],
});

test.scenario("rescheduling only changes the time", {
  quotes: ["| `job.reschedule(spec)` | `kron.timers.update(id, { cron })`, or `{ at }` |"],
  peer: () => runPeer(starts, (job) => job.reschedule(ends)).map((day) => `ada ${day}`),
  async kron({ start, clock }) {
    const calls = new Calls();
    const kron = await start();
    kron.task("remind", ({ payload, scheduledAt }) => calls.note(`${payload} ${toDay(scheduledAt)}`));
    await kron.schedule("t", { task: "remind", at: starts, payload: "ada" });
    await kron.timers.update("t", { at: ends });
    await clock.advance("4d");
    return calls.values;
  },
  both: ["ada 01-04"],
});

test.scenario("triggering a one-time job uses it up", {
  quotes: ["A one-time job runs now instead of on its date"],
  peer: () => runPeer(starts, (job) => job.invoke(new Date())),
  async kron({ start, clock }) {
    const days: string[] = [];
    const kron = await start();
    await kron.schedule("t", { at: starts }, () => days.push(toDay(new Date(clock.nowMs()))));
    await kron.timers.trigger("t");
    await clock.advance("2d");
    return days;
  },
  difference: { peer: ["01-01", "01-02"], kron: ["01-01"] },
});

test.scenario("the example's date is in the machine's time zone", {
  quotes: ["scheduleJob(new Date(2035, 0, 1, 9),", "at: new Date(2035, 0, 1, 9),"],
  peer(context) {
    useLocalZone(context, "America/New_York");
    const job = schedule.scheduleJob(new Date(2035, 0, 1, 9), noop);
    context.defer(() => job.cancel());
    return [new Date(job.nextInvocation().toISOString())];
  },
  async kron(context) {
    useLocalZone(context, "America/New_York");
    const kron = await context.start();
    await kron.schedule("t", { at: new Date(2035, 0, 1, 9) }, noop);
    return kron.timers.nextRuns("t", 1);
  },
  both: [new Date("2035-01-01T14:00Z")],
});

test.run();

function useLocalZone({ defer }: PeerContext, zone: string): void {
  const { TZ = "UTC" } = process.env;
  defer(() => Object.assign(process.env, { TZ }));
  process.env.TZ = zone;
}

/** Runs a job through the first 90 days of 2026 on mock timers, and returns the days of its first three runs. */
function runPeer(spec: unknown, change?: (job: Job) => void): string[] {
  mock.timers.enable({ apis: ["Date", "setTimeout"], now: Date.parse("2026-01-01T00:00:01Z") });
  try {
    const days: string[] = [];
    const job = schedule.scheduleJob(spec, (date) => days.push(toDay(date)));
    change?.(job);
    for (let hour = 0; hour < 90 * 24 && days.length < 3; hour++) mock.timers.tick(3_600_000);
    job.cancel();
    return days;
  } finally {
    mock.timers.reset();
  }
}
