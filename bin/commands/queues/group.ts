/** Defines `kron queue` and `kron task`. */

import { clearableStates } from "../../../src/contract/schemas/queue-schemas.ts";
import type { KronCommand } from "../../command.ts";

export function addQueueCommands(program: KronCommand): void {
  const loadQueues = () => import("./queues.ts");
  const queue = program
    .command("queue")
    .hiddenAlias("queues")
    .description("List, pause, resume, update, and clear queues");
  const add = (usage: string, description: string): KronCommand =>
    queue.command(usage).description(description).option("--tenant <name>", "Apply only to this tenant's jobs");

  add("list", "List queues with their job counts and limits")
    .option("--group <name>", "Show the limits that apply to this group (the counts still cover every group)")
    .example("kron queue list", "See how much work each queue has")
    .handler(loadQueues, "queueList");

  add("pause <queue>", "Stop a queue from starting jobs (active runs continue)")
    .option("--group <name>", "Pause only this group, including its future jobs")
    .option("--task <name>", "Pause only this task, including its future jobs")
    .option("--for <duration>", "Resume automatically after this long (default: stay paused until resumed)")
    .option("--until <instant>", "Resume automatically at this time, such as 2026-11-24T08:00+01:00")
    .option("--reason <text>", "Reason to display wherever the pause is shown")
    .example('kron queue pause media --for 1h --reason "storage outage"', "Pause for an hour")
    .example("kron queue pause media --group acme", "Hold one customer's jobs")
    .example("kron queue pause media --task transcode", "Hold one task, and let the others run")
    .handler(loadQueues, "queuePause");

  add("resume <queue>", "Resume a paused queue")
    .option("--group <name>", "End this group's pause instead of the queue's")
    .option("--task <name>", "End this task's pause instead of the queue's")
    .example("kron queue resume media", "Let its jobs start again")
    .handler(loadQueues, "queueResume");

  add("update <queue>", "Override a queue's limits")
    .option("--group <name>", "Give only this group its own --group-concurrency or --group-rate")
    .option("--concurrency <count>", "Maximum concurrent attempts in each process")
    .option("--global-concurrency <count>", "Maximum concurrent attempts across all processes")
    .option("--group-concurrency <count>", "Maximum concurrent attempts for each group")
    .option("--rate <rate>", "Rate limit on job starts, such as 10/1m")
    .option("--group-rate <rate>", "Rate limit for each group")
    .note(
      "An override survives restarts and deploys. Pass `default` as the value to go back to the limit in your code.",
    )
    .example("kron queue update media --concurrency 8", "Run more jobs at once")
    .example("kron queue update media --concurrency default", "Remove the override")
    .example("kron queue update media --group acme --group-rate 600/1m", "Give one customer their own rate")
    .handler(loadQueues, "queueUpdate");

  add("clear <queue>", "Cancel a queue's pending jobs, or remove its dead ones")
    .choices(
      "--state <states>",
      "Only jobs in these states (comma-separated; default: all except dead)",
      clearableStates,
    )
    .option("--dry-run", "Count the jobs without changing anything")
    .option("-y, --yes", "Don't ask for confirmation in a terminal")
    .option("--all-tenants", "Also clear tenants' jobs")
    .note("Running jobs and timers' schedules aren't affected.")
    .example("kron queue clear media --dry-run", "Count the jobs that would be cancelled")
    .example("kron queue clear media --state dead", "Remove the dead jobs")
    .handler(loadQueues, "queueClear");

  addTaskCommands(program);
}

function addTaskCommands(program: KronCommand): void {
  program
    .command("task")
    .hiddenAlias("tasks")
    .description("List tasks and their job counts")
    .command("list")
    .description("List tasks, the processes that handle them, and their job counts")
    .example("kron task list", "List every task, including any that no process handles")
    .handler(() => import("./task-list.ts"), "taskList");
}
