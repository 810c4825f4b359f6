/** A runtime with very many timers, and clients that do not behave: it continues running what is due. */

import { copyFileSync, symlinkSync } from "node:fs";
import { join } from "node:path";
import * as assert from "uvu/assert";
import { askTimer } from "../../src/api/contract/call-operation.ts";
import type { Caller } from "../../src/api/contract/operations.ts";
import type { TimerRow } from "../../src/core/views/views.ts";
import { IpcClient } from "../../src/ipc/client.ts";
import { isKronError } from "../../src/primitives/errors.ts";
import { systemClock } from "../../src/system/system.ts";
import { copyDirectory } from "../support/copy-directory.ts";
import { suite } from "../support/suite.ts";
import { kron, kronJson, scratchDirectory } from "./command-line.ts";
import { kronAside, type LiveProcess, spawnKron, startRuntime } from "./live-process.ts";

const test = suite("live scale");
const count = 30_000;
const others = ["endless", "flaky", "quick", "ticker"];
const dataDir = join(scratchDirectory(), "data");
const at = ["--data-dir", dataDir];
let runtime: LiveProcess;

test.before(async () => {
  runtime = await startRuntime(dataDir, count);
});

test.after(async () => {
  await runtime.kill();
});

function connect(): Promise<IpcClient> {
  return IpcClient.connect(dataDir, { clock: systemClock() });
}

/** Runs of the timer that is due all the time, so far. */
async function ticks(client: IpcClient): Promise<number> {
  return (await askTimer(client as Caller, "ticker")).timer.succeededCount;
}

/** Resolves once the timer has run another few times. */
async function ticksOn(client: IpcClient): Promise<void> {
  const before = await ticks(client);
  while ((await ticks(client)) < before + 3) await new Promise((resolve) => setTimeout(resolve, 10));
}

test("30,000 timers arrive whole, in pages, while jobs continue", async () => {
  const [lister, watcher] = await Promise.all([connect(), connect()]);
  const before = await ticks(watcher);
  const during: number[] = [];
  const ids = new Set<string>();
  let pages = 0;
  for await (const page of lister.stream("timer.list", null, { window: 4 })) {
    pages += 1;
    const { items: timers } = page as { items: readonly TimerRow[] };
    assert.ok(timers.length <= 500);
    for (const { id } of timers) ids.add(id);
    if (pages % 15 === 0) during.push(await ticks(watcher));
  }
  assert.is(ids.size, count + others.length);
  assert.ok(pages >= (count + others.length) / 500, `${pages} pages`);
  assert.ok((during.at(-1) ?? 0) > before, `it ran ${before} times before, then ${during.join(", ")}`);
  await Promise.all([lister.close(), watcher.close()]);
});

test("kron timer list shows all of them, once and sorted", async () => {
  const { exitCode, stdout, stderr } = await kronAside(["timer", "list", "--json", ...at]);
  assert.equal([exitCode, stderr], [0, ""]);
  const { timers, runtime: seen } = JSON.parse(stdout) as { timers: { id: string }[]; runtime: { via: string } };
  assert.is(seen.via, "socket");
  const expected = [...others, ...Array.from({ length: count }, (_, i) => `t-${String(i).padStart(6, "0")}`)].sort();
  assert.ok(timers.length === expected.length && timers.every(({ id }, i) => id === expected[i]), `${timers.length}`);
});

test("a client that stops reading delays no others", async () => {
  const lazy = await connect();
  const stream = lazy.stream("timer.list", null, { window: 1 });
  const firstPage = (await stream.next()).value as { items: readonly TimerRow[] };
  const feed = lazy.stream("events", null, { window: 1 });
  await feed.next();
  const busy = await connect();
  await ticksOn(busy);
  assert.is(((await busy.call("runtime.status")) as { state: string }).state, "running");
  let rest = firstPage.items.length;
  for await (const page of stream) rest += (page as { items: readonly TimerRow[] }).items.length;
  assert.is(rest, count + others.length, "and gets the rest when it reads on");
  await Promise.all([lazy.close(), busy.close()]);
});

test("a client that disconnects in the middle of a list leaves no work behind", async () => {
  const busy = await connect();
  for (let i = 0; i < 5; i++) {
    const gone = await connect();
    const stream = gone.stream("timer.list", null, { window: 1 });
    await stream.next();
    await gone.close();
  }
  await ticksOn(busy);
  await busy.close();
});

test("the runtime of another directory is not asked", () => {
  const copy = join(scratchDirectory(), "copy");
  copyDirectory(dataDir, copy);
  copyFileSync(join(dataDir, "kron.token"), join(copy, "kron.token"));
  symlinkSync(join(dataDir, "kron.sock"), join(copy, "kron.sock"));
  const status = kron(["runtime", "status", "--data-dir", copy]);
  assert.equal([status.exitCode === 0, status.stdout], [false, ""], status.stderr);
  const { runtime: seen } = kronJson(["timer", "status", "quick", "--offline", "--data-dir", copy]);
  assert.is((seen as { via: string }).via, "files");
});

test("a runtime that hangs is distinguished from a stopped one, and its files are read", () => {
  runtime.child.kill("SIGSTOP");
  try {
    const status = kron(["runtime", "status", ...at]);
    assert.is(status.exitCode, 4);
    assert.match(status.stderr, new RegExp(`Process ${runtime.child.pid} is using .* but isn't responding`));
    const { runtime: seen } = kronJson(["timer", "status", "quick", ...at]);
    assert.equal(seen, { ...(seen as object), state: "running", pid: runtime.child.pid, via: "files" });
    const report = kronJson(["doctor", ...at]) as { runtime: { own: object }; notes: { code: string }[] };
    assert.is((report.runtime.own as { reachable: boolean }).reachable, false);
    assert.ok(report.notes.some(({ code }) => code === "runtime-silent"));
  } finally {
    runtime.child.kill("SIGCONT");
  }
});

test("a runtime that is killed in the midst of an answer is a clear error", async () => {
  const client = await connect();
  const stream = client.stream("timer.list", null, { window: 1 });
  await stream.next();
  const feed = spawnKron(["events", "-f", "--jsonl", ...at]);
  await feed.line(/RUN_SUCCEEDED/);
  await runtime.kill();
  const error: unknown = await (async () => {
    for await (const _page of stream);
  })().catch((thrown: unknown) => thrown);
  assert.ok(isKronError(error, "KRON_DISCONNECTED"), String(error));
  await feed.kill();
  await client.close();
  const { runtime: seen } = kronJson(["timer", "status", "quick", ...at]);
  assert.equal([(seen as { state: string }).state, (seen as { via: string }).via], ["ended", "files"]);
});

test.run();
