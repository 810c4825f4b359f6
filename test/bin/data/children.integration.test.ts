/** What `kron doctor`, `kron export`, and `kron import` make of jobs that have invoked others. */

import assert from "node:assert/strict";
import { rmSync, writeFileSync } from "node:fs";
import { join } from "node:path";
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

test("a tree carries on after an export, and a dead one can be repaired", async () => {
  const [source, dataDir, file] = [freshDirectory(), freshDirectory(), freshDirectory()];
  await using old = await open(source);
  const { late } = await startBook(old, "atlas");
  await (await old.enqueue("strict", null, { id: "strict" })).finished();
  await old.enqueue("cover", null, { id: "reprint", dependsOn: [late] });
  await old.shutdown();

  const { exitCode, stdout } = await kronAsync(["export", "--data-dir", source]);
  writeFileSync(file, stdout);
  assert.deepEqual([exitCode, (await kronAsync(["import", file, "--data-dir", dataDir])).exitCode], [0, 0]);
  assert.deepEqual(await findProblems(dataDir), []);

  await using kron = createKron({ dataDir });
  const rendered = defineBook(kron);
  kron.task("strict", ({ invoke }) => invoke("page", "page", "torn"));
  await kron.start();
  await kron.jobs.signal(late, "go");
  assert.deepEqual((await kron.jobs.finished("atlas")).result, finishedBook);
  assert.equal((await kron.jobs.finished("reprint")).state, "completed");

  await kron.jobs.retry("strict");
  await kron.jobs.finished("strict");
  assert.deepEqual(rendered, ["late", "cover", "torn"]);
});

test.run();
