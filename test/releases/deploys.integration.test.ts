/** Takes one app through the changes of an ordinary month. No start may delete or hide anything. */

import * as assert from "uvu/assert";
import { until } from "../../scripts/harness/deadline.ts";
import { postgresMissing } from "../../scripts/harness/postgres-server.ts";
import { quiet } from "../../scripts/harness/quiet.ts";
import { dayMs, minuteMs } from "../../src/core/time/units.ts";
import { Kron } from "../../src/kron.ts";
import { VirtualClock } from "../../src/testing.ts";
import { suite } from "../support/suite.ts";
import { DeployedApp, type Hosting, hostings } from "./deployed-app.ts";

const test = suite("deploys", 8 * minuteMs);

/** The `sync` job runs until its process stops, so every boot but the first finds one unfinished. */
function release({
  timer,
  cron = "0 3 * * *",
  isBroken = false,
}: {
  timer: string;
  cron?: string;
  isBroken?: boolean;
}) {
  return `
    kron.configure({ ...storage, history: { age: "365d" } });
    kron.task("bill", ({ jobId }) => console.log("billed", jobId));
    await kron.task("report", () => {}).schedule("${timer}", { cron: "${cron}" });
    await kron.schedule("sync", { every: "1d", overlap: "skip", maxAttempts: 99 }, ({ signal }) =>
      new Promise((_, reject) => signal.addEventListener("abort", () => reject(signal.reason))));

    await kron.start({ setup() { if (${isBroken}) throw new Error("MAIL_URL is missing"); } });
    process.once("SIGTERM", () => kron.shutdown({ drain: 0 }).finally(() => process.exit()));

    await kron.timers.trigger("sync");
    await kron.enqueue("bill", null, { id: "invoice:100" });
    console.log("ready");`;
}

const script = `
  kron.configure(storage);
  await kron.start({ signals: true });
  await kron.checkpoint();
  console.log("ready");`;

/** Leaves history that's older than the default retention. A cluster later forms around the first node's data. */
async function billInThePast(app: DeployedApp): Promise<void> {
  const { cluster: _, ...storage } = app.replicas[0] ?? {};

  for (const days of [100, 50, 1]) {
    const kron = new Kron({
      ...storage,
      history: { age: "365d" },
      clock: new VirtualClock(Date.now() - days * dayMs),
      logger: quiet,
    });
    const bill = kron.task("bill", () => undefined);
    await kron.start();

    const job = await bill.enqueue(null, { id: `invoice:${days}` });
    await job.result();
    const [entry] = await kron.jobs.history(job.id);
    await kron.shutdown();
    assert.is(Math.round((Date.now() - Number(entry?.finishedAtMs)) / dayMs), days);
  }
}

test.skipRest(postgresMissing);

test("an app survives a rename, a broken release, a rollback, a script, and a kill", async () => {
  const failures: string[] = [];
  const playIn = async (hosting: Hosting): Promise<void> => {
    const app = await DeployedApp.create(hosting);
    await playMonth(app).catch((error: Error) => failures.push(`Failed ${hosting}: ${error.stack}`));
    await app.remove();
  };

  // They run side by side, because each spends most of its time waiting for the warning.
  await Promise.all(hostings.map(playIn));
  assert.is(failures.length, 0, failures.join("\n"));
});

async function playMonth(app: DeployedApp): Promise<void> {
  const print = async (...args: string[]) => (await app.command(...args)).stdout;
  const renamed = release({ timer: "daily-report" });
  await billInThePast(app);
  await app.start(release({ timer: "old-report" }));

  assert.ok(await app.deploy(renamed), app.output);
  await until(
    () => app.output.includes("cancel old-report"),
    () => `the old timer is reported:\n${app.output}`,
    3 * minuteMs,
  );
  assert.match(await print("health"), "kron timer cancel old-report");
  assert.match(await print("timer", "status", "old-report"), /state: +orphaned/);

  await app.command("timer", "cancel", "old-report");
  await until(async () => !(await print("health")).includes("cancel old-report"), "the warning clears");

  assert.not.ok(await app.deploy(release({ timer: "daily-report", cron: "0 3 1 1 *", isBroken: true })));
  assert.match(await print("timer", "status", "daily-report"), "0 3 1 1 *");

  assert.ok(await app.deploy(renamed), app.output);
  assert.match(await print("timer", "status", "daily-report"), "0 3 * * *");

  await app.stop("SIGTERM");
  await app.start(script, { isScript: true });
  await app.stop("SIGTERM");

  await app.start(renamed);
  await app.stop("SIGKILL");
  await app.start(renamed);

  assert.is((await print("job", "list", "--task", "bill", "--state", "completed")).match(/invoice:/g)?.length, 3);
  assert.not.match(app.output, "billed", "an old invoice's ID is still taken");
  assert.match(await print("status"), "365d");
  assert.match(await print("timer", "status", "old-report"), /state: +cancelled/);

  await app.stop("SIGTERM");
  const doctor = await app.command("doctor");
  assert.is(doctor.exitCode, 0, doctor.stdout);
}

test.run();
