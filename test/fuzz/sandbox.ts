/**
 * Runs a fuzzer's rounds in a child process with a small heap, so that a crash, an endless loop or runaway memory
 * becomes a failure that names the request. Stalls are measured in CPU time, which doesn't depend on the machine's
 * load.
 */

import { fork } from "node:child_process";
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { Deadline } from "../../scripts/harness/deadline.ts";
import type { Seeded } from "../support/seeded.ts";

const maxHeapMb = 256;
/** Catches hangs and endless loops, which the child can't report. */
const hangTimeoutMs = 30_000;

/** Runs one request under the limits. `description` appears in the failure. */
export type Step = <Result>(description: string, action: () => Promise<Result>) => Promise<Result>;

/** The exports of a sandboxed module. `runRound` resolves with a label for the round, and rejects if it finds a bug. */
export interface SandboxedFuzzer {
  runRound(random: Seeded, step: Step): Promise<string>;
}

/** A message from the child to the parent. */
export type Report = { readonly kind: "step" | "done" | "failed"; readonly text: string };

export interface Sandbox extends Disposable {
  readonly round: (random: Seeded) => Promise<string>;
}

/**
 * Starts the child process for a `SandboxedFuzzer` in this directory, such as `reads`. It's killed on exit, if not
 * disposed earlier.
 */
export function startSandbox(name: string): Sandbox {
  const directory = mkdtempSync(join(tmpdir(), "kron-fuzz-"));
  const child = fork(new URL("./sandbox-main.js", import.meta.url), [name], {
    execArgv: [`--max-old-space-size=${maxHeapMb}`],
    env: { ...process.env, TMPDIR: directory },
  });
  const dispose = (): void => {
    child.kill("SIGKILL");
    rmSync(directory, { recursive: true, force: true, maxRetries: 5 });
  };
  process.once("exit", dispose);
  const round = ({ seed }: Seeded): Promise<string> => {
    let deadline: Deadline | undefined;
    const result = new Promise<string>((resolve, reject) => {
      let lastStep = "startup";
      const fail = (reason: string): void => reject(new Error(`${reason}\nLast request: ${lastStep}`));
      const restartDeadline = (): void => {
        deadline?.clear();
        deadline = new Deadline(hangTimeoutMs, () => fail("The request hung"));
      };
      child.on("message", ({ kind, text }: Report) => {
        restartDeadline();
        if (kind === "step") lastStep = text;
        else if (kind === "done") resolve(text);
        else fail(text);
      });
      child.on("close", (code, signal) => fail(`The process died (${signal ?? code})`));
      restartDeadline();
      child.send(seed);
    });
    return result.finally(() => {
      deadline?.clear();
      child.removeAllListeners("message").removeAllListeners("close");
    });
  };
  return { round, [Symbol.dispose]: dispose };
}
