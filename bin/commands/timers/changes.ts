/** Commands that change a single timer, and the `--wait` support that `kron enqueue` shares. */

import { isGone } from "../../../src/admin/storage.ts";
import { type InputOf, operations, optionsOf, type TimerOperationName } from "../../../src/contract/operations.ts";
import { copyPayload } from "../../../src/core/model/payload.ts";
import { formatDuration, parseDuration } from "../../../src/core/time/duration.ts";
import type { AttemptView, HistoryEntry } from "../../../src/core/views/views.ts";
import { callOperation } from "../../../src/ipc/call-operation.ts";
import type { RuntimeClient } from "../../../src/ipc/caller.ts";
import { isKronError } from "../../../src/primitives/errors.ts";
import { userName } from "../../../src/system/process/process-name.ts";
import { maxWaitMs, systemClock } from "../../../src/system/system.ts";
import { sleep } from "../../../src/system/waiting.ts";
import { formatElapsed } from "../../../src/text/format.ts";
import { describeSource, type RuntimeConnection, waitForRuntime, withConnection } from "../../connect/connect.ts";
import type { CommandContext, Options } from "../../context.ts";
import { CommandError, ExitCode, type ExitCodeValue } from "../../exit-codes.ts";
import { parsePayloadOption } from "../../flags/payload-json.ts";
import { formatJson } from "../../format/output.ts";
import { printResult } from "../../format/print-result.ts";
import { printable, truncateText } from "../../format/printable.ts";
import { errorSummary, formatReason } from "../../format/timer-text.ts";
import { reportDelay } from "../queues/task-list.ts";

/**
 * Applies a change from the operations table and prints whether it had any effect. Works whether or not a runtime is
 * running.
 */
export async function timerChange(
  context: CommandContext,
  name: TimerOperationName,
  id: string,
  options: object,
): Promise<void> {
  const { messages } = operations[name];
  const values = new Map<string, unknown>(Object.entries(options));
  const fields = optionsOf(name).map(([field, { type }]) => {
    const value = values.get(field);
    return [field, type === "integer" && /^-?\d+$/.test(String(value)) ? Number(value) : value];
  });
  const request = {
    ...Object.fromEntries(fields.filter(([, value]) => value !== undefined)),
    ...("by" in operations[name].input.fields && { by: userName() }),
    id,
  } as InputOf<TimerOperationName>;

  const { runtime, result } = await withConnection(context, "write", async (connection) => ({
    result: await connection.client.call(name, request),
    runtime: describeSource(connection),
  }));

  printResult(context, { runtime, ...result }, () =>
    context.output.line(`${printable(result.id)}: ${messages[result.changed ? 0 : 1]}`),
  );
}

function formatStartState({ state }: { readonly state: "running" | "waiting" }): string {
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
  const timeoutMs = parseWaitTimeout(options);
  const payload = parsePayloadOption(options.payload);

  return await withConnection(context, "runtime", async (connection) => {
    const request = { id, by: userName(), ...(payload !== undefined && { payload: copyPayload(payload) }) };
    const triggered = await connection.client.call("timer.trigger", request);
    // The run was created even if the runtime has stopped since, so ignore errors here.
    const delayedBy =
      triggered.state === "waiting" ? await reportDelay(context, connection, id).catch(() => undefined) : undefined;

    const unchanged =
      triggered.jobId === triggered.id ? "was already due or running; " : "unfinished, so no job was added; ";
    const prefix = { promoted: "promoted; ", unchanged, none: "" }[triggered.action ?? "none"];
    const line = (status: string): string => `${printable(triggered.jobId)}: ${prefix}${status}`;
    if (timeoutMs !== undefined && !context.output.options.isJson)
      context.output.message(line(formatStartState(triggered)));

    const finishedRun =
      timeoutMs === undefined ? undefined : await waitForResult(context, connection, triggered.jobId, timeoutMs);

    const text = line(finishedRun === undefined ? formatStartState(triggered) : formatRunResult(finishedRun));
    const result = { runtime: describeSource(connection), ...triggered, delayedBy, finishedRun };
    printResult(context, result, () => context.output.line(text));
    return exitCodeForResult(finishedRun);
  });
}

const maxDetailLength = 400;
/** How long to wait before reconnecting after the runtime stops. */
const reconnectDelayMs = 200;
/** How often to poll for failed attempts. */
const pollIntervalMs = 1_000;

/** Returns the wait timeout, or undefined without `--wait`. */
export function parseWaitTimeout({ wait = false, waitTimeout }: WaitOptions): number | undefined {
  if (wait) return parseDuration(waitTimeout ?? "24h", "--wait-timeout", { minMs: 1, maxMs: maxWaitMs });
  if (waitTimeout === undefined) return undefined;
  throw new CommandError(ExitCode.USAGE, "--wait-timeout requires --wait");
}

/**
 * Waits for a job to finish, printing each failed attempt along the way. Keeps waiting across runtime restarts.
 */
export async function waitForResult(
  context: CommandContext,
  connection: RuntimeConnection,
  id: string,
  timeoutMs: number,
): Promise<HistoryEntry> {
  const clock = systemClock();
  const deadlineMs = clock.monotonicMs() + timeoutMs;
  let client: RuntimeClient | undefined = connection.client;
  const failures = new FailureReporter(context, id);

  while (clock.monotonicMs() < deadlineMs) {
    const waiting = new AbortController();
    try {
      client ??= (await waitForRuntime(context, { timeoutMs: deadlineMs - clock.monotonicMs() })).client;
      const remainingMs = Math.max(1, deadlineMs - clock.monotonicMs());
      // `job.wait` fails with the same error, and we handle it there.
      failures.follow(client, waiting.signal).catch(() => undefined);
      const finishedRun = await callOperation(client, "job.wait", { id }, { deadlineMs: remainingMs });

      failures.report(finishedRun.failures.filter(({ attempt }) => attempt < finishedRun.attempts));
      return finishedRun;
    } catch (error) {
      if (isKronError(error, "KRON_REQUEST_TIMEOUT")) break;
      if (!isGone(error)) throw error;
      await client?.close();
      client = undefined;
      await sleep(clock, reconnectDelayMs);
    } finally {
      waiting.abort();
      if (client !== connection.client) await client?.close();
    }
  }

  throw new CommandError(
    ExitCode.FAILURE,
    `${printable(id)} didn't finish within ${formatDuration(timeoutMs)}`,
    "It hasn't been cancelled. Check on it with `kron job status`, or stop it with `kron job cancel --abort`",
  );
}

/** Prints a run's failed attempts, without repeating any. */
class FailureReporter {
  readonly #context: CommandContext;
  readonly #id: string;
  #lastReportedAttempt = 0;

  constructor(context: CommandContext, id: string) {
    this.#context = context;
    this.#id = id;
  }

  /** Polls the job until `signal` aborts. */
  async follow(client: RuntimeClient, signal: AbortSignal): Promise<void> {
    for (; !signal.aborted; await sleep(systemClock(), pollIntervalMs, signal)) {
      const job = await callOperation(client, "job.get", { id: this.#id }, { signal });
      const isPending = job !== null && job.finishedAtMs === undefined && !signal.aborted;
      if (isPending) this.report(job.failures, job.state === "retrying" ? job.dueAtMs : undefined);
    }
  }

  /** Prints any failures that are new. `retryAtMs` is when the next attempt is due. */
  report(failures: readonly AttemptView[], retryAtMs?: number): void {
    const { output, nowMs } = this.#context;
    for (const failure of failures) {
      const { attempt, error } = failure;
      if (attempt <= this.#lastReportedAttempt || output.options.isJson) continue;
      this.#lastReportedAttempt = attempt;

      const waitMs = retryAtMs === undefined || failure !== failures.at(-1) ? 0 : retryAtMs - nowMs();
      const next = waitMs > 0 ? `, retrying in ${formatDuration(Math.ceil(waitMs / 1_000) * 1_000)}` : "";
      const reason = errorSummary(error, maxDetailLength);
      output.message(`${printable(this.#id)}: attempt ${attempt} failed${next}: ${reason}`);
    }
  }
}

/** Returns 0 if the run succeeded or we didn't wait for it, and 1 otherwise. */
export function exitCodeForResult(finishedRun: HistoryEntry | undefined): ExitCodeValue {
  return finishedRun === undefined || finishedRun.outcome === "SUCCEEDED" ? ExitCode.OK : ExitCode.FAILURE;
}

/** Formats a run's outcome with its result or error. */
export function formatRunResult({ outcome, attempts, durationMs, result, reason, failures }: HistoryEntry): string {
  const parts: string[] = [outcome];
  if (durationMs !== undefined && attempts > 0) parts.push(`in ${formatElapsed(durationMs)}`);
  if (attempts > 1) parts.push(`on attempt ${attempts}`);
  if (reason !== undefined) parts.push(`(${formatReason(reason)})`);

  const error = failures.at(-1)?.error;
  if (result !== undefined) return `${parts.join(" ")}: ${truncateText(formatJson(result), maxDetailLength)}`;
  if (outcome === "SUCCEEDED" || error === undefined) return parts.join(" ");
  return `${parts.join(" ")}: ${errorSummary(error, maxDetailLength)}`;
}
