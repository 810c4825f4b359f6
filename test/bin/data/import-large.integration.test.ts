import assert from "node:assert/strict";
import { createKron, freshDirectory } from "../../support/runtimes.ts";
import { suite } from "../../support/suite.ts";
import { kron } from "../command-line.ts";

const test = suite("a large import", 120_000);

test("can be piped in even if it's larger than the heap", async () => {
  const payloadOf = (n: number): string => `é${n}`.padEnd(100_000, "x");
  const jobs = Array.from({ length: 700 }, (_, n) => ({
    kind: "timer",
    id: `job-${n}`,
    options: { task: "upload", after: "1h", payload: payloadOf(n) },
  }));
  const input = [{ kind: "export", format: 1 }, ...jobs].map((line) => JSON.stringify(line)).join("\n");

  const dataDir = freshDirectory();
  const { exitCode, stderr } = kron(
    ["import", "--data-dir", dataDir],
    { NODE_OPTIONS: "--max-old-space-size=64" },
    input,
  );
  assert.strictEqual(exitCode, 0, stderr);

  const app = createKron({ dataDir });
  await app.start();
  for (const n of [0, 350, 699]) assert.strictEqual((await app.jobs.get(`job-${n}`))?.payload, payloadOf(n));
  await app.shutdown();
});

test.run();
