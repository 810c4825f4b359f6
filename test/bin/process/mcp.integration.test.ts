/** Tests `kron mcp` with the official MCP client. */

import { Client } from "@modelcontextprotocol/client";
import { StdioClientTransport } from "@modelcontextprotocol/client/stdio";
import { equal, is, match, ok } from "uvu/assert";
import { maxResultChars } from "../../../bin/commands/process/mcp-results.ts";
import { quiet } from "../../../scripts/harness/quiet.ts";
import type { Operation } from "../../../src/contract/operations/operation.ts";
import { operations } from "../../../src/contract/operations.ts";
import { defineAlbum } from "../../support/album-task.ts";
import { runIdOf } from "../../support/inspect.ts";
import { defineOrder } from "../../support/order-task.ts";
import { defineRefund, untilWaiting } from "../../support/refund-task.ts";
import { createKron, freshDirectory } from "../../support/runtimes.ts";
import { suite } from "../../support/suite.ts";
import { programPath } from "../command-line.ts";

const test = suite("kron mcp");

async function connectAgent(dataDir: string, ...flags: string[]) {
  const client = new Client({ name: "test", version: "1" });
  const args = [programPath, "mcp", "--data-dir", dataDir, ...flags];
  await client.connect(new StdioClientTransport({ command: process.execPath, args }));
  const call = async (name: string, toolArguments: Record<string, unknown> = {}) => {
    const { content, isError = false } = await client.callTool({ name, arguments: toolArguments });
    const text = content[0]?.type === "text" ? content[0].text : "";
    ok(text.length <= maxResultChars, name);
    const response = JSON.parse(text);
    // A dead job has an `error` too, among its other fields.
    is(isError, Object.keys(response ?? {}).join() === "error", name);
    return response;
  };
  return { call, tools: (await client.listTools()).tools, [Symbol.asyncDispose]: () => client.close() };
}

test("without --allow-changes, allows only reads and dry runs", async () => {
  const dataDir = freshDirectory();
  await using kron = createKron({ dataDir });
  await kron.start();
  await kron.schedule("a", { every: "1h", command: [process.execPath, "--print", "6 * 7"], env: { TOKEN: "hidden" } });
  await kron.task("mail", () => undefined).schedule("b", { every: "1h" });
  const job = await kron.timers.trigger("a");
  const runId = runIdOf(job);
  await job.finished();
  await using agent = await connectAgent(dataDir);
  const { call, tools } = agent;
  equal(
    tools.filter(({ annotations }) => annotations?.readOnlyHint !== true),
    [],
  );
  const next = tools.find(({ name }) => name === "timer_next");
  equal(
    [next?.description, next?.inputSchema],
    [operations["timer.next"].summary, operations["timer.next"].input.json],
  );

  const { items, next: cursor } = await call("timer_list", { limit: 1 });
  equal([items.length, items[0].id, items[0].options.env], [1, "a", { TOKEN: "[redacted]" }]);
  const rest = await call("timer_list", { cursor });
  equal([rest.items.length, rest.items[0].id, rest.next], [1, "b", null]);
  is((await call("timer_history", { id: "a" })).items[0].outcome, "SUCCEEDED");
  match((await call("run_output", { timerId: "a", runId })).output, /^42$/m);
  is((await call("timer_get", { id: "c" })).error.code, "KRON_TIMER_NOT_FOUND");

  const unknownTool = await call("timer_pause", { id: "a" }).catch((error) => error);
  is(unknownTool.code, -32_602);
  match(unknownTool.message, "To make changes, start kron mcp with --allow-changes");
  const cancel = { action: "cancel", all: true };
  is((await call("timer_change_dry_run", cancel)).changedCount, 2);
  is((await call("timer_change_dry_run", { action: "cancel", prefix: "" })).error.code, "KRON_OPTION_INVALID");
  is((await call("timer_change_dry_run", { ...cancel, dryRun: false })).error.code, "KRON_OPTION_INVALID");
  equal(
    (await kron.list()).map(({ state }) => state),
    ["scheduled", "scheduled"],
  );

  await kron.shutdown();
  is((await call("timer_get", { id: "b" })).options.task, "mail", "from the files");
});

test("schedules a calendar interval, and clears its end", async () => {
  await using agent = await connectAgent(freshDirectory(), "--allow-changes");
  const options = { every: "1mo", starts: "2097-01-31T09:00", ends: "2097-02-28T09:00", timezone: "Asia/Tokyo" };
  await agent.call("timer_schedule", { id: "bill", options: { ...options, task: "bill" } });
  is((await agent.call("timer_next", { id: "bill", count: 3 })).length, 2);

  await agent.call("timer_update", { id: "bill", options: { ends: null } });
  is((await agent.call("timer_next", { id: "bill", count: 3 })).length, 3);
});

test("with --allow-changes, schedules timers even while Kron is stopped, but only with allowed targets", async () => {
  const dataDir = freshDirectory();
  await using agent = await connectAgent(dataDir, "--allow-changes", "--allow", "http");
  const { call, tools } = agent;
  const administrative = ["runtime_shutdown", "journal_compact", "token_create", "clock_trust", "notify_test"];
  equal(
    tools.map(({ name }) => name).filter((name) => administrative.includes(name)),
    [],
  );
  const untyped = tools.flatMap(({ name, inputSchema: { properties = {} } }) =>
    Object.entries(properties as Record<string, object>).flatMap(([key, schema]) =>
      "type" in schema || "anyOf" in schema ? [] : `${name}.${key}`,
    ),
  );
  equal(untyped, []);
  const created = await Promise.all([
    call("timer_schedule", { id: "double", options: { every: "1h", task: "double", payload: 4 } }),
    call("timer_schedule", { id: "ping", options: { every: "1h", http: "http://127.0.0.1:1/" } }),
  ]);
  equal(
    created.map(({ action }) => action),
    ["created", "created"],
  );
  match((await call("timer_trigger", { id: "double" })).error.message, "Kron isn't running");

  await using kron = createKron({ dataDir });
  kron.task<number>("double", ({ payload }) => 2 * payload);
  await kron.start();
  const { jobId } = await call("timer_trigger", { id: "double" });
  const { result, startedBy } = await call("job_wait", { id: jobId });
  is(result, 8);
  match(startedBy, / via MCP$/);
  const command = { id: "shell", options: { after: 0, command: ["true"] } };
  is((await call("timer_schedule", command)).error.code, "KRON_FORBIDDEN");
  is((await call("timer_schedule", { ...command, targets: ["command"] })).error.code, "KRON_OPTION_INVALID");
  is((await call("timer_update", { id: "double", options: { command: ["true"] } })).error.code, "KRON_FORBIDDEN");

  await kron.schedule("tidy", { every: "1h", command: ["true"] });
  for (const payload of [{ file: "/etc/passwd" }, "", 0]) {
    is((await call("timer_trigger", { id: "tidy", payload })).error?.code, "KRON_FORBIDDEN");
  }
  is((await call("timer_trigger", { id: "tidy" })).id, "tidy");
  is((await call("timer_trigger", { id: "ping", payload: 1 })).id, "ping");
});

test("never offers an administrator's or a worker's operations", async () => {
  await using agent = await connectAgent(freshDirectory(), "--allow-changes");
  const offered = Object.entries<Operation>(operations).filter(([name]) =>
    agent.tools.some((tool) => tool.name === name.replaceAll(".", "_")),
  );

  equal(new Set(offered.map(([, { role }]) => role)), new Set(["reader", "operator"]));
});

test("caps result sizes and pages through everything with cursors", async () => {
  const dataDir = freshDirectory();
  await using kron = createKron({ dataDir, logger: quiet });
  kron.task("mail", { retry: false }, () => Promise.reject(new Error("550 no such mailbox")));
  await kron.start();
  const bodyOf = (n: number) => (n === 7 ? "x".repeat(200_000) : "lorem ".repeat(200));
  const jobs = await kron.enqueueMany(
    Array.from({ length: 80 }, (_, n) => ({ task: "mail", payload: { body: bodyOf(n) } })),
  );
  const ids = jobs.map(({ id }) => id);
  await Promise.all(ids.map((id) => kron.jobs.finished(id)));
  await kron.schedule("noisy", { cron: "@daily", command: [process.execPath, "--print", "'0123456789'.repeat(2000)"] });
  const job = await kron.timers.trigger("noisy");
  const runId = runIdOf(job);
  await job.finished();
  await using agent = await connectAgent(dataDir);
  const pagesOf = async (name: string, input: object) => {
    const pages = [await agent.call(name, { ...input })];
    while (pages.at(-1).next) pages.push(await agent.call(name, { ...input, cursor: pages.at(-1).next }));
    return pages;
  };

  for (const [name, input] of [
    ["search", { query: "dead mail" }],
    ["job_list", { state: ["dead"] }],
    ["timer_list", { task: "mail" }],
  ] as const) {
    const items = (await pagesOf(name, input)).flatMap((page) => page.items);
    equal(items.map((item) => item.id ?? item.timerId).sort(), ids.toSorted(), name);
    is(JSON.stringify(items).includes('"stack"'), false, name);
  }
  const output = (await pagesOf("run_output", { timerId: "noisy", runId })).map((page) => page.output);
  match(output.reverse().join(""), /^(0123456789){2000}$/m);
  const { state, payload } = await agent.call("job_get", { id: ids[7] });
  equal([state, payload.body.endsWith("truncated]")], ["dead", true]);
  match((await agent.call("timer_next", { id: "noisy", count: 10_000 })).at(-1), "truncated");
});

test("job tools only cover a tenant that they name", async () => {
  const dataDir = freshDirectory();
  await using kron = createKron({ dataDir });
  kron.task("mail", () => undefined);
  await kron.start();
  await kron.tenant("acme").enqueue("mail", null, { id: "theirs", after: "1d" });
  await using agent = await connectAgent(dataDir);

  for (const [scope, count] of [
    [{}, 0],
    [{ tenant: "globex" }, 0],
    [{ tenant: "acme" }, 1],
    [{ allTenants: true }, 1],
  ] as const) {
    is((await agent.call("job_list", scope)).items.length, count);
    is((await agent.call("job_count", scope)).count, count);
    const { items } = await agent.call("job_count", { ...scope, by: "task" });
    is(
      items.reduce((sum: number, item: { count: number }) => sum + item.count, 0),
      count,
    );
    is((await agent.call("job_change_dry_run", { action: "cancel", all: true, ...scope })).changedCount, count);
  }
});

test("a null condition doesn't widen a bulk change, whether or not Kron is running", async () => {
  const dataDir = freshDirectory();
  await using kron = createKron({ dataDir });
  kron.task("mail", () => undefined);
  await kron.start();
  await kron.enqueue("mail", null, { after: "1d" });
  await using agent = await connectAgent(dataDir, "--allow-changes");

  for (const isStopped of [false, true]) {
    if (isStopped) await kron.shutdown();
    for (const [tool, input] of [
      ["job_change", { action: "cancel", task: "mail", group: null }],
      ["timer_change", { action: "cancel", task: "mail", ids: null }],
      ["queue_clear", { queue: "mail", state: null }],
    ] as const) {
      match((await agent.call(tool, input)).error.message, /got null/);
    }
    is((await agent.call("job_count", { state: ["scheduled"], group: null })).count, 1);
  }
});

test("creates a pipeline, and limits and pauses a group", async () => {
  const dataDir = freshDirectory();
  await using kron = createKron({ dataDir });
  kron.task("mail", () => undefined);
  await kron.start();
  await using agent = await connectAgent(dataDir, "--allow-changes");
  const { call } = agent;

  is((await call("queue_update", { queue: "mail", limits: { groupRate: "1/1s" } })).changed, true);
  ok((await call("queue_pause", { queue: "mail", group: "acme" })).groupPause);

  const last = { task: "mail", id: "last", dependsOn: ["first"] };
  is((await call("job_enqueue", { jobs: [last] })).error.code, "KRON_DEPENDENCY_INVALID");
  await call("job_enqueue", { jobs: [{ task: "mail", id: "first", group: "acme" }, last] });
  is((await call("job_get", { id: "last" })).state, "blocked");

  await call("queue_resume", { queue: "mail", group: "acme" });
  is((await kron.jobs.finished("last")).state, "completed");
});

test("sets and reads a group's limits and a job's cost", async () => {
  await using agent = await connectAgent(freshDirectory(), "--allow-changes");
  const { call } = agent;
  await call("job_enqueue", { jobs: [{ task: "ask", id: "a", cost: 1_500 }] });
  is((await call("job_get", { id: "a" })).cost, 1_500);

  const target = { queue: "ask", group: "acme" };
  const limits = { groupRate: "600/1m" };
  await call("queue_update", { ...target, limits });
  equal((await call("queue_get", target)).groupLimits, [{ group: "acme", limits }]);
  is((await call("queue_update", { ...target, limits: { groupRate: null } })).queue.groupLimits, undefined);
});

test("shows a job's steps and wait, and sends its signal", async () => {
  const dataDir = freshDirectory();
  await using kron = createKron({ dataDir });
  const refund = defineRefund(kron);
  await kron.start();
  await refund.enqueue(undefined, { id: "a" });
  await untilWaiting(kron.jobs, "a");

  await using agent = await connectAgent(dataDir, "--allow-changes");
  const { timeline, waitingFor } = await agent.call("job_get", { id: "a" });
  equal([timeline[0].name, waitingFor], ["ask", { kind: "signal", name: "approval" }]);
  const first = await agent.call("job_steps", { id: "a", limit: 1 });
  const second = await agent.call("job_steps", { id: "a", cursor: first.next });
  equal([first.stepCount, first.steps[0].name, second.steps[0].outcome, second.next], [2, "ask", "waiting", null]);
  is((await agent.call("job_signal", { id: "a", name: "aproval" })).waitingFor, "approval");
  equal(await agent.call("job_signal", { id: "a", name: "approval", value: { by: "ada" } }), {
    id: "a",
    changed: true,
  });
  equal((await kron.jobs.finished("a")).result, { by: "ada" });
});

test("a refused retry has arguments that work, and an edit can restart a job", async () => {
  const dataDir = freshDirectory();
  await using kron = createKron({ dataDir });
  const { fail, calls } = defineOrder(kron);
  await kron.start();
  await using agent = await connectAgent(dataDir, "--allow-changes");

  await fail("a", { zip: "10001", reports: true });
  is((await agent.call("job_get", { id: "a" })).error.step, "ship");
  const { changedCount, hint } = await agent.call("job_change", { action: "retry", ids: ["a"] });
  is(changedCount, 0);
  await agent.call("job_change", JSON.parse(/\{.*?\}/.exec(hint)?.[0] ?? ""));
  equal([(await kron.jobs.finished("a")).result, calls], ["10001", ["ship"]]);

  await fail("b", { zip: "00000" });
  const options = { payload: { zip: "10001" } };
  match((await agent.call("job_update", { id: "b", options })).error.hint, /startOver/);
  await agent.call("job_update", { id: "b", options, from: "label" });
  await agent.call("job_change", { action: "retry", ids: ["b"] });
  equal([(await kron.jobs.finished("b")).result, calls], ["10001", ["label", "ship"]]);
});

test("shows a tree, and has the arguments that retry a child without its parent", async () => {
  const dataDir = freshDirectory();
  await using kron = createKron({ dataDir });
  const startAlbum = defineAlbum(kron);
  await kron.start();
  await using agent = await connectAgent(dataDir, "--allow-changes");
  const { prefix, failedId, finish } = await startAlbum("a");

  const { timeline, waitingFor, dueAtMs } = await agent.call("job_get", { id: "a" });
  equal(timeline[0].children, { prefix, count: 3, finishedCount: 2, failedCount: 1 });
  const { run } = await agent.call("job_explain", { id: "a" });
  equal([waitingFor.kind, dueAtMs, run.retryAtMs], ["children", undefined, undefined]);
  const { items } = await agent.call("job_list", { prefix, state: ["dead"] });
  equal([items.length, items[0].id, items[0].parentId], [1, failedId, "a"]);

  await finish();
  const refused = await agent.call("job_change", { action: "retry", ids: [failedId] });
  equal(refused.items[0].details, { needs: "keepProgress", parentId: "a" });
  await agent.call("job_change", JSON.parse(/\{.*?\}/.exec(refused.hint)?.[0] ?? ""));
  is((await kron.jobs.finished(failedId)).result, "resized");
});

test.run();
