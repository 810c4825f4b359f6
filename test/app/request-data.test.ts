/** Apps pass request data to these methods. Its type must never widen a call, and it must never choose code or a URL. */

import assert from "node:assert/strict";
import { Client } from "../../src/client.ts";
import { createTestKron } from "../../src/testing.ts";
import { noop } from "../support/runtimes.ts";
import { suite } from "../support/suite.ts";

const test = suite("request data");

const invalidOption = { code: "KRON_OPTION_INVALID" };

/** The client has no server, so a call that got past its checks would fail with another code. */
async function createApp() {
  const kron = await createTestKron({ logger: false });
  const task = kron.task("remind", noop);
  const tenant = kron.tenant("acme");
  const client = new Client("127.0.0.1:1", { token: "unused", deadline: 1 });

  for (const owner of [kron, tenant]) {
    await owner.enqueue(task, null, { id: "job", after: "1d" });
    await owner.schedule("timer", { task, every: "1d" });
  }

  const handles = [task.jobs, ...[kron, tenant, client].flatMap(({ jobs, timers }) => [jobs, timers])];
  return { kron, task, tenant, client, handles, [Symbol.asyncDispose]: () => kron.shutdown() };
}

function methodsOf(handle: object): string[] {
  const prototype = Object.getPrototypeOf(handle);
  const owners = prototype === Object.prototype ? [handle] : [handle, prototype];
  const names = owners.flatMap((owner) =>
    Object.entries(Object.getOwnPropertyDescriptors(owner))
      .filter(([, { value }]) => typeof value === "function")
      .map(([name]) => name),
  );
  return names.filter((name) => name !== "constructor");
}

async function call(handle: object, method: string, ...args: readonly unknown[]): Promise<unknown> {
  return Reflect.apply(Reflect.get(handle, method), handle, args);
}

test("a method for one job or timer only takes a string, and names its bulk form", async () => {
  await using app = await createApp();

  for (const handle of app.handles) {
    for (const method of methodsOf(handle).filter((name) => !/Many$|^list$|^count$/.test(name))) {
      const hint = `${method}Many` in handle && { hint: new RegExp(`${method}Many`) };
      for (const id of [{ all: true }, { prefix: "j" }, ["job"], false, 7, null, undefined])
        await assert.rejects(call(handle, method, id, {}), { code: "KRON_ID_INVALID", ...hint }, method);
    }
  }
});

test("a bulk change only takes a filter that narrows something", async () => {
  await using app = await createApp();
  const notFilters = ["job", "dead", ["job"], true, null, undefined];
  const wide = [{}, { all: "true" }, { timezone: "UTC" }, { text: [" ", " "] }, { timer: false, task: "remind" }];
  const malformed = [{ prefix: { toString: 1 } }, { ids: "job" }, { ids: false }, { group: false }, { state: {} }];

  for (const handle of app.handles) {
    for (const method of methodsOf(handle).filter((name) => name.endsWith("Many"))) {
      for (const filter of [...notFilters, ...wide, ...malformed])
        await assert.rejects(call(handle, method, filter), invalidOption, `${method}(${JSON.stringify(filter)})`);
    }
  }

  await assert.rejects(app.kron.jobs.cancelMany({ query: "id:*" }), invalidOption);
  await assert.rejects(app.task.queue.clear({ state: undefined }), invalidOption);
  assert.strictEqual((await app.kron.jobs.cancelMany({ timer: false, all: true })).changedCount, 1);
});

test.run();
