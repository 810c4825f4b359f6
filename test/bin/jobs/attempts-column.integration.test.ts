/** `kron job list` only shows a limit on attempts where there's one to count toward. */

import { match } from "uvu/assert";
import { createKron, freshDirectory, removeDirectories } from "../../support/runtimes.ts";
import { suite } from "../../support/suite.ts";
import { kronAsync } from "../kron-process.ts";

const test = suite("the attempts in a list of jobs");
test.after(removeDirectories);

test("a completed job with steps only has its count", async () => {
  const dataDir = freshDirectory();
  await using kron = createKron({ dataDir });
  const task = kron.task("export", { retry: { base: "1ms" } }, async ({ step, attempt }) => {
    await step("read", () => "rows");
    await step("write", () => (attempt === 1 ? Promise.reject(new Error("Busy")) : undefined));
  });
  await kron.start();
  await (await task.enqueue(undefined, { id: "done" })).result();
  await task.enqueue(undefined, { id: "later", after: "1d" });

  const { stdout } = await kronAsync(["job", "list", "--data-dir", dataDir]);
  match(stdout, /done +export +completed +2 /);
  match(stdout, /later +export +scheduled +0\/3 /);
});

test.run();
