import { throws } from "node:assert/strict";
import { guideSuite, importPeer } from "./guide.ts";
import { Calls, kronDays, peerDays } from "./timers.ts";

const test = guideSuite("cron", "node-cron");

const { CronJob, CronTime } = await importPeer<{
  CronJob: { from(options: object): { fireOnTick(): Promise<void> } };
  CronTime: new (cron: string, zone: string) => { getNextDateFrom(from: Date, zone: string): unknown };
}>(["cron@4.4.2"], "cron");
const yearly = "0 0 1 1 *";

test.scenario("two requests send two reminders", {
  quotes: ['await kron.enqueue("remind", { to: "bob" }, { after: "20m" });'],
  peer() {
    const calls = new Calls();
    const onTick = () => calls.note({ to: "bob" });
    for (const _ of [1, 2]) CronJob.from({ cronTime: new Date(Date.now() + 5_000), onTick, start: true });
    return calls.first(2);
  },
  async kron({ start, clock }) {
    const calls = new Calls();
    const kron = await start();
    kron.task("remind", calls.notePayload);
    for (const _ of [1, 2]) await kron.enqueue("remind", { to: "bob" }, { after: "20m" });
    await clock.advance("1h");
    return calls.values;
  },
  both: [{ to: "bob" }, { to: "bob" }],
});

const fullRanges = ["0 0 1-31 * 1", "0 0 1 * 0-6"];
const daily = ["01-02", "01-03", "01-04"];
const mondays = ["01-05", "01-12", "01-19"];
const monthly = ["02-01", "03-01", "04-01"];

test.scenario("a full range of days must be written as *", {
  quotes: ["**Write a full range of days as `*`.**", ...fullRanges],
  peer: () => fullRanges.map((cron) => peerDays((from) => new CronTime(cron, "UTC").getNextDateFrom(from, "UTC"))),
  kron: (context) => kronDays(context, ...[...fullRanges, "0 0 * * 1", "0 0 1 * *"].map((cron) => ({ cron }))),
  difference: { peer: [mondays, monthly], kron: [daily, daily, mondays, monthly] },
});

test.scenario("a job runs on each boot, even if the last one was interrupted", {
  quotes: ["| `runOnInit: true` | `kron.timers.trigger(id)` after `start()` |"],
  peer() {
    const calls = new Calls();
    for (const _ of [1, 2])
      CronJob.from({ cronTime: yearly, onTick: calls.hold, runOnInit: true, waitForCompletion: true });
    return calls.count;
  },
  async kron({ create }) {
    const calls = new Calls();
    for (const boot of [1, 2]) {
      const kron = create({ clock: undefined });
      await kron.schedule("t", { cron: yearly, overlap: "skip" }, ({ signal }) => {
        calls.note();
        return new Promise((_, reject) => signal.addEventListener("abort", () => reject(signal.reason)));
      });
      await kron.start();
      await kron.timers.trigger("t");
      await calls.first(boot);
      await kron.shutdown({ drain: 0 });
    }
    return calls.count;
  },
  both: 2,
});

test.scenario("only Kron runs a date in the past", {
  quotes: ["A date in the past runs instead of throwing"],
  peer() {
    const calls = new Calls();
    throws(() => CronJob.from({ cronTime: new Date("2025-12-01"), onTick: calls.note, start: true }), /past/);
    return calls.count;
  },
  async kron({ start, clock }) {
    const calls = new Calls();
    const kron = await start();
    kron.task("remind", calls.note);
    await kron.enqueue("remind", null, { at: new Date("2025-12-01") });
    await clock.advance("1m");
    return calls.count;
  },
  difference: { peer: 0, kron: 1 },
});

test.scenario("each failure is reported once", {
  quotes: ['| `errorHandler` | `kron.on("job:failed", …)`'],
  async peer() {
    const errors = new Calls();
    const errorHandler = (error: Error) => errors.note(error.message);
    const job = CronJob.from({ cronTime: yearly, onTick: new Calls().fail, errorHandler, waitForCompletion: true });
    for (const _ of [1, 2]) await job.fireOnTick();
    return errors.values;
  },
  async kron({ start, clock }) {
    const errors = new Calls();
    const kron = await start();
    kron.on("job:failed", ({ error }) => errors.note(error.message));
    await kron.schedule("t", { cron: "* * * * *", retry: false }, new Calls().fail);
    await clock.advance("2m30s");
    return errors.values;
  },
  both: ["no paper", "no paper"],
});

test.run();
