/**
 * Commands that inspect or control a running runtime: `kron runtime status`, `shutdown` and `trust-clock`, and `kron ps`, `reload` and
 * `restart`.
 */

import { findLockHolder } from "../../../src/admin/presence.ts";
import type { ProcessView, RuntimeStatus } from "../../../src/api/contract/results.ts";
import { readDrain } from "../../../src/core/options/option-parser.ts";
import { distrustHint, distrustText } from "../../../src/core/state/clock-history.ts";
import { pauseText } from "../../../src/core/state/pauses.ts";
import { formatDuration } from "../../../src/core/time/duration.ts";
import { redacted } from "../../../src/core/views/redact.ts";
import { isKronError } from "../../../src/primitives/errors.ts";
import { residentBytes } from "../../../src/supervisor/memory-guard.ts";
import { systemClock, waitMsMax } from "../../../src/system/system.ts";
import { until } from "../../../src/system/waiting.ts";
import { bytesText, counted, durationText } from "../../../src/text/format.ts";
import { type RuntimeConnection, withConnection } from "../../connect/connect.ts";
import type { CommandContext, Options } from "../../context.ts";
import { CommandError, ExitCode, type ExitCodeValue } from "../../exit-codes.ts";
import { answer, answerList } from "../../format/print-result.ts";
import { printable } from "../../format/printable.ts";
import { type Cell, type Column, type LabelledText, printLabelled } from "../../format/table.ts";
import { displayZone, fullTime } from "../../format/times.ts";

/** Prints the runtime's status. Exits with 4 if it isn't running. */
export function runtimeStatus(context: CommandContext): Promise<void> {
  return withConnection(context, "runtime", async ({ status }) => {
    const { dataDir, ...runtime } = status;
    const { state, mode, pid, version, startedAtMs, timers, running, concurrency, waiting, due, abandoned } = status;
    answer(context, { runtime }, () => {
      const zone = displayZone(context);
      const time = (ms: number): string => fullTime(ms, zone, context.nowMs());
      const untilMs = status.clockDistrustedUntilMs;
      const lines: readonly LabelledText[] = [
        ["state", status.isWritable ? state : `${state}, but the disk is full, so changes are rejected`],
        ...(untilMs === null ? [] : [["clock", `${distrustText(untilMs)}. ${distrustHint}`] as const]),
        ...status.pauses.map((pause) => ["paused", printable(pauseText(pause, time))] as const),
        ["process", `${pid}, ${mode}, Kron ${printable(version)}`],
        context.store === undefined
          ? ["data_dir", printable(dataDir)]
          : ["store", printable(String(redacted(context.store)))],
        ["started", time(startedAtMs)],
        ["timers", `${timers} (${due} due)`],
        ["runs", `${running} running (limit: ${concurrency}), ${waiting} waiting`],
        ["memory", bytesText(status.rssBytes)],
        ["journal", `entry ${status.lastIndex}, ${time(status.lastAtMs)}`],
        ...(abandoned > 0
          ? [
              [
                "abandoned",
                `${counted(abandoned, "attempt")} ignored the abort signal and may still be running`,
              ] as const,
            ]
          : []),
        ...namedProcesses(status).map(([name, one]) => [name, processText(one)] as const),
      ];
      const shown = lines.map(([label, text]) => [`${label}:`, text] as const);
      printLabelled(context.output, shown, 13);
    });
  });
}

/** Tells the runtime that its clock is right, even though it's earlier than the log. */
export function trustClock(context: CommandContext): Promise<void> {
  return withConnection(context, "runtime", async ({ client }) => {
    const result = await client.call("clock.trust", {});
    answer(context, result, () => {
      context.output.line(result.changed ? "The clock is now trusted" : "The clock is already trusted");
    });
  });
}

/** Lists the app and module host processes with their display names. */
function namedProcesses({ apps, hosts }: RuntimeStatus): (readonly [name: string, process: ProcessView])[] {
  return [
    ...apps.map((app) => [typeof app.instance === "number" ? `app-${app.instance}` : "app", app] as const),
    ...hosts.map((host) => ["host", host] as const),
  ];
}

/** For example, `ready, process 4711, 2 callbacks, 1 running attempt, restarted once`. */
export function processText({ state, pid, callbacks, running, restarts = 0 }: ProcessView): string {
  const parts = [printable(state)];
  if (pid !== null) parts.push(`process ${pid}`);
  if (callbacks !== undefined) parts.push(counted(callbacks, "callback"));
  if (running !== undefined) parts.push(counted(running, "running attempt"));
  if (restarts > 0) parts.push(`restarted ${restarts === 1 ? "once" : `${restarts} times`}`);
  return parts.join(", ");
}

const columns: readonly Column[] = [
  { heading: "NAME" },
  { heading: "PID", align: "right" },
  { heading: "STATE" },
  { heading: "UP", align: "right", priority: 2 },
  { heading: "MEMORY", align: "right", priority: 1 },
  { heading: "RUNS", align: "right", priority: 3 },
  { heading: "RESTARTS", align: "right", priority: 4 },
];

/** Lists the runtime's process, then its app and host processes. Exits with 4 if it isn't running. */
export function ps(context: CommandContext): Promise<void> {
  return withConnection(context, "runtime", async ({ status }) => {
    // The processes of a store may be on other machines, so their PIDs can't be looked up here.
    const isLocal = context.store === undefined;
    const own = [status.mode === "supervised" ? "supervisor" : "runtime", status] as const;
    const processes = await Promise.all(
      [own, ...namedProcesses(status)].map(([name, view]) => readProcess(name, view, isLocal)),
    );
    const nowMs = systemClock().nowMs();
    const rows = processes.map(({ name, pid, state, startedAtMs, rssBytes, running, restarts }): Cell[] => [
      name,
      pid === null ? "-" : String(pid),
      state,
      startedAtMs === null ? "-" : durationText(nowMs - startedAtMs),
      rssBytes === null ? "-" : bytesText(rssBytes),
      String(running),
      String(restarts),
    ]);
    answerList(context, {}, ["processes", processes], "", () => ({ columns, rows }));
  });
}

async function readProcess(name: string, view: ProcessView, isLocal: boolean) {
  const { pid, state, running = 0, restarts = 0 } = view;
  const rssBytes = (isLocal && pid !== null ? await residentBytes(pid) : view.rssBytes) ?? null;
  return { name, pid, state, startedAtMs: view.startedAtMs ?? view.attachedAtMs ?? null, rssBytes, running, restarts };
}

/** Added to the drain timeout, to allow for grace periods, the final checkpoint and closing files. */
const closingMs = 30_000;

/** Requests a shutdown and waits for the directory lock to be released. If any runs were interrupted, lists them and exits with 7. */
export function runtimeShutdown(context: CommandContext, { drain }: Options<"drain">): Promise<ExitCodeValue> {
  const { output } = context;
  const givenMs = drain === undefined ? undefined : readDrain(drain, "--drain");
  return withConnection(context, "runtime", async (live) => {
    const { pid, drainMs, state } = live.status;
    const askedMs = givenMs ?? drainMs;
    if (live.status.running > 0 && state === "running" && output.options.showsProgress) {
      output.message(`waiting up to ${formatDuration(askedMs)} for ${counted(live.status.running, "running attempt")}`);
    }
    // A shutdown that's already in progress keeps its own timeout. A supervisor then waits that long again for its app.
    const deadlineMs = Math.min(waitMsMax, Math.max(askedMs, drainMs) + closingMs);
    const { running, cutRuns } = await live.client.call("runtime.shutdown", { drainMs: askedMs }, { deadlineMs });
    await waitForRelease(context, live, drainMs + closingMs);
    // `kron server shutdown` shares this handler, and reports the same command name in JSON.
    answer({ ...context, name: "runtime shutdown" }, { pid, running, outcome: "stopped", cutRuns }, () => {
      const cut = cutRuns.length === 0 ? "" : `, interrupting ${counted(cutRuns.length, "run")}:`;
      output.line(`Kron (process ${pid}) has stopped${cut}`);
      for (const { timerId, runId } of cutRuns) output.line(`  ${runId} (${printable(timerId)})`);
    });
    return cutRuns.length === 0 ? ExitCode.OK : ExitCode.INCOMPLETE;
  });
}

/** The runtime closes its socket before it releases the directory lock, so wait for both. */
async function waitForRelease(
  { dataDir, store }: CommandContext,
  { client, status }: RuntimeConnection,
  ms: number,
): Promise<void> {
  let isClosed = false;
  client.onClose(() => {
    isClosed = true;
  });
  const isReleased = (): boolean => isClosed && (store !== undefined || findLockHolder(dataDir) !== status.pid);
  if (await until(systemClock(), isReleased, ms)) return;
  throw new CommandError(
    ExitCode.FAILURE,
    `Process ${status.pid} hasn't released the data directory after ${ms} ms`,
    "It may still be writing its final checkpoint; check with `kron runtime status`",
  );
}

/**
 * Reloads or restarts the supervised app. Exits with 1 if the new process doesn't become ready. A failed reload leaves the old one running.
 */
export function renew(context: CommandContext, how: "reload" | "restart"): Promise<void> {
  return withConnection(context, "runtime", async ({ client, status }) => {
    const renewed = client.call(`supervisor.${how}`, null, { deadlineMs: 0 }).catch((error: unknown) => {
      if (!isKronError(error, "KRON_IPC_METHOD_UNKNOWN")) throw error;
      throw new CommandError(
        ExitCode.FAILURE,
        "Kron isn't running under `kron supervise`",
        "Only apps started with `kron supervise` can be reloaded or restarted",
      );
    });
    const { instances } = (await renewed) as { readonly instances: number };
    answer(context, { pid: status.pid, instances }, () =>
      context.output.line(`${instances === 1 ? "app" : `${instances} app instances`} ${how}ed`),
    );
  });
}
