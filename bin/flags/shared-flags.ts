/** Declares the flags that commands for timers and for jobs have in common. */

import { jobStates } from "../../src/contract/results/job-views.ts";
import { policies } from "../../src/core/options/option-table.ts";
import { timerConditions } from "../../src/core/views/timer-condition.ts";
import { timerStates } from "../../src/core/views/views.ts";
import type { KronCommand } from "../command.ts";

/** What a command acts on. */
export type Noun = "job" | "timer";

export function addFilterOptions(command: KronCommand, noun: Noun): KronCommand {
  command.optionsGroup(`Select ${noun}s (all filters must match):`);
  if (noun === "job") {
    command
      .option("--timer <id>", "Filter by the timer that created the job")
      .option("--held", "Only the jobs that are held, because their handler has changed");
  } else command.choices("--condition <conditions>", "Filter by condition (comma-separated)", timerConditions);

  return command
    .option("--task <name>", "Filter by task")
    .option("--queue <name>", "Filter by queue")
    .choices("--state <states>", "Filter by state (comma-separated)", noun === "job" ? jobStates : timerStates)
    .option("--group <name>", "Filter by group")
    .repeatableOption("--tag <tag>", "Filter by tag (repeatable)")
    .option("--prefix <text>", "Filter by ID prefix")
    .option("--error <text>", "Filter by text in the last error")
    .repeatableOption("--text <text>", "Filter by text in the ID, task, tags, payload, or last error (repeatable)")
    .option("--since <when>", "Due, started, or finished since a timestamp, a date, or a duration ago")
    .option("--until <when>", "Due, started, or finished up to a timestamp, a date, or a duration ago")
    .option("--query <terms>", "Filter by `kron search` terms")
    .option("--tenant <name>", `Select from this tenant (default: ${noun}s without a tenant)`)
    .option("--all-tenants", "Select from every tenant")
    .optionsGroup("Options:");
}

export function addWaitOptions(command: KronCommand, noun: string): KronCommand {
  return command
    .option("--wait", `Wait for the ${noun} to finish, and exit with 1 unless it succeeds`)
    .option("--wait-timeout <duration>", "Maximum time to wait (default: 24h)");
}

export function configureHistory(command: KronCommand): KronCommand {
  return command
    .description("Show run history, newest first")
    .option("-n, --limit <count>", "Maximum number of runs to show (default: 100)")
    .option(
      "--since <when>",
      "Show runs that finished since a timestamp, a date, or a duration ago, such as 2026-11-24 or 24h",
    )
    .option("--until <when>", "Show runs that finished up to a timestamp, a date, or a duration ago");
}

export const policyNames = policies.filter(({ flag }) => flag !== false).map(({ name }) => name);
