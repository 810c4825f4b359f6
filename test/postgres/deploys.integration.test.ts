/** A replica that's busy or shutting down doesn't hold up the others. */

import { execFileSync } from "node:child_process";
import { equal, is } from "uvu/assert";
import { until } from "../../scripts/harness/deadline.ts";
import { postgresMissing } from "../../scripts/harness/postgres-server.ts";
import { quiet } from "../../scripts/harness/quiet.ts";
import { parseStore } from "../../src/config/store-options.ts";
import { IpcClient } from "../../src/ipc/client.ts";
import { StoreNode } from "../../src/postgres/store-node.ts";
import { candidateMethod } from "../../src/postgres/succession.ts";
import { readLog } from "../../src/postgres/tables/read-log.ts";
import { systemClock, systemRandom } from "../../src/system/system.ts";
import { isLeader, stopAll } from "../support/modes.ts";
import { suite } from "../support/suite.ts";
import { Stores } from "./stores.ts";

const test = suite("postgres deploys");
const stores = new Stores(test);

/** Runs `code` in another replica, and blocks this thread until that has exited. */
function runInReplica(code: string): string {
  const program = `import { Kron } from ${JSON.stringify(new URL("../support/shipped.js", import.meta.url))};
    const kron = new Kron({ store: ${JSON.stringify({ url: stores.url, schema: stores.schema })}, logger: false });
    await kron.start();
    ${code}`;
  return execFileSync(process.execPath, ["--input-type=module", "-e", program], { encoding: "utf8", timeout: 60_000 });
}

test.skipRest(postgresMissing);

test("another replica starts, enqueues and runs a job while the leader's event loop is blocked", async () => {
  const leader = stores.createFactory()();
  await leader.start();

  const output = runInReplica(`const job = await kron.task("mail", () => "sent").enqueue();
    console.log(await job.result());
    await kron.shutdown();`);
  is(output, "sent\n");
  is(await isLeader(leader), true);
  await leader.shutdown();
});

test("the newest replica loads the backlog before it takes over, and starts the most urgent job first", async () => {
  const starts: unknown[] = [];
  const info = (fields: object, message: string): void => {
    if (message === "The engine has started") starts.push(Object(fields).wasStandby);
  };
  const make = stores.createFactory({ logger: { ...quiet, info }, concurrency: 1 });
  const [leader, older, newest] = [make(), make(), make()];
  for (const kron of [leader, older, newest]) await kron.start();
  for (let batch = 0; batch < 12; batch++)
    await leader.enqueueMany(Array.from({ length: 1_000 }, () => ({ task: "mail", priority: 2 })));
  await leader.enqueue("mail", undefined, { id: "urgent", priority: 1 });

  await leader.shutdown({ drain: "1m" });
  const started: string[] = [];
  newest.task("mail", ({ timerId }) => void started.push(timerId));
  await until(() => started.length > 0, "a job has started");

  equal([starts, started[0], await isLeader(newest)], [[false, true], "urgent", true]);
  await stopAll([older, newest]);
});

test("a leader keeps the entries that its successor is loading", async () => {
  const leader = stores.createFactory()();
  await leader.start();
  await leader.enqueue("mail");

  const deps = { clock: systemClock(), random: systemRandom() };
  const successor = await StoreNode.open(parseStore({ url: stores.url, schema: stores.schema }), deps);
  const client = await IpcClient.overSocket((await successor.dial()).socket, deps);
  const { link } = await client.link(candidateMethod, { ageMs: 0, hasState: false });
  const stopped = leader.shutdown({ drain: "2m" });
  await new Promise((resolve) => link.onMessages(() => resolve(link.send(["loading"]))));
  await client.call("journal.compact");

  const indexes: number[] = [];
  await readLog(successor.table, (index) => void indexes.push(index));
  is(indexes[0], 1);

  await client.close();
  await stopped;
  await successor.close();
});

test.run();
