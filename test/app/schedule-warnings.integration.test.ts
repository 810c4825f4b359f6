import * as assert from "uvu/assert";
import { until } from "../../scripts/harness/deadline.ts";
import { VirtualClock } from "../../src/testing.ts";
import { createKron, noop, removeDirectories } from "../support/runtimes.ts";
import { suite } from "../support/suite.ts";

const test = suite("schedule warnings");
test.after(removeDirectories);

test("warns once about a job whose callback may be due after the process has exited", async () => {
  const warnings: unknown[] = [];
  const messages: string[] = [];
  const warn = (fields: object, message: string): void => {
    warnings.push(fields);
    messages.push(message);
  };
  const clock = new VirtualClock("2026-01-01T00:00:00Z");
  const kron = createKron({ clock, ipc: false, logger: { debug: noop, info: noop, warn, error: noop } });
  await kron.schedule("declared", { after: "1d" }, noop);
  await kron.start();
  await kron.schedule("soon", { after: "5s" }, noop);
  await kron.schedule("often", { every: "1d" }, noop);
  await kron.schedule("command", { after: "1d", command: ["true"] });
  assert.equal(warnings, []);
  await kron.schedule("remind:ada", { after: "2d" }, noop);
  await kron.schedule("remind:bob", { at: "2026-01-02T00:00:00Z" }, noop);
  assert.equal(warnings, [{ timerId: "remind:ada" }]);
  assert.match(messages[0] ?? "", /schedule\("remind:ada", { task: "remind", after: "2d", payload: … }\)$/);
  await kron.shutdown();
});

test("warns once about each missing module or program when its timer is scheduled", async () => {
  const messages: string[] = [];
  const warn = (_fields: object, message: string): void => void messages.push(message);
  const kron = createKron({ baseDir: "/srv", logger: { debug: noop, info: noop, warn, error: noop } });
  const every = "1h";
  await kron.schedule("report", { every, module: "./jobs/none.js" });
  await kron.schedule("report:2", { every, module: "./jobs/none.js" });
  await kron.schedule("there", { every, module: import.meta.url });
  await kron.schedule("backup", { every, command: ["/srv/none.sh"] });
  await until(() => messages.length >= 2, "two messages");
  assert.equal(messages, [
    `Timer "report" can't run yet: module /srv/jobs/none.js not found`,
    `Timer "backup" can't run yet: program /srv/none.sh not found`,
  ]);
});

test.run();
