/** What the leader reports on its own, with nobody calling `kron.health()`. */

import { mock } from "node:test";
import * as assert from "uvu/assert";
import { WorkloadScan } from "../../../src/api/health/workload-scan.ts";
import { LogWriter } from "../../../src/engine/log-writer.ts";
import { Kron, type KronOptions, type Notification } from "../../../src/index.ts";
import { VirtualClock } from "../../../src/testing.ts";
import { quiet } from "../../support/quiet.ts";
import { freshDirectory } from "../../support/runtimes.ts";
import { suite } from "../../support/suite.ts";
import { jobs } from "./scenarios.ts";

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
    return this.notifications.map(({ event, timers }) => `${event} ${timers.map(({ timerId }) => timerId)}`);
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
    kron.task<Notification>("page", { concurrency: 1 }, ({ payload }) => void this.notifications.push(payload));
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

test("an outage is reported once, and so is its recovery, however often the leader changes", async () => {
  await using app = new App();
  let kron = await app.start();
  await kron.tenant("acme").enqueue("mail", null, { after: "3d" });
  await app.clock.advance("3d3m");
  assert.equal(app.alerts, ["critical mail"]);
  assert.is(app.notifications[0]?.url, "https://shop.example/kron#/queue/mail?state=waiting&tenant=acme");

  for (const duration of ["45s", "1d"]) {
    await kron.checkpoint();
    kron = await app.start();
    await app.clock.advance(duration);
  }
  kron = await app.start();
  kron.task("mail", () => undefined);
  await app.clock.advance("3m");

  assert.equal([app.events, app.logged, app.alerts], [outage, outage, ["critical mail", "recovered mail"]]);
});

test("jobs that retry and then die are one outage", async () => {
  await using app = new App();
  const kron = await app.start();
  let isBroken = true;
  kron.task("charge", { retry: { maxAttempts: 3, base: "2m" } }, () => {
    if (isBroken) throw new Error("Cannot reach https://shop:s3cret@pay.example");
  });

  for (let minute = 0; minute < 60; minute += 2) {
    isBroken = minute < 30;
    await kron.enqueueMany(jobs("charge", 5));
    await app.clock.advance("2m");
  }

  assert.equal(app.alerts, ["critical charge", "recovered charge"]);
  assert.not.match(JSON.stringify(app.notifications), "s3cret");
});

test("an alert gets out while hung handlers hold every slot", async () => {
  await using app = new App();
  const kron = await app.start();
  kron.task("sync", ({ signal }) => new Promise((resolve) => signal.addEventListener("abort", resolve)));
  await kron.enqueueMany(jobs("sync", 300));
  await app.clock.advance("2h");

  assert.equal(app.alerts, ["critical sync"]);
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
  const scans = mock.method(WorkloadScan.prototype, "finish");
  await app.clock.advance("7d");
  assert.is(scans.mock.callCount(), 0);

  await kron.enqueue("mail");
  await app.clock.advance("5m");
  const writes = mock.method(LogWriter.prototype, "propose");
  await app.clock.advance("12h");
  assert.is(writes.mock.callCount(), 0);
});

test("the checks continue after a round fails", async () => {
  await using app = new App();
  await (await app.start()).enqueue("mail");
  mock.method(WorkloadScan.prototype, "finish", () => assert.unreachable(), { times: 3 });
  await app.clock.advance("5m");

  assert.equal(app.alerts, ["critical mail"]);
});

test.run();
