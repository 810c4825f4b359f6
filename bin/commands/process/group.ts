/** The commands about processes: runtimes, supervised applications, workers. */

import { logLevels } from "../../../src/core/model/run-details.ts";
import { eventTypeNames, eventTypes } from "../../../src/engine/events/event-types.ts";
import { codeOf, messageOf } from "../../../src/primitives/errors.ts";
import { restartPolicies } from "../../../src/supervisor/child/child.ts";
import type { KronCommand } from "../../command.ts";
import { CommandError, ExitCode } from "../../exit-codes.ts";

const processes = () => import("./processes.ts");

/** The MCP SDK is an optional peer dependency, because it takes 21 MB. */
async function loadMcp(): Promise<typeof import("./mcp.ts")> {
  const sdk = "@modelcontextprotocol/server";
  try {
    return await import("./mcp.ts");
  } catch (error) {
    if (codeOf(error) !== "ERR_MODULE_NOT_FOUND" || !messageOf(error).includes(sdk)) throw error;
    throw new CommandError(ExitCode.FAILURE, `kron mcp needs the ${sdk} package`, `Run: npm install ${sdk}`);
  }
}

/** Types of events, and the names of `kron.on()` that stand for several. */
const eventWords = [...eventTypeNames, ...new Set(Object.values(eventTypes))].filter(
  (word, at, all) => all.findIndex((one) => one.toUpperCase() === word.toUpperCase()) === at,
);

/** Adds these commands to `program`. */
export function addRuntimeCommands(program: KronCommand): void {
  const runtime = program.command("runtime").description("the process that runs the timers of a directory");
  withConfig(runtime.command("start"))
    .description("run timers that need no application: modules, commands, requests")
    .note(
      "At SIGTERM and SIGINT running attempts may finish (--drain), then the runtime ends. A second signal ends it at once. At SIGHUP it reads the configuration again; in a terminal it ends.",
    )
    .note(
      "Exit codes: 0 stopped, 1 failed, 2 wrong configuration, 5 another process holds the directory, 6 the directory is damaged, 7 stopped, but attempts took too long, 130 and 143 a second signal.",
    )
    .example("kron runtime start", "With kron.config.* of this directory, if there is one")
    .example("kron runtime start --config /etc/kron/kron.config.mjs --log-level debug", "With another configuration")
    .withoutService()
    .does(() => import("./runtime-start.ts"), "runtimeStart");
  runtime
    .command("status")
    .description("show the state of the runtime")
    .example("kron runtime status --json", "State, load and memory, as JSON")
    .does(processes, "runtimeStatus");
  runtime
    .command("trust-clock")
    .description("accept a clock that is earlier than the log, and move timers back to it")
    .note("Check the clock first. If it's really behind, jobs will run early once it's corrected.")
    .example("kron runtime trust-clock", "After correcting a clock that was ahead")
    .does(processes, "trustClock");
  withDrain(runtime.command("shutdown"))
    .description("shut the runtime down; running attempts may finish")
    .example("kron runtime shutdown --drain 30s", "Give running attempts half a minute to finish");
  program
    .command("top")
    .hiddenAlias("tui")
    .description("watch a runtime live, and control its timers and runs; ? shows the keys")
    .example("kron top", "The runtime of this directory")
    .example("kron top --data-dir /var/lib/app/.kron --tz Europe/Riga", "The runtime of another directory")
    .does(() => import("./tui.ts"), "tui", undefined);
  program
    .command("ui")
    .description("open the dashboard in a browser: what ran, what will run, what failed and why")
    .option("--allow-changes", "also let the browser pause, resume, cancel and run timers")
    .option("--port <port>", "listen on this port of 127.0.0.1 (default: a free one)")
    .option("--no-open", "only print the link")
    .note("Each link works once. While no runtime is running, the dashboard shows the files.")
    .example("kron ui", "The runtime of this directory, for reading")
    .example("kron ui --allow-changes --port 7380 --no-open", "For a tunnel such as ssh -L 7380:127.0.0.1:7380")
    .does(() => import("./ui.ts"), "ui");
  program
    .command("events")
    .description("show the latest events, or with -f new ones as they happen")
    .option("-f, --follow", "show new events as they happen, even across restarts of the runtime")
    .option("-n, --limit <count>", "how many of the last ones (default: 20, with -f none)")
    .option("--since <when>", "events since an instant, a day, or a duration ago: 15m")
    .option(
      "--after <index>",
      "events after this entry of the journal, such as the index of the last event that you have handled",
    )
    .option("--to <index>", "events up to this entry of the journal")
    .choices("--type <types>", "only these types, separated by commas; run means all events of runs", eventWords)
    .option("--timer <id>", "only those of one timer")
    .example("kron events -f --type RUN_FAILED,RUN_DEAD", "New failures")
    .example("kron events -f --since 10m", "The last ten minutes, then new events")
    .example("kron events -n 100 --timer backup --jsonl", "The last hundred of one timer, as JSON")
    .does(() => import("./events.ts"), "events");
  program
    .command("mcp")
    .description("let an agent read timers and runs, by the Model Context Protocol on stdin and stdout")
    .option("--allow-changes", "also let it create, change and trigger timers")
    .repeated("--allow <kind>", "let its timers execute these targets, besides tasks; may be given again", [
      "http",
      "command",
      "module",
    ])
    .note("The agent's program starts this command. Write it into the list of MCP servers there.")
    .example("kron mcp --data-dir /var/lib/app/.kron", "Only reads, and dry runs")
    .example("kron mcp --allow-changes --allow command", "The agent may schedule commands")
    .does(loadMcp, "mcp");
  addSuperviseCommands(program);
  addWorkerCommand(program);
}

/** Makes `command` shut a runtime down, or a server. */
export function withDrain(command: KronCommand): KronCommand {
  return command
    .option("--drain <duration>", "how long runs may take before they are stopped (default: the drain of the runtime)")
    .note("It names the runs that were cut short, and then exits with 7.")
    .does(processes, "runtimeShutdown");
}

function addSuperviseCommands(program: KronCommand): void {
  program
    .command("supervise <app> [args...]")
    .withoutStore()
    .description("run an application and keep it alive")
    .option(
      "-i, --instances <count>",
      "the number of processes, or max for one a processor; each run goes to one of them (default: 1)",
    )
    .option("--watch", "reload the app when a source file in its directory changes")
    .repeated("--watch-path <path>", "reload the app when this file or folder changes; may be given again")
    .repeated(
      "--watch-ignore <pattern>",
      "do not watch this name or path, such as uploads or '*.json'; may be given again",
    )
    .option("--max-memory <size>", "reload an instance that takes more memory for three seconds, such as 512MB")
    .choice("--restart <when>", "when to start the app again (default: on-failure)", restartPolicies)
    .option("--max-restarts <count>", "give up after more restarts in 5 minutes (default: 10)")
    .option(
      "--restart-delay <duration>",
      "the delay before the second restart in a row; it doubles each time (default: 1s)",
    )
    .option("--wait-ready", "wait until the app reports that it is ready, and end it if it does not in time")
    .option("--ready-timeout <duration>", "how long the app may take to become ready (default: 30s)")
    .option("--drain <duration>", "how long runs, and then the app, may take to end (KRON_DRAIN; default: 10s)")
    .option("--concurrency <count>", "how many attempts run at a time (default: 64)")
    .hinted("--durability <how>", "always, group:<duration> or everysec (default: always)", durabilityWords)
    .option("--metrics <address>", "serve metrics for Prometheus there, such as 127.0.0.1:9464 (KRON_METRICS)")
    .option("--config <file>", "the options of the runtime (default: kron.config.* in the working directory)")
    .repeated("--node-arg <arg>", "an option of Node for the app; may be given again")
    .note(
      "Write arguments of the app that begin with a dash after --. At SIGTERM and SIGINT running attempts may finish, then app and supervisor end. A second signal ends them at once. SIGHUP reloads the app; in a terminal it ends them.",
    )
    .note(
      "Exit codes: 0 stopped, 1 the app or the runtime failed and is not started again, 2 usage, 5 another process holds the directory, 7 stopped, but attempts took too long, 130 and 143 a second signal.",
    )
    .example("kron supervise app.js", "Keep it alive")
    .example("kron supervise app.js -i 4 --max-memory 512MB -- --port 8080", "Four processes that share the work")
    .example("kron supervise app.js --watch", "Reload it when a file changes, while you write it")
    .withoutService()
    .does(() => import("./supervise.ts"), "supervise");
  program
    .command("reload")
    .withoutStore()
    .description("replace a supervised app: start the new one, wait until it is ready, then end the old one")
    .example("kron reload", "After you have installed a new version")
    .does(processes, "renew", "reload");
  program
    .command("restart")
    .withoutStore()
    .description("end a supervised app, then start it again")
    .example("kron restart", "If two processes cannot run at the same time")
    .does(processes, "renew", "restart");
  program
    .command("ps")
    .description("list the processes of a runtime: its own, and those of its apps")
    .example("kron ps", "Processes with their state and memory")
    .does(processes, "ps");
  program
    .command("logs")
    .withoutStore()
    .description("show the last lines that a supervised app has printed")
    .option("-f, --follow", "also show new lines")
    .option("-n, --limit <count>", "how many of the last lines (default: 20)")
    .note("For the output of a run, use kron run logs.")
    .example("kron logs -f", "The last lines, then new ones")
    .does(() => import("./app-logs.ts"), "appLogs");
}

function addWorkerCommand(program: KronCommand): void {
  program
    .command("worker")
    .withoutStore()
    .description("a process that executes tasks for a server")
    .command("start <tasks>")
    .description("execute the tasks that a module exports")
    .repeated(
      "--server <url>",
      "the server; given again, other nodes of its cluster (KRON_SERVER; default: that of the data directory)",
    )
    .option("--concurrency <count>", "how many runs the worker executes at a time (default: 16)")
    .option("--token-file <path>", "the file with the token, which may change (default: the variable KRON_TOKEN)")
    .option("--id <id>", "a name that no other worker has (default: host, process and a random part)")
    .option("--lease <duration>", "how long the worker keeps its runs without a heartbeat (default: 30s)")
    .option(
      "--drain <duration>",
      "how long running attempts may take to finish at a shutdown (KRON_DRAIN; default: 10s)",
    )
    .option("--tls-ca <file>", "the authorities that may sign the certificate of the server, in PEM")
    .option("--tls-cert <file>", "the certificate of this worker, in PEM")
    .option("--tls-key <file>", "its key, in PEM")
    .hinted("--log-level <level>", "log this level and higher ones (KRON_LOG_LEVEL; default: info)", logLevels)
    .note(
      "The module exports its tasks by default, as { name: function }, or each function under its name. The token comes from KRON_TOKEN or --token-file, as other users can see the arguments of a command.",
    )
    .note(
      "At SIGTERM and SIGINT the worker takes no more runs, and running ones may finish (--drain). A second signal ends it at once.",
    )
    .note(
      "Exit codes: 0 stopped, 1 failed, 2 usage, 4 there is no server, 7 stopped, but runs took too long, 130 and 143 a second signal.",
    )
    .example("kron worker start tasks.js", "Execute the tasks of the server of this directory")
    .example("kron worker start tasks.js --server https://kron.example.org:7379 --concurrency 50", "50 runs at a time")
    .withoutService()
    .does(() => import("./worker-start.ts"), "workerStart");
}

/** The values of `--durability` besides `group:<duration>`. */
const durabilityWords = ["always", "everysec"] as const;

/** Adds the options of every command that reads a configuration. */
export function withConfig(command: KronCommand): KronCommand {
  return command
    .option("--config <file>", "the configuration (default: kron.config.{ts,js,mjs,json} in the working directory)")
    .hinted("--log-level <level>", "log this level and higher ones (KRON_LOG_LEVEL)", logLevels)
    .option("--concurrency <count>", "how many attempts run at a time (KRON_CONCURRENCY)")
    .hinted("--durability <how>", "always, group:<duration> or everysec (KRON_DURABILITY)", durabilityWords)
    .hinted("--profile <name>", "standard, or edge for small boards with SD cards (KRON_PROFILE)", ["standard", "edge"])
    .option("--metrics <address>", "serve metrics for Prometheus there, such as 127.0.0.1:9464 (KRON_METRICS)")
    .option(
      "--drain <duration>",
      "how long running attempts may take to finish at a shutdown (KRON_DRAIN; default: 10s)",
    );
}
