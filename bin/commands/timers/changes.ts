/** The commands that change one timer or run. With `--wait` they print how the run has ended. */

import { isGone } from "../../../src/admin/storage.ts";
import { ask } from "../../../src/api/contract/call-operation.ts";
import {
  type InputOf,
  operations,
  optionsOf,
  type RuntimeClient,
  type TimerChange,
} from "../../../src/api/contract/operations.ts";
import { loggedPayload } from "../../../src/core/model/payload.ts";
import { formatDuration, parseDuration } from "../../../src/core/time/duration.ts";
import type { AttemptView, HistoryEntry } from "../../../src/core/views/views.ts";
import { isKronError } from "../../../src/primitives/errors.ts";
import { userName } from "../../../src/system/process/process-name.ts";
import { systemClock, waitMsMax } from "../../../src/system/system.ts";
import { pause } from "../../../src/system/waiting.ts";
import { tookText } from "../../../src/text/format.ts";
import { type RuntimeConnection, sourceOf, waitForRuntime, withConnection } from "../../connect/connect.ts";
import type { CommandContext, Options } from "../../context.ts";
import { CommandError, ExitCode, type ExitCodeValue } from "../../exit-codes.ts";
import { jsonText } from "../../format/output.ts";
import { answer } from "../../format/print-result.ts";
import { printable, shortened } from "../../format/printable.ts";
import { errorHead, reasonText } from "../../format/timer-text.ts";
import { readPayloadOption } from "./payload-json.ts";
import { findDelay } from "./task-list.ts";

/** Makes a change from the table of operations, also without a runtime, and prints whether it had an effect. */
export async function timerChange(
  context: CommandContext,
  name: TimerChange,
  id: string,
  options: object,
): Promise<void> {
  const { messages } = operations[name];
  const given = new Map<string, unknown>(Object.entries(options));
  const own = optionsOf(name).map(([member, { type }]) => {
    const value = given.get(member);
    return [member, type === "integer" && /^-?\d+$/.test(String(value)) ? Number(value) : value];
  });
  const asked = { ...Object.fromEntries(own.filter(([, value]) => value !== undefined)), id } as InputOf<TimerChange>;
  const { runtime, result } = await withConnection(context, "write", async (connection) => ({
    result: await connection.client.call(name, asked),
    runtime: sourceOf(connection),
  }));
  answer(context, { runtime, ...result }, () =>
    context.output.line(`${printable(result.timerId)}: ${messages[result.changed ? 0 : 1]}`),
  );
}

/** Retries a failed run. */
export function timerRetry(context: CommandContext, id: string): Promise<void> {
  return withConnection(context, "runtime", async (live) => {
    const result = await live.client.call("timer.retry", { id, by: userName() });
    const how = result.isNewRun ? "a new run of it" : "the next attempt of";
    print(context, live, result, `${printable(id)}: ${how} ${result.runId} ${begun(result)}`);
  });
}

/** Cancels a waiting run, or asks a running one to stop. */
export function runCancel(context: CommandContext, runId: string): Promise<void> {
  return withConnection(context, "runtime", async (live) => {
    const result = await live.client.call("run.cancel", { runId });
    const what = result.state === "cancelled" ? "cancelled" : "its attempt was asked to stop";
    print(context, live, result, `${result.runId} of ${printable(result.timerId)}: ${what}`);
  });
}

function print(context: CommandContext, live: RuntimeConnection, result: object, text: string): void {
  answer(context, { runtime: sourceOf(live), ...result }, () => context.output.line(text));
}

function begun({ state }: { readonly state: "running" | "waiting" }): string {
  return state === "running" ? "has begun" : "is waiting to start";
}

/** The options of commands that start a run. */
export type WaitOptions = Options<"waitTimeout", "wait">;

/** Runs a timer now. */
export async function timerTrigger(
  context: CommandContext,
  id: string,
  options: WaitOptions & Options<"payload">,
): Promise<ExitCodeValue> {
  const timeoutMs = readWaitMs(options);
  const payload = readPayloadOption(options.payload);
  return await withConnection(context, "runtime", async (live) => {
    const asked = { id, by: userName(), ...(payload !== undefined && { payload: loggedPayload(payload) }) };
    const triggered = await live.client.call("timer.trigger", asked);
    // The run exists, also if the runtime has stopped since.
    const delayedBy =
      triggered.state === "waiting" ? await findDelay(context, live, id).catch(() => undefined) : undefined;
    const line = (what: string): string => `${printable(id)}: ${triggered.runId} ${what}`;
    if (timeoutMs !== undefined && !context.output.options.isJson) context.output.message(line(begun(triggered)));
    const run = { timerId: id, runId: triggered.runId };
    const end = timeoutMs === undefined ? undefined : await waitForEnd(context, live, run, timeoutMs);
    const text = line(end === undefined ? begun(triggered) : endText(end));
    print(context, live, { ...triggered, delayedBy, end }, text);
    return exitCodeOfEnd(end);
  });
}

const textCharactersMax = 400;
/** After a runtime has stopped, the time between two checks for a new one. */
const againMs = 200;
/** The time between two looks for failed attempts. */
const lookMs = 1_000;

interface AwaitedRun {
  readonly timerId: string;
  readonly runId?: string;
}

/** The longest wait; undefined without `--wait`. */
export function readWaitMs({ wait = false, waitTimeout }: WaitOptions): number | undefined {
  if (wait) return parseDuration(waitTimeout ?? "24h", "--wait-timeout", { minMs: 1, maxMs: waitMsMax });
  if (waitTimeout === undefined) return undefined;
  throw new CommandError(ExitCode.USAGE, "Expected --wait-timeout only together with --wait");
}

/**
 * The end of a run: `runId`, or the one that is due or running, or the latest. Tells of each attempt that fails meanwhile. If the runtime
 * stops, waits for its next start.
 */
export async function waitForEnd(
  context: CommandContext,
  live: RuntimeConnection,
  run: AwaitedRun,
  timeoutMs: number,
): Promise<HistoryEntry> {
  const clock = systemClock();
  const endMs = clock.monotonicMs() + timeoutMs;
  let client: RuntimeClient | undefined = live.client;
  const failures = new FailureNotes(context, run);
  while (clock.monotonicMs() < endMs) {
    const waiting = new AbortController();
    try {
      client ??= (await waitForRuntime(context, { timeoutMs: endMs - clock.monotonicMs() })).client;
      const leftMs = Math.max(1, endMs - clock.monotonicMs());
      // The wait gets the same error.
      failures.follow(client, waiting.signal).catch(() => undefined);
      const end = await ask(client, "run.wait", { id: run.timerId, runId: run.runId }, { deadlineMs: leftMs });
      failures.tell(end.failures.filter(({ attempt }) => attempt < end.attempts));
      return end;
    } catch (error) {
      if (isKronError(error, "KRON_DEADLINE")) break;
      if (!isGone(error)) throw error;
      await client?.close();
      client = undefined;
      await pause(clock, againMs);
    } finally {
      waiting.abort();
      if (client !== live.client) await client?.close();
    }
  }
  throw new CommandError(
    ExitCode.FAILURE,
    `Expected ${run.runId ?? printable(run.timerId)} to end within ${formatDuration(timeoutMs)}, but it has not`,
    "It continues; `kron run list` shows it, and `kron run cancel` ends it",
  );
}

/** Prints each failed attempt of a run once. */
class FailureNotes {
  readonly #context: CommandContext;
  readonly #run: AwaitedRun;
  #toldAttempt = 0;

  constructor(context: CommandContext, run: AwaitedRun) {
    this.#context = context;
    this.#run = run;
  }

  /** Looks at the run until `signal` is aborted. */
  async follow(client: RuntimeClient, signal: AbortSignal): Promise<void> {
    const { timerId, runId } = this.#run;
    for (; !signal.aborted; await pause(systemClock(), lookMs, signal)) {
      const run =
        runId === undefined
          ? (await ask(client, "run.list", { timerId, limit: 1 }, { signal }))[0]
          : await ask(client, "run.status", { runId }, { signal });
      if (run && !signal.aborted) this.tell(run.failures, run.retryAtMs);
    }
  }

  /** `retryAtMs`: when the attempt after the last of them is due. */
  tell(failures: readonly AttemptView[], retryAtMs?: number): void {
    const { output, nowMs } = this.#context;
    for (const failure of failures) {
      const { attempt, error } = failure;
      if (attempt <= this.#toldAttempt || output.options.isJson) continue;
      this.#toldAttempt = attempt;
      const waitMs = retryAtMs === undefined || failure !== failures.at(-1) ? 0 : retryAtMs - nowMs();
      const next = waitMs > 0 ? `, next in ${formatDuration(Math.ceil(waitMs / 1_000) * 1_000)}` : "";
      const why = errorHead(error, textCharactersMax);
      output.message(`${printable(this.#run.timerId)}: attempt ${attempt} failed${next}: ${why}`);
    }
  }
}

/** 0 if the run has succeeded, or without `--wait`. */
export function exitCodeOfEnd(end: HistoryEntry | undefined): ExitCodeValue {
  return end === undefined || end.outcome === "SUCCEEDED" ? ExitCode.OK : ExitCode.FAILURE;
}

/** The outcome, with the result or the error. */
export function endText({ outcome, attempts, durationMs, result, reason, failures }: HistoryEntry): string {
  const parts: string[] = [outcome];
  if (durationMs !== undefined && attempts > 0) parts.push(`in ${tookText(durationMs)}`);
  if (attempts > 1) parts.push(`at attempt ${attempts}`);
  if (reason !== undefined) parts.push(`(${reasonText(reason)})`);
  const error = failures.at(-1)?.error;
  if (result !== undefined) return `${parts.join(" ")}: ${shortened(jsonText(result), textCharactersMax)}`;
  if (outcome === "SUCCEEDED" || error === undefined) return parts.join(" ");
  return `${parts.join(" ")}: ${errorHead(error, textCharactersMax)}`;
}
