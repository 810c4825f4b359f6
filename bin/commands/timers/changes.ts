/** Commands that change a single timer or run, and the `--wait` support that `kron enqueue` shares. */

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

/** Applies a change from the operations table and prints whether it had any effect. Works whether or not a runtime is running. */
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
    const how = result.isNewRun ? "new run" : "the next attempt of";
    print(context, live, result, `${printable(id)}: ${how} ${result.runId} ${begun(result)}`);
  });
}

/** Cancels a pending run, or signals a running one to stop. */
export function runCancel(context: CommandContext, runId: string): Promise<void> {
  return withConnection(context, "runtime", async (live) => {
    const result = await live.client.call("run.cancel", { runId });
    const what = result.state === "cancelled" ? "cancelled" : "signaled to stop";
    print(context, live, result, `${result.runId} (${printable(result.timerId)}): ${what}`);
  });
}

function print(context: CommandContext, live: RuntimeConnection, result: object, text: string): void {
  answer(context, { runtime: sourceOf(live), ...result }, () => context.output.line(text));
}

function begun({ state }: { readonly state: "running" | "waiting" }): string {
  return state === "running" ? "has started" : "is waiting to start";
}

/** The `--wait` options of commands that start a run. */
export type WaitOptions = Options<"waitTimeout", "wait">;

/** Triggers a timer now, and waits for the run's outcome with `--wait`. */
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
    // The run was created even if the runtime has stopped since, so ignore errors here.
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
/** How long to wait before reconnecting after the runtime stops. */
const againMs = 200;
/** How often to poll for failed attempts. */
const lookMs = 1_000;

interface AwaitedRun {
  readonly timerId: string;
  readonly runId?: string;
}

/** Returns the wait timeout, or undefined without `--wait`. */
export function readWaitMs({ wait = false, waitTimeout }: WaitOptions): number | undefined {
  if (wait) return parseDuration(waitTimeout ?? "24h", "--wait-timeout", { minMs: 1, maxMs: waitMsMax });
  if (waitTimeout === undefined) return undefined;
  throw new CommandError(ExitCode.USAGE, "--wait-timeout requires --wait");
}

/**
 * Waits for a run to finish, printing each failed attempt along the way. Without a `runId`, waits for the timer's due or active run, or
 * else returns its latest. Keeps waiting across runtime restarts.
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
      // `run.wait` fails with the same error, and we handle it there.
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
    `${run.runId ?? printable(run.timerId)} didn't finish within ${formatDuration(timeoutMs)}`,
    "It hasn't been cancelled. Check on it with `kron run list`, or stop it with `kron run cancel`",
  );
}

/** Prints each of a run's failed attempts exactly once. */
class FailureNotes {
  readonly #context: CommandContext;
  readonly #run: AwaitedRun;
  #toldAttempt = 0;

  constructor(context: CommandContext, run: AwaitedRun) {
    this.#context = context;
    this.#run = run;
  }

  /** Polls the run until `signal` aborts. */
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

  /** Prints any failures that are new. `retryAtMs` is when the next attempt is due. */
  tell(failures: readonly AttemptView[], retryAtMs?: number): void {
    const { output, nowMs } = this.#context;
    for (const failure of failures) {
      const { attempt, error } = failure;
      if (attempt <= this.#toldAttempt || output.options.isJson) continue;
      this.#toldAttempt = attempt;
      const waitMs = retryAtMs === undefined || failure !== failures.at(-1) ? 0 : retryAtMs - nowMs();
      const next = waitMs > 0 ? `, retrying in ${formatDuration(Math.ceil(waitMs / 1_000) * 1_000)}` : "";
      const why = errorHead(error, textCharactersMax);
      output.message(`${printable(this.#run.timerId)}: attempt ${attempt} failed${next}: ${why}`);
    }
  }
}

/** Returns 0 if the run succeeded or we didn't wait for it, and 1 otherwise. */
export function exitCodeOfEnd(end: HistoryEntry | undefined): ExitCodeValue {
  return end === undefined || end.outcome === "SUCCEEDED" ? ExitCode.OK : ExitCode.FAILURE;
}

/** Formats a run's outcome with its result or error. */
export function endText({ outcome, attempts, durationMs, result, reason, failures }: HistoryEntry): string {
  const parts: string[] = [outcome];
  if (durationMs !== undefined && attempts > 0) parts.push(`in ${tookText(durationMs)}`);
  if (attempts > 1) parts.push(`on attempt ${attempts}`);
  if (reason !== undefined) parts.push(`(${reasonText(reason)})`);
  const error = failures.at(-1)?.error;
  if (result !== undefined) return `${parts.join(" ")}: ${shortened(jsonText(result), textCharactersMax)}`;
  if (outcome === "SUCCEEDED" || error === undefined) return parts.join(" ");
  return `${parts.join(" ")}: ${errorHead(error, textCharactersMax)}`;
}
