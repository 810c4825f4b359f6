/** Tests processes that die in the middle of a write, from SIGKILL, `process.exit()`, or an uncaught error. */

import { ok, strictEqual } from "node:assert/strict";
import { spawn } from "node:child_process";
import { join } from "node:path";
import { fileURLToPath } from "node:url";
import { nodeDisk } from "../../../src/disk/node-disk.ts";
import { openLmdbBackend } from "../../../src/snapshot/backends/lmdb-backend.ts";
import { suite } from "../../support/suite.ts";
import { seededRoll } from "../damage.ts";
import { createTempDirectory } from "../rigs.ts";

const test = suite("lmdb backend after process death");
const child = fileURLToPath(new URL("../write-child.js", import.meta.url));

/** Runs the child until it exits, or kills it `afterMs` after its output satisfies `shouldKill`. */
function runChild(path: string, exitMode: string, afterMs: number, shouldKill: (output: string) => boolean) {
  return new Promise<{ code: number | null; signal: string | null; rounds: number[] }>((resolve) => {
    const childProcess = spawn(process.execPath, [child, path, exitMode, String(afterMs)], {
      stdio: ["ignore", "pipe", "ignore"],
    });
    let output = "";
    let isKilled = false;
    childProcess.stdout.on("data", (bytes: Buffer) => {
      output += bytes.toString();
      if (isKilled || !shouldKill(output)) return;
      isKilled = true;
      setTimeout(() => childProcess.kill("SIGKILL"), afterMs);
    });
    childProcess.on("close", (code, signal) => {
      resolve({ code, signal, rounds: output.trimEnd().split("\n").filter(Boolean).map(Number) });
    });
  });
}

/** Returns the round that the file holds. Throws if it has a mix of two rounds. */
async function roundOf(path: string): Promise<number> {
  if (!nodeDisk.exists(path)) return 0;
  const store = await openLmdbBackend(path, { disk: nodeDisk });
  const rounds = new Set<string>();
  let count = 0;
  store.visit({ from: Buffer.from("k"), to: Buffer.from("l") }, (_key, value) => {
    rounds.add(Buffer.from(value).toString("latin1"));
    count += 1;
    return true;
  });
  await store.close();
  if (count === 0) return 0;
  strictEqual(count, 300);
  strictEqual(rounds.size, 1, "a write was only partly applied");
  return Number([...rounds][0]?.slice(0, 8));
}

test("kill -9 leaves exactly the last acknowledged write or the next one", async () => {
  const { directory, dispose } = createTempDirectory();
  const path = join(directory, "kron.snapshot");
  const roll = seededRoll(Number(process.env.KRON_SEED ?? 5));
  for (let trial = 0; trial < 8; trial += 1) {
    const before = await roundOf(path);
    const minLines = 1 + roll(3);
    const { signal, rounds } = await runChild(path, "kill", roll(90), (text) => text.split("\n").length > minLines);
    strictEqual(signal, "SIGKILL");
    const acknowledged = rounds.at(-1) ?? before;
    const found = await roundOf(path);
    ok(found === acknowledged || found === acknowledged + 1, `found ${found}, acknowledged ${acknowledged}`);
  }
  dispose();
});

test("process.exit() or an uncaught error during a write exits without losing acknowledged writes", async () => {
  const { directory, dispose } = createTempDirectory();
  const path = join(directory, "kron.snapshot");
  for (const afterMs of [1, 30, 60, 80, 95, 105, 120, 140, 170, 200]) {
    const exitMode = afterMs % 3 === 0 ? "throw" : "exit";
    const before = await roundOf(path);
    const { code, rounds } = await runChild(path, exitMode, afterMs, () => false);
    strictEqual(code, exitMode === "exit" ? 7 : 1);
    const acknowledged = rounds.at(-1) ?? before;
    const found = await roundOf(path);
    ok(found === acknowledged || found === acknowledged + 1, `found ${found}, acknowledged ${acknowledged}`);
  }
  dispose();
});

test.run();
