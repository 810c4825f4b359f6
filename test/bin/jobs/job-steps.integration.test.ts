import { equal, is, match, not } from "uvu/assert";
import { until } from "../../../scripts/harness/deadline.ts";
import { isHeld } from "../../../src/contract/text/job-text.ts";
import { addLateStep } from "../../handler/steps/order-handler.ts";
import { defineAlbum } from "../../support/album-task.ts";
import { defineOrder } from "../../support/order-task.ts";
import { defineRefund, untilWaiting } from "../../support/refund-task.ts";
import { createKron, freshDirectory } from "../../support/runtimes.ts";
import { suite } from "../../support/suite.ts";
import { KronProcess, kronAsync } from "../kron-process.ts";

const test = suite("kron job, with steps");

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
    match(stdout, /ask +█.*Completed\n.*approval .*Waiting/);
    not.match(stdout, "private");
    match((await job("list")).stdout, "signal approval");
    match((await job("signal", "a", "aproval")).stdout, /different signal, ".?approval/);
    await first.shutdown();

    const approve = (by: string) => job("signal", "a", "approval", JSON.stringify({ by }), "--json");
    for (const changed of [true, false]) is(JSON.parse((await approve("ada")).stdout).changed, changed);
    not.equal((await approve("eve")).exitCode, 0);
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

test("a held job is released by its ID, or by a filter", async () => {
  await using shop = await startShop();
  const { kron, cli } = shop;
  kron.task("late", addLateStep);
  const held = async (id: string): Promise<void> => {
    await kron.enqueue("late", null, { id });
    await until(async () => isHeld((await kron.jobs.get(id)) ?? { state: "waiting" }), "it's held");
  };

  await held("a");
  match((await cli("job", "retry", "a")).stdout, /held/);
  is((await cli("job", "retry", "a", "--keep-progress")).exitCode, 0);
  is((await kron.jobs.finished("a")).state, "completed");

  await held("b");
  await kron.enqueue("late", null, { after: "1h" });
  const { stdout } = await cli("job", "retry", "--task", "late", "--keep-progress", "--json");
  equal([JSON.parse(stdout).matchedCount, (await kron.jobs.finished("b")).state], [1, "completed"]);
});

async function startShop() {
  const dataDir = freshDirectory();
  const kron = createKron({ dataDir });
  const order = defineOrder(kron);
  await kron.start();
  const cli = (...args: string[]) => kronAsync([...args, "--data-dir", dataDir]);
  return { ...order, kron, cli, dataDir, [Symbol.asyncDispose]: () => kron.shutdown() };
}

test("a retry says what it skips, and the job shows its failed step and its restart", async () => {
  await using shop = await startShop();
  const { kron, cli, calls } = shop;
  await shop.fail("a", { zip: "10001" });

  const preview = await cli("job", "retry", "a", "--dry-run");
  match(preview.stdout, /Skips "charge" and "label"/);
  match(preview.stderr, /--from <step> or --start-over/);
  is((await cli("job", "retry", "a", "--from", "label", "--start-over")).exitCode, 2);
  const words = ["kron", "job", "retry", "a", "--data-dir", shop.dataDir, "--from", "l"];
  match((await kronAsync(["__complete", "fish", "--", ...words])).stdout, /^label\t/m);

  shop.courier.isUp = false;
  match((await cli("job", "retry", "a", "--from", "label")).stdout, /Skips "charge"\. Runs "label" again/);
  await kron.jobs.finished("a");
  equal(calls, ["label", "ship"]);
  match((await cli("job", "show", "a")).stdout, /label .*Restarted.*\n.*label .*Completed\n.*ship .*Failed/);
  const shown = JSON.parse((await cli("job", "show", "a", "--json")).stdout);
  equal([shown.job.error.step, shown.steps], ["ship", await kron.jobs.steps("a")]);
  match((await cli("job", "history", "a")).stdout, 'step "ship"');
  match((await cli("events", "--type", "RUN_DEAD", "--since", "1h")).stdout, 'step "ship"');
});

test("a refused retry prints a command that works", async () => {
  await using shop = await startShop();
  await shop.fail("a", { zip: "10001", reports: true });

  const { exitCode, stdout, stderr } = await shop.cli("job", "retry", "a");
  is(exitCode, 1);
  not.match(stdout + stderr, /startOver|keepProgress/);
  const [, command = ""] = /`kron (.*?)`/.exec(stderr) ?? [];
  is((await shop.cli(...command.split(" "))).exitCode, 0, stderr);
  equal([(await shop.kron.jobs.finished("a")).result, shop.calls], ["10001", ["ship"]]);
});

test("a refused edit names the flags, and one of them repairs the job", async () => {
  await using shop = await startShop();
  await shop.fail("a", { zip: "00000" });
  const update = ["job", "update", "a", "--payload", '{"zip":"10001"}'];

  match((await shop.cli(...update)).stderr, /--from <step>.*--start-over.*--keep-progress/);
  is((await shop.cli(...update, "--from", "label", "--and-retry")).exitCode, 0);
  equal([(await shop.kron.jobs.finished("a")).result, shop.calls], ["10001", ["label", "ship"]]);
});

test("a parent leads to its failed children, and a child's refused retry leads to its parent", async () => {
  await using shop = await startShop();
  const { failedId, finish } = await defineAlbum(shop.kron)("album:1");

  const parent = (await shop.cli("job", "show", "album:1")).stdout;
  match(parent, /resize .*2 of 3 children finished, 1 failed/);
  not.match(parent, /due:/);
  const [, list = ""] = /children: +kron (.*)/.exec(parent) ?? [];
  const { jobs } = JSON.parse((await shop.cli(...list.split(" "), "--json")).stdout);
  equal([jobs.length, jobs[0].id, jobs[0].parentId], [1, failedId, "album:1"]);
  match((await shop.cli("job", "show", failedId)).stdout, /parent: +album:1\n/);

  await finish();
  const { exitCode, stderr } = await shop.cli("job", "retry", failedId);
  is(exitCode, 1);
  const [, retry = ""] = /parent, album:1,.*`kron (.*?)`/.exec(stderr) ?? [];
  is((await shop.cli(...retry.split(" "))).exitCode, 0, stderr);
  is((await shop.kron.jobs.finished(failedId)).result, "resized");
});

test.run();
