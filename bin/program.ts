/** Assembles the command tree, the global options and the top-level help. */

import { packageVersion } from "../src/system/version.ts";
import { KronCommand } from "./command.ts";
import { addConfigCommands } from "./commands/config/group.ts";
import { addDataCommands } from "./commands/data/group.ts";
import { addJobCommands } from "./commands/jobs/group.ts";
import { addRuntimeCommands } from "./commands/process/group.ts";
import { addQueueCommands } from "./commands/queues/group.ts";
import { addSearchCommand } from "./commands/search/group.ts";
import { addServerCommands } from "./commands/server/group.ts";
import { addTimerCommands } from "./commands/timers/group.ts";
import { fullHelp, helpLayout, installUsageErrors, isJsonRequested } from "./help.ts";

/** The sections of `kron help --all`, in order. */
const helpGroups: Readonly<Record<string, readonly string[]>> = {
  "Timers and jobs:": ["timer", "job", "enqueue", "queue", "task", "search", "pause", "resume", "explain"],
  "Monitoring:": ["status", "health", "tui", "ui", "events", "notify", "mcp"],
  "Processes:": ["dev", "supervise", "reload", "restart", "logs", "runtime", "install-service"],
  "Configuration:": ["config", "sync"],
  "Servers and clusters:": ["server", "worker", "cluster", "token", "audit"],
  "Data:": ["doctor", "journal", "backup", "restore", "migrate", "export", "import", "store"],
  "Help:": ["help", "completion"],
};

/** Creates the command tree without loading any handlers. */
export function createProgram(): KronCommand {
  const program = new KronCommand("kron")
    .description("Durable cron and background jobs for Node.js.")
    .option("--data-dir <path>", "Data directory (default: $KRON_HOME, else .kron or an installed service's directory)")
    .option(
      "--store <url>",
      "Use PostgreSQL instead of a data directory (default: $KRON_STORE, unless you pass --data-dir)",
    )
    .option("--offline", "Read from disk even if Kron is running")
    .option("--json", "Print JSON")
    .option("--jsonl", "Print JSON Lines, one item per line")
    .option(
      "--tz <zone>",
      "Time zone for output and for the dates and cron expressions you enter (default: $KRON_TZ, then local time; cron expressions fall back to UTC)",
    )
    .option("--now <instant>", "Override the current time for output and filters such as --since")
    .option("--color", "Force color output (or set FORCE_COLOR=1)")
    .option("--no-color", "Disable color output (or set NO_COLOR=1)")
    .option("--progress", "Show progress even without a terminal")
    .version(packageVersion(), "-V, --version", "Print the version")
    .helpOption("-h, --help", "Show help")
    .example("kron job list --timer nightly-report --since 7d --json", "Show the past week of a timer's jobs as JSON")
    .example(`kron enqueue welcome-email '{"to":"ada@example.org"}' --wait`, "Enqueue a job and wait for its result")
    .example(
      'kron explain "0 2 * * *" --tz America/New_York',
      "Check a cron expression, including daylight saving time changes",
    )
    .example("kron help timer add", "Get help for a subcommand")
    .configureHelp(helpLayout);

  program.configureOutput({
    // `main` prints errors. Commander's only other stderr output is unrequested help, which would corrupt JSON errors.
    outputError: () => undefined,
    writeErr: (text) => {
      if (!isJsonRequested(program)) process.stderr.write(text);
    },
  });

  addTimerCommands(program);
  addJobCommands(program);
  addQueueCommands(program);
  addSearchCommand(program);
  addRuntimeCommands(program);
  addConfigCommands(program);
  addServerCommands(program);
  addDataCommands(program);
  addHelpCommands(program);

  groupCommands(program);
  installUsageErrors(program);
  return program;
}

/**
 * Files the top-level commands under `helpGroups`. Commander lists commands in array order, so this also sorts them.
 */
function groupCommands(program: KronCommand): void {
  const commands = program.commands as KronCommand[];
  const order = Object.values(helpGroups).flat();
  commands.sort((a, b) => order.indexOf(a.name()) - order.indexOf(b.name()));
  for (const [title, names] of Object.entries(helpGroups)) {
    for (const command of commands) if (names.includes(command.name())) command.helpGroup(title);
  }
}

const loadCompletion = () => import("./commands/complete.ts");

/** For each shell: the command that loads completions, its caption, and the system-wide install path. */
const shells = [
  [
    "bash",
    "source <(kron completion bash)",
    "Enable completion in this shell (add this line to ~/.bashrc to keep it)",
    "/etc/bash_completion.d/kron",
  ],
  [
    "zsh",
    "source <(kron completion zsh)",
    "Enable completion in this shell (add this line to ~/.zshrc, after compinit, to keep it)",
    "/usr/local/share/zsh/site-functions/_kron",
  ],
  [
    "fish",
    "kron completion fish | source",
    "Enable completion in this shell",
    "/usr/share/fish/vendor_completions.d/kron.fish",
  ],
] as const;

function addHelpCommands(program: KronCommand): void {
  const group = program
    .command("completion")
    .description("Print a completion script for bash, zsh, or fish")
    .note("Completes commands, options, and option values, as well as the timer and run IDs in your data directory.");
  for (const [shell, line, caption, file] of shells) {
    group
      .command(shell)
      .description(`Print the ${shell} completion script`)
      .example(line, caption)
      .example(`kron completion ${shell} > ${file}`, "Install completion for all users")
      .withoutServiceDetection()
      .handler(loadCompletion, "completionScript", shell);
  }

  program
    .command("__complete <shell> [words...]", { hidden: true })
    .description("Print completion candidates for a command line")
    .handler(loadCompletion, "complete", program);

  program
    .helpCommand(false)
    .command("help [command...]")
    .description("Show help and examples for a command")
    .option("--all", "List every command, global option, and exit code")
    .example("kron help timer add", "Same as kron timer add --help")
    .action((path: readonly string[], { all }: { readonly all?: boolean }) => {
      if (all === true && path.length === 0)
        return void process.stdout.write(fullHelp(program, process.stdout.columns));

      let command = program;
      for (const name of path) {
        const next = command.commands.find(
          (subcommand) => subcommand.name() === name || subcommand.aliases().includes(name),
        );
        if (next === undefined) command.parse([name], { from: "user" });
        else command = next as KronCommand;
      }
      command.help();
    });
}
