/**
 * The Queues, Queue, and Job screens in Chromium. Each action is verified by its effect on the jobs, on files and on
 * PostgreSQL. Every test gets its own queue.
 */

import { once } from "node:events";
import { createServer, type Server } from "node:http";
import type { AddressInfo } from "node:net";
import type { Browser } from "playwright-core";
import * as assert from "uvu/assert";
import { chromiumPath, startChromium } from "../../scripts/harness/chromium.ts";
import { until } from "../../scripts/harness/deadline.ts";
import { postgresMissing } from "../../scripts/harness/postgres-server.ts";
import { quiet } from "../../scripts/harness/quiet.ts";
import { jobStates } from "../../src/contract/results/job-views.ts";
import { type JobOptions, Kron, type KronOptions, SnoozeError } from "../../src/index.ts";
import { type DashboardAccess, dashboard } from "../../src/ui.ts";
import { Stores } from "../postgres/stores.ts";
import { failNightlyReports } from "../support/nightly-reports.ts";
import { freshDirectory, removeDirectories } from "../support/runtimes.ts";
import { suite } from "../support/suite.ts";
import { PageRig } from "./page-rig.ts";

const browserSuite = suite("queue and job screens", 240_000);
let browser: Browser | undefined;
let rig: PageRig;
const apps = new Map<string, App>();

// Registered first, so that the apps stop before their database does.
browserSuite.after(async () => {
  await browser?.close();
  await Promise.all([...apps.values()].map((app) => app.stop()));
  removeDirectories();
});
const stores = new Stores(browserSuite);

/** What a job's first attempt does. Later attempts succeed. */
type Behavior = "succeed" | "fail" | "hang" | "snooze";

/** A Kron instance with a dashboard. Records every attempt. */
class App {
  readonly kron: Kron;
  readonly attempts: {
    readonly id: string;
    readonly queue: string;
    readonly key: string;
    readonly payload: unknown;
  }[] = [];
  access: DashboardAccess = { role: "operator", name: "ada" };
  readonly #server: Server;
  #queueCount = 0;

  constructor(options: KronOptions) {
    this.kron = new Kron({ ...options, logger: quiet });
    this.#server = createServer(dashboard(this.kron, { authorize: () => this.access }));
  }

  async start(): Promise<App> {
    await Promise.all([this.kron.start(), once(this.#server.listen(0, "127.0.0.1"), "listening")]);
    return this;
  }

  async stop(): Promise<void> {
    this.#server.close().closeAllConnections();
    await this.kron.shutdown();
  }

  open(route: string): Promise<void> {
    return rig.open(`http://127.0.0.1:${(this.#server.address() as AddressInfo).port}/#/${route}`);
  }

  /** Defines a task with a queue of the same name, which runs one job at a time. */
  addQueue(): string {
    const queue = `q${++this.#queueCount}`;
    const options = { concurrency: 1, retry: { maxAttempts: 3, base: "1h" } };
    this.kron.task<{ behavior: Behavior }>(
      queue,
      options,
      async ({ timerId: id, idempotencyKey: key, payload, signal }) => {
        const isFirst = !this.attempts.some((attempt) => attempt.id === id);
        this.attempts.push({ id, queue, key, payload });
        if (!isFirst || payload.behavior === "succeed") return { isDone: true };
        if (payload.behavior === "snooze") throw new SnoozeError("1h");
        if (payload.behavior === "hang") await once(signal, "abort");
        throw new Error("no route to host");
      },
    );
    return queue;
  }

  /** Enqueues a job, and brings it to `state`. For a waiting job, that means pausing its queue. */
  async addJob(queue: string, state: keyof typeof recipes, id = `${queue}:job`): Promise<string> {
    const { kron } = this;
    const [behavior, options] = recipes[state];
    if (state === "waiting") await kron.queue(queue).pause();
    const dependsOn = state === "blocked" ? [await kron.enqueue(queue, { behavior }, { after: "1h" })] : undefined;
    await kron.enqueue(queue, { behavior, size: 1n }, { id, dependsOn, ...options });
    if (state === "paused") await kron.jobs.pause(id);
    if (state === "cancelled") await kron.jobs.cancel(id);
    if (state === "dismissed") await this.waitForState(id, "dead").then(() => kron.jobs.dismiss(id));
    if (behavior !== "succeed") await until(() => this.idsRunIn(queue).includes(id), `${id} starts`);
    await this.waitForState(id, state === "snoozed" ? "scheduled" : state);
    return id;
  }

  async waitForState(id: string, state: string): Promise<void> {
    await until(async () => (await this.kron.jobs.get(id))?.state === state, `${id} is ${state}`);
  }

  /**
   * Resumes the queue and runs a sentinel job through it, so that everything due has run. Returns the other attempts'
   * job IDs, in order.
   */
  async drain(queue: string): Promise<string[]> {
    await this.kron.queue(queue).resume();
    const last = await this.kron.enqueue(queue, { behavior: "succeed" }, { priority: 1_000 });
    await last.finished();
    return this.idsRunIn(queue).filter((id) => id !== last.id);
  }

  idsRunIn(queue: string): string[] {
    return this.attempts.flatMap((attempt) => (attempt.queue === queue ? [attempt.id] : []));
  }
}

const recipes = {
  waiting: ["succeed", {}],
  blocked: ["succeed", {}],
  scheduled: ["succeed", { after: "1h" }],
  snoozed: ["snooze", {}],
  paused: ["succeed", { after: "1h" }],
  running: ["hang", {}],
  retrying: ["fail", {}],
  dead: ["fail", { retry: false }],
  dismissed: ["fail", { retry: false }],
  missed: ["succeed", { at: "2020-01-01T00:00Z", expireAfter: "1m" }],
  completed: ["succeed", {}],
  cancelled: ["succeed", { after: "1h" }],
} as const satisfies Record<string, readonly [Behavior, JobOptions]>;

const editLabel = "Edit payload and run…";

/**
 * Every button on the Job screen but Remove: the job's state, the button, its confirmation, the final state, and the total number
 * of attempts.
 */
const jobActions: readonly (readonly [keyof typeof recipes, string, string | undefined, string, number])[] = [
  ["waiting", "Cancel job…", "Cancel job", "cancelled", 0],
  ["waiting", "Move to front", undefined, "completed", 1],
  ["scheduled", "Cancel job…", "Cancel job", "cancelled", 0],
  ["scheduled", "Run now", undefined, "completed", 1],
  ["snoozed", "Cancel job…", "Cancel job", "cancelled", 1],
  ["snoozed", "Run now", undefined, "completed", 2],
  ["paused", "Cancel job…", "Cancel job", "cancelled", 0],
  ["paused", "Resume", undefined, "scheduled", 0],
  ["running", "Cancel job…", "Cancel job", "cancelled", 1],
  ["retrying", "Cancel job…", "Cancel job", "cancelled", 1],
  ["retrying", "Retry now", undefined, "completed", 2],
  ["dead", editLabel, "Run", "completed", 2],
  ["dead", "Dismiss", undefined, "dismissed", 1],
  ["dead", "Retry…", "Retry job", "completed", 2],
  ["dismissed", editLabel, "Run", "completed", 2],
  ["dismissed", "Retry…", "Retry job", "completed", 2],
  ["missed", "Dismiss", undefined, "dismissed", 0],
  ["missed", "Retry…", "Retry job", "completed", 1],
  ["completed", "Enqueue a copy…", "Enqueue copy", "completed", 1],
  ["cancelled", "Enqueue a copy…", "Enqueue copy", "cancelled", 0],
];

if (chromiumPath !== undefined) {
  browserSuite.before(async () => {
    browser = await startChromium();
    rig = await PageRig.create(browser);
    apps.set("files", await new App({ dataDir: freshDirectory() }).start());
    if (postgresMissing === undefined)
      apps.set("PostgreSQL", await new App({ store: { url: stores.url, lease: "1h" } }).start());
  });
}

function test(store: "files" | "PostgreSQL", name: string, body: (app: App, queue: string) => Promise<void>): void {
  const skipReason = chromiumPath === undefined ? "Chromium is not installed" : store !== "files" && postgresMissing;
  if (skipReason) browserSuite.skip(`${store}: ${name}`, skipReason);
  else
    browserSuite(`${store}: ${name}`, async () => {
      const app = apps.get(store) as App;
      await body(app, app.addQueue());
      assert.equal(rig.errors.splice(0), []);
    });
}

function jobs(queue: string, count: number, behavior: Behavior, options: JobOptions & { readonly group: string }) {
  const idOf = (index: number): string => `${queue}:${options.group}:${String(index).padStart(4, "0")}`;
  return Array.from({ length: count }, (_, index) => ({
    task: queue,
    id: idOf(index),
    payload: { behavior },
    ...options,
  }));
}

async function selectAll(count: string): Promise<void> {
  await rig.page.getByLabel("Select this page").check();
  await rig.button(`Select all ${count} matching`).click();
}

test("files", "editing a payload also asks for the job's group", async (app, queue) => {
  const job = await app.kron.enqueue(queue, { behavior: "fail" }, { group: "ada", maxAttempts: 1 });
  await job.finished();
  await app.open(`job/${job.id}`);
  await rig.button(editLabel).click();

  const field = rig.page.getByRole("textbox", { name: "Group" });
  assert.is(await field.inputValue(), "ada");
  await field.fill("bob");
  await rig.confirm("Run");
  await app.waitForState(job.id, "completed");
  assert.is((await job.get())?.group, "bob");
});

for (const store of ["files", "PostgreSQL"] as const) {
  for (const [state, label, confirmation, finalState, attemptCount] of jobActions) {
    test(
      store,
      `"${label}" on a ${state} job leaves it ${finalState}, after ${attemptCount} attempts`,
      async (app, queue) => {
        if (state === "waiting") await app.addJob(queue, state, `${queue}:older`);
        const id = await app.addJob(queue, state);
        await app.open(`job/${id}`);
        assert.equal(await rig.page.locator(".title button").allTextContents(), [
          "Remove…",
          ...jobActions.filter(([other]) => other === state).map(([, label]) => label),
        ]);
        await rig.button(label).click();
        if (confirmation !== undefined) await rig.confirm(confirmation);
        await rig.page.locator(".result:focus").waitFor();
        assert.not.match((await rig.page.locator(".result").textContent()) ?? "", /nothing changed/i);
        const order = await app.drain(queue);
        await app.waitForState(id, finalState);
        await rig.page.locator(".badge").getByText(finalState, { exact: true }).waitFor();
        const own = app.attempts.filter((attempt) => attempt.id === id);
        assert.is(own.length, attemptCount);
        assert.ok(own.every(({ key }) => key === own[0]?.key));
        if (label === "Move to front") assert.equal(order, [id, `${queue}:older`]);
        if (label === "Enqueue a copy…") {
          const copies = app.attempts.filter((attempt) => attempt.id !== id && order.includes(attempt.id));
          assert.equal(
            copies.map(({ key, payload }) => [key === own[0]?.key, payload]),
            [[false, { behavior: "succeed", size: 1n }]],
          );
        }
      },
    );
  }

  test(store, "editing or copying a job keeps a Date in its payload", async (app, queue) => {
    const id = `${queue}:job`;
    const sentAt = new Date("2026-03-01T12:00:00.123Z");
    const payload = { behavior: "fail", sentAt, nested: [{ sentAt }], text: sentAt.toISOString() };
    await app.kron.enqueue(queue, payload, { id, retry: false });
    await app.waitForState(id, "dead");
    await app.open(`job/${id}`);

    await rig.button(editLabel).click();
    const field = rig.page.getByLabel("Payload (JSON)");
    await field.fill((await field.inputValue()).replace("fail", "succeed"));
    await rig.confirm("Run");
    await app.drain(queue);

    await app.open("queues");
    await app.open(`job/${id}`);
    await rig.button("Enqueue a copy…").click();
    await rig.confirm("Enqueue copy");
    await app.drain(queue);

    const edited = { ...payload, behavior: "succeed" };
    const reruns = app.attempts.filter((attempt) => attempt.id === id || attempt.id.startsWith(`${queue}:copy:`));
    assert.equal(
      reruns.map((attempt) => attempt.payload),
      [payload, edited, edited],
    );
  });

  test(
    store,
    "a bulk retry runs exactly the jobs that matched when they were selected, once each",
    async (app, queue) => {
      const { kron } = app;
      const matching = jobs(queue, 55, "fail", { group: "acme", retry: false });
      await kron.enqueueMany([...matching, ...jobs(queue, 2, "fail", { group: "globex", retry: false })]);
      const before = await app.drain(queue);
      await app.open("queues");
      await rig.page
        .getByRole("row", { name: `${queue} ` })
        .getByRole("link", { name: "57" })
        .click();
      await rig.page.getByLabel("Filter jobs").fill("group:acme");
      await rig.link("dead 55").waitFor();
      await selectAll("55");
      const { id: newer } = await kron.enqueue(queue, { behavior: "fail" }, { group: "acme", retry: false });
      await app.waitForState(newer, "dead");
      await rig.button("Retry…").click();
      await rig.button("Retry 55 jobs").waitFor();
      await kron.jobs.dismiss(`${queue}:acme:0000`);
      const count = app.idsRunIn(queue).length;
      await rig.confirm("Retry 55 jobs");
      await rig.waitForText("Queued 54 jobs. 1 was no longer dead.");
      assert.is(before.length, 57);
      assert.equal(
        (await app.drain(queue)).slice(count).sort(),
        matching.slice(1).map(({ id }) => id),
      );

      await rig.page.getByLabel("Filter jobs").fill("");
      await rig.link("dead 3").waitFor();
      await rig.page.getByLabel("Select this page").check();
      await rig.button("Dismiss…").click();
      await rig.confirm("Dismiss 3 jobs");
      await rig.link("dismissed 4").waitFor();
      assert.is((await kron.queue(queue).counts()).dead, 0);
    },
  );

  test(
    store,
    "bulk actions affect only the selected jobs, and cancelling 1,000 requires typing the queue name",
    async (app, queue) => {
      const { kron } = app;
      await kron.queue(queue).pause();
      await kron.schedule(`${queue}:cron`, { task: queue, every: "2h" });
      await kron.enqueueMany(jobs(queue, 1_000, "succeed", { group: "later", after: "1h" }));
      await kron.enqueueMany(jobs(queue, 2, "succeed", { group: "soon", after: "30m" }));
      const [first, second] = [`${queue}:soon:0000`, `${queue}:soon:0001`];
      await app.open(`queue/${queue}?state=scheduled`);
      for (const id of [first, second]) await rig.page.getByLabel(`Select ${id}`).check();
      await rig.button("Run now…").click();
      await rig.confirm("Run 2 jobs");
      await rig.link("waiting 2").click();
      await rig.waitForText("Held up by");
      await rig.page.getByLabel(`Select ${second}`).check();
      await rig.button("Move to front…").click();
      await rig.confirm("Move job");
      await rig.link("scheduled 1,000").click();
      await rig.waitForText("1–50 of 1,000");
      await selectAll("1,000");
      await rig.button("Cancel jobs…").click();
      const field = rig.page.getByLabel(`Type ${queue} to confirm`);
      await field.press("Enter");
      assert.is(await rig.button("Cancel 1,000 jobs").getAttribute("aria-disabled"), "true");
      assert.is((await kron.queue(queue).counts()).scheduled, 1_000);
      await field.fill(queue);
      await rig.confirm("Cancel 1,000 jobs");
      assert.is((await kron.queue(queue).counts()).scheduled, 0);
      assert.is((await kron.status(`${queue}:cron`))?.state, "scheduled");
      assert.equal(await app.drain(queue), [second, first]);
    },
  );

  test(
    store,
    "pausing holds jobs, resuming runs them, and limits can be overridden and restored",
    async (app, queue) => {
      const handle = app.kron.queue(queue);
      await app.open(`queue/${queue}`);
      await rig.button("Pause…").click();
      await rig.page.getByLabel("Reason").fill("Storage outage");
      await rig.confirm("Pause queue");
      const { reason, by, sinceMs = 0, untilMs = 0 } = (await handle.status()).pause ?? {};
      assert.equal([reason, by, Math.round((untilMs - sinceMs) / 3_600_000)], ["Storage outage", "ada", 1]);
      await app.kron.enqueueMany(jobs(queue, 3, "hang", { group: "acme" }));
      await rig.link("waiting 3").waitFor();
      assert.equal(app.idsRunIn(queue), []);
      await rig.button("Resume…").click();
      await rig.waitForText("3 jobs are waiting. Other pauses");
      await rig.confirm("Resume queue");
      await rig.link("running 1").waitFor();

      await rig.button("Edit limits…").click();
      await rig.page.getByLabel("Concurrency per process").fill("2");
      await rig.page.getByLabel("Rate limit,").fill("often");
      await rig.button("Save limits").click();
      await rig.page.getByRole("dialog").getByRole("alert").waitFor();
      assert.is((await handle.status()).override, undefined);
      await rig.page.getByLabel("Rate limit,").fill("");
      await rig.confirm("Save limits");
      await rig.link("running 2").click();
      await rig.waitForText("Overrides the value in code. Set by ada");
      await rig.button("Edit limits…").click();
      await rig.page.getByLabel("Concurrency per process").fill("");
      await rig.confirm("Save limits");
      assert.equal((await handle.status()).limits, { concurrency: 1 });

      await handle.clear();
      await rig.page.getByLabel("Select this page").check();
      await rig.button("Cancel jobs…").click();
      await rig.confirm("Cancel 2 jobs");
      await rig.link("cancelled 3").waitFor();
      assert.is(app.idsRunIn(queue).length, 2);
    },
  );
}

test("files", "one customer's limits can be set, changed, and removed, and take effect", async (app, queue) => {
  const handle = app.kron.queue(queue);
  const groups = ["acme", "globex"];
  const completed = () => Promise.all(groups.map((group) => app.kron.jobs.count({ queue, group, state: "completed" })));
  await handle.update({ groupRate: "2000/1h" });
  await app.kron.enqueueMany(groups.flatMap((group) => jobs(queue, 8, "succeed", { group, cost: 1_000 })));
  await app.open(`queue/${queue}`);
  await rig.link("completed 4").waitFor();
  await rig.page.getByRole("cell", { name: "1,000", exact: true }).first().waitFor();

  const rate = rig.page.getByLabel("Rate limit per group");
  await rig.button("Set a group's limits…").click();
  await rig.page.getByLabel("Group", { exact: true }).fill("acme");
  await rig.page.getByLabel("Concurrency per group").fill("8");
  await rate.fill("5000/1h");
  await rig.assertAccessible();
  await rig.confirm("Save limits");
  await rig.link("completed 7").waitFor();
  await rig.waitForText("8 at a time, 5000/1h");
  assert.equal(await completed(), [5, 2]);
  await rig.assertUsable();

  await rig.button("Edit…").click();
  assert.is(await rate.inputValue(), "5000/1h");
  await rate.fill("6000/1h");
  await rig.confirm("Save limits");
  await rig.link("completed 8").waitFor();
  await rig.waitForText("8 at a time, 6000/1h");

  await rig.button("Remove…").click();
  await rig.confirm("Remove limits");
  assert.is((await handle.status()).groupLimits, undefined);
  assert.equal(await completed(), [6, 2]);

  const { items } = await app.kron.jobs.list({ queue, group: "acme", state: "waiting" });
  await app.open(`job/${items[0]?.id}`);
  await rig.waitForText('rate limit of 2,000 per 1h for group "acme"');
  await handle.clear();
});

test("files", "a job that starts while its cancellation is being confirmed keeps running", async (app, queue) => {
  await app.kron.queue(queue).pause();
  const { id } = await app.kron.enqueue(queue, { behavior: "hang" });
  await app.open(`job/${id}`);
  await rig.button("Cancel job…").click();
  await rig.button("Cancel job").click({ trial: true });
  await app.kron.queue(queue).resume();
  await rig.page.locator(".badge").getByText("Running").waitFor();
  await rig.button("Cancel job").click();
  await rig.waitForText("Nothing changed. It's no longer waiting.");
  assert.is((await app.kron.jobs.get(id))?.state, "running");
  await app.kron.jobs.cancel(id, { abort: true });
});

test(
  "files",
  "the list paginates, drops a job that has moved on, and survives a bad filter and a failed request",
  async (app, queue) => {
    const { page } = rig;
    await app.kron.queue(queue).pause();
    await app.kron.enqueueMany(jobs(queue, 60, "succeed", { group: "acme" }));
    await app.open(`queue/${queue}`);
    await rig.link("Next").click();
    await rig.waitForText("51–60 of 60");
    await rig.link("Previous").click();
    await page.getByLabel(`Select ${queue}:acme:0000`).check();
    await page.getByLabel("Filter jobs").click();
    await app.kron.jobs.cancel(`${queue}:acme:0001`);
    await rig.link("waiting 59").waitFor();
    assert.is(await rig.link(`${queue}:acme:0001`).count(), 0);
    await page.getByLabel("Filter jobs").fill("since:whenever");
    await page.getByRole("alert").waitFor();
    assert.is(await page.locator(".job-table tbody tr").count(), 0);
    await page.getByLabel("Filter jobs").fill("group:nobody");
    await rig.link("Clear filter").waitFor();
    await page.route(/call=job\.table/, (route) => route.fulfill({ status: 502 }));
    await rig.link("Clear filter").click();
    await rig.waitForText("Couldn't load jobs.");
    await page.unrouteAll();
    await page.evaluate("document.querySelector('.load-error button')?.click()");
    await rig.waitForText("1–50 of 59");
  },
);

test("files", "a refresh that finishes during navigation doesn't leave the old queue on screen", async (app, queue) => {
  const next = app.addQueue();
  await app.open(`queue/${queue}`);
  // Changes the URL just before a refresh is rendered, and dispatches `hashchange` in a later task, as the browser
  // does.
  await rig.page.evaluate(`new Promise((resolve) => {
    const { json } = Response.prototype;
    Response.prototype.json = async function () {
      const body = await json.call(this);
      if (!this.url.endsWith("call=queue.details")) return body;
      Response.prototype.json = json;
      history.pushState(null, "", "#/queue/${next}");
      setTimeout(() => resolve(dispatchEvent(new Event("hashchange"))));
      return body;
    };
  })`);
  assert.is(await rig.page.locator("main:not([aria-busy=true]) h1").textContent(), next);
});

test("files", "jobs can be found, selected, and retried with the keyboard alone", async (app, queue) => {
  const { page } = rig;
  const id = await app.addJob(queue, "dead");
  await app.open("timers");
  await page.keyboard.press("2");
  await rig.link(queue).press("Enter");
  await page.getByLabel(`Select ${id}`).press("Space");
  await page.getByLabel("Filter jobs").focus();
  // Tab past "Clear", "Remove…", and "Dismiss…" to "Retry…". In the dialog, tab past "Close".
  for (const key of ["Tab", "Tab", "Tab", "Tab", "Enter"]) await page.keyboard.press(key);
  await page.getByRole("dialog").waitFor();
  for (const key of ["Tab", "Enter"]) await page.keyboard.press(key);
  await page.locator(".result:focus").waitFor();
  assert.equal(await app.drain(queue), [id, id]);
});

test("files", "readers get no checkboxes or actions, and #/timer redirects to #/job", async (app, queue) => {
  const id = await app.addJob(queue, "dead");
  await app.kron.queue(queue).pause();
  const { access } = app;
  app.access = "reader";
  try {
    await rig.page.reload();
    for (const [route, text] of [
      ["queues", queue],
      [`queue/${queue}`, id],
      [`timer/${id}`, "Idempotency key"],
    ] as const) {
      await app.open(route);
      await rig.waitForText(text);
      assert.is(await rig.page.locator("main :is([type=checkbox], button[aria-disabled])").count(), 0);
    }
    assert.match(rig.page.url(), `#/job/${id}`);
  } finally {
    app.access = access;
    await rig.page.reload();
  }
});

test("files", "busy queues come first, and the list can be filtered", async (app) => {
  const names = Array.from({ length: 50 }, (_, index) => `region-${index}`);
  for (const name of names) app.kron.task(name, ({ signal }) => once(signal, "abort"));
  await app.kron.enqueue("region-37", null, { id: "busy" });
  await app.waitForState("busy", "running");

  await app.open("queues");
  await rig.page.getByLabel("Filter by queue or task").fill("REGION");
  const shown = rig.page.locator(".queue-table tbody b");
  await until(async () => (await shown.count()) === names.length, "the filter applies");
  assert.is(await shown.first().textContent(), "region-37");
  await app.kron.jobs.cancel("busy", { abort: true });
});

test("files", "jobs can be filtered and retried across queues", async (app, queue) => {
  const ids = [await app.addJob(queue, "dead", "across:1"), await app.addJob(app.addQueue(), "dead", "across:2")];
  const other = await app.addJob(queue, "dead");

  await app.open("queues");
  await rig.link("Jobs").click();
  await rig.page.getByLabel("Filter jobs").fill("across");
  await rig.link("dead 2").waitFor();
  const row = await rig.page.getByRole("row", { name: "across:1" }).textContent();
  for (const text of [queue, '"behavior":"fail"']) assert.match(row ?? "", text);
  await rig.page.getByLabel("Select this page").check();
  await rig.button("Retry…").click();
  await rig.confirm("Retry 2 jobs");

  for (const id of ids) await app.waitForState(id, "completed");
  await app.waitForState(other, "dead");
});

test("files", "every link to a job leads to its one page, which also shows earlier runs", async (app, queue) => {
  const { page } = rig;
  const id = await app.addJob(queue, "dead");
  for (const route of [`search?q=id:${id}`, `jobs?state=dead&q=task:${queue}`, `queue/${queue}`]) {
    await app.open(route);
    await rig.link(id).click();
    await page.locator(".badge").getByText("dead", { exact: true }).waitFor();
    assert.is(new URL(page.url()).hash, `#/job/${id}`);
    await page.goBack();
    await rig.link(id).waitFor();
  }

  const [first] = await app.kron.jobs.history(id);
  await app.kron.jobs.retry(id);
  await app.waitForState(id, "completed");
  await app.open(`run/${id}?run=${first?.runId}`);
  await page.locator(".error").getByText("no route to host").waitFor();
  await rig.link("Show the latest").click();
  await rig.waitForText("isDone");
  assert.is(new URL(page.url()).hash, `#/job/${id}`);
});

test("files", "a job has the same state in Search, in lists, and on its page", async (app) => {
  for (const state of jobStates) {
    const queue = app.addQueue();
    const id = await app.addJob(queue, state);

    await app.open(`search?q=id:${id}`);
    assert.is((await rig.page.locator(".results p[title]").textContent())?.split(":")[0], state);

    await app.open(`jobs?state=${state}&q=task:${queue}`);
    await rig.link(`${state} 1`).waitFor();
    await rig.link(id).click();
    assert.is(await rig.page.locator(".badge").textContent(), state);
    if (state === "running") await app.kron.jobs.cancel(id, { abort: true });
  }
});

test("files", "200 failed nightly reports lead from the overview to one bulk retry", async () => {
  const app = await new App({ dataDir: freshDirectory() }).start();
  apps.set("reports", app);
  const reports = await failNightlyReports(app.kron);

  await app.open("overview");
  await rig.page.getByRole("link", { name: "report", exact: true }).click();
  await rig.link("dead 200").waitFor();
  await selectAll("200");
  await rig.button("Retry…").click();
  await rig.confirm("Retry 200 jobs");
  await reports.untilRecovered();
});

test("files", "a failed pipeline leads to its root cause and cursor, and one retry repairs it", async (app, queue) => {
  const { kron } = app;
  const scan = kron.task("scan", { retry: false }, async ({ cursor, saveCursor }) => {
    await saveCursor({ lastId: 4711n });
    if (cursor === undefined) throw new Error("connection reset");
  });
  const done = await app.addJob(queue, "completed");
  const root = await scan.enqueue(null, { id: "scan:1", after: "1h" });
  const merge = await kron.enqueue(queue, { behavior: "succeed" }, { id: "merge:1", dependsOn: [root, done] });
  const publish = await kron.enqueue(queue, { behavior: "succeed" }, { id: "publish:1", dependsOn: [merge] });

  await app.open(`job/${merge.id}`);
  await rig.waitForText("1 of 2 completed");
  assert.equal(await rig.page.locator(".pipeline a").allTextContents(), [root.id, done, merge.id, publish.id]);
  await rig.assertUsable();

  await kron.jobs.promote(root.id);
  await publish.finished();
  await rig.link(publish.id).click();
  await rig.page.locator(".pipeline [aria-current]", { hasText: publish.id }).waitFor();
  await rig.link(root.id).waitFor();
  await rig.link("View the root cause").click();
  await rig.waitForText("lastId");

  await rig.button("Retry…").click();
  await rig.confirm("Retry job");
  await app.waitForState(publish.id, "completed");
});

test("files", "on a phone, a queue's errors and jobs come before its chart", async (app, queue) => {
  const { page } = rig;
  await app.addJob(queue, "dead");
  await app.open(`queue/${queue}`);
  const topOf = async (selector: string) => (await page.locator(selector).boundingBox())?.y ?? Number.NaN;

  await page.setViewportSize({ width: 360, height: 720 });
  const [errors, list, chart] = [await topOf(".top-errors"), await topOf(".job-list"), await topOf(".activity")];
  await page.setViewportSize({ width: 1_280, height: 720 });
  assert.ok(errors < list && list < chart, `${errors} ${list} ${chart}`);
});

test("files", "a one-time callback is shown as a job", async (app) => {
  await app.kron.schedule("reminder", { after: "1d" }, () => undefined);
  await app.open("job/reminder");
  await rig.button("Cancel job…").waitFor();
});

test("files", "screens and dialogs fit 360 pixels, and pass axe-core in both themes", async (app, queue) => {
  const dead = await app.addJob(queue, "dead", `${queue}:dead`);
  const waiting = await app.addJob(queue, "waiting", `${queue}:${"long".repeat(30)}`);
  await app.kron.enqueueMany(jobs(queue, 2, "succeed", { group: "acme" }));
  const screens = [
    ["jobs?state=dead", "Newest first"],
    [`job/${dead}`, "no route to host"],
    [`job/${waiting}`, `queue "${queue}" is paused until resumed`],
    ["job/nobody", "It may have aged out of history."],
    [`queue/${queue}?state=waiting`, "Held up by"],
  ] as const;
  for (const [route, text] of screens) {
    await app.open(route);
    await rig.waitForText(text);
    await rig.assertUsable();
  }
  await rig.page.getByLabel("Select this page").check();
  for (const opener of ["Cancel jobs…", "Edit limits…"]) {
    await rig.button(opener).click();
    await rig.assertUsable();
    await rig.page.keyboard.press("Escape");
  }
});

browserSuite.run();
