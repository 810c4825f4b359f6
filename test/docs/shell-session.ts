/**
 * Types a page's commands into a shell one at a time, waiting for each command's documented output before sending the
 * next. This avoids sleeps, and never runs a command too early on a slow machine.
 */

import { type ChildProcess, spawn } from "node:child_process";
import { until } from "../../scripts/harness/deadline.ts";
import { killOnExit } from "../../scripts/harness/processes.ts";

/** A command and its documented output lines. */
export interface Step {
  readonly command: string;
  readonly output: readonly string[];
}

/** Returns a document's code blocks in the given language, in order. */
export function blocksOf(document: string, language: string): string[] {
  const pattern = new RegExp(`^\`\`\`${language}\n([\\s\\S]*?)^\`\`\`$`, "gm");
  return [...document.matchAll(pattern)].map(([, text = ""]) => text);
}

/** Splits a `console` block into steps: the command after each `$ `, and the lines up to the next prompt. */
export function stepsOf(block: string): Step[] {
  const [, ...parts] = block.split(/^\$ /m);
  return parts.map((part) => {
    const [command = "", ...output] = part.trimEnd().split("\n");
    return { command, output };
  });
}

/**
 * Whether `text` contains the `expected` lines in order, possibly with other lines in between. `…` is a wildcard, and a
 * space matches any run of whitespace.
 */
export function hasLines(expected: readonly string[], text: string): boolean {
  const lines = text.split("\n").map((line) => line.trim());
  let index = 0;
  return expected.every((line) => {
    if (line.trim() === "…") return true;
    const pattern = line
      .trim()
      .split("…")
      .map((part) => part.split(/\s+/).map(RegExp.escape).join("\\s+"));
    const matcher = new RegExp(`^${pattern.join(".*")}$`);
    while (index < lines.length && !matcher.test(lines[index] ?? "")) index++;
    return index++ < lines.length;
  });
}

/** A Bash session in a given directory. */
export class ShellSession {
  readonly #shell: ChildProcess;
  #text = "";

  constructor(directory: string, env: Readonly<Record<string, string>>) {
    const { KRON_HOME: _home, KRON_STORE: _store, FORCE_COLOR: _color, ...rest } = process.env;
    this.#shell = spawn("/bin/bash", ["-s"], {
      cwd: directory,
      env: { ...rest, TZ: "UTC", ...env },
      stdio: ["pipe", "pipe", "pipe"],
      detached: true,
    });
    killOnExit(this.#shell);
    for (const stream of [this.#shell.stdout, this.#shell.stderr]) {
      stream?.setEncoding("utf8").on("data", (text: string) => {
        this.#text += text;
      });
    }
  }

  /** The output since the last command was typed. */
  get text(): string {
    return this.#text;
  }

  /** Types a command and resolves once its expected output appears. On timeout, rejects with the actual output. */
  async type({ command, output }: Step, timeoutMs?: number): Promise<void> {
    this.#text = "";
    this.#shell.stdin?.write(`${command}\n`);
    const describe = (): string => `${command}\nExpected output:\n${output.join("\n")}\nActual output:\n${this.#text}`;
    await until(() => hasLines(output, this.#text), describe, timeoutMs);
  }

  /** Kills the shell and every process it started. */
  async end(signal: NodeJS.Signals = "SIGKILL"): Promise<void> {
    const { pid, exitCode, signalCode } = this.#shell;
    if (pid === undefined || exitCode !== null || signalCode !== null) return;
    const closed = new Promise((resolve) => this.#shell.once("close", resolve));
    process.kill(-pid, signal);
    await closed;
  }
}
