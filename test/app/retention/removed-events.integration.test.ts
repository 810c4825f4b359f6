import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { join } from "node:path";
import { kronAsync } from "../../bin/kron-process.ts";
import { follow } from "../../server/http/http-rig.ts";
import { deploy } from "../../support/modes.ts";
import { createKron, freshDirectory } from "../../support/runtimes.ts";
import { suite } from "../../support/suite.ts";

const test = suite("a removed job's events and output");

test("kron events leaves them out, but shows a later job that has the same ID", async () => {
  const dataDir = freshDirectory();
  await using kron = createKron({ dataDir });
  kron.task("mail", { retry: false }, ({ payload }) => Promise.reject(new Error(`No mailbox ${payload}`)));
  await kron.start();
  await kron.schedule("digest", { task: "mail", every: "1d", payload: "removed-3", group: 7 });

  await (await kron.enqueue("mail", "kept-1")).finished();
  await (await kron.enqueue("mail", "removed-1", { id: "removed-id", group: 7 })).finished();
  await (await kron.enqueue("mail", "removed-2", { id: "reused", group: 7 })).finished();
  await (await kron.timers.trigger("digest")).finished();
  await kron.jobs.removeMany({ group: 7 });

  const latest = await kronAsync(["events", "--limit", "1", "--type", "RUN_DEAD", "--data-dir", dataDir]);
  assert.match(latest.stdout, /kept-1/);

  await (await kron.enqueue("mail", "kept-2", { id: "reused" })).finished();
  const { stdout } = await kronAsync(["events", "--since", "1h", "--jsonl", "--data-dir", dataDir]);
  assert.deepEqual([...new Set(stdout.match(/(kept|removed)-(\d|id)/g))], ["kept-1", "kept-2"]);
});

for (const source of ["memory", "the journal"]) {
  test(`a feed that resumes from ${source} skips them, and the rest keep their IDs`, async () => {
    const { kron, httpUrl, storage, close } = await deploy("server");
    try {
      const token = readFileSync(join(storage.dataDir as string, "kron.cluster-token"), "utf8").trim();
      const open = (headers = {}) =>
        follow(Number(new URL(httpUrl as string).port), "/v1/events", { authorization: `Bearer ${token}`, ...headers });
      // The server only keeps events in memory once it has had a client.
      const live = source === "memory" ? await open() : undefined;

      await kron.enqueueMany(["removed", "kept"].map((id) => ({ task: "mail", id, after: "1h" })));
      await kron.jobs.cancelMany({ task: "mail" });
      await kron.jobs.remove("removed");

      const resumed = await open({ "last-event-id": "000000001-zzz" });
      await resumed.until(/"job_id":"kept"/);
      await live?.until(/"job_id":"removed"/);
      for (const feed of [live, resumed]) feed?.response.destroy();

      assert.doesNotMatch(resumed.text(), /"job_id":"removed"/);
      assert.match(resumed.text(), /id: \w+-001\nevent: JOB_CANCELLED/);
    } finally {
      await close();
    }
  });
}

test("its captured output is hidden, whether or not Kron is running", async () => {
  const dataDir = freshDirectory();
  await using kron = createKron({ dataDir });
  await kron.start();
  await kron.schedule("digest", { every: "1d", command: [process.execPath, "-p", "'ada@' + 'example.org'"] });
  const job = await kron.timers.trigger("digest");
  await job.finished();

  const runId = job.id.split("@")[1] as string;
  const readLogs = async () => {
    const latest = await kronAsync(["timer", "logs", "digest", "--data-dir", dataDir]);
    const named = await kronAsync(["timer", "logs", "digest", "--run", runId, "--data-dir", dataDir]);
    return [latest, named].map(({ stdout }) => stdout.includes("ada@example.org"));
  };
  assert.deepEqual(await readLogs(), [true, true]);

  await kron.jobs.remove(job.id);
  assert.deepEqual(await readLogs(), [false, false]);
  await kron.shutdown();
  assert.deepEqual(await readLogs(), [false, false]);
});

test("its timer stops showing its error", async () => {
  await using kron = createKron();
  kron.task("mail", { retry: false }, ({ payload }) => Promise.reject(new Error(`No mailbox ${payload}`)));
  await kron.start();
  await kron.schedule("digest", { task: "mail", every: "1d" });

  const ids: string[] = [];
  for (const payload of ["ada", "bob"]) {
    const job = await kron.timers.trigger("digest", { payload });
    await job.finished();
    ids.push(job.id);
  }

  const messages = [];
  for (const id of ids) {
    await kron.jobs.remove(id);
    messages.push((await kron.timers.get("digest"))?.lastError?.message);
  }
  assert.deepEqual(messages, ["No mailbox bob", undefined]);
});

test.run();
