/** Defines `kron job` and `kron enqueue`. */

import { jobActionNames } from "../../../src/contract/operations/fields.ts";
import { defaultJobsPerPage } from "../../../src/contract/operations/job-operations.ts";
import { defaultCountItems } from "../../../src/contract/results/job-counts.ts";
import { jobChangeOptions, jobOptions } from "../../../src/core/options/option-table.ts";
import { capitalize } from "../../../src/text/prose.ts";
import type { KronCommand } from "../../command.ts";
import { addOptionFlags } from "../../flags/option-flags.ts";
import { addFilterOptions, addWaitOptions, configureHistory, policyNames } from "../../flags/shared-flags.ts";
import { addBulkCommand, addLogsCommand } from "../timers/group.ts";

export function addJobCommands(program: KronCommand): void {
  const loadJobs = () => import("./jobs.ts");
  const job = program.command("job").hiddenAlias("jobs").description("List, inspect, retry, and cancel jobs");

  addFilterOptions(job.command("list"), "job")
    .description("List jobs, unfinished ones first")
    .option("-n, --limit <count>", `Maximum number of jobs to show (default: ${defaultJobsPerPage})`)
    .option("--oldest", "List the oldest jobs first")
    .option("--cursor <cursor>", "Continue a previous list")
    .note("Without a filter, timers are listed first, as in Kron for Python, in place of their jobs.")
    .example("kron job list --queue mail --state dead", "List a queue's dead jobs and their errors")
    .example("kron job list --task mail --since 1h --limit 20", "List recent mail jobs and their payloads")
    .example("kron job list --timer nightly-report", "List the jobs that a timer has created")
    .handler(loadJobs, "jobList");
  addFilterOptions(job.command("count"), "job")
    .description("Count jobs, in total or by group, task, or error")
    .option("--by <key>", "Count them for each group, task, or error")
    .option("-n, --limit <count>", `With --by, how many of the largest counts to show (default: ${defaultCountItems})`)
    .example("kron job count --state waiting --task mail", "Count a task's backlog")
    .example("kron job count --held --by task", "See which tasks have held jobs")
    .example("kron job count --state dead --since 7d --by group", "See how many jobs died for each customer this week")
    .handler(() => import("./job-count.ts"), "jobCount");
  job
    .command("status <job>")
    .alias("show")
    .description("Show a job's state, payload, steps, attempts, and result")
    .option("--tenant <name>", "The job's tenant")
    .note("Also accepts a timer's ID.")
    .example("kron job status charge:42", "See why a job is waiting, or how it ended")
    .handler(loadJobs, "jobStatus");
  job
    .command("watch <job>")
    .description("Follow a job until it finishes")
    .option("--tenant <name>", "The job's tenant")
    .note("Prints a line for each change, but can skip a brief state. Exits with 1 if the job doesn't complete.")
    .example("kron job watch refund:7", "Follow a job's steps, waits, and progress")
    .handler(() => import("./job-watch.ts"), "jobWatch");
  configureHistory(job.command("history <job>"))
    .option("--tenant <name>", "The job's tenant")
    .example("kron job history charge:42", "Show a job's finished runs")
    .handler(loadJobs, "jobHistory");
  addLogsCommand(job, "job", "charge:42").option("--tenant <name>", "The job's tenant").handler(loadJobs, "jobLogs");

  const changeNames = Object.keys(jobChangeOptions);
  const resettableNames = policyNames.filter((name) => changeNames.includes(name));
  const update = job
    .command("update <job>")
    .description("Change some of a job's options and keep the rest")
    .option("--tenant <name>", "The job's tenant")
    .choices("--unset <options>", "Reset these options to their defaults (comma-separated)", resettableNames)
    .option("--and-retry", "Also retry a job that didn't succeed. Both happen, or neither")
    .option(...ifVersion)
    .example("kron job update charge:42 --after 1h", "Postpone a job")
    .example(`kron job update charge:42 --payload '{"order":43}' --and-retry`, "Fix a dead job's payload and retry it")
    .handler(loadJobs, "jobUpdate");
  addRestartFlags(update)
    .option("--keep-progress", "Keep the job's steps, signals, and cursor, even if they no longer apply")
    .note("If the job has steps, signals, or a cursor, a new payload needs --from, --start-over, or --keep-progress.");
  addOptionFlags(update.optionsGroup("Job options:"), changeNames, /* showsDefaults */ false);

  job
    .command("signal <job> <name> [value]")
    .description("Send a signal to a job's waitFor")
    .option("--tenant <name>", "The job's tenant")
    .option(...ifVersion)
    .note(
      "The value is JSON, and defaults to true. An early signal is kept, and a second value for a name is rejected.",
    )
    .example(`kron job signal refund:7 approval '{"by":"ada"}'`, "Approve a refund")
    .handler(loadJobs, "jobSignal");

  for (const action of jobActionNames) {
    const [description, filter, caption] = jobActions[action];
    const command = addBulkCommand(job, "job", action)
      .description(description)
      .option(...ifVersion)
      .example(`kron job ${action} charge:42`, `${capitalize(action)} one job`)
      .example(`kron job ${action} ${filter}`, caption);
    if (action === "retry") {
      addRestartFlags(command)
        .option("--keep-progress", "Release a held job, or retry a child that its parent isn't waiting for")
        .note("A retry skips the steps that have finished. --from and --start-over repeat them, but undo nothing.")
        .example("kron job retry order:7 --from label --dry-run", "See what a retry from a step would skip")
        .example("kron job retry order:7 --keep-progress", "Release a held job")
        .example("kron job retry --held --task order --keep-progress", "Release all of a task's held jobs");
    }
    if (action === "cancel") command.option("--abort", "Also signal running attempts to stop");
    if (action === "prioritize")
      command.option("--priority <integer>", "Lower runs first (default: the front of the queue)");
    if (action === "promote")
      command.note("This ends a sleep. A wait for a signal times out if you name the job, and is skipped by a filter.");
    if (action === "remove") command.hiddenAlias("rm");
  }

  addEnqueue(program);
}

const ifVersion = [
  "--if-version <version>",
  "Refuse if the job has changed since `kron job status` showed this",
] as const;

/** Each action's description, and its example's filter and caption. */
const jobActions: Readonly<
  Record<(typeof jobActionNames)[number], readonly [description: string, filter: string, caption: string]>
> = {
  retry: [
    "Retry dead or retrying jobs now",
    "--queue mail --error ECONNREFUSED",
    "Retry the jobs that failed in an outage",
  ],
  cancel: ["Cancel unfinished jobs", "--task digest", "Cancel a task's jobs, but not its timers"],
  promote: ["Make scheduled jobs due now", "--prefix remind:", "Send all reminders early"],
  prioritize: ["Change the priority of jobs", "--group acme", "Move one customer's jobs to the front"],
  pause: ["Keep jobs from starting", "--group acme", "Hold one customer's existing jobs"],
  resume: ["Resume paused jobs", "--all", "Resume every paused job"],
  dismiss: ["Acknowledge dead or missed jobs", "--queue mail", "Stop reporting a queue's dead jobs"],
  remove: ["Delete jobs", "--state dead --until 7d", "Delete the jobs that died over a week ago"],
};

function addRestartFlags(command: KronCommand): KronCommand {
  return command
    .option("--from <step>", "Run this step again, and whatever began after it")
    .option("--start-over", "Forget the job's steps, signals, and cursor");
}

function addEnqueue(program: KronCommand): void {
  const enqueue = addWaitOptions(program.command("enqueue <task> [payload]"), "job")
    .description("Enqueue a job, with an optional JSON payload")
    .option("--id <id>", "Job ID, for deduplication; see --unique (default: generated)")
    .note("The job waits until a process registers a handler for the task.")
    .note("The task's own options, such as its retry policy and timeout, take precedence over the defaults shown here.")
    .example(`kron enqueue remind '{"to":"ada"}'`, "Enqueue a job with a payload")
    .example(
      `kron enqueue charge '{"order":42}' --id charge:42`,
      "Deduplicate with an ID, so the command is safe to repeat",
    )
    .example(`kron enqueue remind '{"to":"ada"}' --after 2d`, "Run a job in two days")
    .example("kron enqueue report --wait --wait-timeout 10m", "Wait up to ten minutes for the result")
    .handler(() => import("./enqueue.ts"), "enqueue");
  const names = Object.keys(jobOptions).filter((name) => name !== "payload");
  addOptionFlags(enqueue.optionsGroup("Job options:"), names);
}
