import { equal, is, match, not } from "uvu/assert";
import { type JobState, jobStates } from "../../src/contract/results/job-views.ts";
import type { QueueView } from "../../src/contract/schemas/queue-schemas.ts";
import { jobStateText } from "../../src/contract/text/job-text.ts";
import type { HealthIssue } from "../../src/core/health/health.ts";
import { layout } from "../../src/tui/layout/layout.ts";
import { rowText } from "../../src/tui/layout/row.ts";
import type { Model, TuiEvent } from "../../src/tui/model/model.ts";
import { openTimer } from "../../src/tui/model/model.ts";
import { openQueue, selectedJob, selectedQueue } from "../../src/tui/model/queues.ts";
import { subscriptionsFor } from "../../src/tui/model/update.ts";
import type { Action } from "../../src/tui/source.ts";
import { suite } from "../support/suite.ts";
import { after, connected, detail, effectsOf, keys, modelOf, nowMs } from "./example.ts";
import { healthy, jobAt, jobResponse, jobsResponse, overviewResponses, queues, unhealthy } from "./example-queues.ts";

const test = suite("terminal UI health, queues, and jobs");

const overview = modelOf(80, 24, ...connected, ...overviewResponses);
const text = (model: Model): string => layout(model, 80, 24).map(rowText).join("\n");
const withHealth = (response: typeof healthy): TuiEvent => ({ kind: "health", query: true, response });

function listOf(state: JobState, total = 3): Model {
  const model = openQueue(overview, { name: "media", state });
  return after(model, jobsResponse(model, total));
}

/** Returns the actions that the keys run, without their undefined properties. */
function actionsOf(model: Model, ...names: readonly string[]): unknown[] {
  return JSON.parse(JSON.stringify(effectsOf(model, ...names))).map(({ action }: { action: unknown }) => action);
}

test("never reports health that's stale or hasn't been measured", () => {
  const model = after(overview, withHealth(healthy));
  match(text(model), /No issues[\s\S]*Healthy/);
  const pending = healthy.checks.map((check, at) => (at === 1 ? { ...check, status: "pending" as const } : check));
  for (const unknown of [
    modelOf(80, 24, ...connected, ...overviewResponses.slice(1)),
    after(model, withHealth({ ...healthy, status: "unknown", checks: pending })),
    after(model, { kind: "tick", nowMs: nowMs + 30_000 }),
    after(model, { kind: "lost", reason: "gone" }),
  ])
    not.match(text(unknown), /No issues|Healthy/);
});

test("p pauses only the failing task of a shared queue", () => {
  const streak = { count: 52, isPaused: false, isQueueShared: true };
  const issue = { ...unhealthy.issues[0], kind: "failing", cause: "retrying", streak } as HealthIssue;
  const model = after(overview, withHealth({ ...unhealthy, issues: [issue] }));
  equal(actionsOf(model, "p", "enter", "y"), [
    { kind: "queue.pause", input: { queue: "billing", task: "invoice", for: "1h" } },
  ]);
});

test("p pauses only the group whose jobs are failing", () => {
  const streak = { count: 52, group: "acme", isPaused: false, isQueueShared: true };
  const issue = { ...unhealthy.issues[0], kind: "failing", cause: "retrying", streak } as HealthIssue;
  const model = after(overview, withHealth({ ...unhealthy, issues: [issue] }));
  equal(actionsOf(model, "p", "enter", "y"), [
    { kind: "queue.pause", input: { queue: "billing", group: "acme", for: "1h" } },
  ]);
});

test("an issue opens exactly its jobs, or its timer", () => {
  const filter = { queue: "billing", state: "dead", query: "task:invoice", tenant: "", cursor: undefined };
  equal(subscriptionsFor(after(overview, ...keys("enter"))).jobs, filter);
  equal(subscriptionsFor(after(overview, ...keys("down", "enter"))).jobs, {
    ...filter,
    queue: "media",
    state: "waiting",
    query: "",
    tenant: undefined,
  });
  const hung = {
    ...unhealthy.issues[1],
    filter: { queue: "media", state: "running" },
    cause: "hanging",
    count: 1,
    jobId: "video:7",
  } as HealthIssue;
  is(subscriptionsFor(after(overview, withHealth({ ...unhealthy, issues: [hung] }), ...keys("enter"))).job, "video:7");
  const issue = { ...unhealthy.issues[0], kind: "dead-timer", filter: undefined, tenant: "acme", timerId: "digest" };
  const model = after(overview, withHealth({ ...unhealthy, issues: [issue as HealthIssue] }), ...keys("enter"));
  is(subscriptionsFor(model).detail, "acme␟digest");
  is(after(model, ...keys("escape")).view, "overview");
});

/** Opens the Queues view with 50 queues, of which only the last has work. */
function manyQueues(nameOf: (index: number) => string): Model {
  const idle = { ...(queues[0] as QueueView), waiting: 0, running: 0, retrying: 0, dead: 0 };
  const many = Array.from({ length: 50 }, (_, at) => ({
    ...idle,
    name: nameOf(at),
    tasks: [`task${at}`],
    waiting: at === 49 ? 12_345 : 0,
  }));
  return after(
    overview,
    withHealth(healthy),
    { kind: "queues", query: true, response: { queues: many } },
    ...keys("2"),
  );
}

test("50 queues with similar names can be told apart at 80 columns, and the busy one is first", () => {
  for (const shared of ["notifications.transactional.email", "通知".repeat(10)]) {
    for (const pattern of [`${shared}-#`, `#-${shared}`, `${shared}-#-${shared}`]) {
      const model = manyQueues((at) => pattern.replace("#", String(at)));
      const rows = text(model)
        .split("\n")
        .filter((line) => line.includes("Healthy"));

      match(rows[0] ?? "", /49.*12,345/);
      is(new Set(rows.map((line) => line.slice(2).split(" ")[0])).size, rows.length, text(model));
    }
  }
});

test("the Queues view filters by queue or task as you type, and Esc clears the filter", () => {
  const model = manyQueues((at) => `mail-${at}`);
  is(selectedQueue(after(model, ...keys(..."/MAIL 17")))?.name, "mail-17");
  is(after(model, ...keys(..."/task23", "enter", "enter")).queue?.name, "mail-23");

  const empty = after(model, ...keys(..."/nothing", "enter"));
  is(selectedQueue(empty), undefined);
  is(text(after(empty, ...keys("escape"))), text(model));
});

test("a job that's opened from another view gets the job view, and Esc goes back", () => {
  const loading = openTimer(after(overview, ...keys("7")), "video:7");
  const model = after(loading, { kind: "detail", query: "video:7", response: { ...detail, isJob: true } });

  is(subscriptionsFor(model).job, "video:7");
  is(after(model, ...keys("escape")).view, "processes");
});

test("every issue can be scrolled into view", () => {
  const issues = Array.from(
    { length: 30 },
    (_, at) => ({ ...unhealthy.issues[0], key: `${at}`, task: `t${at}` }) as HealthIssue,
  );
  let model = after(overview, withHealth({ ...unhealthy, issues, issueCount: 30 }));
  for (const { task } of issues) {
    match(text(model), new RegExp(`^› .* ${task} `, "m"));
    model = after(model, ...keys("down"));
  }
  match(text(model), /^› billing/m);
});

test("selections follow their queue or job when a list changes", () => {
  const model = after(overview, ...keys("2", "down"));
  is(selectedQueue(model)?.name, "media");
  is(selectedQueue(after(model, withHealth(healthy)))?.name, "media");
  const list = after(listOf("waiting"), ...keys("down"));
  const { query, response } = jobsResponse(list, 3) as Extract<TuiEvent, { kind: "jobs" }>;
  const page = response.page && { ...response.page, rows: response.page.rows.slice(1) };
  const later = after(list, { kind: "jobs", query, response: { ...response, ...(page && { page }) } });
  equal([later.queue?.cursor, selectedJob(later)?.id], [0, selectedJob(list)?.id]);
});

test("scrolls through every page of jobs and back, ignoring stale responses", () => {
  let model = listOf("waiting", 250);
  const step = (key: string): string | undefined => {
    const stale = jobsResponse(model, 250);
    const moved = after(model, ...keys(key));
    model = after(moved, jobsResponse(moved, 250), stale);
    return selectedJob(model)?.id;
  };
  for (let at = 1; at <= 251; at++) is(step("down"), jobAt(Math.min(at, 249), "waiting").id);
  for (let at = 248; at >= 150; at--) is(step("up"), jobAt(at, "waiting").id);
  is(step("g"), jobAt(0, "waiting").id);
});

test("failed children that have since been dismissed open on the tab that has them", () => {
  const list = listOf("dead");
  const opened = { ...list, queue: list.queue && { ...list.queue, page: undefined, totals: undefined, opener: list } };
  const { query, response } = jobsResponse(opened, 0) as Extract<TuiEvent, { kind: "jobs" }>;
  const page = response.page && { ...response.page, totals: { dismissed: 3 } as typeof response.page.totals };
  const shown = after(opened, { kind: "jobs", query, response: { ...response, ...(page && { page }) } });
  is(subscriptionsFor(shown).jobs?.state, "dismissed");
});

test("arrows change the state and / changes the filter", () => {
  const jobsAfter = (...names: string[]) => subscriptionsFor(after(listOf("waiting"), ...keys(...names))).jobs;
  equal([jobsAfter("right")?.state, jobsAfter("left")?.state], ["running", "completed"]);
  equal([jobsAfter("/", ..."group:a", "enter")?.query, jobsAfter("/", "x", "escape")?.query], ["group:a", ""]);
});

test("offers the dashboard's actions in each state, for one job or for the whole filter", () => {
  for (const state of jobStates) {
    const { primary, secondary } = jobStateText[state];
    for (const [key, action] of [
      ["r", primary],
      ["x", secondary],
    ] as const) {
      const model = listOf(state);
      const jobs = { queue: "media", query: "", asOfMs: nowMs };
      const { id } = jobAt(0, state);
      const seen = { id, state, ...(action !== "cancel" && { asOf: nowMs }) };
      // A live list always asks first. The question comes back from the engine, with the job's version.
      const asked = (actionsOf(model, key, "y") as Action[]).map((each) =>
        each.kind === "job.preview" ? { toConfirm: each.confirmation.action } : each,
      );
      if (action === "retry") equal(asked, [{ kind: "job.retry", ...seen }]);
      else equal(asked, action ? [{ toConfirm: { kind: "job.change", action, ...seen } }] : []);
      equal(actionsOf(model, key.toUpperCase()), action ? [{ kind: "jobs.change", action, state, jobs }] : []);
      equal(actionsOf(after(model, { kind: "lost", reason: "gone" }), key, "y", key.toUpperCase()), []);
    }
  }
});

test("a job's view acts on its current state", () => {
  const job = jobAt(0, "waiting");
  const model = after(listOf("waiting"), ...keys("enter"), jobResponse({ ...job, state: "retrying" }));
  equal(actionsOf(model, "r"), [
    { kind: "job.change", action: "retryNow", state: "retrying", id: job.id, version: "seen" },
  ]);
  equal(
    (actionsOf(model, "x") as Action[]).map(({ kind }) => kind),
    ["job.preview"],
  );
  equal(actionsOf(after(model, { kind: "noDetail", id: job.id, reason: "gone" }), "r"), []);
});

test("a typed confirmation needs the exact text", () => {
  const action = { kind: "queue.resume", queue: "media" } as const;
  const model = after(overview, { kind: "confirm", prompt: "Sure?", textToType: "media", action });
  equal(actionsOf(model, "y", "enter"), []);
  equal(actionsOf(model, ..."media", "escape", "enter"), []);
  equal(actionsOf(model, ..."medix", "enter", "backspace", "a", "enter"), [action]);
});

test("pauses and resumes one of a queue's groups or tasks", () => {
  const model = listOf("waiting");
  for (const part of ["group", "task"]) {
    const run = (verb: string) => actionsOf(model, ":", ...`${verb} ${part}`, "enter", ..."acme", "enter", "y");
    equal(run("pause"), [{ kind: "queue.pause", input: { queue: "media", [part]: "acme" } }]);
    equal(run("resume"), [{ kind: "queue.resume", queue: "media", [part]: "acme" }]);
  }
});

test("pauses and resumes a queue, and replaces its overrides", () => {
  const model = listOf("waiting");
  equal(actionsOf(model, "p", "enter", "y"), [{ kind: "queue.pause", input: { queue: "media", for: "1h" } }]);
  equal(actionsOf(model, "p", ...'"disk full"', "enter", "y"), [
    { kind: "queue.pause", input: { queue: "media", for: "1h", reason: "disk full" } },
  ]);
  equal(actionsOf(overview, "2", "G", "p", "y"), [{ kind: "queue.resume", queue: "webhooks" }]);
  const inCode = { concurrency: null, globalConcurrency: null, groupConcurrency: null, rate: null, groupRate: null };
  const update = (limits: object) => [
    { kind: "queue.update", input: { queue: "media", limits: { ...inCode, ...limits } } },
  ];
  equal(actionsOf(model, "e", ..."8 rate:5/1s", "enter", "y"), update({ concurrency: 8, rate: "5/1s" }));
  const override = { limits: { groupConcurrency: 1 }, atMs: nowMs };
  const overridden = after(model, {
    kind: "queues",
    query: true,
    response: { queues: queues.map((queue) => ({ ...queue, override })) },
  });
  equal(actionsOf(overridden, "e", "enter", "y"), update({ groupConcurrency: 1 }));
  equal(actionsOf(overridden, "e", "backspace", "enter", "y"), update({}));
});

test("the footer has no ellipsis when its hints only just fit", () => {
  const model = listOf("scheduled");
  for (let columns = 80; columns <= 120; columns++)
    match(layout(model, columns, 24).map(rowText).at(-1) ?? "", /q quit *$/);
});

test("a queue shows its groups' own limits, and its jobs' costs", () => {
  const groupLimits = [{ group: "acme", limits: { groupConcurrency: 8, groupRate: "600/1m" } }];
  const response = { queues: queues.map((queue) => ({ ...queue, groupLimits, groupLimitCount: 1 })) };
  const model = openQueue(after(overview, { kind: "queues", query: true, response }), {
    name: "media",
    state: "waiting",
  });
  const jobs = jobsResponse(model, 1, { cost: 1_500 });

  const screen = layout(after(model, jobs), 120, 24).map(rowText).join("\n");
  match(screen, /acme.*8.*600\/1m/);
  match(screen, /COST.*\n.*1,500/);
});

test("a waiting job shows its steps, takes a signal, and asks before it's timed out", () => {
  const waitingFor = { kind: "signal", name: "approval" } as const;
  const job = { ...jobAt(0, "scheduled"), waitingFor };
  const entry = { round: 1, tries: 1, startedAtMs: nowMs - 2_000, durationMs: 2_000 };
  const steps = [
    { ...entry, kind: "step", name: "ask", outcome: "completed", result: "Sure\u001b[2J" },
    { ...entry, kind: "waitFor", name: "approval", outcome: "waiting", untilMs: nowMs + 60_000 },
  ] as const;
  const record = { steps, omittedCount: 0, totalMs: 4_000, workingMs: 2_000, keepsResults: true };
  const opened = after(listOf("scheduled"), ...keys("enter"));
  const model = after(opened, jobResponse(job, { record }));
  match(text(model), /ask +█+ +2 s +Completed.*\n +Sure.*\n.*approval +─+ +2 s\s+Waiting/);
  equal(text(model).includes("\u001b"), false);

  const signal = { kind: "job.signal", id: job.id, name: "approval", version: "seen" };
  equal(actionsOf(model, "s", "enter", "y"), [{ ...signal, json: "true" }]);
  equal(actionsOf(model, "s", "7", "enter", "y"), [{ ...signal, json: "7" }]);
  equal(actionsOf(model, "r"), []);
  match(text(after(model, ...keys("r"))), /will time out/);

  const sleeping = after(opened, jobResponse({ ...job, waitingFor: { kind: "sleep", name: "nap" } }));
  equal(actionsOf(sleeping, ..."s:signal 1", "enter", "y"), []);
});

test("r releases a held job, once that's confirmed", () => {
  const job = { ...jobAt(0, "scheduled"), hold: { step: "tips", message: "It's new", sinceMs: nowMs } };
  const model = after(listOf("scheduled"), ...keys("enter"), jobResponse(job));
  equal(actionsOf(model, "r"), []);
  equal(actionsOf(model, "r", "y"), [
    { kind: "job.change", action: "release", state: "scheduled", id: job.id, version: "seen" },
  ]);
});

test("a long list of choices scrolls, and only a selected one can be confirmed", () => {
  const choices = Array.from({ length: 40 }, (_, at) => ({
    label: `Retry from page-${at}`,
    description: `Skips ${at} steps.`,
    action: { kind: "job.retry", id: "a", state: "dead", restart: { from: `page-${at}` } } as const,
  }));
  const model = after(listOf("dead"), { kind: "choose", prompt: "Retry a?", details: [], choices, selected: -1 });

  equal(actionsOf(model, "y"), []);
  equal(actionsOf(model, "down", "n", "y"), []);
  equal(actionsOf(model, "y", "down", "down", "y"), [choices[1]?.action]);
  match(text(after(model, ...keys("end"))), /Retry a\?[\s\S]*› Retry from page-39[\s\S]*Skips 39 steps/);
});

test("says that nothing is running, and no slot is in use, while Kron is stopped", () => {
  const running = listOf("running");
  const job = after(running, ...keys("enter"), jobResponse(jobAt(0, "running")));
  const claims = /(?<!was |isn't |not )running|\d\/\d+ /i;

  for (const model of [overview, after(overview, ...keys("2")), running, job]) {
    match(text(model), claims);
    for (const event of [
      { kind: "files", holder: undefined },
      { kind: "lost", reason: "gone" },
    ] as const)
      not.match(text(after(model, event)), claims);
  }
});

test.run();
