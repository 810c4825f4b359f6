/** Runs `kron supervise` as a child process, and tracks its output and the app processes that it starts. */

import { type ChildProcess, spawn } from "node:child_process";
import { existsSync, readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import * as assert from "uvu/assert";
import { until } from "../../scripts/harness/deadline.ts";
import { isAlive } from "../../scripts/harness/processes.ts";
import { quiet } from "../../scripts/harness/quiet.ts";
import { repositoryPath } from "../../scripts/harness/repository-path.ts";
import { internalsOf } from "../../src/app/kron-internals.ts";
import { programPath, kron as runKron, scratchDirectory } from "../bin/command-line.ts";
import { runIdOf } from "../support/inspect.ts";
import { Kron, type RunEvent } from "../support/shipped.ts";

const appPath = repositoryPath("dist/test/supervisor/app.js");

/** How the supervisor exited. */
export interface Exit {
  readonly code: number | null;
  readonly signal: NodeJS.Signals | null;
}

const supervisors = new Set<ChildProcess>();

/** Kills any supervisors left behind by failed tests. Call it in `test.after`. */
export function killAllSupervisors(): void {
  for (const child of supervisors) child.kill("SIGKILL");
}

/** A supervisor under test. */
export class Supervised {
  readonly dataDir: string;
  /** The file in which the app records its attempts. */
  readonly file: string;
  readonly lines: string[] = [];
  readonly child: ChildProcess;
  readonly exited: Promise<Exit>;
  /** The PIDs of the processes that have printed `app <pid> generation`, as the default app does at startup. */
  readonly appPids: number[] = [];
  #kron: Kron | undefined;

  private constructor(
    directory: string,
    mode: string,
    options: readonly string[],
    script: string,
    overrides: Readonly<Record<string, string>>,
    cwd: string | undefined,
    program: string,
  ) {
    this.dataDir = join(directory, "data");
    this.file = join(directory, "attempts");
    const { KRON_HOME: _home, KRON_STORE: _store, FORCE_COLOR: _color, ...environment } = process.env;
    this.child = spawn(
      process.execPath,
      [program, "--data-dir", this.dataDir, "supervise", ...options, script, mode, this.file],
      { cwd, stdio: ["ignore", "pipe", "pipe"], env: { ...environment, TZ: "UTC", ...overrides } },
    );
    supervisors.add(this.child);
    for (const stream of [this.child.stdout, this.child.stderr]) this.#read(stream);
    this.exited = new Promise((resolve) => {
      // Unlike `exit`, this waits for the last of the output.
      this.child.once("close", (code, signal) => {
        supervisors.delete(this.child);
        resolve({ code, signal });
      });
    });
  }

  /**
   * Starts a supervisor with the app in mode `mode`. The last argument overrides the directory, script, environment,
   * working directory or `kron` binary.
   */
  static start(
    mode: string,
    options: readonly string[] = [],
    overrides: {
      readonly directory?: string;
      readonly script?: string;
      readonly cwd?: string;
      readonly program?: string;
      readonly environment?: Readonly<Record<string, string>>;
    } = {},
  ): Supervised {
    const { directory = scratchDirectory(), script = appPath, environment = {} } = overrides;
    return new Supervised(
      directory,
      mode,
      options,
      script,
      environment,
      overrides.cwd,
      overrides.program ?? programPath,
    );
  }

  /** Starts a supervisor and waits until the app is ready. */
  static async ready(mode = "plain", options: readonly string[] = [], directory?: string): Promise<Supervised> {
    const supervised = Supervised.start(mode, options, directory === undefined ? {} : { directory });
    await supervised.line(/app-0 .*is ready/);
    // The app's output takes another pipe, so it can arrive later.
    await supervised.line(/app-0 . app \d+ generation/);
    return supervised;
  }

  get directory(): string {
    return join(this.dataDir, "..");
  }

  get pid(): number {
    return this.child.pid ?? 0;
  }

  /** The PID of the most recently started app process. */
  get appPid(): number {
    const pid = this.appPids.at(-1);
    assert.ok(pid, "no app has printed its PID yet");
    return pid;
  }

  /** Returns a Kron instance that's attached to the supervisor. */
  async kron(): Promise<Kron> {
    if (this.#kron === undefined) {
      const attached = new Kron({ dataDir: this.dataDir, logger: quiet });
      internalsOf(attached).deferKeepAlive();
      await attached.start({ attach: true });
      this.#kron = attached;
    }
    return this.#kron;
  }

  /** Resolves with the first matching line of output, waiting for one if necessary. */
  line(pattern: RegExp, from = 0): Promise<RegExpMatchArray> {
    const findMatch = (): RegExpMatchArray | undefined => {
      for (const line of this.lines.slice(from)) {
        const match = line.match(pattern);
        if (match !== null) return match;
      }
      return undefined;
    };
    return until(findMatch, () => `a line matching ${pattern}. Output so far:\n${this.lines.join("\n")}`);
  }

  /** Like `line`, but ignores earlier output. */
  next(pattern: RegExp): Promise<RegExpMatchArray> {
    return this.line(pattern, this.lines.length);
  }

  /** Triggers a timer, waits for its first attempt to start, and returns the run ID. */
  async startRun(what: string, timer = "job"): Promise<string> {
    const runId = runIdOf(await (await this.kron()).timers.trigger(timer, { payload: { what } }));
    await this.line(new RegExp(`${what} ${runId} attempt 1`));
    return runId;
  }

  /** Returns one line for each attempt that the app has started. */
  recordedAttempts(): string[] {
    return existsSync(this.file) ? readFileSync(this.file, "utf8").trim().split("\n") : [];
  }

  /** Sets the generation that the next app process reads. `crash` and `never` make it crash or never become ready. */
  setGeneration(generation: string): void {
    writeFileSync(`${this.file}.generation`, generation);
  }

  signal(signal: NodeJS.Signals): void {
    this.child.kill(signal);
  }

  /** Sends SIGTERM, and asserts that the supervisor exits with `code` and leaves no app processes behind. */
  async stop(code = 0): Promise<void> {
    await this.#kron?.shutdown();
    this.signal("SIGTERM");
    assert.equal(await this.exited, { code, signal: null }, this.lines.join("\n"));
    this.assertAllGone();
  }

  /** Sends SIGKILL and waits for every app process to exit. Returns the elapsed milliseconds. */
  async kill(): Promise<number> {
    const atMs = performance.now();
    this.signal("SIGKILL");
    await this.exited;
    await this.#kron?.shutdown();
    await until(() => !this.appPids.some(isAlive), `the apps ${this.appPids} have exited`);
    return performance.now() - atMs;
  }

  assertAllGone(): void {
    assert.equal(this.appPids.filter(isAlive), []);
  }

  /** Asserts that `kron doctor` finds no problems. Call it after the supervisor has exited. */
  assertHealthy(): void {
    const { exitCode, stdout, stderr } = runKron(["doctor", "--data-dir", this.dataDir]);
    assert.is(exitCode, 0, `${stdout}${stderr}`);
  }

  #read(stream: NodeJS.ReadableStream | null): void {
    let rest = "";
    stream?.on("data", (chunk: Buffer) => {
      const lines = (rest + chunk.toString("utf8")).split("\n");
      rest = lines.pop() ?? "";
      for (const line of lines) this.#onLine(line);
    });
  }

  #onLine(line: string): void {
    this.lines.push(line);
    const app = /app-\d+ . app (\d+) generation/.exec(line);
    if (app !== null) this.appPids.push(Number(app[1]));
  }
}

/** Resolves with the next run event of this type for `timerId`. */
export function nextEvent(kron: Kron, type: RunEvent["type"], timerId = "job"): Promise<RunEvent> {
  return new Promise((resolve) => {
    const listener = (event: RunEvent): void => {
      if (event.type !== type || (event.timerId ?? event.jobId) !== timerId) return;
      kron.off("run", listener);
      resolve(event);
    };
    kron.on("run", listener);
  });
}
