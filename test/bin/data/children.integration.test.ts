/** What `kron doctor`, `kron export`, and `kron import` make of jobs that have invoked others. */

import assert from "node:assert/strict";
import { rmSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { until } from "../../../scripts/harness/deadline.ts";
import { defineBook, finishedBook, startBook } from "../../support/book-tasks.ts";
import { createKron, freshDirectory, removeDirectories } from "../../support/runtimes.ts";
import type { Kron } from "../../support/shipped.ts";
import { suite } from "../../support/suite.ts";
import { kronAsync } from "../kron-process.ts";

const test = suite("children in stored data", 60_000);
test.after(removeDirectories);

async function open(dataDir: string): Promise<Kron> {
  const kron = createKron({ dataDir });
  defineBook(kron);
  kron.task("strict", ({ invoke }) => invoke("page", "page", "torn"));
  await kron.start();
  return kron;
}

async function findProblems(dataDir: string): Promise<{ code: string; message: string }[]> {
  return JSON.parse((await kronAsync(["doctor", "--json", "--data-dir", dataDir])).stdout).problems;
}

test("doctor finds nothing wrong as trees wait, restart, and are cancelled", async () => {
  const dataDir = freshDirectory();
  await using kron = await open(dataDir);
  const { jobs } = kron;
  const [kept, cancelled, restarted] = [
    await startBook(kron, "kept"),
    await startBook(kron, "cancelled"),
    await startBook(kron, "restarted"),
  ];
  await kron.checkpoint();
  await jobs.dismiss(kept.torn);
  await jobs.cancel("cancelled");
  await jobs.update("restarted", { payload: 2 }, { startOver: true });
  for (const { late } of [cancelled, restarted]) assert.equal((await jobs.finished(late)).state, "cancelled");

  // This one now waits with no parent, as it was told to.
  await jobs.retry(cancelled.late, { keepProgress: true });
  assert.deepEqual(await findProblems(dataDir), []);

  await jobs.signal(kept.late, "go");
  assert.deepEqual((await jobs.finished("kept")).result, finishedBook);
  await kron.shutdown();
  assert.deepEqual(await findProblems(dataDir), []);
});

test("doctor names a parent whose child's outcome has left the history", async () => {
  const dataDir = freshDirectory();
  await using kron = await open(dataDir);
  const { chapter } = await startBook(kron, "atlas");
  await kron.checkpoint();
  await kron.shutdown();
  rmSync(join(dataDir, "history"), { recursive: true });

  // The book has its own copy of the cover's result.
  const lost = (await findProblems(dataDir)).filter(({ code }) => code === "child-outcome-lost");
  assert.deepEqual(
    lost.map(({ message }) => message.match(/"[^"]+"/g)),
    [[`"${chapter}"`, '"pages"']],
  );
});

test("an export names the unfinished jobs of a tree, and its dead ones can't be retried", async () => {
  const [source, dataDir, file] = [freshDirectory(), freshDirectory(), freshDirectory()];
  await using old = await open(source);
  old.task("patient", ({ invoke }) => invoke("page", "page", "plain", { after: "1d" }));
  const { chapter, late, plain, torn } = await startBook(old, "atlas");
  await old.enqueue("patient", null, { id: "patient" });
  await until(async () => (await old.jobs.get("patient"))?.waitingFor !== undefined, "the parent waits");
  const [delayed] = (await old.jobs.list({ prefix: "patient:" })).items;
  await (await old.enqueue("strict", null, { id: "strict" })).finished();
  await old.enqueue("cover", null, { id: "reprint", dependsOn: [late] });
  await old.enqueue("cover", null, { id: "other", after: "1d" });
  await old.shutdown();

  const { stdout, stderr } = await kronAsync(["export", "--history", "--data-dir", source]);
  assert.match(stderr, /omits 6 jobs/);
  for (const id of ["atlas", "patient", "reprint", chapter, delayed?.id]) assert.ok(stderr.includes(`"${id}"`), id);
  writeFileSync(file, stdout);
  assert.equal((await kronAsync(["import", file, "--data-dir", dataDir])).exitCode, 0);

  await using kron = await open(dataDir);
  const { items } = await kron.jobs.list();
  assert.deepEqual(
    items.filter(({ state }) => state !== "completed" && state !== "dead").map(({ id }) => id),
    ["other"],
  );
  assert.equal((await kron.jobs.get(plain))?.result, "a plain page");
  for (const id of [torn, "strict"]) {
    for (const restart of [{}, { keepProgress: true }, { startOver: true }])
      await assert.rejects(kron.jobs.retry(id, restart), { message: /imported/ });
  }
});

test.run();
