/** Runs commands: each attempt is a process with a group of its own. */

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

/** How long `close` waits for processes that were killed. */
const closeMsMax = 2_000;

/** Executes targets of the kind `command`. */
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
    assert(target.kind === "command", "the runner of commands is given commands");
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
    if (!this.#hasToldTrouble) this.#parts.logger.warn({ err }, "Output of commands cannot be written and is dropped");
    this.#hasToldTrouble = true;
  }
}

interface CommandParts {
  readonly clock: Clock;
  readonly logger: Logger;
  readonly output: OutputFiles;
  readonly reaper: Reaper;
  /** The directory that relative working directories start from. */
  readonly baseDir: string;
  /** Reads the environment of the runtime, at each attempt. */
  readonly environment: () => Environment;
  /** Called when output cannot be written to the run's log. */
  readonly outputTrouble: (error: Error) => void;
}

/** Bytes of output that are kept in the result of a success. */
const stdoutBytesMax = 4 * 1024;
/** Bytes of errors that are kept with a failure, whose details have to fit into 2 KiB. */
const stderrBytesMax = 1_536;
/** Bytes of errors that are searched for the reason of a failure, which may precede a long stack trace. */
const searchedBytesMax = 16 * 1024;
/** How much of that reason goes into the error message. */
const reasonCharsMax = 300;
/** How long output may stay open after its process has ended. */
const drainMs = 1_000;

/**
 * One attempt of a command: a process that leads its own group, so that its child processes can be ended with it.
 *
 * The attempt ends when the process has ended and its output was read to the end. A grandchild may keep the output
 * open for ever, so Kron waits for it only `drainMs`. The rest of the group is always killed afterwards.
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

  /** SIGTERM to the whole group. */
  abort(reason: Error): void {
    this.#abortReason ??= reason;
    this.#signal("SIGTERM");
  }

  /** SIGKILL to the whole group. */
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
    // A program need not read its input to the end, or at all.
    child.stdin?.on("error", () => undefined);
    if (input.kind === "json") child.stdin?.write(input.bytes);
    if (input.kind !== "none") child.stdin?.end(input.kind === "json" ? "\n" : input.bytes);
    return child;
  }

  #listen(child: ChildProcess): void {
    child.once("error", (error) => {
      // Without a pid the start failed. With one, the error came from a later operation, such as a signal.
      if (child.pid === undefined) this.#finish({ kind: "failed", error: this.#startFailure(error) });
      else this.#parts.logger.warn({ err: error, ...this.#names() }, "A command could not be reached");
    });
    this.#read(child.stdout, this.#stdout);
    this.#read(child.stderr, this.#stderr, this.#longStderr);
    child.once("exit", (exitCode, signal) => {
      this.#exit = { exitCode, signal };
      this.#cancelDrain = this.#parts.clock.wakeAfter(drainMs, () => this.#ended());
    });
    child.once("close", () => this.#ended());
  }

  /** Each chunk is written before the next is read. Output of any size then takes no memory, and slows its process. */
  #read(stream: Readable | null, ...tails: TailBuffer[]): void {
    stream?.on("data", (bytes: Buffer) => {
      for (const tail of tails) tail.add(bytes);
      this.#log.write(bytes);
    });
    // Not an outcome: the end of the process decides.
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
      // The group has no process left.
      if ((error as NodeJS.ErrnoException).code === "ESRCH") return;
      this.#parts.logger.warn({ err: error, signal: name, ...this.#names() }, "A command could not be signalled");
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

/** Whether this process can start a program there. `.` is found only in a directory that it may enter. */
function canEnter(path: string): boolean {
  return isAbsolute(path) && existsSync(`${path}/.`);
}

/** The runtime's variables without its secrets, then those of the target, then those that describe the run. */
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

/** How a process ended, and why it was asked to stop. */
interface CommandEnd {
  readonly exitCode: number | null;
  readonly signal: string | null;
  /** Why it was asked to stop, if it was. */
  readonly abortReason: Error | undefined;
  readonly wasKilled: boolean;
  readonly stdout: TailBuffer;
  readonly stderr: TailBuffer;
  readonly longStderr: TailBuffer;
  /** The resolved values of the target's `env`. */
  readonly envValues: readonly string[];
}

/** The end of the attempt, from the end of its process. */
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

/** The failure of a command that could not be started. `isOpen`: whether its working directory can be entered. */
function startFailure(target: CommandTarget, directory: string, isOpen: boolean, cause: unknown): KronError {
  const name = quoteCommand(target.command[0]);
  const { code } = cause as NodeJS.ErrnoException;
  const details = { exitCode: null, signal: null, directory, cause: code ?? null };
  if (!isOpen) {
    const message = `Expected a directory to start ${name} in, got ${quote(directory)}`;
    return new KronError("KRON_COMMAND_FAILED", message, {
      cause,
      details,
      hint: "Create it, open it for the user of Kron, or change the option cwd",
    });
  }
  const hint = hintFor(code, target);
  return new KronError("KRON_COMMAND_FAILED", `Expected a program to start, got ${code ?? "an error"} for ${name}`, {
    cause,
    details,
    hint,
  });
}

function hintFor(code: string | undefined, { command: argv, shell }: CommandTarget): string | undefined {
  switch (code) {
    case "ENOENT":
      return !shell && argv.length === 1 && /\s/.test(argv[0] ?? "")
        ? "Give each argument as a string of its own, or add shell: true"
        : "Give its path, or add its folder to PATH; for a script, check its #! line";
    case "EACCES":
      return "Make the file executable for the user of Kron";
    case "E2BIG":
      return "Pass large data as payload, which goes to standard input, not as arguments or variables";
    default:
      return undefined;
  }
}

function endedBadly(target: CommandTarget, end: CommandEnd, details: Readonly<Record<string, unknown>>): KronError {
  const { exitCode, signal, abortReason, longStderr, stdout, envValues } = end;
  // The reason for stopping is the error; how the process ended goes into its details.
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
  // Of a shell, the command that it was given says more.
  const isForShell = argv.at(-2) === "-c" && /^(?:.*\/)?(?:ba|da|z|k|a)?sh$/.test(argv[0] ?? "");
  const message = `Expected exit code 0 of ${quoteCommand(argv.at(isForShell ? -1 : 0))}, got ${what}${said}`;
  const hint = "Another process ended it; the system does so when memory runs out";
  return new KronError("KRON_COMMAND_FAILED", message, { details, ...(signal === "SIGKILL" && { hint }) });
}

/** The program alone. Errors end up in notifications and spans, and a command line can contain anything. */
function quoteCommand(text = ""): string {
  return quote(/^[\w./\\:-]*$/.test(text) ? text : commandName(text.slice(0, 1_000), "sh"));
}

/** Hides the values of the command's own variables in its output. Short values, such as `1` or `true`, would match by accident. */
function redactOutput(output: string, values: readonly string[]): string {
  const secrets = values.filter(({ length }) => length >= 6).sort((a, b) => b.length - a.length);
  return redactCommandLine(secrets.reduce((text, secret) => text.replaceAll(secret, redactedText), output));
}

function tail(name: "stdout" | "stderr", buffer: TailBuffer): Readonly<Record<string, unknown>> {
  const { cutBytes } = buffer;
  return { [name]: buffer.text(), ...(cutBytes > 0 && { [`${name}CutBytes`]: cutBytes }) };
}

/** Keeps the last `bytesMax` bytes. */
class TailBuffer {
  readonly #bytesMax: number;
  #kept: Buffer = Buffer.alloc(0);
  #total = 0;

  constructor(bytesMax: number) {
    this.#bytesMax = bytesMax;
  }

  /** Number of bytes that were dropped. */
  get cutBytes(): number {
    return this.#total - this.#kept.length;
  }

  add(bytes: Uint8Array): void {
    this.#total += bytes.length;
    const last = bytes.subarray(Math.max(0, bytes.length - this.#bytesMax));
    const before = this.#kept.subarray(Math.max(0, this.#kept.length + last.length - this.#bytesMax));
    // A copy, so that the large buffer behind `bytes` can be freed.
    this.#kept = Buffer.concat([before, last]);
  }

  /**
   * The kept bytes as text of at most the same size. A cut character is left out. Invalid UTF-8 becomes U+FFFD, which
   * takes three bytes.
   */
  text(): string {
    let start = 0;
    // The bytes of a character after its first one are 10xxxxxx. There are at most three.
    while (this.cutBytes > 0 && start < 3 && ((this.#kept[start] ?? 0) & 0xc0) === 0x80) start += 1;
    const text = this.#kept.toString("utf8", start);
    return Buffer.byteLength(text) <= this.#bytesMax ? text : text.slice(-Math.floor(this.#bytesMax / 3));
  }
}
