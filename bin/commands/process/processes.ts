/** `kron runtime status` and `shutdown`, `kron ps`, `kron reload` and `kron restart`: commands about a runtime and its processes. */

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

/** Prints the state of the runtime. Exits with 4 if there is none. */
export function runtimeStatus(context: CommandContext): Promise<void> {
  return withConnection(context, "runtime", async ({ status }) => {
    const { dataDir, ...runtime } = status;
    const { state, mode, pid, version, startedAtMs, timers, running, concurrency, waiting, due, abandoned } = status;
    answer(context, { runtime }, () => {
      const zone = displayZone(context);
      const time = (ms: number): string => fullTime(ms, zone, context.nowMs());
      const untilMs = status.clockDistrustedUntilMs;
      const lines: readonly LabelledText[] = [
        ["state", status.isWritable ? state : `${state}, and the disk is full: changes are refused`],
        ...(untilMs === null ? [] : [["clock", `${distrustText(untilMs)}. ${distrustHint}`] as const]),
        ...status.pauses.map((pause) => ["paused", printable(pauseText(pause, time))] as const),
        ["process", `${pid}, ${mode}, Kron ${printable(version)}`],
        context.store === undefined
          ? ["data_dir", printable(dataDir)]
          : ["store", printable(String(redacted(context.store)))],
        ["started", time(startedAtMs)],
        ["timers", `${timers}, ${due} due and not started`],
        ["runs", `${running} of at most ${concurrency} running, ${waiting} waiting`],
        ["memory", bytesText(status.rssBytes)],
        ["journal", `entry ${status.lastIndex}, ${time(status.lastAtMs)}`],
        ...(abandoned > 0
          ? [["not stopped", `${counted(abandoned, "attempt")} did not stop when asked, and may still run`] as const]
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

/** The apps and the hosts of modules, each with its name. */
function namedProcesses({ apps, hosts }: RuntimeStatus): (readonly [name: string, process: ProcessView])[] {
  return [
    ...apps.map((app) => [typeof app.instance === "number" ? `app-${app.instance}` : "app", app] as const),
    ...hosts.map((host) => ["host", host] as const),
  ];
}

/** `ready, process 4711, 2 callbacks, 1 running attempt, started again once`. */
export function processText({ state, pid, callbacks, running, restarts = 0 }: ProcessView): string {
  const parts = [printable(state)];
  if (pid !== null) parts.push(`process ${pid}`);
  if (callbacks !== undefined) parts.push(counted(callbacks, "callback"));
  if (running !== undefined) parts.push(counted(running, "running attempt"));
  if (restarts > 0) parts.push(`started again ${restarts === 1 ? "once" : `${restarts} times`}`);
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

/** Lists the processes of a runtime, its own first. Exits with 4 if there is no runtime. */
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

/** Time for graces, the last checkpoint, and closing, in addition to the time for runs. */
const closingMs = 30_000;

/** Requests the shutdown, and waits until the directory is free. Names the runs that were cut short, and then exits with 7. */
export function runtimeShutdown(context: CommandContext, { drain }: Options<"drain">): Promise<ExitCodeValue> {
  const { output } = context;
  const givenMs = drain === undefined ? undefined : readDrain(drain, "--drain");
  return withConnection(context, "runtime", async (live) => {
    const { pid, drainMs, state } = live.status;
    const askedMs = givenMs ?? drainMs;
    if (live.status.running > 0 && state === "running" && output.options.showsProgress) {
      output.message(`waiting up to ${formatDuration(askedMs)} for ${counted(live.status.running, "running attempt")}`);
    }
    // A shutdown that has begun before keeps its own time. A supervisor also gives that time to its app.
    const deadlineMs = Math.min(waitMsMax, Math.max(askedMs, drainMs) + closingMs);
    const { running, cutRuns } = await live.client.call("runtime.shutdown", { drainMs: askedMs }, { deadlineMs });
    await waitForRelease(context, live, drainMs + closingMs);
    // `kron server shutdown` is the same command.
    answer({ ...context, name: "runtime shutdown" }, { pid, running, outcome: "stopped", cutRuns }, () => {
      const cut = cutRuns.length === 0 ? "" : `, and cut ${counted(cutRuns.length, "run")} short:`;
      output.line(`the runtime of process ${pid} has stopped${cut}`);
      for (const { timerId, runId } of cutRuns) output.line(`  ${runId} of ${printable(timerId)}`);
    });
    return cutRuns.length === 0 ? ExitCode.OK : ExitCode.INCOMPLETE;
  });
}

/** The runtime closes its socket first, and releases the lock of the directory last. */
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
    `Process ${status.pid} still uses the directory after ${ms} ms`,
    "It may still write its last checkpoint; `kron runtime status` shows its state",
  );
}

/** Makes the supervisor replace its app. Exits with 1 if the new one does not become ready; after a reload the old one is still there. */
export function renew(context: CommandContext, how: "reload" | "restart"): Promise<void> {
  return withConnection(context, "runtime", async ({ client, status }) => {
    const renewed = client.call(`supervisor.${how}`, null, { deadlineMs: 0 }).catch((error: unknown) => {
      if (!isKronError(error, "KRON_IPC_METHOD_UNKNOWN")) throw error;
      throw new CommandError(
        ExitCode.FAILURE,
        "The directory belongs to a runtime inside an application, not to `kron supervise`",
        "Only apps that `kron supervise` started can be reloaded and restarted",
      );
    });
    const { instances } = (await renewed) as { readonly instances: number };
    answer(context, { pid: status.pid, instances }, () =>
      context.output.line(`${instances === 1 ? "the app is" : `${instances} instances of the app are`} ${how}ed`),
    );
  });
}
