/** `kron task list`: shows the processes that handle each task, and its job counts by state. */

import type { TaskView } from "../../../src/contract/results/results.ts";
import { formatTaskProcesses } from "../../../src/contract/text/process-text.ts";
import { fetchTimerOrJob } from "../../../src/ipc/call-operation.ts";
import { quote } from "../../../src/primitives/describe.ts";
import { didYouMean } from "../../../src/primitives/suggest.ts";
import { describeSource, type RuntimeConnection, withConnection } from "../../connect/connect.ts";
import type { CommandContext } from "../../context.ts";
import { printList } from "../../format/print-result.ts";
import { printable } from "../../format/printable.ts";
import type { Cell, Column } from "../../format/table.ts";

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
    const rows = tasks.map((task) => [...rowOf(task), ...delay.map(() => task.delayedBy ?? "-")]);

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
  { output }: CommandContext,
  { client }: RuntimeConnection,
  id: string,
): Promise<string | undefined> {
  const { nextRunAtMs, waitingCount, options, delayedBy } = (await fetchTimerOrJob(client, id)).timer;
  // The run has already started or finished.
  if (nextRunAtMs === undefined && waitingCount === 0) return undefined;

  const { task } = options;
  const tasks = task === undefined ? [] : await client.call("task.list");
  const reason = (task && taskDelayReason(task, tasks)) ?? delayedBy;
  if (reason === undefined || output.options.isJson) return reason;

  const registered = tasks.filter(hasProcess).map((view) => view.task);
  const hint = task === undefined || registered.includes(task) ? undefined : didYouMean(task, registered, quote);
  output.message(`note: the run can't start yet: ${reason}${hint === undefined ? "" : `. ${hint}`}`);
  return reason;
}

/**
 * Explains why a task's runs are waiting: no process handles it, or a limit has been reached. Uses the same wording as
 * `TimerView.delayedBy`.
 */
function taskDelayReason(task: string, tasks: readonly TaskView[]): string | undefined {
  const view = tasks.find((candidate) => candidate.task === task);
  if (view === undefined || !hasProcess(view)) return `no process handles task ${quote(task)}`;
  return view.delayedBy ?? undefined;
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
