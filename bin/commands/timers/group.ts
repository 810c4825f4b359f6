/** The commands about timers, runs and tasks. */

import { selectionActions, timerChanges } from "../../../src/api/contract/operations.ts";
import { cronOnlyNames, jobPolicies, policies } from "../../../src/core/options/option-table.ts";
import { scheduleChoices } from "../../../src/core/options/options.ts";
import { targetOptionNames } from "../../../src/core/options/target-options.ts";
import { runStates, timerStates } from "../../../src/core/views/views.ts";
import type { KronCommand } from "../../command.ts";
import { addOptionFlags } from "./option-flags.ts";

const timers = () => import("./timers.ts");
const adding = () => import("./timer-add.ts");
const changes = () => import("./changes.ts");

const policyNames = policies.filter(({ flag }) => flag !== false).map(({ name }) => name);

/** Adds these commands to `program`. */
export function addTimerCommands(program: KronCommand): void {
  // Kron for Python has `kron job`.
  const timer = program.command("timer").alias("job").description("show, create and change timers");
  addReads(timer);
  addChanges(timer);
  addSchedule(timer);
  // The command takes a timer, so people also look for it here.
  addLogs(timer.command("logs <timer>", { hidden: true }));
  addSearch(program);
  addRuns(program);
  addPauses(program);
  addOptionFlags(program.command("explain <cron>"), cronOnlyNames)
    .description("explain a cron expression: its meaning, its next due times, and clock changes")
    .option("-n, --limit <count>", "how many due times to show (default: 10)")
    .option("--timer <id>", "the timer whose id decides the value of H")
    .example('kron explain "0 2 * * *" --tz Europe/Riga', "With the clock changes of Riga")
    .example('kron explain "H/15 * * * *" --timer ping --limit 3', "With the value of H for one timer")
    .withoutService()
    .does(() => import("./explain.ts"), "explain");
}

function withHistory(command: KronCommand): KronCommand {
  return command
    .description("show how the occurrences of a timer, or of all, ended, the newest first")
    .option("-n, --limit <count>", "how many at most (default: 100)")
    .option("--since <when>", "finished at or after an instant, a day, or this long ago: 2026-11-24T00:00Z, 24h")
    .option("--before <when>", "finished before an instant, a day, or this long ago")
    .does(timers, "timerHistory");
}

function addSearch(program: KronCommand): void {
  program
    .command("search [words...]")
    .description("find runs and jobs of all timers, the newest first")
    .option("-n, --limit <count>", "how many at most (default: 100)")
    .option("-l, --long", "show everything about each: attempts, process, log lines")
    .option("--cursor <cursor>", "continue an earlier search")
    .note(
      "Words: dead, succeeded, cancelled, missed, skipped, finished, scheduled, paused, waiting, running, retrying, late.",
    )
    .note(
      "With a value: task:mail tag:customer:4711 id:mail:17 id:mail:* error:timeout since:yesterday until:2h late:5m.",
    )
    .note(
      "Any other word is looked for in ids, tags, errors, payloads and log lines. A single result is shown in full.",
    )
    .example("kron search 4711", "All that mentions 4711")
    .example('kron search "dead mail since:yesterday"', "Dead runs since yesterday that mention mail")
    .example("kron search tag:customer:4711 --long", "Everything about the jobs with this tag")
    .does(() => import("./search.ts"), "search");
  withHistory(program.command("history [timer]"))
    .example("kron history --since 12h", "What ran last night")
    .example("kron history nightly-report", "The same as kron timer history");
}

function addReads(timer: KronCommand): void {
  timer
    .command("list")
    .description("list all timers, sorted by id")
    .choices("--state <states>", "only those in these states, separated by commas", timerStates)
    .option("--task <name>", "only the jobs and timers of this task")
    .repeated("--tag <tag>", "only those with this tag; may be given again")
    .option("--prefix <text>", "only those whose id begins with this")
    .option("--since <when>", "only those created at or after an instant, a day, or this long ago: yesterday, 24h")
    .option("-n, --limit <count>", "how many at most (default: all)")
    .example("kron timer list", "All timers of .kron, or of KRON_HOME")
    .example("kron timer list --state dead,orphaned", "Only those that need attention")
    .example("kron timer list --task mail --since 1h --limit 20", "Jobs of the last hour, with their payloads")
    .example("kron timer list --data-dir /var/lib/app/.kron --tz Europe/Riga", "The timers of another directory")
    .does(timers, "timerList");
  timer
    .command("status <timer>")
    .description("show a timer, with its unfinished runs")
    .example("kron timer status nightly-report", "Its schedule, options, counts and runs")
    .does(timers, "timerStatus");
  withHistory(timer.command("history [timer]"))
    .example("kron timer history nightly-report --limit 5", "The last five")
    .example("kron timer history nightly-report --since 24h --json", "The last day, as JSON");
  timer
    .command("next <timer>")
    .description("show the next due times of a timer")
    .option("-n, --limit <count>", "how many due times to show (default: 10)")
    .example(
      "kron timer next nightly-report -n 3 --tz Europe/Riga",
      "The next three due times, in the time zone of Riga",
    )
    .does(timers, "timerNext");
}

function addChanges(timer: KronCommand): void {
  for (const { name, verb, summary, does, options, example } of timerChanges) {
    const action = selectionActions.find((one) => one === verb);
    const command = action
      ? addAction(timer, action)
      : timer.command(`${verb} <timer>`).does(changes, "timerChange", name);
    command.description(does).example(["kron timer", verb, "nightly-report", ...example].join(" "), summary);
    for (const option of options) command.option(...option);
    if (verb === "cancel")
      command.hiddenAlias("rm").example("kron timer cancel nightly-report --abort", "Also ask its run to stop");
    if (action) command.example(`kron timer ${verb} --prefix report: --dry-run`, "Only list what would change");
  }
  addAction(timer, "retry")
    .description("start the next attempt of a failed run now, or a new run if the last one is dead")
    .example("kron timer retry nightly-report", "Retry a failed run now")
    .example("kron timer retry --task mail --state dead --error ECONNREFUSED", "All jobs that died of one cause");
  withWait(addAction(timer, "trigger"), "run")
    .description("run a timer now, in addition to its schedule")
    .option("--payload <json>", "a payload for this run, in place of the timer's own")
    .example("kron timer trigger nightly-report", "Run it now, in addition to its schedule")
    .example(`kron timer trigger report --payload '{"day":"2026-11-24"}' --wait`, "With a payload; print how it ended");
}

/** Adds a command that changes one timer, several, or a selection. */
function addAction(timer: KronCommand, action: (typeof selectionActions)[number]): KronCommand {
  return timer
    .command(`${action} [timer...]`)
    .optionsGroup("Many timers, which fit all of:")
    .option("--all", "select every timer")
    .option("--prefix <text>", "the beginning of their ids")
    .repeated("--tag <tag>", "one of their tags; may be given again")
    .option("--task <name>", "their task")
    .choices("--state <states>", "their states, separated by commas (default: those that have not ended)", timerStates)
    .option("--error <text>", "a part of their last error")
    .option("-n, --limit <count>", "change at most this number of timers, in the order of their ids")
    .option("--cursor <cursor>", "continue after an earlier command with --limit")
    .option("--dry-run", "only list what would change")
    .optionsGroup("Options:")
    .does(() => import("./selection.ts"), "changeTimers", action);
}

function withWait(command: KronCommand, what: string): KronCommand {
  return command
    .option("--wait", `wait for the end of the ${what}; exits with 1 unless it succeeded`)
    .option("--wait-timeout <duration>", "how long to wait at most (default: 24h)");
}

function addLogs(command: KronCommand): void {
  command
    .description("show the output of a timer's newest run, or of the run with this id")
    .option("--run <id>", "the output of another run")
    .option("-f, --follow", "follow the output until the run has ended")
    .example("kron run logs backup", "The output of its newest run")
    .example("kron run logs backup -f", "Follow the output of its newest run")
    .example("kron run logs run_00000000a1", "The output of one run")
    .does(() => import("./run-logs.ts"), "runLogs");
}

function addRuns(program: KronCommand): void {
  const run = program.command("run").description("runs, and their output");
  run
    .command("list")
    .description("list the runs that have not ended")
    .choices("--state <states>", "only those in these states, separated by commas", runStates)
    .option("--timer <id>", "only those of one timer")
    .example("kron run list --state running,retrying", "Without those that wait for their first attempt")
    .example("kron run list --timer backup --json", "Those of one timer, as JSON")
    .does(timers, "runList");
  addLogs(run.command("logs <timer>"));
  run
    .command("cancel <run>")
    .description("cancel a waiting run, or ask a running one to stop")
    .example("kron run cancel run_00000000a1", "Cancel a run")
    .does(changes, "runCancel");
  program
    .command("task")
    .description("named functions of applications and workers")
    .command("list")
    .description("show which process has each task, and how many of its jobs wait, run or are dead")
    .example("kron task list", "All tasks, also those that no process has")
    .does(() => import("./task-list.ts"), "taskList");
  addEnqueue(program);
}

function addEnqueue(program: KronCommand): void {
  const enqueue = withWait(program.command("enqueue <task> [payload]"), "job")
    .description("execute a task once, now, with a payload in JSON")
    .option("--id <id>", "the id of the job; an existing job is not made again (default: a new id)")
    .note("The job waits until a process has the task.")
    .example(`kron enqueue remind '{"to":"ada"}'`, "Once, now")
    .example(`kron enqueue charge '{"order":42}' --id charge:42`, "The same command again makes no second job")
    .example("kron enqueue report --wait --wait-timeout 10m", "Print the outcome and the result")
    .does(() => import("./enqueue.ts"), "enqueue");
  const names = jobPolicies.map(({ name }) => name).filter((name) => name !== "payload");
  addOptionFlags(enqueue.optionsGroup("Job options:"), names);
}

function addPauses(program: KronCommand): void {
  const pauses = () => import("./pause-all.ts");
  const add = (verb: string): KronCommand =>
    program
      .command(`${verb} [timers...]`)
      .usage("--all [options]")
      .option("--all", `required; \`kron timer ${verb}\` takes single timers`)
      .option("--tenant <name>", "only the timers of this tenant")
      .option("--dry-run", "change nothing, and print the effect");
  add("pause")
    .description("pause everything: no run begins, and new jobs wait")
    .option("--for <duration>", "how long the pause lasts (default: until it is resumed)")
    .option("--until <instant>", "when it ends, such as 2026-11-24T08:00+01:00")
    .option("--reason <text>", "shown wherever the pause is shown")
    .note("Running attempts continue. At the end, the misfire policy of each timer decides about its due times.")
    .example('kron pause --all --for 2h --reason "move"', "It ends by itself after two hours")
    .example("kron pause --all --for 2h --dry-run", "How many due times would pass, and which would be missed")
    .does(pauses, "pauseAll");
  add("resume")
    .description("end the pause of everything")
    .note("Timers that were paused with kron timer pause stay paused.")
    .example("kron resume --all", "Print what has passed, and what runs now")
    .does(pauses, "resumeAll");
}

/** `kron timer add` and `update`. */
function addSchedule(timer: KronCommand): void {
  withTimerOptions(timer.command("add <timer> [command...]"))
    .description("create a timer, or replace all its options")
    .note(
      "If the timer exists, it is changed: options that are not given get their defaults. kron timer update keeps them.",
    )
    .note("A command runs in the current directory, unless you pass --cwd.")
    .example('kron timer add backup --cron "0 2 * * *" --tz Europe/Riga -- ./backup.sh --full', "Run a command")
    .example("kron timer add report --every 15m --module ./jobs/report.js --export run", "Call an export of a module")
    .example("kron timer add ping --every 1m --timeout 10s --http https://example.org/health", "Send a request")
    .example("kron timer add digest --every 1d --task send-mail", "Call a task of an application or a worker")
    .example(
      "kron timer add deploy --after 10m --max-attempts 5 --retry-backoff exponential -- ./deploy.sh",
      "Once, with retries",
    )
    .does(adding, "timerAdd");
  withTimerOptions(timer.command("update <timer> [command...]"))
    .description("change only the given options of a timer")
    .optionsGroup("Options:")
    .choices("--unset <options>", "give these options their defaults, separated by commas", policyNames)
    .note(
      "A new schedule, command, module, request or task replaces the old one. So do --env, --tag, and another --misfire with its limits.",
    )
    .example("kron timer update backup --timeout 2h", "All other options stay")
    .example(
      'kron timer update backup --cron "0 3 * * *" --unset jitter',
      "Another time in the same zone, without jitter",
    )
    .does(adding, "timerUpdate");
}

/** Adds the options of `schedule()`. */
function withTimerOptions(command: KronCommand): KronCommand {
  addOptionFlags(command.optionsGroup("When it is due, one of:"), scheduleChoices);
  addOptionFlags(command.optionsGroup("How --cron is read, besides --tz:"), cronOnlyNames);
  addOptionFlags(command.optionsGroup("Policies:"), policyNames);
  return addOptionFlags(command.optionsGroup("What to execute instead of a command:"), targetOptionNames);
}
