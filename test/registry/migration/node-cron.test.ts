import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { until } from "../../../scripts/harness/deadline.ts";
import { scratchDirectory } from "../../bin/command-line.ts";
import { guideSuite, importPeer } from "./guide.ts";
import { Calls } from "./timers.ts";

const test = guideSuite("node-cron");

interface Task {
  start(): unknown;
  execute(): Promise<unknown>;
  getStatus(): string;
  destroy(): unknown;
}

type Create = (cron: string, task: unknown, options?: object) => Task;
const cron = await importPeer<Record<"schedule" | "createTask", Create>>(["node-cron@4.6.2"], "node-cron");
const yearly = "0 0 1 1 *";

test.scenario("a limit on runs only starts over if you remove the timer", {
  quotes: ["| `maxExecutions` | `times`. The count survives restarts. To start over, remove the timer first. |"],
  async peer() {
    const boot = async (): Promise<number> => {
      const calls = new Calls();
      const task = cron.schedule("* * * * * *", calls.note, { maxExecutions: 2 });
      await until(() => task.getStatus() === "destroyed", "the last run");
      return calls.count;
    };
    return [await boot(), await boot()];
  },
  async kron({ start, clock }) {
    const boot = async ({ removes = false } = {}): Promise<number> => {
      const calls = new Calls();
      const kron = await start();
      if (removes) await kron.timers.remove("t");
      await kron.schedule("t", { cron: "* * * * * *", times: 2 }, calls.note);
      await clock.advance("1m");
      await kron.shutdown();
      return calls.count;
    };
    return [await boot(), await boot(), await boot({ removes: true })];
  },
  difference: { peer: [2, 2], kron: [2, 0, 2] },
});

const module = join(scratchDirectory(), "report.mjs");
writeFileSync(module, "export const task = () => process.ppid;");

test.scenario("a file's task export runs in a child process", {
  quotes: ['export: "task", isolate: "process"'],
  async peer({ defer }) {
    const task = cron.createTask(yearly, module, { startTimeout: 300_000 });
    defer(() => task.destroy());
    await task.start();
    return task.execute();
  },
  async kron({ start }) {
    const kron = await start({ clock: undefined });
    await kron.schedule("t", { cron: yearly, module, export: "task", isolate: "process" });
    return (await kron.timers.trigger("t")).result();
  },
  both: process.pid,
});

test.scenario("a manual run rejects with the handler's error", {
  quotes: ["Await the job's `result()`"],
  peer: () =>
    cron
      .createTask(yearly, new Calls().fail)
      .execute()
      .catch((error) => /no paper/.test(error.message)),
  async kron({ start }) {
    const kron = await start({ clock: undefined });
    await kron.schedule("t", { cron: yearly, retry: false }, new Calls().fail);
    return (await kron.timers.trigger("t")).result().catch((error) => /no paper/.test(error.message));
  },
  both: true,
});

test.scenario("only Kron keeps a manual run from overlapping", {
  quotes: ["`kron.timers.trigger(id)`, which follows `overlap`"],
  async peer() {
    const calls = new Calls();
    const task = cron.createTask(yearly, calls.hold, { noOverlap: true });
    await Promise.all([task.execute(), task.execute(), calls.first(2).then(calls.release)]);
    return calls.count;
  },
  async kron({ start, clock }) {
    const calls = new Calls();
    const kron = await start();
    await kron.schedule("t", { cron: yearly, overlap: "skip" }, calls.hold);
    for (const _ of [1, 2]) await kron.timers.trigger("t");
    calls.release();
    await clock.advance("1m");
    return calls.count;
  },
  difference: { peer: 2, kron: 1 },
});

test.run();
