/** `kron task list`: shows the processes that handle each task, and its job counts by state. */

import type { TaskView } from "../../../src/contract/results/results.ts";
import { formatTaskProcesses } from "../../../src/contract/text/process-text.ts";
import { describeDelays } from "../../../src/core/views/delay-text.ts";
import { fetchTimerOrJob } from "../../../src/ipc/call-operation.ts";
import { quote } from "../../../src/primitives/describe.ts";
import { didYouMean } from "../../../src/primitives/suggest.ts";
import { describeSource, type RuntimeConnection, withConnection } from "../../connect/connect.ts";
import type { CommandContext } from "../../context.ts";
import { printList } from "../../format/print-result.ts";
import { printable } from "../../format/printable.ts";
import type { Cell, Column } from "../../format/table.ts";
import { timeFormatter } from "../../format/times.ts";

const columns: readonly Column[] = [
  { heading: "TASK", minWidth: 16, isId: true },
  { heading: "PROCESSES", minWidth: 12 },
  { heading: "WAITING", align: "right" },
  { heading: "RUNNING", align: "right" },
  { heading: "RETRYING", align: "right", priority: 1 },
  { heading: "DEAD", align: "right" },
];

/** Prints the tasks sorted by name, with counts across all tenants. Exits with 4 if no runtime is running. */
export function taskList(context: CommandContext): Promise<void> {
  return withConnection(context, "runtime", async (connection) => {
    const tasks = await connection.client.call("task.list");
    const isDelayed = tasks.some(({ delayedBy }) => delayedBy !== null);
    const delay: readonly Column[] = isDelayed ? [{ heading: "DELAYED BY" }] : [];
    const rows = tasks.map((task) => [
      ...rowOf(task),
      ...delay.map(() => printable(describeDelays(task, timeFormatter(context)) ?? "-")),
    ]);

    printList(context, { runtime: describeSource(connection) }, ["tasks", tasks], "(no tasks)", () => ({
      columns: [...columns, ...delay],
      rows,
    }));
  });
}

/**
 * Returns the reason that a timer's new run can't start, if any. Also prints it as a note, unless the output is JSON.
 */
export async function reportDelay(
  context: CommandContext,
  { client }: RuntimeConnection,
  id: string,
): Promise<string | undefined> {
  const { timer } = await fetchTimerOrJob(client, id);
  // The run has already started or finished.
  if (timer.nextRunAtMs === undefined && timer.waitingCount === 0) return undefined;

  // A job that isn't due has no reasons of its own yet.
  const { task } = timer.options;
  const tasks = task === undefined ? [] : await client.call("task.list");
  const delayed = timer.delayedBy === undefined ? tasks.find((view) => view.task === task) : timer;
  if (!delayed?.delayedBy) return undefined;
  if (context.output.options.isJson) return delayed.delayedBy;

  const registered = tasks.filter(hasProcess).map((view) => view.task);
  const hint = task === undefined || registered.includes(task) ? undefined : didYouMean(task, registered, quote);
  const reason = printable(describeDelays(delayed, timeFormatter(context)) ?? "");
  context.output.message(`note: the run can't start yet: ${reason}${hint === undefined ? "" : `. ${hint}`}`);
  return delayed.delayedBy;
}

/** Whether any process or worker has registered the task. */
function hasProcess({ pids, workers }: TaskView): boolean {
  return pids.length + workers.length > 0;
}

function rowOf(view: TaskView): Cell[] {
  const { task, waitingCount, runningCount, retryingCount, deadCount } = view;
  return [
    task,
    hasProcess(view) ? printable(formatTaskProcesses(view)) : ["none", "bad"],
    ...[waitingCount, runningCount, retryingCount, deadCount].map(String),
  ];
}
