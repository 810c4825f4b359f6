/** `kron mcp`, asked by the official client. */

import { Client } from "@modelcontextprotocol/client";
import { StdioClientTransport } from "@modelcontextprotocol/client/stdio";
import { equal, is, match, ok } from "uvu/assert";
import { operations } from "../../src/api/operations.ts";
import { freshDirectory, make } from "../support/runtimes.ts";
import { suite } from "../support/suite.ts";
import { programPath } from "./command-line.ts";

const test = suite("kron mcp");

async function agentOf(dataDir: string, ...flags: string[]) {
  const client = new Client({ name: "test", version: "1" });
  const args = [programPath, "mcp", "--data-dir", dataDir, ...flags];
  await client.connect(new StdioClientTransport({ command: process.execPath, args }));
  const call = async (name: string, given: Record<string, unknown> = {}) => {
    const { content, isError = false } = await client.callTool({ name, arguments: given });
    const answer = JSON.parse(content[0]?.type === "text" ? content[0].text : "");
    is(isError, answer?.error !== undefined, name);
    return answer;
  };
  return { call, tools: (await client.listTools()).tools, [Symbol.asyncDispose]: () => client.close() };
}

test("without --allow-changes an agent reads, and makes only dry runs", async () => {
  const dataDir = freshDirectory();
  await using kron = make({ dataDir });
  await kron.start();
  await kron.schedule("a", { every: "1h", command: [process.execPath, "--print", "6 * 7"], env: { TOKEN: "hidden" } });
  await kron.task("mail", () => undefined).schedule("b", { every: "1h" });
  const { runId, finished } = await kron.trigger("a");
  await finished();
  await using agent = await agentOf(dataDir);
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

  const { items, hasMore } = await call("timer_list", { limit: 1 });
  equal([items.length, items[0].id, items[0].options.env, hasMore], [1, "a", { TOKEN: "[redacted]" }, true]);
  is((await call("timer_history", { id: "a" })).items[0].outcome, "SUCCEEDED");
  match((await call("run_output", { timerId: "a", runId })).output, /^42$/m);
  is((await call("timer_get", { id: "c" })).error.code, "KRON_TIMER_NOT_FOUND");

  is((await call("timer_pause", { id: "a" })).error.hint, "Changes need kron mcp --allow-changes");
  const cancel = { action: "cancel", all: true };
  is((await call("selection_change_dry_run", cancel)).changedCount, 2);
  is((await call("selection_change_dry_run", { action: "cancel", prefix: "" })).error.code, "KRON_OPTION_INVALID");
  is((await call("selection_change_dry_run", { ...cancel, dryRun: false })).error.code, "KRON_OPTION_INVALID");
  equal(
    (await kron.list()).map(({ state }) => state),
    ["scheduled", "scheduled"],
  );

  await kron.shutdown();
  is((await call("timer_get", { id: "b" })).options.task, "mail", "from the files");
});

test("with --allow-changes an agent plans work, also while no runtime is running, but no command", async () => {
  const dataDir = freshDirectory();
  await using agent = await agentOf(dataDir, "--allow-changes", "--allow", "http");
  const { call, tools } = agent;
  ok(tools.every(({ name }) => name !== "runtime_shutdown"));
  const made = await Promise.all([
    call("timer_schedule", { id: "double", options: { every: "1h", task: "double", payload: 4 } }),
    call("timer_schedule", { id: "ping", options: { every: "1h", http: "http://127.0.0.1:1/" } }),
  ]);
  equal(
    made.map(({ action }) => action),
    ["created", "created"],
  );
  match((await call("timer_trigger", { id: "double" })).error.message, "No Kron runtime is running");

  await using kron = make({ dataDir });
  kron.task<number>("double", ({ payload }) => 2 * payload);
  await kron.start();
  const { runId } = await call("timer_trigger", { id: "double" });
  const { result, startedBy } = await call("run_wait", { id: "double", runId });
  is(result, 8);
  match(startedBy, /^agent of /);
  const command = { id: "shell", options: { after: 0, command: ["true"] } };
  is((await call("timer_schedule", command)).error.code, "KRON_FORBIDDEN");
  is((await call("timer_schedule", { ...command, targets: ["command"] })).error.code, "KRON_OPTION_INVALID");
  is((await call("timer_update", { id: "double", options: { command: ["true"] } })).error.code, "KRON_FORBIDDEN");

  await kron.schedule("tidy", { every: "1h", command: ["true"] });
  for (const payload of [{ file: "/etc/passwd" }, "", 0]) {
    is((await call("timer_trigger", { id: "tidy", payload })).error?.code, "KRON_FORBIDDEN");
  }
  is((await call("timer_trigger", { id: "tidy" })).timerId, "tidy");
  is((await call("timer_trigger", { id: "ping", payload: 1 })).timerId, "ping");
});

test.run();
