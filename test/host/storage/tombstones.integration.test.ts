/** Tombstones on disk, with the default limits. */

import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { equal, is } from "uvu/assert";
import { VirtualClock } from "../../../src/testing.ts";
import { kronJson } from "../../bin/command-line.ts";
import { createKron, freshDirectory } from "../../support/runtimes.ts";
import { suite } from "../../support/suite.ts";

const test = suite("tombstones on disk");

test("evicted jobs stay visible and deduplicated after a restart, until their history expires", async () => {
  const dataDir = freshDirectory();
  const clock = new VirtualClock();
  const open = async () => {
    const kron = createKron({ dataDir, clock, concurrency: 1_000, durability: "everysec" });
    kron.task("mail", ({ payload }) => payload);
    kron.task("refund", { retry: false }, () => Promise.reject(new Error("Refund declined")));
    await kron.start();
    return kron;
  };
  let kron = await open();
  await (await kron.enqueue("refund", { order: 42 }, { id: "refund:42" })).finished();
  for (let offset = 0; offset < 12_000; offset += 1_000) {
    const jobs = Array.from({ length: 1_000 }, (_, n) => ({ task: "mail", id: `mail:${offset + n}`, payload: n }));
    await (await kron.enqueueMany(jobs)).at(-1)?.finished();
  }
  await kron.checkpoint();
  await kron.shutdown();
  const { problemCount, replay } = kronJson(["doctor", "--data-dir", dataDir, "--now", "2026-01-01T01:00:00Z"]);
  equal([problemCount, (replay as { jobsAndTimers: number }).jobsAndTimers < 11_500], [0, true]);
  // An offline import sees the conflict too.
  const file = join(dataDir, "export.jsonl");
  const line = { kind: "timer", id: "mail:7", options: { after: "1h", task: "mail" } };
  writeFileSync(file, `{"kind":"export","format":1}\n${JSON.stringify(line)}\n`);
  const importArgs = ["import", file, "--data-dir", dataDir, "--on-conflict", "skip"];
  equal([kronJson([...importArgs, "--dry-run"]).skipped, kronJson(importArgs).skipped], [1, 1]);
  await clock.advance("29d");
  kron = await open();
  const again = await kron.enqueue("mail", 7, { id: "mail:7" });
  equal([again.isDuplicate, (await again.finished()).result], [true, 7]);
  equal([(await kron.jobs.get("mail:7"))?.state, (await kron.jobs.get("refund:42"))?.state], ["completed", "dead"]);
  is(await kron.jobs.count({ state: "completed" }), 12_000);
  await clock.advance("2d");
  await (await kron.enqueue("mail")).finished();
  await kron.checkpoint();
  await (await kron.enqueue("mail")).finished();
  equal(
    [await kron.jobs.get("mail:7"), (await kron.enqueue("mail", 7, { id: "mail:7" })).isDuplicate],
    [undefined, false],
  );
  await kron.shutdown();
});

test.run();
