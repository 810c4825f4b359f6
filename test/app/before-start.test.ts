import { spawnSync } from "node:child_process";
import { pathToFileURL } from "node:url";
import * as assert from "uvu/assert";
import { quiet } from "../../scripts/harness/quiet.ts";
import { BeforeStart } from "../../src/app/before-start.ts";
import { defaultRetry } from "../../src/core/model/items/retry.ts";
import type { EncodedValue } from "../../src/core/values/encoded-value.ts";
import type { Registration } from "../../src/engine/commands/registration.ts";
import { maxQueuedRequests } from "../../src/ipc/protocol.ts";
import { KronError } from "../../src/primitives/errors.ts";
import { libraryPath } from "../support/library-path.ts";
import { codeOf, createKron, freshDirectory, noop, removeDirectories } from "../support/runtimes.ts";
import { definitionOf } from "../support/state-lab.ts";
import { suite } from "../support/suite.ts";

const test = suite("calls before start()");

test.after(removeDirectories);

function registrationOf(id: string, payloadBytes: number): Registration {
  const definition = definitionOf({ retry: defaultRetry });
  return {
    id,
    definition,
    key: "",
    atMs: undefined,
    payload: new Uint8Array(payloadBytes) as EncodedValue,
    requestedAtMs: 0,
  };
}

function queue(ids: readonly string[], payloadBytes: number): BeforeStart {
  const beforeStart = new BeforeStart(quiet);
  for (const id of ids) beforeStart.add({ registration: registrationOf(id, payloadBytes), callback: noop });
  return beforeStart;
}

test("limits the bytes in flight when storing timers, and preserves their order", async () => {
  const ids: string[] = [];
  let bytes = 0;
  let peakBytes = 0;
  const runtime = {
    async schedule({ id, payload }: Registration) {
      const payloadBytes = payload?.length ?? 0;
      ids.push(id);
      bytes += payloadBytes;
      peakBytes = Math.max(peakBytes, bytes);
      await Promise.resolve();
      bytes -= payloadBytes;
      return { id, action: "created" } as const;
    },
  };
  const scheduled = Array.from({ length: 1_000 }, (_, n) => `t${n}`);
  const beforeStart = queue(scheduled, 256 * 1_024);
  await beforeStart.store(runtime);
  beforeStart.clear();
  assert.equal([ids, beforeStart.ids.size], [scheduled, 0]);
  assert.ok(peakBytes < 64 * 2 ** 20, `${peakBytes} bytes in flight`);
  const rejecting = { schedule: () => Promise.reject(new KronError("KRON_DISK_FULL", "no")) };
  const rejected = queue(["t"], 0);
  assert.is(await codeOf(() => rejected.store(rejecting)), "KRON_DISK_FULL");
  assert.is(rejected.ids.size, 1);
});

test("lets the event loop turn while storing many timers, even if one has been rejected", async () => {
  let count = 0;
  const runtime = {
    async schedule({ id }: Registration) {
      if (count++ > 0) return { id, action: "created" } as const;

      for (const endMs = performance.now() + 5; performance.now() < endMs;);
      throw new KronError("KRON_DISK_FULL", "no");
    },
  };
  const ids = Array.from({ length: 1_000 }, (_, n) => `t${n}`);
  const countAtTurn = new Promise((resolve) => setImmediate(() => resolve(count)));

  assert.is(await codeOf(() => queue(ids, 0).store(runtime)), "KRON_DISK_FULL");
  assert.is(await countAtTurn, 100);
});

test.slow("keeps the calls in flight below the connection's limit", async () => {
  let calls = 0;
  let peakCalls = 0;
  const runtime = {
    async schedule({ id }: Registration) {
      calls += 1;
      peakCalls = Math.max(peakCalls, calls);
      await Promise.resolve();
      calls -= 1;
      return { id, action: "created" } as const;
    },
  };
  await queue(
    Array.from({ length: maxQueuedRequests + 10_000 }, (_, n) => `t${n}`),
    0,
  ).store(runtime);
  assert.ok(peakCalls < maxQueuedRequests, `${peakCalls} calls in flight`);
});

test("a timer scheduled during start() is applied after the declared ones", async () => {
  const kron = createKron({ dataDir: freshDirectory() });
  await kron.schedule("t", { every: "1h" }, noop);
  let later: Promise<unknown> | undefined;
  kron.once("timer", () => {
    later = kron.schedule("t", { every: "2h" }, noop);
  });
  await kron.start();
  assert.equal(await later, { id: "t", action: "updated" });
  assert.equal((await kron.status("t"))?.options.every, "2h");
  await kron.shutdown();
});

test("a timer that's cancelled and rescheduled during start() stays scheduled", async () => {
  const kron = createKron({ dataDir: freshDirectory() });
  await kron.schedule("t", { every: "1h" }, noop);
  let later: Promise<unknown> | undefined;
  kron.once("timer", () => {
    later = Promise.all([kron.timers.cancel("t"), kron.schedule("t", { every: "2h" }, noop)]);
  });
  await kron.start();
  await later;
  const { state, options } = (await kron.status("t")) ?? {};
  assert.equal([state, options?.every], ["scheduled", "2h"]);
  await kron.shutdown();
});

test("reads and changes reject, and a later start() doesn't apply them", async () => {
  await using kron = createKron();
  const mail = kron.task("mail", noop);
  await mail.schedule("t", { every: "1h" });

  for (const call of [
    () => kron.status("t"),
    () => kron.list(),
    () => kron.health(),
    () => kron.jobs.cancel("t"),
    () => kron.timers.pause("t"),
    () => kron.timers.update("t", { every: "2h" }),
    () => kron.timers.cancelMany({ all: true }),
    () => kron.pauseAll(),
    () => mail.queue.pause(),
  ])
    assert.is(await codeOf(call), "KRON_NOT_STARTED", String(call));

  await kron.start();
  assert.equal([(await kron.status("t"))?.state, await kron.pauses()], ["scheduled", []]);
});

test.slow("a script that never starts is warned about its timers, and exits normally", () => {
  const code = `import { kron } from "${pathToFileURL(libraryPath)}";
    await kron.schedule("forgotten", { every: "1h", task: "mail" });`;
  const { status, stderr } = spawnSync(process.execPath, ["--input-type=module", "-e", code], { encoding: "utf8" });
  assert.is(status, 0);
  assert.match(stderr, "forgotten");
});

test.run();
