/**
 * Makes every pair of changes without awaiting the first, and expects the same responses and state as when it's
 * awaited.
 */

import assert from "node:assert/strict";
import { EventEmitter } from "node:events";
import { setImmediate } from "node:timers/promises";
import { z } from "zod";
import { freePort } from "../../scripts/harness/free-port.ts";
import { quiet } from "../../scripts/harness/quiet.ts";
import { Client } from "../../src/client/client.ts";
import { parseKronOptions } from "../../src/config/kron-options.ts";
import type { MethodName } from "../../src/contract/operations.ts";
import { parseNodeFlags } from "../../src/host/nodes/node-options.ts";
import { ServerNode } from "../../src/host/nodes/server-node.ts";
import { defineTask, type KronError } from "../../src/index.ts";
import type { TenantKron } from "../../src/kron.ts";
import { deploy, modes, skipReasonOf } from "../support/modes.ts";
import { freshDirectory, noop } from "../support/runtimes.ts";
import { suite } from "../support/suite.ts";

const test = suite("call pairs");

/** The changes that neither `Kron` nor `Client` makes to jobs and timers. */
type OtherChange =
  | `${"runtime" | "notify" | "clock" | "journal" | "history" | "ids" | "outbox" | "sync" | "state" | "token" | "cluster"}.${string}`
  | "job.copy"
  | "run.invoke";

/** `turn` is 1 or 2, so that two calls of the same kind leave different states. */
type Change = (api: TenantKron, turn: number) => Promise<unknown>;

// It has no handler, so only the calls change its jobs.
const task = "mail";
const validatedTask = defineTask(task, { schema: z.unknown().refine(() => setImmediate(true)) });

const changes = Object.entries<Change>({
  "timer.schedule": (api, payload) => api.schedule("a", { task, after: "1h", payload }),
  "timer.update": (api, payload) => api.timers.update("a", { payload }),
  "timer.cancel": (api) => api.timers.cancel("a"),
  "timer.pause": (api) => api.timers.pause("a"),
  "timer.resume": (api) => api.timers.resume("a"),
  "job.act": (api) => api.jobs.promote("a"),
  "timer.dismiss": (api) => api.timers.dismiss("a"),
  "timer.remove": (api) => api.timers.remove("a"),
  "timer.trigger": (api) => api.timers.trigger("a"),
  "job.act, retry": (api) => api.jobs.retry("a"),
  "job.act, prioritize": (api, priority) => api.jobs.prioritize("a", { priority }),
  "job.signal": (api, value) => api.jobs.signal("a", "go", value),
  "job.update": (api, payload) => api.jobs.update("a", { payload }),
  "timer.change": (api) => api.timers.pauseMany({ ids: ["a"] }),
  "job.change": (api) => api.jobs.cancelMany({ task }),
  "job.enqueue": (api, payload) => api.enqueue(task, payload, { id: "a", after: "1h", unique: "waiting" }),
  "job.enqueue, validated": (api, payload) => api.enqueue(validatedTask, payload, { id: "a", after: "1h" }),
  "job.enqueue, generated ID": (api, payload) => api.enqueue(task, payload, { after: "1h" }),
  "all.pause": (api, turn) => api.pauseAll({ reason: String(turn) }),
  "all.resume": (api) => api.resumeAll(),
  "queue.pause": (api, turn) => api.queue(task).pause({ reason: String(turn) }),
  "queue.resume": (api) => api.queue(task).resume(),
  "queue.update": (api, concurrency) => api.queue(task).update({ concurrency }),
  "queue.clear": (api) => api.queue(task).clear(),
} satisfies Record<Exclude<MethodName<"change">, OtherChange> | `${string}, ${string}`, Change>);

/** Leaves out times and generated IDs. */
const comparedFields =
  "action changed changedCount isDuplicate payload queue reason scheduled state timerCount waiting".split(" ");

async function observe(api: TenantKron, first: Change, second: Change, isAwaited: boolean): Promise<unknown> {
  // Leave one-time timer `a` with a run that isn't due, so that most changes apply to it.
  await api.schedule("a", { task, after: "1h", payload: 0 });
  await api.timers.trigger("a");
  await api.timers.update("a", { after: "1h" });

  const toCode = ({ code }: KronError): string => code;
  const firstResponse = first(api, 1).catch(toCode);
  if (isAwaited) await firstResponse;
  const responses = await Promise.all([firstResponse, second(api, 2).catch(toCode)]);

  const state = await Promise.all([api.status("a"), api.jobs.get("a"), api.pauses()]);
  return JSON.stringify([responses, state], comparedFields);
}

/** Each trial has a tenant of its own, so they can share writes. */
async function checkPairs(
  withTenant: (tenant: string, use: (api: TenantKron) => Promise<unknown>) => Promise<unknown>,
): Promise<void> {
  for (const [row, [firstName, first]] of changes.entries()) {
    const trials = changes.map(async ([secondName, second], column) => {
      const [actual, expected] = await Promise.all(
        [false, true].map((isAwaited) =>
          withTenant(`${row}-${column}-${isAwaited}`, (api) => observe(api, first, second, isAwaited)),
        ),
      );
      return actual === expected ? [] : { firstName, secondName, actual, expected };
    });
    assert.deepEqual((await Promise.all(trials)).flat(), []);
  }
}

for (const mode of modes) {
  const skipReason = skipReasonOf(mode);
  if (skipReason !== undefined) {
    test.skip(mode, skipReason);
    continue;
  }

  test(mode, async () => {
    const { kron, close } = await deploy(mode);
    await checkPairs((tenant, use) => use(kron.tenant(tenant))).finally(close);
  });
}

test("Client", async () => {
  const [http, token] = [`127.0.0.1:${await freePort()}`, "the-cluster-token"];
  const server = await ServerNode.start({
    dataDir: freshDirectory(),
    runtime: parseKronOptions({ logger: quiet, snapshot: "file" }),
    node: parseNodeFlags({ http, clusterToken: token }, {}),
    events: new EventEmitter(),
    wantsRoutineRuns: false,
    drainMs: 0,
    onStopRequested: noop,
  });

  await checkPairs(async (tenant, use) => {
    const client = new Client(`http://${http}`, { token, tenant });
    return use(client as unknown as TenantKron).finally(() => client.close());
  }).finally(() => server.stop(0));
});

test.run();
