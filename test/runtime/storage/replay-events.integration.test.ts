/** Replaying past events in a child process. */

import { deepStrictEqual } from "node:assert";
import type { ChildProcess } from "node:child_process";
import { subscribe, unsubscribe } from "node:diagnostics_channel";
import { writeFileSync } from "node:fs";
import { equal, is, not } from "uvu/assert";
import { replayInChildProcess } from "../../../src/runtime/storage/replay-events.ts";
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
    await replayInChildProcess({ dataDir })(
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

test("keeps the store's passwords out of the child's arguments", async () => {
  const children: ChildProcess[] = [];
  const onChild = (message: unknown): void => void children.push((message as { process: ChildProcess }).process);
  const url = "postgres://kron:hunter2@127.0.0.1:1/app?password=hunter2&sslpassword=hunter2";
  const replay = replayInChildProcess({ url, schema: "kron" });
  subscribe("child_process", onChild);
  // Only the arguments matter, so abort the replay immediately.
  const range = { types: ["TIMER_CREATED"], firstIndex: 1, lastIndex: 1 } as const;
  await replay(range, () => undefined, AbortSignal.abort()).catch(() => undefined);
  unsubscribe("child_process", onChild);
  is(children.length, 1);
  not.match(children[0]?.spawnargs.join(" ") ?? "", "hunter2");
});

test("a replayed result keeps its types", async () => {
  const dataDir = freshDirectory();
  const kron = createKron({ dataDir });
  kron.task("typed", () => sentValue);
  await kron.start();
  await (await kron.enqueue("typed")).finished();
  await kron.shutdown();

  const results: unknown[] = [];
  await replayInChildProcess({ dataDir })(
    { types: ["RUN_SUCCEEDED"], firstIndex: 1, lastIndex: 1_000 },
    (replayed) => results.push(replayed.kind === "event" && "result" in replayed.event && replayed.event.result),
    new AbortController().signal,
  );

  deepStrictEqual(results, [receivedValue]);
});

test.run();
