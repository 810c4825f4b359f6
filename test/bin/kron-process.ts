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
  readonly #exited: Promise<{ readonly exitCode: number | null; readonly signal: string | null }>;
  #notify: () => void = () => undefined;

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
      this.#notify();
    });
    this.child.stderr.setEncoding("utf8").on("data", (text: string) => {
      this.stderr += text;
      this.#notify();
    });
    this.#exited = new Promise((resolve, reject) => {
      this.child.once("error", reject);
      this.child.once("close", (exitCode, signal) => {
        resolve({ exitCode, signal });
        this.#notify();
      });
    });
    running.add(this.child);
    void this.#exited.finally(() => running.delete(this.child)).catch(() => undefined);
  }

  /** Resolves once stderr matches `pattern`, starting at offset `from`. Rejects if the process exits first. */
  async waitForStderr(pattern: RegExp, from = 0): Promise<void> {
    await this.#waitFor(pattern, () => this.stderr.slice(from));
  }

  /** Waits for stdout to match `pattern` and returns the first capture group. Rejects if the process exits first. */
  async waitForStdout(pattern: RegExp): Promise<string | undefined> {
    await this.#waitFor(pattern, () => this.stdout);
    return pattern.exec(this.stdout)?.[1];
  }

  async #waitFor(pattern: RegExp, text: () => string): Promise<void> {
    let hasExited = false;
    void this.#exited.finally(() => {
      hasExited = true;
      this.#notify();
    });
    while (!pattern.test(text())) {
      if (hasExited) throw new Error(`The process exited before printing ${pattern}: ${this.stderr}`);
      await new Promise<void>((resolve) => {
        this.#notify = resolve;
      });
    }
  }

  async exited(): Promise<{ readonly exitCode: number | null; readonly signal: string | null }> {
    return await this.#exited;
  }
}

/** Runs `kron` to completion without blocking this process, which may be hosting the runtime that it connects to. */
export async function kronAsync(args: readonly string[], env: Environment = {}): Promise<Result> {
  const run = new KronProcess(args, { env });
  const { exitCode } = await run.exited();
  return { exitCode, stdout: run.stdout, stderr: run.stderr };
}

const running = new Set<ChildProcessByStdio<null, Readable, Readable>>();

process.on("exit", () => {
  // Clean up after failed tests.
  for (const child of running) child.kill("SIGKILL");
});

function environment(env: Environment): NodeJS.ProcessEnv {
  const {
    KRON_HOME: _home,
    KRON_STORE: _store,
    FORCE_COLOR: _force,
    NO_COLOR: _no,
    KRON_LOG_LEVEL: _level,
    ...rest
  } = process.env;
  return { ...rest, TZ: "UTC", ...env };
}
