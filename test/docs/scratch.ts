/**
 * The sandbox in which a page's blocks run. It has its own home directory and shims for `kron`, `npx`, `npm`, and
 * `crontab`, and it tracks the processes that the page leaves running.
 */

import { type ChildProcess, spawn } from "node:child_process";
import { mkdirSync, writeFileSync } from "node:fs";
import { delimiter, dirname, join, resolve } from "node:path";
import { Deadline } from "../../scripts/harness/deadline.ts";
import { killOnExit } from "../../scripts/harness/processes.ts";
import { repositoryPath } from "../../scripts/harness/repository-path.ts";
import { shimScriptBody } from "../bin/command-line.ts";

const commandDeadlineMs = 60_000;
const exitDeadlineMs = 20_000;
const announcer = repositoryPath("dist/test/docs/announce.js");

/** System paths that appear in the docs, which tests must not touch. */
const systemPaths = /(^|[\s"'=:`])\/(var|etc|srv|backups|opt|mnt)\//g;

/** Rewrites system paths in `text`, such as `/etc/…`, to point under `root`. */
export function redirectSystemPaths(root: string, text: string): string {
  return text.replace(systemPaths, (_, before: string, name: string) => `${before}${root}/${name}/`);
}

/** A command's exit code and output, with stdout and stderr interleaved as in a terminal. */
export interface CommandResult {
  readonly exitCode: number | null;
  readonly output: string;
}

interface Background {
  readonly command: string;
  readonly child: ChildProcess;
  readonly exited: Promise<number | null>;
}

/** A sandbox for running one page. */
export class Scratch {
  readonly directory: string;
  readonly #harnessDirectory: string;
  readonly #background: Background[] = [];

  /** Creates the working directory `directory`, and `hidden` for harness files that the page shouldn't see. */
  constructor(directory: string, hidden: string) {
    this.directory = directory;
    this.#harnessDirectory = hidden;
    for (const path of [directory, join(hidden, "bin"), join(hidden, "root")]) mkdirSync(path, { recursive: true });
    this.#writeShim("kron", shimScriptBody);
    this.#writeShim(
      "npx",
      `[ "$1" = kron ] || { echo "npx shim: unsupported command: $1" >&2; exit 1; }; shift; ${shimScriptBody}`,
    );
    this.#writeShim(
      "crontab",
      '[ "$1" = -l ] || { echo "crontab shim: only -l is supported" >&2; exit 1; }; cat "$HOME/crontab.txt"',
    );
    // The package is already linked, so the npm shim only checks its arguments.
    this.#writeShim(
      "npm",
      '[ "$*" = "install ../kron" ] || { echo "npm shim: unsupported arguments: $*" >&2; exit 1; }',
    );
    writeFileSync(join(hidden, "state"), "");
  }

  /** Writes a file in the page's directory, or at a redirected system path. */
  write(path: string, text: string, mode = 0o644): void {
    const fullPath = resolve(this.directory, this.#redirectPaths(path));
    mkdirSync(dirname(fullPath), { recursive: true });
    writeFileSync(fullPath, this.#redirectPaths(text), { mode });
  }

  /** Runs a shell command. Exported variables and the working directory carry over from earlier commands. */
  async run(command: string): Promise<CommandResult> {
    const state = join(this.#harnessDirectory, "state");
    const script = `. "${state}"\n${this.#redirectPaths(command)}\ncode=$?\n{ export -p; echo "cd '$PWD'"; } > "${state}"\nexit $code`;
    const child = this.#spawn(script);
    const { exited, output } = captureOutput(child);
    const deadline = new Deadline(commandDeadlineMs, () => killGroup(child, "SIGKILL"));
    const exitCode = await exited;
    deadline.clear();
    return { exitCode, output: this.#restorePaths(output()) };
  }

  /** Starts a long-running command, and resolves once its output matches `ready`. */
  async start(command: string, ready = /ready/i): Promise<void> {
    // Kron's commands print a line when they're ready, but a sample app might not.
    const preload = command.startsWith("node ") ? `NODE_OPTIONS="--import=${announcer}" ` : "";
    const child = this.#spawn(
      `. "${join(this.#harnessDirectory, "state")}"\n${preload}exec ${this.#redirectPaths(command)}`,
    );
    const { exited, output, changed } = captureOutput(child);
    this.#background.push({ command, child, exited });
    let hasExited = false;
    void exited.then(() => {
      hasExited = true;
    });
    const deadline = new Deadline(commandDeadlineMs, () => killGroup(child, "SIGKILL"));
    while (!ready.test(output())) {
      if (hasExited) throw new Error(`${command} exited before printing ${ready}: ${output()}`);
      await Promise.race([changed(), exited]);
    }
    deadline.clear();
  }

  /** Stops the page's background processes in reverse order. Rejects if any of them doesn't exit cleanly. */
  async stop(): Promise<void> {
    const failures: string[] = [];
    for (const { command, child, exited } of this.#background.splice(0).reverse()) {
      if (child.exitCode === null && child.signalCode === null) child.kill("SIGINT");
      const deadline = new Deadline(exitDeadlineMs, () => killGroup(child, "SIGKILL"));
      const exitCode = await exited;
      deadline.clear();
      const isClean = exitCode === 0 || exitCode === 130 || child.signalCode === "SIGINT";
      if (!isClean) failures.push(`${command} exited with ${exitCode ?? child.signalCode}`);
    }
    if (failures.length > 0) throw new Error(failures.join("; "));
  }

  #spawn(script: string): ChildProcess {
    const { KRON_HOME: _home, KRON_STORE: _store, FORCE_COLOR: _force, KRON_LOG_LEVEL: _level, ...rest } = process.env;
    const child = spawn("/bin/sh", ["-c", script], {
      cwd: this.directory,
      detached: true,
      env: {
        ...rest,
        HOME: this.directory,
        TZ: "UTC",
        PATH: `${join(this.#harnessDirectory, "bin")}${delimiter}${dirname(process.execPath)}${delimiter}${process.env.PATH ?? ""}`,
      },
      stdio: ["ignore", "pipe", "pipe"],
    });
    killOnExit(child);
    return child;
  }

  #writeShim(name: string, script: string): void {
    writeFileSync(join(this.#harnessDirectory, "bin", name), `#!/bin/sh\n${script}\n`, { mode: 0o755 });
  }

  #redirectPaths(text: string): string {
    return redirectSystemPaths(`${this.#harnessDirectory}/root`, text);
  }

  #restorePaths(text: string): string {
    return text.replaceAll(`${this.#harnessDirectory}/root/`, "/").replaceAll(this.directory, "~");
  }
}

/** Each command has its own process group, so this also kills its descendants. */
function killGroup(child: ChildProcess, signal: NodeJS.Signals): void {
  try {
    if (child.pid !== undefined) process.kill(-child.pid, signal);
  } catch {
    // Already exited.
  }
}

function captureOutput(child: ChildProcess): {
  readonly exited: Promise<number | null>;
  readonly output: () => string;
  readonly changed: () => Promise<void>;
} {
  let text = "";
  let notify: () => void = () => undefined;
  for (const stream of [child.stdout, child.stderr]) {
    stream?.setEncoding("utf8").on("data", (chunk: string) => {
      text += chunk;
      notify();
    });
  }
  const exited = new Promise<number | null>((resolve, reject) => {
    child.once("error", reject);
    child.once("close", resolve);
  });
  const changed = (): Promise<void> =>
    new Promise((resolve) => {
      notify = resolve;
    });
  return { exited, output: () => text, changed };
}
