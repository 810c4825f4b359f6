/** Runs command targets. Each attempt is a child process in its own process group. */

import { type ChildProcess, spawn } from "node:child_process";
import { existsSync } from "node:fs";
import { isAbsolute, resolve } from "node:path";
import type { Readable } from "node:stream";
import type { CommandTarget } from "../core/model/definition.ts";
import { formatInstant } from "../core/time/instant.ts";
import { commandName } from "../core/views/command-name.ts";
import { redactCommandLine, redactedText } from "../core/views/redact-text.ts";
import { RunLogWriter } from "../logs/run-log-writer.ts";
import type {
  AttemptEnd,
  AttemptHandle,
  AttemptOrder,
  CancelWait,
  Clock,
  Logger,
  OutputFiles,
  TargetRunner,
} from "../ports.ts";
import { assert } from "../primitives/assert.ts";
import { quote } from "../primitives/describe.ts";
import { KronError } from "../primitives/errors.ts";
import { type Expected, ownGroup, type Reaper, signalTree } from "../system/process/reaper.ts";
import { Conditions, within } from "../system/waiting.ts";
import { type Environment, visibleTo, withReferences } from "./environment.ts";
import { findFailureReason } from "./failure-reason.ts";
import { plainBytes } from "./plain-bytes.ts";

/** How long `close` waits for killed processes to exit. */
const closeMsMax = 2_000;

/** The runner for `command` targets. */
export class CommandRunner implements TargetRunner {
  readonly #parts: CommandParts;
  readonly #attempts = new Set<CommandAttempt>();
  #hasToldTrouble = false;
  readonly #conditions = new Conditions();

  constructor(parts: Omit<CommandParts, "outputTrouble">) {
    this.#parts = { ...parts, outputTrouble: (error) => this.#outputTrouble(error) };
  }

  start(order: AttemptOrder, done: (end: AttemptEnd) => void): AttemptHandle {
    const { target } = order;
    assert(target.kind === "command", "CommandRunner only runs command targets");
    const attempt = new CommandAttempt(this.#parts, order, target, (end) => {
      this.#attempts.delete(attempt);
      done(end);
      this.#conditions.check();
    });
    this.#attempts.add(attempt);
    attempt.start();
    return attempt;
  }

  async close(): Promise<void> {
    for (const attempt of this.#attempts) attempt.terminate();
    const idle = this.#conditions.when(() => this.#attempts.size === 0);
    await within(this.#parts.clock, idle, closeMsMax);
  }

  #outputTrouble(err: Error): void {
    if (!this.#hasToldTrouble) this.#parts.logger.warn({ err }, "Cannot write command output, so it's being dropped");
    this.#hasToldTrouble = true;
  }
}

interface CommandParts {
  readonly clock: Clock;
  readonly logger: Logger;
  readonly output: OutputFiles;
  readonly reaper: Reaper;
  /** The base for relative working directories. */
  readonly baseDir: string;
  /** Returns Kron's own environment. Called for every attempt. */
  readonly environment: () => Environment;
  /** Called when output can't be written to the run's log. */
  readonly outputTrouble: (error: Error) => void;
}

/** How much of stdout is stored in a successful run's result. */
const stdoutBytesMax = 4 * 1024;
/** How much of stderr is stored with a failure, whose details must fit in 2 KiB. */
const stderrBytesMax = 1_536;
/** How much of stderr is searched for the failure reason, which may be followed by a long stack trace. */
const searchedBytesMax = 16 * 1024;
/** How much of that reason goes into the error message. */
const reasonCharsMax = 300;
/** How long to wait for the output streams to close after the process exits. */
const drainMs = 1_000;

/**
 * One attempt of a command. The process leads its own group, so that its children can be killed along with it.
 *
 * The attempt finishes once the process has exited and its output has been drained. A grandchild could hold the pipes open forever, so we
 * wait at most `drainMs`. Whatever remains of the group is then killed.
 */
class CommandAttempt implements AttemptHandle {
  readonly #parts: CommandParts;
  readonly #order: AttemptOrder;
  readonly #target: CommandTarget;
  readonly #done: (end: AttemptEnd) => void;
  readonly #log: RunLogWriter;
  readonly #stdout = new TailBuffer(stdoutBytesMax);
  readonly #stderr = new TailBuffer(stderrBytesMax);
  readonly #longStderr = new TailBuffer(searchedBytesMax);
  readonly #directory: string;
  #child: ChildProcess | undefined;
  #release: (() => void) | undefined;
  #exit: { readonly exitCode: number | null; readonly signal: string | null } | undefined;
  #abortReason: Error | undefined;
  #envValues: readonly string[] = [];
  #wasKilled = false;
  #cancelDrain: CancelWait | undefined;
  #isOver = false;

  constructor(parts: CommandParts, order: AttemptOrder, target: CommandTarget, done: (end: AttemptEnd) => void) {
    this.#parts = parts;
    this.#order = order;
    this.#target = target;
    this.#done = done;
    this.#directory = resolve(parts.baseDir, target.cwd ?? ".");
    this.#log = new RunLogWriter(parts.output.fileOf(order.timerId, order.runId), {
      attempt: order.attempt,
      startedAtMs: order.startedAtMs,
      onTrouble: parts.outputTrouble,
    });
  }

  /** Starts the process. `done` may be called before this returns. */
  start(): void {
    let expected: Expected | undefined;
    try {
      const { environment, reaper } = this.#parts;
      const variables = commandEnvironment(this.#target, this.#order, environment());
      this.#envValues = Object.keys(this.#target.env).map((name) => variables[name] as string);
      expected = reaper.expect();
      const [name, mark] = expected.variable;
      const child = this.#spawn({ ...variables, [name]: mark });
      this.#child = child;
      if (child.pid === undefined) expected.drop();
      else this.#release = expected.watch(child.pid);
      this.#listen(child);
    } catch (error) {
      expected?.drop();
      this.#finish({ kind: "failed", error: expected === undefined ? error : this.#startFailure(error) });
    }
  }

  /** Sends SIGTERM to the whole group. */
  abort(reason: Error): void {
    this.#abortReason ??= reason;
    this.#signal("SIGTERM");
  }

  /** Sends SIGKILL to the whole group. */
  terminate(): void {
    if (this.#exit === undefined) this.#wasKilled = true;
    this.#signal("SIGKILL");
  }

  #spawn(env: Record<string, string>): ChildProcess {
    const { command: argv, shell } = this.#target;
    const [program = "", ...words] = argv;
    const input = plainBytes(this.#order.payload);
    const child = spawn(program, words, {
      cwd: this.#directory,
      env,
      shell,
      ...ownGroup,
      stdio: [input.kind === "none" ? "ignore" : "pipe", "pipe", "pipe"],
    });
    // The program may exit without reading all of its input.
    child.stdin?.on("error", () => undefined);
    if (input.kind === "json") child.stdin?.write(input.bytes);
    if (input.kind !== "none") child.stdin?.end(input.kind === "json" ? "\n" : input.bytes);
    return child;
  }

  #listen(child: ChildProcess): void {
    child.once("error", (error) => {
      // No PID means the spawn failed. Otherwise the error came from a later operation, such as sending a signal.
      if (child.pid === undefined) this.#finish({ kind: "failed", error: this.#startFailure(error) });
      else this.#parts.logger.warn({ err: error, ...this.#names() }, "Failed to communicate with a command's process");
    });
    this.#read(child.stdout, this.#stdout);
    this.#read(child.stderr, this.#stderr, this.#longStderr);
    child.once("exit", (exitCode, signal) => {
      this.#exit = { exitCode, signal };
      this.#cancelDrain = this.#parts.clock.wakeAfter(drainMs, () => this.#ended());
    });
    child.once("close", () => this.#ended());
  }

  /** Each chunk is written before the next is read. This backpressure keeps memory use flat, however much the process prints. */
  #read(stream: Readable | null, ...tails: TailBuffer[]): void {
    stream?.on("data", (bytes: Buffer) => {
      for (const tail of tails) tail.add(bytes);
      this.#log.write(bytes);
    });
    // Only the process's exit determines the outcome.
    stream?.on("error", () => undefined);
  }

  #ended(): void {
    if (this.#exit === undefined || this.#isOver) return;
    this.#signal("SIGKILL");
    const end = attemptEnd(this.#target, {
      ...this.#exit,
      abortReason: this.#abortReason,
      wasKilled: this.#wasKilled,
      stdout: this.#stdout,
      stderr: this.#stderr,
      longStderr: this.#longStderr,
      envValues: this.#envValues,
    });
    this.#finish(end);
  }

  #finish(end: AttemptEnd): void {
    if (this.#isOver) return;
    this.#isOver = true;
    this.#cancelDrain?.();
    this.#child?.stdin?.destroy();
    this.#child?.stdout?.destroy();
    this.#child?.stderr?.destroy();
    this.#release?.();
    this.#log.close();
    this.#done(end);
  }

  #signal(name: "SIGTERM" | "SIGKILL"): void {
    if (this.#child === undefined || this.#isOver) return;
    try {
      signalTree(this.#child, name);
    } catch (error) {
      // The group has no processes left.
      if ((error as NodeJS.ErrnoException).code === "ESRCH") return;
      this.#parts.logger.warn({ err: error, signal: name, ...this.#names() }, "Failed to signal a command's process");
    }
  }

  #startFailure(error: unknown): Error {
    return startFailure(this.#target, this.#directory, canEnter(this.#directory), error);
  }

  #names(): object {
    const { timerId, runId, attempt } = this.#order;
    return { timerId, runId, attempt };
  }
}

/** Whether `path` is usable as a working directory. `path/.` only resolves if we have permission to enter it. */
function canEnter(path: string): boolean {
  return isAbsolute(path) && existsSync(`${path}/.`);
}

/** Merges Kron's environment (minus its secrets), the target's `env`, and the variables that describe the run, in that order. */
function commandEnvironment(
  target: CommandTarget,
  order: AttemptOrder,
  environment: Environment,
): Record<string, string> {
  const variables = visibleTo(environment);
  for (const [name, text] of Object.entries(target.env)) {
    variables[name] = withReferences(text, environment, `env.${name}`);
  }
  return { ...variables, ...runVariables(order) };
}

function runVariables(order: AttemptOrder): Record<string, string> {
  return {
    KRON_TIMER_ID: order.timerId,
    KRON_RUN_ID: order.runId,
    KRON_ATTEMPT: String(order.attempt),
    KRON_MAX_ATTEMPTS: String(order.maxAttempts),
    KRON_IS_MANUAL: order.isManual ? "1" : "0",
    KRON_SCHEDULED_AT: formatInstant(order.scheduledAtMs),
    KRON_DUE_AT: formatInstant(order.dueAtMs),
    KRON_STARTED_AT: formatInstant(order.startedAtMs),
    KRON_MISSED_COUNT: String(order.missedCount),
    KRON_IDEMPOTENCY_KEY: order.idempotencyKey,
    KRON_FENCING_TOKEN: String(order.fencingToken),
    ...(order.span?.traceparent !== undefined && { TRACEPARENT: order.span.traceparent }),
  };
}

/** How a command's process exited. */
interface CommandEnd {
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

/** Converts a process's exit into the attempt's result. */
function attemptEnd(target: CommandTarget, end: CommandEnd): AttemptEnd {
  const { exitCode, signal, stdout, stderr } = end;
  if (exitCode === 0) return { kind: "succeeded", result: { exitCode, ...tail("stdout", stdout) } };
  const details = { exitCode, signal, ...tail("stderr", stderr) };
  const error = endedBadly(target, end, details);
  if (end.wasKilled) return { kind: "failed", error, ending: "process-killed" };
  return end.abortReason === undefined
    ? { kind: "failed", error }
    : { kind: "failed", error, ending: "process-terminated" };
}

/** The error for a command that failed to start. `isOpen` is whether its working directory is accessible. */
function startFailure(target: CommandTarget, directory: string, isOpen: boolean, cause: unknown): KronError {
  const name = quoteCommand(target.command[0]);
  const { code } = cause as NodeJS.ErrnoException;
  const details = { exitCode: null, signal: null, directory, cause: code ?? null };
  if (!isOpen) {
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
      return "Make the file executable by the user that Kron runs as";
    case "E2BIG":
      return "Pass large data as the payload, which is sent to stdin, instead of in arguments or environment variables";
    default:
      return undefined;
  }
}

function endedBadly(target: CommandTarget, end: CommandEnd, details: Readonly<Record<string, unknown>>): KronError {
  const { exitCode, signal, abortReason, longStderr, stdout, envValues } = end;
  // The abort reason is the error. How the process exited goes in its details.
  if (abortReason instanceof KronError) {
    const { code, message, hint } = abortReason;
    return new KronError(code, message, { hint, details });
  }
  const what = signal === null ? `exit code ${exitCode}` : signal;
  // A process that was killed had no chance to explain itself, so its stdout is just progress.
  const printed = signal === null ? redactOutput(stdout.text(), envValues) : "";
  const reason = findFailureReason(redactOutput(longStderr.text(), envValues), printed);
  const said = reason === "" ? "" : `: ${quote(reason, reasonCharsMax)}`;
  const { command: argv } = target;
  // For `sh -c`, the script is more informative than the shell's name.
  const isForShell = argv.at(-2) === "-c" && /^(?:.*\/)?(?:ba|da|z|k|a)?sh$/.test(argv[0] ?? "");
  const message = `Command ${quoteCommand(argv.at(isForShell ? -1 : 0))} failed with ${what}${said}`;
  const hint = "Something outside Kron killed the process, possibly the operating system because it ran out of memory";
  return new KronError("KRON_COMMAND_FAILED", message, { details, ...(signal === "SIGKILL" && { hint }) });
}

/** Quotes only the program's name. Errors end up in notifications and traces, and a command line could contain secrets. */
function quoteCommand(text = ""): string {
  return quote(/^[\w./\\:-]*$/.test(text) ? text : commandName(text.slice(0, 1_000), "sh"));
}

/** Redacts the values of the command's `env` from its output. Skips short values such as `1` or `true`, which would match by accident. */
function redactOutput(output: string, values: readonly string[]): string {
  const secrets = values.filter(({ length }) => length >= 6).sort((a, b) => b.length - a.length);
  return redactCommandLine(secrets.reduce((text, secret) => text.replaceAll(secret, redactedText), output));
}

function tail(name: "stdout" | "stderr", buffer: TailBuffer): Readonly<Record<string, unknown>> {
  const { cutBytes } = buffer;
  return { [name]: buffer.text(), ...(cutBytes > 0 && { [`${name}CutBytes`]: cutBytes }) };
}

/** Retains the last `bytesMax` bytes written to it. */
class TailBuffer {
  readonly #bytesMax: number;
  #kept: Buffer = Buffer.alloc(0);
  #total = 0;

  constructor(bytesMax: number) {
    this.#bytesMax = bytesMax;
  }

  /** How many bytes have been dropped from the front. */
  get cutBytes(): number {
    return this.#total - this.#kept.length;
  }

  add(bytes: Uint8Array): void {
    this.#total += bytes.length;
    const last = bytes.subarray(Math.max(0, bytes.length - this.#bytesMax));
    const before = this.#kept.subarray(Math.max(0, this.#kept.length + last.length - this.#bytesMax));
    // Copy, so that the large buffer behind `bytes` can be freed.
    this.#kept = Buffer.concat([before, last]);
  }

  /**
   * Decodes the retained bytes, skipping a partial character at the start. The result is at most `bytesMax` bytes, even though invalid
   * UTF-8 expands to the three-byte U+FFFD.
   */
  text(): string {
    let start = 0;
    // Skip continuation bytes (10xxxxxx). A character has at most three.
    while (this.cutBytes > 0 && start < 3 && ((this.#kept[start] ?? 0) & 0xc0) === 0x80) start += 1;
    const text = this.#kept.toString("utf8", start);
    return Buffer.byteLength(text) <= this.#bytesMax ? text : text.slice(-Math.floor(this.#bytesMax / 3));
  }
}
