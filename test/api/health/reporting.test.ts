/** What the leader reports on its own, with nobody calling `kron.health()`. */

import { mock } from "node:test";
import * as assert from "uvu/assert";
import { quiet } from "../../../scripts/harness/quiet.ts";
import { WorkloadScan } from "../../../src/api/health/workload-scan.ts";
import { LogWriter } from "../../../src/engine/log-writer.ts";
import { Starter } from "../../../src/engine/scheduling/starter.ts";
import { Kron, type KronOptions, type Notification } from "../../../src/index.ts";
import { VirtualClock } from "../../../src/testing.ts";
import { freshDirectory } from "../../support/runtimes.ts";
import { suite } from "../../support/suite.ts";
import { assertHas, brokenHandler, jobs } from "./scenarios.ts";

const test = suite("health reporting");
const outage = ["ISSUE_OPENED", "ISSUE_CLEARED"];

/** An app that can be restarted, and everything that it has reported. */
class App {
  readonly clock = new VirtualClock();
  readonly events: string[] = [];
  readonly logged: string[] = [];
  readonly notifications: Notification[] = [];
  readonly #dataDir = freshDirectory();
  #kron: Kron | undefined;

  get alerts(): string[] {
    return this.notifications.map(({ event, subjects }) => `${event} ${subjects.map((subject) => subject.id)}`);
  }

  async start(options: KronOptions = {}): Promise<Kron> {
    await this.#kron?.shutdown({ drain: 0 });

    const log = ({ type = "" }: { type?: string }): void => void (type.startsWith("ISSUE_") && this.logged.push(type));
    const kron = new Kron({
      dataDir: this.#dataDir,
      clock: this.clock,
      snapshot: "file",
      logger: { ...quiet, warn: log, error: log },
      notify: [{ task: "page", dashboardUrl: "https://shop.example/kron" }],
      ...options,
    });
    kron.task<Notification>("page", ({ payload }) => void this.notifications.push(payload));
    kron.on("health", ({ type }) => this.events.push(type));

    this.#kron = kron;
    await kron.start();
    return kron;
  }

  async [Symbol.asyncDispose](): Promise<void> {
    mock.reset();
    await this.#kron?.shutdown({ drain: 0 });
  }
}

test.slow("an outage is reported once, and so is its recovery, however often the leader changes", async () => {
  await using app = new App();
  let kron = await app.start();
  await kron.tenant("acme").enqueue("mail", null, { after: "3d" });
  await app.clock.advance("3d8m");
  assert.equal(app.alerts, ["critical mail"]);
  assert.is(app.notifications[0]?.url, "https://shop.example/kron#/queue/mail?state=waiting&tenant=acme");

  for (const duration of ["45s", "1d"]) {
    await kron.checkpoint();
    kron = await app.start();
    await app.clock.advance(duration);
  }
  kron = await app.start();
  kron.task("mail", () => undefined);
  await app.clock.advance("17m");

  assert.equal([app.events, app.logged, app.alerts], [outage, outage, ["critical mail", "recovered mail"]]);
});

test.slow("jobs that retry and then die are one outage", async () => {
  await using app = new App();
  const kron = await app.start();
  let isBroken = true;
  kron.task("charge", { retry: { maxAttempts: 3, base: "2m" } }, () => {
    if (isBroken) throw new Error("Cannot reach https://shop:s3cret@pay.example");
  });

  for (let minute = 0; minute < 70; minute += 2) {
    isBroken = minute < 30;
    await kron.enqueueMany(jobs("charge", 5));
    await app.clock.advance("2m");
  }

  assert.equal(app.alerts, ["critical charge", "recovered charge"]);
  assert.not.match(JSON.stringify(app.notifications), "s3cret");
});

test.slow("an alert gets out while hung handlers hold every slot", async () => {
  await using app = new App();
  const kron = await app.start();
  kron.task("sync", ({ signal }) => new Promise((resolve) => signal.addEventListener("abort", resolve)));
  await kron.enqueueMany(jobs("sync", 300));
  await app.clock.advance("2h");

  assert.equal(app.alerts, ["critical sync"]);
});

test.slow("a critical task's dead job and the outage that follows are one issue", async () => {
  await using app = new App();
  const kron = await app.start();
  const payout = brokenHandler("Declined");
  kron.task("payout", { maxAttempts: 1, severity: "critical" }, payout.handler);

  for (const [round, count] of [1, 20, 50].entries()) {
    payout.isFixed = round === 2;
    await kron.enqueueMany(jobs("payout", count));
    await app.clock.advance("20m");
    assert.equal(app.alerts, ["critical payout"]);
  }

  await kron.jobs.retryMany({ task: "payout", state: ["dead"] });
  await app.clock.advance("17m");
  assert.equal([app.events, app.alerts], [outage, ["critical payout", "recovered payout"]]);
});

test("a healthy critical job doesn't make another job's death critical", async () => {
  await using app = new App();
  const kron = await app.start();
  kron.task("mail", { maxAttempts: 1 }, async ({ payload }) => {
    if (payload === "bad") throw new Error("Bounced");
    await new Promise<void>((resolve) => app.clock.wakeAfter(50_000, resolve));
  });
  await kron.enqueue("mail", "good");
  await app.clock.advance("1m");
  await kron.enqueue("mail", "bad");
  await kron.enqueue("mail", "good", { severity: "critical" });
  await app.clock.advance("5m");

  assert.equal(app.alerts, []);
});

test("a task keeps its severity after its dead jobs are removed", async () => {
  await using app = new App();
  const kron = await app.start();
  kron.task("preview", { maxAttempts: 1, severity: "warning" }, brokenHandler("No fonts").handler);
  await kron.enqueueMany(jobs("preview", 20));
  await app.clock.advance("1m");
  await kron.jobs.removeMany({ task: "preview", state: ["dead"] });
  await app.clock.advance("5m");

  assert.equal(app.alerts, []);
});

test("work that doesn't start, for no known reason, is reported", async () => {
  await using app = new App();
  const kron = await app.start();
  kron.task("mail", () => undefined);
  mock.method(Starter.prototype, "startAll", () => true);
  await kron.enqueue("mail", null, { after: "1s" });
  await app.clock.advance("7m");
  assert.equal(app.events, ["ISSUE_OPENED"]);
  assertHas((await kron.health()).issues[0] ?? {}, { severity: "critical", kind: "stuck", cause: "waiting" });

  mock.reset();
  await app.clock.advance("20m");
  assert.equal(app.alerts, ["critical mail", "recovered mail"]);
});

/** Schedules more failing daily timers than health lists individually. */
async function scheduleCrowd(kron: Kron, options: { readonly severity?: "warning" } = {}) {
  const renew = brokenHandler("Declined");
  const daily = { every: "1d", maxAttempts: 1, ...options };
  await Promise.all(Array.from({ length: 210 }, (_, n) => kron.schedule(`renew:${n}`, daily, renew.handler)));
  return renew;
}

test.slow("hundreds of timers with warnings neither page anyone nor hide a critical one", async () => {
  await using app = new App();
  const kron = await app.start();
  await scheduleCrowd(kron, { severity: "warning" });
  await kron.schedule("backup", { every: "1d", retry: false }, brokenHandler("No space").handler);
  await app.clock.advance("1d5m");

  assert.equal(app.alerts, ["critical backup"]);
});

test.slow("hundreds of failing timers don't hide one that has its own rule", async () => {
  await using app = new App();
  const kron = await app.start({ notify: [{ task: "page", match: ["backup"] }] });
  await scheduleCrowd(kron);
  await kron.schedule("backup", { every: "1d", retry: false }, brokenHandler("No space").handler);
  await app.clock.advance("1d5m");

  assert.equal(app.alerts, ["critical backup"]);
});

test.slow("the timers beyond the limit share an alert, and don't displace an open issue", async () => {
  await using app = new App();
  const kron = await app.start();
  const renew = await scheduleCrowd(kron);
  await kron.schedule("backup", { every: "20h", retry: false }, brokenHandler("No space").handler);
  const eventsOf = (id: string): string[] =>
    app.notifications.flatMap(({ event, subjects }) => (subjects.some((subject) => subject.id === id) ? event : []));

  await app.clock.advance("1d5m");
  renew.isFixed = true;
  await app.clock.advance("1d15m");

  assert.equal([eventsOf("backup"), eventsOf("more-timers")], [["critical"], ["critical", "recovered"]]);
});

/** Enqueues a job that dies, and lets some time pass. */
async function failFor(app: App, kron: Pick<Kron, "enqueue">, task: string, duration: string): Promise<void> {
  await kron.enqueue(task, null, { maxAttempts: 1 });
  await app.clock.advance(duration);
}

async function startBroken(app: App, options?: KronOptions): Promise<Kron> {
  const kron = await app.start(options);
  for (const task of ["mail", "index", "sync"]) kron.task(task, brokenHandler("ECONNREFUSED").handler);
  return kron;
}

test("issues that begin together are one outage, even across a restart, and the recovery names them all", async () => {
  await using app = new App();
  await failFor(app, await startBroken(app), "mail", "10m");
  const kron = await startBroken(app);
  await failFor(app, kron, "index", "10m");
  await failFor(app, kron, "sync", "1m");
  assert.equal(
    [app.alerts, (await kron.health()).issueCount],
    [["critical mail", "critical index", "critical sync"], 3],
  );

  for (const task of ["mail", "index"]) {
    assert.is(app.alerts.length, 3);
    await kron.jobs.dismissMany({ task });
    await app.clock.advance("17m");
  }
  assert.equal(app.alerts.slice(3), ["recovered mail,index"]);
});

test("issues that miss their outage's alert share a follow-up, which survives a restart and delays no other", async () => {
  await using app = new App();
  const options = { notify: [{ task: "page", repeat: "1d" }] };
  let kron = await startBroken(app, options);
  await failFor(app, kron, "mail", "3m");
  await failFor(app, kron, "index", "3m");
  await failFor(app, kron.tenant("acme"), "mail", "3m");
  await kron.checkpoint();
  kron = await startBroken(app, options);
  await failFor(app, kron, "sync", "3m");
  assert.equal(app.alerts, ["critical mail", "critical mail"]);

  await app.clock.advance("5m");
  assert.equal(app.alerts.slice(2), ["critical index,sync"]);
});

test("an open outage silences neither another tenant nor a task that has recovered from it", async () => {
  await using app = new App();
  const kron = await startBroken(app, { notify: [{ task: "page", on: ["critical"] }] });
  await failFor(app, kron.tenant("acme"), "sync", "1m");
  await failFor(app, kron, "mail", "1m");
  await failFor(app, kron, "index", "1m");
  await kron.jobs.dismissMany({ task: "index" });
  await app.clock.advance("1h");
  await failFor(app, kron, "index", "1m");

  assert.equal(app.alerts, ["critical sync", "critical mail", "critical index", "critical index"]);
});

test("an old backlog that gets stuck later doesn't join an earlier alert", async () => {
  await using app = new App();
  const kron = await startBroken(app);
  let count = 0;
  kron.task(
    "resize",
    { concurrency: 1 },
    ({ signal }) =>
      new Promise<void>((resolve) => {
        if (++count < 25) app.clock.wakeAfter(60_000, resolve);
        signal.addEventListener("abort", () => resolve());
      }),
  );
  await kron.enqueueMany(jobs("resize", 30));
  await failFor(app, kron, "mail", "35m");

  assert.equal(app.alerts, ["critical mail", "critical resize"]);
});

test("a new rule hears about the issues that are already open", async () => {
  await using app = new App();
  await (await app.start({ notify: [] })).enqueue("mail");
  await app.clock.advance("1h");
  await app.start();
  await app.clock.advance("1h");

  assert.equal([app.events, app.alerts], [["ISSUE_OPENED"], ["critical mail"]]);
});

test("a rule hears about its timer even if the report folds it into a summary", async () => {
  await using app = new App();
  const kron = await app.start({ notify: [{ task: "page", match: ["import:14"] }] });
  for (let n = 0; n < 15; n++)
    await kron.schedule(`import:${n}`, { every: "1d", retry: false }, () => Promise.reject(new Error("No space")));
  await app.clock.advance("1d5m");

  assert.equal(app.alerts, ["critical import:14"]);
});

test("an idle leader rests, and an unchanged verdict writes nothing", async () => {
  await using app = new App();
  const kron = await app.start();
  await kron.schedule("report", { every: "30d" }, () => undefined);
  await app.clock.advance("5m");
  const scans = mock.method(WorkloadScan.prototype, "run");
  await app.clock.advance("7d");
  assert.is(scans.mock.callCount(), 0);

  await kron.enqueue("mail");
  await app.clock.advance("8m");
  const writes = mock.method(LogWriter.prototype, "propose");
  await app.clock.advance("12h");
  assert.is(writes.mock.callCount(), 0);
});

test("the checks continue after a round fails", async () => {
  await using app = new App();
  await (await app.start()).enqueue("mail");
  mock.method(WorkloadScan.prototype, "run", () => assert.unreachable(), { times: 3 });
  await app.clock.advance("8m");

  assert.equal(app.alerts, ["critical mail"]);
});

test.run();
