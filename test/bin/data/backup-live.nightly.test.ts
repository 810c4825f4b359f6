/** Backs up a runtime under heavy write load, then restores, verifies, and starts each backup. */

import { type ChildProcess, spawn } from "node:child_process";
import { once } from "node:events";
import { rmSync } from "node:fs";
import { join } from "node:path";
import * as assert from "uvu/assert";
import { quiet } from "../../../scripts/harness/quiet.ts";
import { repositoryPath } from "../../../scripts/harness/repository-path.ts";
import { Kron } from "../../support/shipped.ts";
import { suite } from "../../support/suite.ts";
import { kron, kronJson, scratchDirectory } from "../command-line.ts";

const test = suite("live backups", 300_000);

/** LMDB gets more rounds because its latest snapshot changes while it's being read. A file snapshot never does. */
const roundsByBackend = { lmdb: 10, file: 4 } as const;

/** Runs `busy-runtime.ts` and tracks the last timer number that it acknowledged. */
class BusyRuntime {
  readonly dataDir = join(scratchDirectory(), "data");
  readonly process: ChildProcess;
  acknowledged = 0;

  constructor(snapshot: "lmdb" | "file") {
    const path = repositoryPath("dist/test/bin/busy-runtime.js");
    this.process = spawn(process.execPath, [path, this.dataDir, snapshot], { stdio: ["pipe", "pipe", "inherit"] });
    this.process.stdout?.on("data", (chunk: Buffer) => {
      const lines = chunk.toString().trim().split("\n");
      this.acknowledged = Number(lines.at(-1));
    });
  }

  /** Resolves once more timers have been acknowledged. */
  async waitForProgress(): Promise<void> {
    const { stdout } = this.process;
    assert.ok(stdout);
    for (let reports = 0; reports < 3; reports++) await once(stdout, "data");
  }

  /** Suspends the process to free up the CPU. */
  pause(): void {
    this.process.kill("SIGSTOP");
  }

  resume(): void {
    this.process.kill("SIGCONT");
  }

  [Symbol.dispose](): void {
    this.process.kill("SIGKILL");
  }
}

/** Starts Kron on the restored directory and asserts that nothing is missing. */
async function checkRestored(dataDir: string, acknowledged: number): Promise<void> {
  const restored = new Kron({ dataDir, logger: quiet, orphanAfter: 60_000 });
  await restored.start();
  const numbers = (await restored.list())
    .map(({ id }) => (id.startsWith("n-") ? Number(id.slice(2)) : 0))
    .filter((number) => number > 0)
    .sort((a, b) => a - b);
  assert.ok(numbers.length >= acknowledged, `${numbers.length} timers restored, but ${acknowledged} were acknowledged`);
  assert.ok(
    numbers.every((number, at) => number === at + 1),
    "timer numbers have no gaps",
  );
  for (const n of [1, Math.ceil(numbers.length / 2), numbers.length]) {
    const payload = (await restored.status(`n-${n}`))?.payload as { n: number; text: string } | undefined;
    assert.equal(payload?.text, "y".repeat((payload?.n ?? 0) % 500));
  }
  const busy = await restored.status("busy");
  const rows = await restored.timers.history("busy", { limit: 100_000 });
  const accounted = (busy?.succeededCount ?? 0) + (busy?.deadCount ?? 0);
  assert.is(rows.filter(({ runId }) => runId !== undefined).length, accounted, "the history is complete");
  assert.ok(rows.every(({ outcome, result }) => outcome !== "SUCCEEDED" || result === "x".repeat(500)));
  await restored.shutdown();
}

for (const snapshot of ["lmdb", "file"] as const) {
  const rounds = roundsByBackend[snapshot];
  test(`${rounds} backups taken under heavy write load are complete (${snapshot})`, async () => {
    using busy = new BusyRuntime(snapshot);
    const parent = scratchDirectory();
    const path = join(parent, "backup");
    const dataDir = join(parent, "data");
    let firstIndex = 1;
    for (let round = 0; round < rounds; round++) {
      await busy.waitForProgress();
      const { acknowledged } = busy;
      const { asOfEntry } = kronJson(["backup", path, "--force", "--data-dir", busy.dataDir]) as { asOfEntry: number };
      busy.pause();
      const restore = kron(["restore", path, "--data-dir", dataDir]);
      assert.is(restore.exitCode, 0, restore.stderr);
      const report = kronJson(["doctor", "--data-dir", dataDir]);
      assert.equal([report.verdict, report.problems], ["ok", []]);
      await checkRestored(dataDir, acknowledged);
      rmSync(dataDir, { recursive: true });
      busy.resume();
      const verify = kronJson(["journal", "verify", "--data-dir", busy.dataDir]);
      firstIndex = Math.max(firstIndex, (verify.firstIndex as number) ?? 1);
      assert.ok(asOfEntry > 0);
    }
    assert.ok(firstIndex > 1, "segments were deleted during the test");
  });
}

test.run();
