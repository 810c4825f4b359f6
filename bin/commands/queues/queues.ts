/** `kron queue`: lists, pauses, resumes, updates, and clears queues. Works whether or not a runtime is running. */

import type {
  clearableStates,
  QueueChangeResult,
  QueueClearResult,
  QueueView,
} from "../../../src/contract/schemas/queue-schemas.ts";
import { describeUnknownGroup, formatLimits } from "../../../src/contract/text/queue-text.ts";
import { parseQueueChanges, type QueueChanges } from "../../../src/core/options/queue-options.ts";
import { formatQueuePart, formatQueuePause, type QueuePart } from "../../../src/core/policy/queue.ts";
import { queueLimitNames } from "../../../src/core/policy/queue-limits.ts";
import { formatDuration, parseDuration } from "../../../src/core/time/duration.ts";
import { parseInstant } from "../../../src/core/time/instant.ts";
import { quote } from "../../../src/primitives/describe.ts";
import { userName } from "../../../src/system/process/process-name.ts";
import { pluralize } from "../../../src/text/format.ts";
import { capitalize } from "../../../src/text/prose.ts";
import { query, warnIfNotRunning, withConnection, withProvenance } from "../../connect/connect.ts";
import type { CommandContext, Options } from "../../context.ts";
import type { ExitCodeValue } from "../../exit-codes.ts";
import { sendIfConfirmed } from "../../format/confirm.ts";
import { printList, printResult } from "../../format/print-result.ts";
import { printable } from "../../format/printable.ts";
import type { Cell, Column, Table } from "../../format/table.ts";
import { displayZone, formatTimeInline } from "../../format/times.ts";

type TenantOption = Options<"tenant">;

const columns: readonly Column[] = [
  { heading: "QUEUE", minWidth: 16, isId: true },
  { heading: "STATE" },
  { heading: "WAITING", align: "right" },
  { heading: "RUNNING", align: "right" },
  { heading: "SCHEDULED", align: "right", priority: 2 },
  { heading: "BLOCKED", align: "right", priority: 2 },
  { heading: "RETRYING", align: "right", priority: 1 },
  { heading: "DEAD", align: "right" },
  { heading: "OLDEST", align: "right", priority: 3 },
  { heading: "LIMITS", minWidth: 12, priority: 4 },
];

/** Prints the queues sorted by name. */
export async function queueList(
  context: CommandContext,
  { tenant, group }: Options<"tenant" | "group">,
): Promise<ExitCodeValue> {
  const { provenance, queues } = await query(context, async (client) => ({
    queues: await client.call("queue.list", { tenant, group }),
  }));
  printList(context, { runtime: provenance.runtime }, ["queues", queues], "(no queues)", () =>
    queuesTable(queues, group),
  );
  if (context.store !== undefined)
    warnIfNotRunning(context, provenance, "the jobs that producers have enqueued aren't counted until it starts");
  return provenance.report();
}

/** Builds a table with one row per queue. Pass the `group` that they were requested with, if any. */
export function queuesTable(queues: readonly QueueView[], group?: string): Table {
  return { columns, rows: queues.map((queue) => rowOf(queue, group)) };
}

/** Pauses a queue, a group, or a task. */
export async function queuePause(
  context: CommandContext,
  queue: string,
  options: TenantOption & Options<"group" | "task" | "for" | "until" | "reason">,
): Promise<void> {
  const { tenant, group, task, reason } = options;
  if (options.for !== undefined) parseDuration(options.for, "--for", { minMs: 1, timeOption: "--until" });
  const until = options.until === undefined ? undefined : parseInstant(options.until, "--until");

  const input = { queue, tenant, group, task, reason, for: options.for, until, by: currentUser() };
  const result = await withConnection(context, "write", ({ client }) => client.call("queue.pause", input));
  printPauseState(context, result, { group, task }, "");
  await warnIfUnknownGroup(context, queue, options);
}

/** Resumes a queue, a group, or a task. */
export async function queueResume(
  context: CommandContext,
  queue: string,
  { tenant, group, task }: Options<"tenant" | "group" | "task">,
): Promise<void> {
  const result = await withConnection(context, "write", ({ client }) =>
    client.call("queue.resume", { queue, tenant, group, task }),
  );
  printPauseState(
    context,
    result,
    { group, task },
    `${printable(formatQueuePart(queue, { group, task }))} ${result.changed ? "resumed" : "was not paused"}`,
  );
}

/** Overrides a queue's or a group's limits. The value `default` removes an override. */
export async function queueUpdate(
  context: CommandContext,
  queue: string,
  options: TenantOption & Options<"group" | keyof QueueChanges>,
): Promise<void> {
  const given = queueLimitNames.filter((name) => options[name] !== undefined);
  const limits: QueueChanges = Object.fromEntries(given.map((name) => [name, parseLimitFlag(options[name] as string)]));
  parseQueueChanges(limits);

  const { tenant, group } = options;
  const input = { queue, tenant, group, limits, by: currentUser() };
  const result = await withConnection(context, "write", ({ client }) => client.call("queue.update", input));
  printResult(context, result, () => {
    const summary = summarizeLimits(result.queue, group);
    const verb = result.changed ? "updated" : "is unchanged";
    context.output.line(`${printable(formatQueuePart(queue, { group }))} ${verb}: ${summary || "no limits"}`);
  });
  await warnIfUnknownGroup(context, queue, options);
}

/** A group's jobs may come later, so any name is allowed. But a typo would silently match nobody. */
async function warnIfUnknownGroup(
  context: CommandContext,
  queue: string,
  { tenant, group }: Options<"tenant" | "group">,
): Promise<void> {
  if (group === undefined || context.output.options.isJson) return;
  const matches = await withConnection(context, "read", ({ client }) =>
    client.call("group.match", { queue, tenant, match: group }),
  );
  if (!matches.isKnown) context.output.message(`note: ${printable(describeUnknownGroup(group, matches))}`);
}

/** Cancels a queue's pending jobs, or removes its dead ones. */
export async function queueClear(
  context: CommandContext,
  queue: string,
  {
    tenant,
    allTenants,
    state,
    dryRun = false,
    yes,
  }: Options<"tenant", "allTenants" | "dryRun" | "yes"> & { readonly state?: (typeof clearableStates)[number][] },
): Promise<ExitCodeValue> {
  const [verb, past] = clearVerbs(state);
  const describeJobs = ({ changedCount, tenantCount = 0 }: QueueClearResult): string => {
    const jobs = `${pluralize(changedCount, "job")} in queue ${quote(queue)}`;
    return tenant === undefined && tenantCount > 0 ? `${jobs}, affecting ${pluralize(tenantCount, "tenant")}` : jobs;
  };

  const { provenance, ...result } = await sendIfConfirmed(context, {
    needsConfirmation: !dryRun && !yes,
    send: (overrides) => {
      const input = { queue, tenant, allTenants, dryRun, state, by: currentUser(), ...overrides };
      return withProvenance(context, input.dryRun ? "read" : "write", (client) =>
        client.call("queue.clear", input, { deadlineMs: 0 }),
      );
    },
    question: (preview) => `${capitalize(verb)} ${describeJobs(preview)}?`,
  });

  printResult(context, result, () => {
    const jobs = describeJobs(result);
    context.output.line(dryRun ? `would ${verb} ${jobs} (dry run)` : `${past} ${jobs}`);
  });
  return provenance.report();
}

/** Dead jobs are removed, and all others are cancelled. */
function clearVerbs(states: readonly string[] = []): readonly [verb: string, past: string] {
  if (!states.includes("dead")) return ["cancel", "cancelled"];
  if (states.every((state) => state === "dead")) return ["remove", "removed"];
  return ["cancel or remove", "cancelled or removed"];
}

/** A tenant's queue may still be paused after it's resumed, if it's also paused for everyone. */
function printPauseState(
  context: CommandContext,
  result: QueueChangeResult,
  part: QueuePart,
  unpausedText: string,
): void {
  const { name, tenant } = result.queue;
  const pause = (part.group ?? part.task) === undefined ? result.queue.pause : (result.groupPause ?? result.taskPause);
  const formatTime = (ms: number): string => formatTimeInline(ms, displayZone(context), context.nowMs());

  printResult(context, result, () =>
    context.output.line(
      pause === undefined ? unpausedText : printable(formatQueuePause(name, { ...pause, ...part }, formatTime, tenant)),
    ),
  );
}

/** Anything that isn't an integer stays a string: either a rate, or an invalid value for the parser to report. */
function parseLimitFlag(text: string): string | number | null {
  if (text === "default") return null;
  return /^-?\d{1,16}$/.test(text) ? Number(text) : text;
}

function currentUser(): string {
  return userName().slice(0, 100);
}

/** Formats the limits that apply to `group` or, without one, the queue's limits and how many groups have their own. */
function summarizeLimits(
  { limits, override, groupLimits, groupLimitCount }: QueueView,
  group: string | undefined,
): string {
  const own = groupLimits?.find((each) => each.group === group)?.limits;
  const summary = formatLimits({ ...limits, ...own }, { ...override?.limits, ...own });
  if (group !== undefined || groupLimitCount === undefined) return summary;

  return [summary, pluralize(groupLimitCount, "group override")].filter(Boolean).join(", ");
}

function rowOf(queue: QueueView, group: string | undefined): Cell[] {
  const { name, isPaused, waiting, running, scheduled, blocked, retrying, dead, oldestWaitingMs } = queue;
  const pausedParts = [
    queue.pausedTasks && pluralize(queue.pausedTasks.length, "task"),
    queue.pausedGroupCount && pluralize(queue.pausedGroupCount, "group"),
  ].filter(Boolean);
  const unpausedState = pausedParts.length === 0 ? "active" : `${pausedParts.join(" and ")} paused`;
  return [
    name,
    isPaused || queue.pauseAll !== undefined ? ["paused", "warn"] : unpausedState,
    ...[waiting, running].map(String),
    queue.held === undefined ? String(scheduled) : [`${scheduled} (${queue.held} held)`, "warn"],
    ...[blocked, retrying, dead].map(String),
    waiting === 0 ? "-" : formatDuration(Math.ceil(oldestWaitingMs / 1_000) * 1_000),
    summarizeLimits(queue, group) || "-",
  ];
}
