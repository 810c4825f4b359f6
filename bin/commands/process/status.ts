/** `kron status`: processes, queues, and issues on one screen. Works whether or not a runtime is running. */

import type { RetentionView } from "../../../src/contract/results/results.ts";
import type { QueueView } from "../../../src/contract/schemas/queue-schemas.ts";
import { formatDuration } from "../../../src/core/time/duration.ts";
import { formatBytes, pluralize } from "../../../src/text/format.ts";
import { describeSource, withConnection } from "../../connect/connect.ts";
import type { CommandContext } from "../../context.ts";
import { ExitCode, type ExitCodeValue } from "../../exit-codes.ts";
import { printResult } from "../../format/print-result.ts";
import { printTable } from "../../format/table.ts";
import { reportPauses } from "../../format/times.ts";
import { queuesTable } from "../queues/queues.ts";
import { measureHealth, printIssues } from "./health.ts";
import { listProcesses, processesTable } from "./processes.ts";

const maxQueueRows = 10;

/** Prints the overview. Unlike in `kron health`, issues don't affect the exit code. */
export async function status(context: CommandContext): Promise<ExitCodeValue> {
  const { output } = context;
  const { runtime, report, processes, queues, retention, health } = await withConnection(
    context,
    "read",
    async (connection) => ({
      runtime: describeSource(connection),
      report: connection.via === "files" ? connection.report : () => ExitCode.OK,
      processes: connection.via === "files" ? [] : await listProcesses(context, connection),
      queues: await connection.client.call("queue.list", {}),
      retention: connection.via === "files" ? undefined : connection.status.retention,
      health: await measureHealth(connection.client, undefined, !context.isOffline),
    }),
  );

  printResult(context, { runtime, processes, queues, retention, health }, () => {
    if (processes.length > 0) {
      printTable(output, processesTable(processes, context.nowMs()));
      output.line();
    }

    if (queues.length > 0) {
      printTable(output, queuesTable([...queues].sort((a, b) => loadOf(b) - loadOf(a)).slice(0, maxQueueRows)));
      if (queues.length > maxQueueRows)
        output.line(`… and ${queues.length - maxQueueRows} more in \`kron queue list\``);
      output.line();
    }

    if (retention !== undefined) {
      for (const line of formatRetention(retention)) output.line(line);
      output.line();
    }

    printIssues(context, health);
  });
  reportPauses(context, { runtime, report });
  return report();
}

function formatRetention({ history, output }: RetentionView): readonly string[] {
  const format = ({ ageMs, bytes }: RetentionView["history"]): string =>
    `${formatDuration(ageMs)}, up to ${formatBytes(bytes)}`;
  return [
    `History is kept for ${format(history)}.`,
    `Output is kept for ${format(output)} and ${pluralize(output.runs, "run")} per timer.`,
  ];
}

function loadOf({ waiting, running, retrying, dead }: QueueView): number {
  return waiting + running + retrying + dead;
}
