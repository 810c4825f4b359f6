/** Runs the built CLI as a child process, either to completion or in the background. */

import { type ChildProcessByStdio, spawn } from "node:child_process";
import type { Readable } from "node:stream";
import { programPath } from "./command-line.ts";
import type { Result } from "./kron-batch.ts";

type Environment = Readonly<Record<string, string>>;

/** A background `kron` process whose output is captured. */
export class KronProcess {
  readonly child: ChildProcessByStdio<null, Readable, Readable>;
  stdout = "";
  stderr = "";
  readonly #ended: Promise<{ readonly exitCode: number | null; readonly signal: string | null }>;
  #notice: () => void = () => undefined;

  /** `launcher` is a wrapper command, with its arguments, that execs `kron`. */
  constructor(
    args: readonly string[],
    {
      cwd,
      env = {},
      launcher = [],
    }: { readonly cwd?: string; readonly env?: Environment; readonly launcher?: readonly string[] } = {},
  ) {
    const [command = "", ...words] = [...launcher, process.execPath, programPath, ...args];
    this.child = spawn(command, words, {
      env: environment(env),
      stdio: ["ignore", "pipe", "pipe"] as const,
      ...(cwd !== undefined && { cwd }),
    });
    this.child.stdout.setEncoding("utf8").on("data", (text: string) => {
      this.stdout += text;
      this.#notice();
    });
    this.child.stderr.setEncoding("utf8").on("data", (text: string) => {
      this.stderr += text;
      this.#notice();
    });
    this.#ended = new Promise((resolve, reject) => {
      this.child.once("error", reject);
      this.child.once("close", (exitCode, signal) => {
        resolve({ exitCode, signal });
        this.#notice();
      });
    });
    running.add(this.child);
    void this.#ended.finally(() => running.delete(this.child)).catch(() => undefined);
  }

  /** Resolves once stderr matches `pattern`, starting at offset `from`. Rejects if the process exits first. */
  async said(pattern: RegExp, from = 0): Promise<void> {
    await this.#has(pattern, () => this.stderr.slice(from));
  }

  /** Waits for stdout to match `pattern` and returns the first capture group. Rejects if the process exits first. */
  async printed(pattern: RegExp): Promise<string | undefined> {
    await this.#has(pattern, () => this.stdout);
    return pattern.exec(this.stdout)?.[1];
  }

  async #has(pattern: RegExp, text: () => string): Promise<void> {
    let hasEnded = false;
    void this.#ended.finally(() => {
      hasEnded = true;
      this.#notice();
    });
    while (!pattern.test(text())) {
      if (hasEnded) throw new Error(`The process exited before printing ${pattern}: ${this.stderr}`);
      await new Promise<void>((resolve) => {
        this.#notice = resolve;
      });
    }
  }

  async ended(): Promise<{ readonly exitCode: number | null; readonly signal: string | null }> {
    return await this.#ended;
  }
}

/** Runs `kron` to completion without blocking this process, which may be hosting the runtime that it connects to. */
export async function kronBeside(args: readonly string[], env: Environment = {}): Promise<Result> {
  const run = new KronProcess(args, { env });
  const { exitCode } = await run.ended();
  return { exitCode, stdout: run.stdout, stderr: run.stderr };
}

const running = new Set<ChildProcessByStdio<null, Readable, Readable>>();

process.on("exit", () => {
  // Clean up after failed tests.
  for (const child of running) child.kill("SIGKILL");
});

function environment(env: Environment): NodeJS.ProcessEnv {
  const { KRON_HOME: _home, FORCE_COLOR: _force, NO_COLOR: _no, KRON_LOG_LEVEL: _level, ...rest } = process.env;
  return { ...rest, TZ: "UTC", ...env };
}
