/** Drives a real terminal through tmux. */

import { spawnSync } from "node:child_process";
import { existsSync, readFileSync } from "node:fs";
import { join } from "node:path";
import { until } from "../../scripts/harness/deadline.ts";
import { programPath, scratchDirectory } from "../bin/command-line.ts";

const kronProgram: readonly string[] = [process.execPath, programPath];
let terminals = 0;

/** Whether tmux is installed. */
export function hasTmux(): boolean {
  return spawnSync("tmux", ["-V"], { stdio: "ignore" }).status === 0;
}

export interface TerminalOptions {
  readonly columns?: number;
  readonly rows?: number;
  readonly env?: Readonly<Record<string, string>>;
  /** The command to run, without its arguments. Defaults to `kron`. */
  readonly program?: readonly string[];
}

/** A terminal whose shell runs `kron`, prints the exit code, and stays open. */
export class Terminal {
  readonly #socket: string;

  constructor(
    args: readonly string[],
    { columns = 80, rows = 24, env = {}, program = kronProgram }: TerminalOptions = {},
  ) {
    terminals += 1;
    this.#socket = join(scratchDirectory(), `tmux-${terminals}`);
    const all = { LANG: "C.UTF-8", TZ: "UTC", ...env };
    const variables = Object.entries(all).map(([name, value]) => `${name}=${quoted(value)}`);
    const command = [...program, ...args].map(quoted).join(" ");
    const script = `echo before; ${variables.join(" ")} ${command}; code=$?; stty -a; echo "exited with $code"; exec sleep 1000`;
    this.#tmux("-f", "/dev/null", "new-session", "-d", "-x", String(columns), "-y", String(rows), script);
    open.add(this);
    // The tmux server isn't our child, so it would outlive this process if we were killed.
    this.#tmux(
      "run-shell",
      "-b",
      `while kill -0 ${process.pid}; do sleep 1; done; tmux -S ${this.#socket} kill-server`,
    );
  }

  /** The current contents of the screen. */
  get screen(): string {
    return this.#tmux("capture-pane", "-p");
  }

  /** Whether the alternate screen is active. */
  get isAlternateScreen(): boolean {
    return this.#tmux("display-message", "-p", "#{alternate_on}").trim() === "1";
  }

  get hasCursor(): boolean {
    return this.#tmux("display-message", "-p", "#{cursor_flag}").trim() === "1";
  }

  get capturesMouse(): boolean {
    return this.#tmux("display-message", "-p", "#{mouse_any_flag}").trim() === "1";
  }

  /** Presses keys, using tmux's key names. */
  press(...names: readonly string[]): void {
    this.#tmux("send-keys", ...names);
  }

  /** Types `text` literally. */
  type(text: string): void {
    this.#tmux("send-keys", "-l", "--", text);
  }

  resize(columns: number, rows: number): void {
    this.#tmux("resize-window", "-x", String(columns), "-y", String(rows));
  }

  /** Waits until the screen matches `pattern`, or stops matching if `isShown` is false, and returns the screen. */
  async shows(pattern: RegExp, isShown = true): Promise<string> {
    const check = (): string | undefined => {
      const { screen } = this;
      return pattern.test(screen) === isShown ? screen : undefined;
    };
    return await until(check, () => `${pattern} ${isShown ? "appears in" : "disappears from"}\n${this.screen}`);
  }

  /** The PID of the program running in the terminal. */
  get pid(): number {
    const shell = this.#tmux("display-message", "-p", "#{pane_pid}").trim();
    const path = `/proc/${shell}/task/${shell}/children`;
    const children = existsSync(path)
      ? readFileSync(path, "utf8")
      : spawnSync("pgrep", ["-P", shell], { encoding: "utf8" }).stdout;
    const pid = Number(children.trim());
    // Signaling PID 0 would hit this test's whole process group.
    if (!(pid > 1)) throw new Error(`Expected one process in the terminal, got "${children}"`);
    return pid;
  }

  close(): void {
    if (open.delete(this)) this.#tmux("kill-server");
  }

  #tmux(...args: readonly string[]): string {
    const { TMUX: _tmux, ...env } = process.env;
    const { stdout } = spawnSync("tmux", ["-S", this.#socket, ...args], { encoding: "utf8", env });
    return stdout;
  }
}

const open = new Set<Terminal>();
process.on("exit", () => {
  for (const terminal of open) terminal.close();
});

function quoted(text: string): string {
  return `'${text.replaceAll("'", "'\\''")}'`;
}
