/** Checks that a runtime keeps running due timers while it serves 30,000 timers to slow or misbehaving clients. */

import { copyFileSync, symlinkSync } from "node:fs";
import { join } from "node:path";
import * as assert from "uvu/assert";
import type { TimerRow } from "../../src/core/views/views.ts";
import { fetchTimer } from "../../src/ipc/call-operation.ts";
import type { Caller } from "../../src/ipc/caller.ts";
import { IpcClient } from "../../src/ipc/client.ts";
import { isKronError } from "../../src/primitives/errors.ts";
import { systemClock } from "../../src/system/system.ts";
import { copyDirectory } from "../support/copy-directory.ts";
import { suite } from "../support/suite.ts";
import { kron, kronJson, scratchDirectory } from "./command-line.ts";
import { type LiveProcess, spawnKron, spawnKronAndWait, startRuntime } from "./live-process.ts";

const test = suite("CLI at scale");
const count = 30_000;
const builtInIds = ["endless", "flaky", "quick", "ticker"];
const dataDir = join(scratchDirectory(), "data");
const dataDirArgs = ["--data-dir", dataDir];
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

/** Returns how many times the `ticker` timer has succeeded. */
async function ticks(client: IpcClient): Promise<number> {
  return (await fetchTimer(client as Caller, "ticker")).timer.succeededCount;
}

/** Resolves once `ticker` has run three more times. */
async function waitForTicks(client: IpcClient): Promise<void> {
  const before = await ticks(client);
  while ((await ticks(client)) < before + 3) await new Promise((resolve) => setTimeout(resolve, 10));
}

test("streams 30,000 timers in pages while jobs keep running", async () => {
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
  assert.is(ids.size, count + builtInIds.length);
  assert.ok(pages >= (count + builtInIds.length) / 500, `${pages} pages`);
  assert.ok((during.at(-1) ?? 0) > before, `ticker had run ${before} times, then ${during.join(", ")}`);
  await Promise.all([lister.close(), watcher.close()]);
});

test("timer list prints every timer once, in order", async () => {
  const { exitCode, stdout, stderr } = await spawnKronAndWait(["timer", "list", "--json", ...dataDirArgs]);
  assert.equal([exitCode, stderr], [0, ""]);
  const { timers, runtime: runtimeInfo } = JSON.parse(stdout) as { timers: { id: string }[]; runtime: { via: string } };
  assert.is(runtimeInfo.via, "socket");
  const expected = [
    ...builtInIds,
    ...Array.from({ length: count }, (_, i) => `t-${String(i).padStart(6, "0")}`),
  ].sort();
  assert.ok(timers.length === expected.length && timers.every(({ id }, i) => id === expected[i]), `${timers.length}`);
});

test("a stalled client doesn't delay other clients", async () => {
  const stalled = await connect();
  const stream = stalled.stream("timer.list", null, { window: 1 });
  const firstPage = (await stream.next()).value as { items: readonly TimerRow[] };
  const feed = stalled.stream("events", null, { window: 1 });
  await feed.next();
  const busy = await connect();
  await waitForTicks(busy);
  assert.is(((await busy.call("runtime.status")) as { state: string }).state, "running");
  let rest = firstPage.items.length;
  for await (const page of stream) rest += (page as { items: readonly TimerRow[] }).items.length;
  assert.is(rest, count + builtInIds.length, "the stalled client gets the rest when it resumes");
  await Promise.all([stalled.close(), busy.close()]);
});

test("keeps running timers after clients disconnect mid-stream", async () => {
  const busy = await connect();
  for (let i = 0; i < 5; i++) {
    const disconnecting = await connect();
    const stream = disconnecting.stream("timer.list", null, { window: 1 });
    await stream.next();
    await disconnecting.close();
  }
  await waitForTicks(busy);
  await busy.close();
});

test("doesn't query a runtime that belongs to another directory", () => {
  const copy = join(scratchDirectory(), "copy");
  copyDirectory(dataDir, copy);
  copyFileSync(join(dataDir, "kron.token"), join(copy, "kron.token"));
  symlinkSync(join(dataDir, "kron.sock"), join(copy, "kron.sock"));
  const status = kron(["runtime", "status", "--data-dir", copy]);
  assert.equal([status.exitCode === 0, status.stdout], [false, ""], status.stderr);
  const { runtime: runtimeInfo } = kronJson(["timer", "status", "quick", "--data-dir", copy]);
  assert.is((runtimeInfo as { via: string }).via, "files");
});

test("tells an unresponsive runtime from a stopped one and falls back to the files", () => {
  runtime.child.kill("SIGSTOP");
  try {
    const status = kron(["runtime", "status", ...dataDirArgs]);
    assert.is(status.exitCode, 4);
    assert.match(status.stderr, new RegExp(`Process ${runtime.child.pid} is using .* but isn't responding`));
    const { runtime: runtimeInfo } = kronJson(["timer", "status", "quick", ...dataDirArgs]);
    assert.equal(runtimeInfo, { ...(runtimeInfo as object), state: "running", pid: runtime.child.pid, via: "files" });
    const report = kronJson(["doctor", ...dataDirArgs]) as { runtime: { live: object }; notes: { code: string }[] };
    assert.is((report.runtime.live as { reachable: boolean }).reachable, false);
    assert.ok(report.notes.some(({ code }) => code === "runtime-unresponsive"));
  } finally {
    runtime.child.kill("SIGCONT");
  }
});

test("a stream fails with KRON_DISCONNECTED if the runtime is killed mid-response", async () => {
  const client = await connect();
  const stream = client.stream("timer.list", null, { window: 1 });
  await stream.next();
  const feed = spawnKron(["events", "-f", "--jsonl", ...dataDirArgs]);
  await feed.line(/RUN_SUCCEEDED/);
  await runtime.kill();
  const error: unknown = await (async () => {
    for await (const _page of stream);
  })().catch((thrown: unknown) => thrown);
  assert.ok(isKronError(error, "KRON_DISCONNECTED"), String(error));
  await feed.kill();
  await client.close();
  const { runtime: runtimeInfo } = kronJson(["timer", "status", "quick", ...dataDirArgs]);
  assert.equal([(runtimeInfo as { state: string }).state, (runtimeInfo as { via: string }).via], ["crashed", "files"]);
});

test.run();
