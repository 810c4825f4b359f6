/** Runs runtimes and CLI commands as child processes, and captures their output line by line. */

import { type ChildProcess, spawn } from "node:child_process";
import { once } from "node:events";
import { createInterface } from "node:readline";
import { repositoryPath } from "../../scripts/harness/repository-path.ts";
import { programFor } from "./command-line.ts";
import type { Result } from "./kron-batch.ts";

const started = new Set<ChildProcess>();
process.on("exit", () => {
  for (const child of started) child.kill("SIGKILL");
});

/** A child process and its output so far. */
export class LiveProcess {
  readonly child: ChildProcess;
  readonly lines: string[] = [];
  stderr = "";
  #waiting: (() => void)[] = [];
  readonly #exited: Promise<number | null>;

  constructor(child: ChildProcess) {
    this.child = child;
    started.add(child);
    if (child.stdout !== null) createInterface(child.stdout).on("line", (line) => this.#onLine(line));
    child.stderr?.on("data", (text: Buffer) => {
      this.stderr += text.toString("utf8");
      this.#notify();
    });
    this.#exited = once(child, "close").then(([code]) => {
      started.delete(child);
      this.#onLine(undefined);
      return code as number | null;
    });
  }

  /**
   * Resolves with the first matching stdout line, including lines already printed. Rejects if the process exits without
   * one.
   */
  async line(pattern: RegExp): Promise<string> {
    for (;;) {
      const line = this.lines.find((candidate) => pattern.test(candidate));
      if (line !== undefined) return line;
      if (!started.has(this.child))
        throw new Error(`The process exited before printing ${pattern}: ${this.lines.join(" | ")}`);
      await this.next();
    }
  }

  /** Resolves once stderr matches `pattern`. Rejects if the process exits first. */
  async waitForStderr(pattern: RegExp): Promise<void> {
    while (!pattern.test(this.stderr)) {
      if (!started.has(this.child)) throw new Error(`The process exited before printing ${pattern}: ${this.stderr}`);
      await this.next();
    }
  }

  /** Resolves on the next output or on exit. */
  next(): Promise<void> {
    return new Promise<void>((resolve) => this.#waiting.push(resolve));
  }

  /** Resolves with the exit code, or null if the process was killed by a signal. */
  exited(): Promise<number | null> {
    return this.#exited;
  }

  async kill(): Promise<void> {
    this.child.kill("SIGKILL");
    await this.#exited;
  }

  #onLine(line: string | undefined): void {
    if (line !== undefined) this.lines.push(line);
    this.#notify();
  }

  #notify(): void {
    for (const resolve of this.#waiting.splice(0)) resolve();
  }
}

/** Starts `controlled-runtime.ts` and waits until it's ready. */
export async function startRuntime(dataDir: string, timers = 0): Promise<LiveProcess> {
  const path = repositoryPath("dist/test/bin/controlled-runtime.js");
  const child = spawn(process.execPath, [path, dataDir, String(timers)], { stdio: ["pipe", "pipe", "pipe"] });
  const runtime = new LiveProcess(child);
  await runtime.line(/^ready$/);
  return runtime;
}

/** Starts `kron` in the background. */
export function spawnKron(args: readonly string[]): LiveProcess {
  const { KRON_HOME: _home, KRON_STORE: _store, FORCE_COLOR: _force, ...env } = process.env;
  const { path, variables } = programFor(args);
  return new LiveProcess(
    spawn(process.execPath, [path, ...args], {
      env: { ...env, ...variables, TZ: "UTC" },
      stdio: ["ignore", "pipe", "pipe"],
    }),
  );
}

/** Runs `kron` to completion without blocking this process. */
export async function spawnKronAndWait(args: readonly string[]): Promise<Result> {
  const command = spawnKron(args);
  const exitCode = await command.exited();
  return { exitCode, stdout: command.lines.join("\n"), stderr: command.stderr };
}
