/** The kernel stores a job as a timer, but no method or command lets that show. */

import assert from "node:assert/strict";
import type { Kron, KronError } from "../../src/index.ts";
import { kronAsync } from "../bin/kron-process.ts";
import { deploy } from "../support/modes.ts";
import { codeOf, removeDirectories } from "../support/runtimes.ts";
import { suite } from "../support/suite.ts";

const test = suite("enqueued jobs");

test.after(removeDirectories);

async function addJobs(kron: Kron) {
  const mail = kron.task("mail", ({ log }) => log.info("sent"));
  await (await mail.enqueue(1, { id: "done" })).finished();
  for (const id of ["later", "cancelled"]) await mail.enqueue(1, { id, after: "1h" });
  await kron.jobs.cancel("cancelled");
  return mail;
}

for (const mode of ["embedded", "attached"] as const) {
  test(`${mode}: timers and schedule refuse an enqueued job's ID`, async () => {
    const { kron, close } = await deploy(mode);
    await using _ = { [Symbol.asyncDispose]: close };
    const mail = await addJobs(kron);

    for (const id of ["later", "done"]) {
      const before = await kron.jobs.get(id);
      for (const verb of ["pause", "resume", "cancel", "dismiss", "remove", "history", "nextRuns"] as const)
        assert.strictEqual(await codeOf(() => kron.timers[verb](id)), "KRON_TIMER_NOT_FOUND", verb);
      assert.strictEqual(await codeOf(() => kron.timers.trigger(id)), "KRON_TIMER_NOT_FOUND");
      assert.strictEqual(await codeOf(() => kron.timers.update(id, { every: "1h" })), "KRON_TIMER_NOT_FOUND");
      assert.strictEqual((await kron.timers.removeMany({ ids: [id] })).items[0]?.code, "KRON_TIMER_NOT_FOUND");
      assert.strictEqual(await kron.timers.get(id), undefined);

      assert.strictEqual(await codeOf(() => mail.schedule(id, { after: "2h" })), "KRON_ID_TAKEN");
      assert.strictEqual(await codeOf(() => kron.schedule(id, { every: "1h" }, () => undefined)), "KRON_ID_TAKEN");
      assert.deepEqual(await kron.jobs.get(id), before);
    }

    // A cancelled job's ID is free, and a merge doesn't turn a timer back into a job.
    await mail.schedule("cancelled", { after: "1h" });
    await mail.enqueue(2, { id: "cancelled", unique: "waiting" });
    assert.strictEqual((await kron.timers.get("cancelled"))?.payload, 2);
  });

  test(`${mode}: jobs.history has the log lines of any job, but not of a recurring timer`, async () => {
    const { kron, close } = await deploy(mode);
    await using _ = { [Symbol.asyncDispose]: close };
    const mail = await addJobs(kron);
    await mail.schedule("daily", { every: "1d" });
    await (await kron.timers.trigger("daily")).finished();
    const extra = await kron.timers.trigger("daily");
    await extra.finished();

    for (const id of ["done", extra.id]) {
      const runs = await mail.jobs.history(id);
      assert.deepEqual(
        runs.map(({ jobId, log }) => [jobId, log?.[0]?.message]),
        [[id, "sent"]],
      );
    }
    assert.deepEqual(await kron.jobs.history("later"), []);

    assert.strictEqual(await codeOf(() => kron.jobs.history("daily")), "KRON_JOB_NOT_FOUND");
    assert.strictEqual(await codeOf(() => kron.tenant("acme").jobs.history("done")), "KRON_JOB_NOT_FOUND");
    assert.strictEqual(await codeOf(() => kron.task("other", () => 1).jobs.history("done")), "KRON_JOB_NOT_FOUND");
    assert.strictEqual(await codeOf(() => mail.enqueue(1, { id: "daily" })), "KRON_ID_TAKEN");
  });
}

test("status() and list() point to jobs when they're called as if on one", async () => {
  const { kron, close } = await deploy("embedded");
  await using _ = { [Symbol.asyncDispose]: close };
  const job = await kron.enqueue("mail", 1, { after: "1h" });
  assert.strictEqual(await kron.status(job.id), undefined);
  assert.deepEqual(await kron.list({ task: "mail" }), []);

  for (const id of [job, 7])
    await assert.rejects(kron.status(id as never), { code: "KRON_ID_INVALID", hint: /kron\.jobs\.get\(/ });

  for (const filter of ["mail", ["waiting"], { queue: "mail" }, { state: "active" }, { state: "failed" }])
    await assert.rejects(kron.list(filter as never), { code: "KRON_OPTION_INVALID", hint: /kron\.jobs\.list\(/ });

  // A mistake about a timer keeps its own advice.
  await assert.rejects(kron.list({ tag: "daily" } as never), { details: { option: "tag" }, hint: /tags/ });
});

test("the results and errors of calls about jobs never mention timers", async () => {
  const { kron, close } = await deploy("embedded");
  await using _ = { [Symbol.asyncDispose]: close };
  await addJobs(kron);
  const check = async (call: Promise<unknown>): Promise<void> => {
    const seen = await call.catch(({ code, message, hint, details }: KronError) => [code, message, hint, details]);
    assert.doesNotMatch(JSON.stringify([seen]), /timer/i);
  };

  for (const id of ["later", "done", "cancelled", "missing", ""]) {
    for (const changes of [{ task: null }, { after: null }, { after: "2h" }, { history: { size: "1GB" } }])
      await check(kron.jobs.update(id, changes as object));
    for (const verb of [
      "get",
      "history",
      "resume",
      "pause",
      "prioritize",
      "promote",
      "dismiss",
      "cancel",
      "finished",
      "retry",
      "remove",
    ] as const)
      await check((kron.jobs[verb] as (id: string) => Promise<unknown>)(id));
    await check(kron.jobs.pauseMany({ ids: [id] }));
    for (const task of ["first", "second"]) await check(kron.enqueue(task, 1, { id }));
  }
});

test("kron job never mentions timers", async () => {
  const { kron, cliFlags, close } = await deploy("embedded");
  await using _ = { [Symbol.asyncDispose]: close };
  await addJobs(kron);

  for (const command of [
    "list",
    "status done",
    "history cancelled",
    "logs done",
    "logs missing",
    "update later --payload 2",
    "pause done",
    "cancel missing",
  ]) {
    const outputs = await Promise.all(
      [[], ["--json"]].map((format) => kronAsync(["job", ...command.split(" "), ...format, ...cliFlags])),
    );
    for (const { stdout, stderr } of outputs) assert.doesNotMatch(stdout + stderr, /timer/i);
  }
  assert.strictEqual((await kron.jobs.get("later"))?.payload, 2);
});

test("totals that include jobs aren't called timers", async () => {
  const { kron, cliFlags, close } = await deploy("embedded");
  await using _ = { [Symbol.asyncDispose]: close };
  await addJobs(kron);

  for (const command of ["doctor", "doctor --json", "pause --all --dry-run"]) {
    const { stdout } = await kronAsync([...command.split(" "), ...cliFlags]);
    assert.match(stdout, /job/);
    assert.doesNotMatch(stdout, /[1-9] timer|"timers": ?[1-9]/);
  }
});

test.run();
