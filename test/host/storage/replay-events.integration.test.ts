/** Replaying past events in a child process. */

import { deepStrictEqual } from "node:assert";
import { writeFileSync } from "node:fs";
import { equal } from "uvu/assert";
import { replayInChildProcess } from "../../../src/host/storage/replay-events.ts";
import { createKron, freshDirectory, noop, removeDirectories } from "../../support/runtimes.ts";
import { suite } from "../../support/suite.ts";
import { receivedValue, sentValue } from "../../support/typed-values.ts";

const test = suite("replaying events in a child process");

test.after(removeDirectories);

test("ignores output from code that NODE_OPTIONS preloads", async () => {
  const dataDir = freshDirectory();
  const preload = `${dataDir}-preload.cjs`;
  writeFileSync(preload, `console.log("Loaded .env"); console.log('{"version":1,"msg":"Tracing is on"}');`);
  const kron = createKron({ dataDir });
  await kron.start();
  const { env } = process;
  const received: unknown[] = [];
  try {
    await kron.schedule("report", { every: "1h" }, noop);
    process.env = { ...env, NODE_OPTIONS: `--require ${JSON.stringify(preload)}` };
    await replayInChildProcess(dataDir)(
      { types: ["timer"], firstIndex: 1, lastIndex: 1_000 },
      (replayed) => received.push(replayed.kind === "event" ? replayed.event.type : replayed),
      new AbortController().signal,
    );
  } finally {
    process.env = env;
    await kron.shutdown();
  }
  equal(received, ["TIMER_CREATED"]);
});

test("a replayed result keeps its types", async () => {
  const dataDir = freshDirectory();
  const kron = createKron({ dataDir });
  kron.task("typed", () => sentValue);
  await kron.start();
  await (await kron.enqueue("typed")).finished();
  await kron.shutdown();

  const results: unknown[] = [];
  await replayInChildProcess(dataDir)(
    { types: ["RUN_SUCCEEDED"], firstIndex: 1, lastIndex: 1_000 },
    (replayed) => results.push(replayed.kind === "event" && "result" in replayed.event && replayed.event.result),
    new AbortController().signal,
  );

  deepStrictEqual(results, [receivedValue]);
});

test.run();
