import { equal, is, match, not } from "uvu/assert";
import { defineRefund, untilWaiting } from "../../support/refund-task.ts";
import { createKron, freshDirectory } from "../../support/runtimes.ts";
import { suite } from "../../support/suite.ts";
import { KronProcess, kronAsync } from "../kron-process.ts";

const test = suite("kron job signal and watch");

test("a tenant's waiting job is shown, signaled while Kron is stopped, and watched through the restart", async () => {
  const dataDir = freshDirectory();
  const target = ["--tenant", "acme", "--data-dir", dataDir];
  const job = (...args: string[]) => kronAsync(["job", ...args, ...target]);
  await using first = createKron({ dataDir });
  defineRefund(first);
  await first.start();
  await first.tenant("acme").enqueueMany([{ task: "refund", id: "a" }]);
  await untilWaiting(first.tenant("acme").jobs, "a");

  const watcher = new KronProcess(["job", "watch", "a", "--json", ...target]);
  try {
    await watcher.waitForStdout(/approval/);
    const { stdout } = await job("show", "a");
    match(stdout, /ask +Completed\n.*approval +Waiting/);
    not.match(stdout, "private");
    match((await job("list")).stdout, "signal approval");
    await first.shutdown();

    for (const [by, changed] of [
      ["ada", true],
      ["eve", false],
    ])
      is(JSON.parse((await job("signal", "a", "approval", JSON.stringify({ by }), "--json")).stdout).changed, changed);
    await using second = createKron({ dataDir });
    defineRefund(second);
    await second.start();

    is((await watcher.exited()).exitCode, 0, watcher.stderr);
    const lines = watcher.stdout
      .trimEnd()
      .split("\n")
      .map((line) => JSON.parse(line));
    equal([lines.filter(({ state }) => state === "scheduled").length, lines.at(-1).result], [1, { by: "ada" }]);
    is((await job("watch", "unknown")).exitCode, 3);
  } finally {
    watcher.child.kill();
  }
});

test.run();
