/**
 * Checks that job lifecycle operations work from the API, a module and the CLI. The model test covers what they do in
 * each state.
 */

import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { pathToFileURL } from "node:url";
import { equal, is } from "uvu/assert";
import { until } from "../../scripts/harness/deadline.ts";
import { scratchDirectory } from "../bin/command-line.ts";
import { kronAsync } from "../bin/kron-process.ts";
import { search } from "../support/inspect.ts";
import { libraryPath } from "../support/library-path.ts";
import { deploy } from "../support/modes.ts";
import { codeOf, freshDirectory, noop, removeDirectories } from "../support/runtimes.ts";
import { SnoozeError } from "../support/shipped.ts";
import { suite } from "../support/suite.ts";

const test = suite("job lifecycle interfaces");

test.after(removeDirectories);

for (const mode of ["embedded", "attached"] as const) {
  test(`${mode}: a job coalesces, snoozes, and is promoted and removed`, async () => {
    const warnings: unknown[] = [];
    const warn = (...line: unknown[]): void => void warnings.push(line);
    const { kron, close } = await deploy(mode, { logger: { debug: noop, info: noop, warn, error: warn } });
    const calls: unknown[] = [];
    const keys = new Set<string>();
    const index = kron.task<number>("index", { retry: { maxAttempts: 1, when: () => false } }, (context) => {
      calls.push([context.payload, context.attempt, context.snoozeCount]);
      keys.add(context.idempotencyKey);
      if (context.snoozeCount === 0) throw new SnoozeError("1h");
    });
    await index.enqueue(1, { id: "page", unique: "waiting", after: "1h" });
    is((await index.enqueue(2, { id: "page", unique: "waiting" })).isDuplicate, true);
    is((await kron.jobs.promote("page")).changed, true);
    await until(async () => calls.length === 1 && (await kron.jobs.get("page"))?.state === "scheduled", "a snooze");
    equal((await kron.metrics()).match(/^kron_\w+\{.*state="retrying".*\} [1-9]/gm), null);
    is((await kron.jobs.promoteMany({ task: "index" })).changedCount, 1);
    await kron.jobs.finished("page");
    const [{ outcome, failures } = {}] = await kron.jobs.history("page");
    equal([outcome, failures, keys.size, warnings], ["SUCCEEDED", [], 1, []]);
    equal(calls, [
      [2, 1, 0],
      [2, 1, 1],
    ]);
    is(await codeOf(() => kron.jobs.promote("page")), "KRON_JOB_STATE");
    await kron.jobs.remove("page");
    is(await kron.jobs.get("page"), undefined);
    equal((await search(kron, "page")).items, []);
    is(await codeOf(() => kron.jobs.finished("page")), "KRON_JOB_NOT_FOUND");

    const { id, result, finished } = await kron.enqueue("index", null, { after: "1d" });
    await kron.jobs.remove(id);
    for (const wait of [result, finished]) is(await codeOf(() => wait()), "KRON_JOB_NOT_FOUND");
    await close();
  });
}

test("a module snoozes from its thread", async () => {
  const { kron, close } = await deploy("embedded");
  const module = join(scratchDirectory(), "nap.mjs");
  const source = `import { SnoozeError } from ${JSON.stringify(pathToFileURL(libraryPath).href)};
    export default ({ snoozeCount }) => { if (snoozeCount < 2) throw new SnoozeError(0); return snoozeCount; };`;
  writeFileSync(module, source);
  await kron.schedule("nap", { after: 0, module, retry: false });
  is((await kron.jobs.finished("nap")).result, 2);
  await close();
});

test("the CLI coalesces, promotes, exports and removes jobs", async () => {
  const { kron, cliFlags, close } = await deploy("embedded");
  const cli = async (...args: string[]): Promise<string> => (await kronAsync([...args, ...cliFlags])).stdout;
  await cli("enqueue", "index", "1", "--id", "page", "--after", "1h");
  await cli("enqueue", "index", "2", "--id", "page", "--unique", "waiting");
  is(
    JSON.parse(await cli("enqueue", "index", "3", "--id", "page", "--unique", "unfinished", "--json")).isDuplicate,
    true,
  );
  is((await kron.jobs.get("page"))?.payload, 2);
  is(JSON.parse(await cli("job", "promote", "page", "--json")).changedCount, 1);
  const [file, otherDir] = [join(scratchDirectory(), "export.jsonl"), freshDirectory()];
  writeFileSync(file, await cli("export"));
  await kronAsync(["import", file, "--data-dir", otherDir]);
  const imported = JSON.parse((await kronAsync(["job", "status", "page", "--json", "--data-dir", otherDir])).stdout);
  is(imported.job.dueAtMs, (await kron.jobs.get("page"))?.dueAtMs);
  const declare = () => cli("timer", "add", "once", "--after", "1h", "--task", "once", "--declare", "--json");
  equal([JSON.parse(await declare()).action, JSON.parse(await declare()).action], ["created", "unchanged"]);
  is(JSON.parse(await cli("job", "remove", "--task", "index", "--json")).changedCount, 1);
  is(await kron.jobs.get("page"), undefined);
  await close();
});

test.run();
