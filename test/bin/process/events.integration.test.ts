/** Tests `kron events`, both reading past events and following new ones across restarts. */

import { join } from "node:path";
import * as assert from "uvu/assert";
import { suite } from "../../support/suite.ts";
import { exampleDirectory, exampleNow, scratchDirectory } from "../command-line.ts";
import { KronBatch } from "../kron-batch.ts";
import { spawnKron, startRuntime } from "../live-process.ts";

const test = suite("kron events");
const batch = new KronBatch();
let exampleArgs: readonly string[] = [];

interface PrintedEvent {
  readonly index: number;
  readonly type: string;
  readonly timerId?: string;
  readonly atMs: number;
}

test.before(async () => {
  exampleArgs = ["--data-dir", await exampleDirectory(), "--now", exampleNow];
});

test.after(() => batch.end());

async function listEvents(...args: readonly string[]): Promise<PrintedEvent[]> {
  const { exitCode, stdout, stderr } = await batch.run(["events", "--jsonl", ...args]);
  assert.equal([exitCode, stderr], [0, ""]);
  return stdout
    .split("\n")
    .filter((line) => line !== "")
    .map((line) => JSON.parse(line) as PrintedEvent);
}

test("shows the last 20 events by default, including those covered by the snapshot", async () => {
  const last = await listEvents(...exampleArgs);
  const all = await listEvents("--after", "0", ...exampleArgs);
  assert.is(last.length, 20);
  assert.equal(last, all.slice(-20));
  assert.equal([all[0]?.type, all[0]?.index], ["TIMER_CREATED", 2]);
  assert.equal(await listEvents("-n", "3", "--after", "0", ...exampleArgs), all.slice(-3));
});

test("filters by type, kron.on() event name, timer, time, and entry index", async () => {
  const all = await listEvents("--after", "0", ...exampleArgs);
  const filtered = async (...args: readonly string[]): Promise<PrintedEvent[]> =>
    await listEvents("--after", "0", ...args, ...exampleArgs);
  assert.equal(
    await filtered("--type", "run"),
    all.filter(({ type }) => type.startsWith("RUN_")),
  );
  assert.equal(
    await filtered("--type", "timer,run_dead", "--timer", "flaky"),
    all.filter(({ type, timerId }) => timerId === "flaky" && /^TIMER_|RUN_DEAD/.test(type)),
  );
  assert.equal(
    await filtered("--to", String(all[10]?.index)),
    all.filter(({ index }) => index <= (all[10]?.index ?? 0)),
  );
  const since = Date.parse(exampleNow) - 7_200_000;
  const recent = all.filter(({ atMs }) => atMs >= since);
  assert.ok(recent.length > 0 && recent.length < all.length);
  assert.equal(await listEvents("--since", "2h", ...exampleArgs), recent);
  assert.equal(await listEvents("--since", new Date(since).toISOString(), ...exampleArgs), recent);
  const index = all[10]?.index ?? 0;
  assert.equal(
    await listEvents("--after", String(index), ...exampleArgs),
    all.filter((event) => event.index > index),
  );
});

test("reports entries that have been pruned from the journal", async () => {
  const dataDir = join(scratchDirectory(), "data");
  const commonArgs = ["--data-dir", dataDir];
  for (const id of ["a", "b"]) await batch.run(["timer", "add", id, "--every", "1h", ...commonArgs, "--", "true"]);
  const backup = join(dataDir, "../backup");
  await batch.run(["backup", backup, ...commonArgs]);
  const restored = ["--data-dir", join(dataDir, "../restored")];
  await batch.run(["restore", backup, ...restored]);
  await batch.run(["timer", "add", "c", "--every", "1h", ...restored, "--", "true"]);
  const { stdout, stderr } = await batch.run(["events", "--after", "1", ...restored]);
  assert.match(stdout, /^\S+ \S+ UTC +TIMER_CREATED +c\n$/);
  assert.match(stderr, /pruned/);
  const droppedBy = async (...query: readonly string[]) => {
    const lines = (await batch.run(["events", ...query, "--jsonl", ...restored])).stdout.trimEnd().split("\n");
    return lines.map((line) => JSON.parse(line || "{}")).find(({ type }) => type === "DROPPED");
  };
  const { firstIndex, lastIndex, prunedUntilMs } = await droppedBy("--after", "1");
  assert.is(firstIndex, 2);
  for (const query of [[], ["--after", "0"], ["--since", "7d"]]) {
    assert.equal(await droppedBy(...query), { version: 1, type: "DROPPED", firstIndex: 1, lastIndex, prunedUntilMs });
  }
  for (const query of [
    ["-n", "1"],
    ["--after", `${lastIndex}`],
    ["--since", new Date(prunedUntilMs + 1).toISOString()],
  ]) {
    assert.is(await droppedBy(...query), undefined, query.join(" "));
  }
});

test("-f resumes after a restart and prints each event exactly once", async () => {
  const dataDir = join(scratchDirectory(), "data");
  const commonArgs = ["--data-dir", dataDir, "--timer", "ticker", "--type", "RUN_SUCCEEDED", "--jsonl"];
  const first = await startRuntime(dataDir);
  const feed = spawnKron(["events", "-f", "--after", "1", ...commonArgs]);
  await feed.line(/RUN_SUCCEEDED/);
  await first.kill();
  const second = await startRuntime(dataDir);
  const waitForLines = async (count: number): Promise<void> => {
    while (feed.lines.length < count) await feed.next();
  };
  await waitForLines(feed.lines.length + 5);
  await second.kill();
  const all = (await batch.run(["events", "--after", "1", ...commonArgs])).stdout.trimEnd().split("\n");
  await feed.kill();
  assert.ok(feed.lines.length >= 6);
  assert.equal(feed.lines, all.slice(0, feed.lines.length));
  assert.match(feed.stderr, /^note: Lost the connection to the scheduler; waiting to reconnect\n/);
});

test("-f waits for Kron to start, but fails if the directory is missing", async () => {
  const dataDir = join(scratchDirectory(), "data");
  await batch.run(["timer", "add", "a", "--every", "1h", "--data-dir", dataDir, "--", "true"]);
  const feed = spawnKron(["events", "-f", "--data-dir", dataDir]);
  await feed.waitForStderr(/^note: Kron isn't running in .*; waiting to connect\n$/);
  const runtime = await startRuntime(dataDir);
  await feed.line(/RUN_SUCCEEDED +ticker/);
  await Promise.all([feed.kill(), runtime.kill()]);
  assert.is((await batch.run(["events", "-f", "--data-dir", join(dataDir, "none")])).exitCode, 3);
  assert.is((await batch.run(["events", "-f", "--offline", "--data-dir", dataDir])).exitCode, 2);
});

test.run();
