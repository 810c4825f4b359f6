import { equal, is, match, not } from "uvu/assert";
import type { QueueView } from "../../../src/index.ts";
import { createKron, freshDirectory } from "../../support/runtimes.ts";
import { suite } from "../../support/suite.ts";
import { kron, kronJson } from "../command-line.ts";

const test = suite("kron queue");

test("--group sets, reads, and removes the limits of a group that isn't among those listed", async () => {
  const dataDir = freshDirectory();
  const app = createKron({ dataDir });
  const { queue } = app.task("ask", { groupRate: "10/1m" }, () => undefined);
  await app.start();
  for (let n = 0; n < 100; n++) await queue.update({ group: `customer:${n}`, groupConcurrency: 2 });
  await app.shutdown();

  const list = ["queue", "list", "--data-dir", dataDir];
  const update = ["queue", "update", "ask", "--group", "zed", "--data-dir", dataDir];
  const viewOf = (...flags: string[]) => (kronJson([...list, ...flags]).queues as QueueView[])[0];

  match(kron([...update, "--group-rate", "600/1m"]).stdout, /zed.*600\/1m/);
  equal([viewOf()?.groupLimits?.length, viewOf()?.groupLimitCount], [100, 101]);
  equal(viewOf("--group", "zed")?.groupLimits, [{ group: "zed", limits: { groupRate: "600/1m" } }]);
  match(kron([...list, "--group", "zed"]).stdout, "600/1m");
  not.match(kron([...list, "--tenant", "other", "--group", "zed", "--json"]).stdout, "600/1m");
  is.not(kron([...update, "--concurrency", "2"]).exitCode, 0);

  kronJson([...update, "--group-rate", "default"]);
  is(viewOf("--group", "zed")?.groupLimits, undefined);
});

test("a queue is listed if all it has is a group's limits", () => {
  const target = ["--data-dir", freshDirectory()];
  kronJson(["queue", "update", "ask", "--group", "acme", "--group-concurrency", "2", ...target]);
  match(kron(["queue", "list", ...target]).stdout, /^ask /m);
});

test("a limit for a group that no job has says so, and suggests one that a job does", () => {
  const target = ["--data-dir", freshDirectory()];
  kronJson(["enqueue", "ask", "--group", "acme", ...target]);
  const update = (group: string) =>
    kron(["queue", "update", "ask", "--group", group, "--group-rate", "1/1m", ...target]);

  match(update("acme ").stderr, 'Did you mean "acme"?');
  not.match(update("acme").stderr, "No current job");
});

test("a job's status shows the --cost that it was enqueued with", () => {
  const target = ["--data-dir", freshDirectory()];
  kronJson(["enqueue", "ask", "--id", "a", "--cost", "1500", ...target]);
  match(kron(["job", "status", "a", ...target]).stdout, /cost: +1500/);
});

test.run();
