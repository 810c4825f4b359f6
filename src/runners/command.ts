/** Runs command targets. Each attempt is a child process in its own process group. */

import type { ChildProcess } from "node:child_process";
import { existsSync } from "node:fs";
import { isAbsolute, resolve } from "node:path";
import type { Readable } from "node:stream";
import type { CommandTarget } from "../core/model/items/definition.ts";
import { encodeResult } from "../core/model/payload.ts";
import { isInterruption } from "../core/model/runs/abort-reasons.ts";
import { commandName } from "../core/views/command-name.ts";
import { redactCommandLine, redactedPlaceholder } from "../core/views/redact-text.ts";
import { RunLogWriter } from "../output/run-log-writer.ts";
import type {
  AttemptHandle,
  AttemptResult,
  AttemptSpec,
  CancelWait,
  Clock,
  Logger,
  OutputFiles,
  TargetRunner,
} from "../ports.ts";
import { assert } from "../primitives/assert.ts";
import { quote } from "../primitives/describe.ts";
import { KronError } from "../primitives/errors.ts";
import { discardOutput, spawnWithPipes } from "../system/process/real-pipes.ts";
import { ownProcessGroup, type PendingChild, type Reaper, signalTree } from "../system/process/reaper.ts";
import { Conditions, resolvesWithin } from "../system/waiting.ts";
import { commandEnvironment, commandInput } from "./command-input.ts";
import type { Environment } from "./environment.ts";
import { findFailureReason } from "./failure-reason.ts";

/** How long `close` waits for killed processes to exit. */
const closeTimeoutMs = 2_000;

export class CommandRunner implements TargetRunner {
  readonly #deps: CommandDeps;
  readonly #attempts = new Set<CommandAttempt>();
  #hasWarnedAboutOutput = false;
  readonly #conditions = new Conditions();

  constructor(deps: Omit<CommandDeps, "onOutputError">) {
    this.#deps = { ...deps, onOutputError: (error) => this.#onOutputError(error) };
  }

  start(spec: AttemptSpec, done: (result: AttemptResult) => void): AttemptHandle {
    const { target } = spec;
    assert(target.kind === "command", "CommandRunner only runs command targets");

    const attempt = new CommandAttempt(this.#deps, spec, target, (result) => {
      this.#attempts.delete(attempt);
      done(result);
      this.#conditions.check();
    });

    this.#attempts.add(attempt);
    attempt.start();
    return attempt;
  }

  async close(): Promise<void> {
    for (const attempt of this.#attempts) attempt.terminate();
    const idle = this.#conditions.when(() => this.#attempts.size === 0);
    await resolvesWithin(this.#deps.clock, idle, closeTimeoutMs);
  }

  #onOutputError(err: Error): void {
    if (!this.#hasWarnedAboutOutput)
      this.#deps.logger.warn({ err }, "Cannot write command output, so it's being dropped");
    this.#hasWarnedAboutOutput = true;
  }
}

interface CommandDeps {
  readonly clock: Clock;
  readonly logger: Logger;
  readonly output: OutputFiles;
  readonly reaper: Reaper;
  /** The base for relative working directories. */
  readonly baseDir: string;
  /** Returns Kron's own environment. Called for every attempt. */
  readonly environment: () => Environment;
  /** Called when output can't be written to the run's log. */
  readonly onOutputError: (error: Error) => void;
}

/** How much of stdout is stored in a successful run's result. */
const maxStdoutBytes = 4 * 1024;
/** How much of stderr is stored with a failure, whose details must fit in 2 KiB. */
const maxStderrBytes = 1_536;
/** How much of stderr is searched for the failure reason, which may be followed by a long stack trace. */
const maxSearchedBytes = 16 * 1024;
/** How much of that reason goes into the error message. */
const maxReasonChars = 300;
/** How long to wait for the output streams to close after the process exits. */
const drainMs = 1_000;

/**
 * One attempt of a command. The process leads its own group, so that its children can be killed along with it.
 *
 * The attempt finishes once the process has exited and its output has been drained. A grandchild could hold the pipes
 * open forever, so we wait at most `drainMs`. Whatever remains of the group is then killed, unless the target has
 * `keepBackground` and the process exited by itself.
 */
class CommandAttempt implements AttemptHandle {
  readonly #deps: CommandDeps;
  readonly #spec: AttemptSpec;
  readonly #target: CommandTarget;
  readonly #done: (result: AttemptResult) => void;
  readonly #log: RunLogWriter;
  readonly #stdout = new TailBuffer(maxStdoutBytes);
  readonly #stderr = new TailBuffer(maxStderrBytes);
  readonly #longStderr = new TailBuffer(maxSearchedBytes);
  readonly #directory: string;
  readonly #openStreams = new Set<Readable>();
  #child: ChildProcess | undefined;
  #release: (() => void) | undefined;
  #exit: { readonly exitCode: number | null; readonly signal: string | null } | undefined;
  #abortReason: Error | undefined;
  #envValues: readonly string[] = [];
  #wasKilled = false;
  /** Whether the rest of the process group is no longer ours to stop. */
  #isGroupKept = false;
  #cancelDrain: CancelWait | undefined;
  #isFinished = false;

  constructor(deps: CommandDeps, spec: AttemptSpec, target: CommandTarget, done: (result: AttemptResult) => void) {
    this.#deps = deps;
    this.#spec = spec;
    this.#target = target;
    this.#done = done;
    this.#directory = resolve(deps.baseDir, target.cwd ?? ".");
    this.#log = new RunLogWriter(deps.output.fileFor(spec.timerId, spec.runId), {
      attempt: spec.attempt,
      startedAtMs: spec.startedAtMs,
      onError: deps.onOutputError,
    });
  }

  /** Starts the process. `done` may be called before this returns. */
  start(): void {
    let pending: PendingChild | undefined;
    try {
      const { environment, reaper } = this.#deps;
      const variables = commandEnvironment(this.#target, this.#spec, environment());
      this.#envValues = Object.keys(this.#target.env).map((name) => variables[name] as string);

      pending = reaper.prepareSpawn();
      const [name, value] = pending.variable;
      const child = this.#spawn({ ...variables, [name]: value });
      this.#child = child;

      if (child.pid === undefined) pending.drop();
      else this.#release = pending.watch(child.pid);
      this.#listen(child);
    } catch (error) {
      pending?.drop();
      this.#finish({ kind: "failed", error: pending === undefined ? error : this.#toStartError(error) });
    }
  }

  /** Sends SIGTERM to the whole group. */
  abort(reason: Error): void {
    // A command that has already succeeded is only waiting for its output to drain.
    if (this.#exit?.exitCode !== 0) this.#abortReason ??= reason;
    this.#signal("SIGTERM");
  }

  /** Sends SIGKILL to the whole group. */
  terminate(): void {
    if (this.#exit === undefined) this.#wasKilled = true;
    this.#signal("SIGKILL");
  }

  #spawn(env: Record<string, string>): ChildProcess {
    const { command: argv, shell } = this.#target;
    const [program = "", ...args] = argv;
    const input = commandInput(this.#target, this.#spec);
    return spawnWithPipes(program, args, { cwd: this.#directory, env, shell, input, ...ownProcessGroup });
  }

  #listen(child: ChildProcess): void {
    child.once("error", (error) => {
      // No PID means the spawn failed. Otherwise the error came from a later operation, such as sending a signal.
      if (child.pid === undefined) this.#finish({ kind: "failed", error: this.#toStartError(error) });
      else
        this.#deps.logger.warn({ err: error, ...this.#logFields() }, "Failed to communicate with a command's process");
    });

    this.#read(child.stdout, this.#stdout);
    this.#read(child.stderr, this.#stderr, this.#longStderr);

    child.once("exit", (exitCode, signal) => {
      this.#exit = { exitCode, signal };
      this.#isGroupKept = this.#target.keepBackground === true && this.#abortReason === undefined && !this.#wasKilled;
      if (this.#isGroupKept) this.#release?.();

      this.#cancelDrain = this.#deps.clock.wakeAfter(drainMs, () => this.#onClosed());
      if (this.#openStreams.size === 0) this.#onClosed();
    });
  }

  /**
   * Each chunk is written before the next is read. This backpressure keeps memory use flat, however much the process
   * prints.
   */
  #read(stream: Readable | null, ...tails: TailBuffer[]): void {
    // The streams may be missing if the process failed to start.
    if (!stream) return;

    this.#openStreams.add(stream);
    stream.once("close", () => {
      this.#openStreams.delete(stream);
      if (this.#openStreams.size === 0) this.#onClosed();
    });
    stream.on("data", (bytes: Buffer) => {
      for (const tail of tails) tail.add(bytes);
      this.#log.write(bytes);
    });
    // Only the process's exit determines the outcome.
    stream.on("error", () => undefined);
  }

  #onClosed(): void {
    if (this.#exit === undefined || this.#isFinished) return;

    this.#signal("SIGKILL");
    const result = toAttemptResult(this.#target, {
      ...this.#exit,
      abortReason: this.#abortReason,
      wasKilled: this.#wasKilled,
      stdout: this.#stdout,
      stderr: this.#stderr,
      longStderr: this.#longStderr,
      envValues: this.#envValues,
    });
    this.#finish(result);
  }

  #finish(result: AttemptResult): void {
    if (this.#isFinished) return;
    this.#isFinished = true;

    this.#cancelDrain?.();
    if (this.#isGroupKept) for (const stream of this.#openStreams) discardOutput(stream);
    this.#child?.stdin?.destroy();
    this.#child?.stdout?.destroy();
    this.#child?.stderr?.destroy();

    this.#release?.();
    this.#log.close();
    this.#done(result);
  }

  #signal(name: "SIGTERM" | "SIGKILL"): void {
    if (this.#child === undefined || this.#isFinished || this.#isGroupKept) return;

    try {
      signalTree(this.#child, name);
    } catch (error) {
      // The group has no processes left.
      if ((error as NodeJS.ErrnoException).code === "ESRCH") return;
      this.#deps.logger.warn(
        { err: error, signal: name, ...this.#logFields() },
        "Failed to signal a command's process",
      );
    }
  }

  #toStartError(error: unknown): Error {
    return startError(this.#target, this.#directory, canEnter(this.#directory), error);
  }

  #logFields(): object {
    const { timerId, runId, attempt } = this.#spec;
    return { timerId, runId, attempt };
  }
}

/** Whether `path` is usable as a working directory. `path/.` only resolves if we have permission to enter it. */
function canEnter(path: string): boolean {
  return isAbsolute(path) && existsSync(`${path}/.`);
}

interface CommandExit {
  readonly exitCode: number | null;
  readonly signal: string | null;
  /** Why it was aborted, if it was. */
  readonly abortReason: Error | undefined;
  readonly wasKilled: boolean;
  readonly stdout: TailBuffer;
  readonly stderr: TailBuffer;
  readonly longStderr: TailBuffer;
  /** The resolved values of the target's `env`. */
  readonly envValues: readonly string[];
}

function toAttemptResult(target: CommandTarget, exit: CommandExit): AttemptResult {
  const { exitCode, signal, stdout, stderr } = exit;
  // Many programs handle SIGTERM by exiting cleanly with their work undone.
  const isComplete = exitCode === 0 && !isInterruption(exit.abortReason);
  if (isComplete) return { kind: "succeeded", ...encodeResult({ exitCode, ...tail("stdout", stdout) }) };

  const details = { exitCode, signal, ...tail("stderr", stderr) };
  const error = exitError(target, exit, details);
  if (exit.wasKilled) return { kind: "failed", error, termination: "process-killed" };
  if (exit.abortReason !== undefined) return { kind: "failed", error, termination: "process-terminated" };
  return { kind: "failed", error };
}

/**
 * The error for a command that failed to start. `isDirectoryAccessible` is whether its working directory is accessible.
 */
function startError(
  target: CommandTarget,
  directory: string,
  isDirectoryAccessible: boolean,
  cause: unknown,
): KronError {
  const name = quoteCommand(target.command[0]);
  const { code } = cause as NodeJS.ErrnoException;
  const details = { exitCode: null, signal: null, directory, cause: code ?? null };

  if (!isDirectoryAccessible) {
    const message = `Cannot start ${name}: its working directory ${quote(directory)} is missing or inaccessible`;
    return new KronError("KRON_COMMAND_FAILED", message, {
      cause,
      details,
      hint: "Create the directory, give Kron's user access to it, or change the cwd option",
    });
  }

  const hint = hintFor(code, target);
  return new KronError("KRON_COMMAND_FAILED", `Cannot start ${name}: ${code ?? "unknown error"}`, {
    cause,
    details,
    hint,
  });
}

function hintFor(code: string | undefined, { command: argv, shell }: CommandTarget): string | undefined {
  switch (code) {
    case "ENOENT":
      return !shell && argv.length === 1 && /\s/.test(argv[0] ?? "")
        ? "Pass each argument as a separate string, or add shell: true"
        : "Use the program's full path, or add its directory to PATH. For a script, check the #! line";
    case "EACCES":
      return "Check that the program exists, and that the user Kron runs as can execute it and access each directory in PATH";
    case "E2BIG":
      return "Pass large data as the payload, which is sent to stdin, instead of in arguments or environment variables";
    default:
      return undefined;
  }
}

function exitError(target: CommandTarget, exit: CommandExit, details: Readonly<Record<string, unknown>>): KronError {
  const { exitCode, signal, abortReason, longStderr, stdout, envValues } = exit;
  // The abort reason is the error. How the process exited goes in its details.
  if (abortReason instanceof KronError) {
    const { code, message, hint } = abortReason;
    return new KronError(code, message, { hint, details });
  }

  const status = signal === null ? `exit code ${exitCode}` : signal;
  // A process that was killed had no chance to explain itself, so its stdout is just progress.
  const printed = signal === null ? redactOutput(stdout.text(), envValues) : "";
  const reason = findFailureReason(redactOutput(longStderr.text(), envValues), printed);
  const suffix = reason === "" ? "" : `: ${quote(reason, maxReasonChars)}`;

  const { command: argv } = target;
  // For `sh -c`, the script is more informative than the shell's name.
  const isShellScript = argv.at(-2) === "-c" && /^(?:.*\/)?(?:ba|da|z|k|a)?sh$/.test(argv[0] ?? "");
  const message = `Command ${quoteCommand(argv.at(isShellScript ? -1 : 0))} failed with ${status}${suffix}`;
  const hint = "Something outside Kron killed the process, possibly the operating system because it ran out of memory";
  return new KronError("KRON_COMMAND_FAILED", message, { details, ...(signal === "SIGKILL" && { hint }) });
}

/**
 * Quotes only the program's name. Errors end up in notifications and traces, and a command line could contain secrets.
 */
function quoteCommand(text = ""): string {
  return quote(/^[\w./\\:-]*$/.test(text) ? text : commandName(text.slice(0, 1_000), "sh"));
}

/**
 * Redacts the values of the command's `env` from its output. Skips short values such as `1` or `true`, which would
 * match by accident.
 */
function redactOutput(output: string, values: readonly string[]): string {
  const secrets = values.filter(({ length }) => length >= 6).sort((a, b) => b.length - a.length);
  return redactCommandLine(secrets.reduce((text, secret) => text.replaceAll(secret, redactedPlaceholder), output));
}

function tail(name: "stdout" | "stderr", buffer: TailBuffer): Readonly<Record<string, unknown>> {
  const { droppedBytes } = buffer;
  return { [name]: buffer.text(), ...(droppedBytes > 0 && { [`${name}TruncatedBytes`]: droppedBytes }) };
}

/** Retains the last `maxBytes` bytes written to it. */
class TailBuffer {
  readonly #maxBytes: number;
  #tail: Buffer = Buffer.alloc(0);
  #total = 0;

  constructor(maxBytes: number) {
    this.#maxBytes = maxBytes;
  }

  /** How many bytes have been dropped from the front. */
  get droppedBytes(): number {
    return this.#total - this.#tail.length;
  }

  add(bytes: Uint8Array): void {
    this.#total += bytes.length;
    const last = bytes.subarray(Math.max(0, bytes.length - this.#maxBytes));
    const before = this.#tail.subarray(Math.max(0, this.#tail.length + last.length - this.#maxBytes));
    // Copy, so that the large buffer behind `bytes` can be freed.
    this.#tail = Buffer.concat([before, last]);
  }

  /**
   * Decodes the retained bytes, skipping a partial character at the start. The result is at most `maxBytes` bytes, even
   * though invalid UTF-8 expands to the three-byte U+FFFD.
   */
  text(): string {
    let start = 0;
    // Skip continuation bytes (10xxxxxx). A character has at most three.
    while (this.droppedBytes > 0 && start < 3 && ((this.#tail[start] ?? 0) & 0xc0) === 0x80) start += 1;
    const text = this.#tail.toString("utf8", start);
    return Buffer.byteLength(text) <= this.#maxBytes ? text : text.slice(-Math.floor(this.#maxBytes / 3));
  }
}
