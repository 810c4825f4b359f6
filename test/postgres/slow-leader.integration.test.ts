import { equal } from "uvu/assert";
import { postgresMissing } from "../../scripts/harness/postgres-server.ts";
import { quiet } from "../../scripts/harness/quiet.ts";
import { Kron, KronError } from "../../src/index.ts";
import { defaultCallTimeoutMs, IpcClient } from "../../src/ipc/client.ts";
import { suite } from "../support/suite.ts";
import { Stores } from "./stores.ts";

const test = suite("a slow leader");
const stores = new Stores(test);

test.skipRest(postgresMissing);

test("a change isn't overtaken after a long wait in its connection's queue", async () => {
  await using kron = new Kron({ store: { url: stores.url, schema: "slow_leader", lease: "1h" }, logger: quiet });
  await kron.start();

  const { call } = IpcClient.prototype;
  let sendCount = 0;
  IpcClient.prototype.call = function (method, params, options) {
    const queuedMs = method === "app.enqueue" && ++sendCount === 1 ? 2 * defaultCallTimeoutMs : 0;
    if (queuedMs <= (options?.deadlineMs ?? defaultCallTimeoutMs)) return call.call(this, method, params, options);
    return Promise.reject(new KronError("KRON_REQUEST_TIMEOUT", "The call was never sent"));
  };

  try {
    await Promise.all(["first", "second"].map((payload) => kron.enqueue("mail", payload, { id: "a" })));
    equal([(await kron.jobs.get("a"))?.payload, sendCount], ["first", 2]);
  } finally {
    IpcClient.prototype.call = call;
  }
});

test.run();
