/** The tree of all commands, their groups in the help, and their common options. */

import { packageVersion } from "../src/system/version.ts";
import { KronCommand } from "./command.ts";
import { addConfigCommands } from "./commands/config/group.ts";
import { addDataCommands } from "./commands/data/group.ts";
import { addRuntimeCommands } from "./commands/process/group.ts";
import { addServerCommands } from "./commands/server/group.ts";
import { addTimerCommands } from "./commands/timers/group.ts";
import { explainUsage, helpLayout, isJsonAsked } from "./help.ts";

/** Creates the tree. The functions of the commands are not loaded yet. */
export function makeProgram(): KronCommand {
  const program = new KronCommand("kron")
    .description("Show and change the timers of Kron, and keep applications running.")
    .version(packageVersion(), "-V, --version", "print the version")
    .helpOption("-h, --help", "print the help of the command")
    .option("--data-dir <path>", "the data directory (default: $KRON_HOME, else .kron or that of an installed service)")
    .option("--store <url>", "a PostgreSQL database in place of the data directory")
    .option("--json", "print JSON")
    .option("--jsonl", "print a line of JSON for each item of a list, or one for all")
    .option("--color", "use colours even without a terminal, as FORCE_COLOR=1 does")
    .option("--no-color", "use no colours, as NO_COLOR=1 does")
    .option(
      "--tz <zone>",
      "the time zone of shown times, and of days and cron expressions that you type (KRON_TZ; default: that of this machine, and UTC for cron expressions)",
    )
    .option("--utc", "the same as --tz UTC")
    .option("--progress", "report progress even without a terminal")
    .option("--offline", "read the files, even if there is a runtime")
    .option("--now <instant>", "the time to use as now")
    .note(
      "Exit codes: 0 ok, 1 failure, 2 usage, 3 not found, 4 runtime not reachable, 5 locked, 6 problems found, 7 stopped before runs had ended.",
    )
    .example("kron timer list", "All timers of .kron, or of KRON_HOME")
    .example("kron timer history nightly-report --since 7d --json", "The history of a timer, as JSON")
    .example('kron explain "0 2 * * *" --tz Europe/Riga', "What a cron expression means")
    .example("kron help timer add", "The help of a command, as with --help")
    .configureHelp(helpLayout);
  program.configureOutput({
    // Errors are printed elsewhere. The rest would be help that the user did not request.
    outputError: () => undefined,
    writeErr: (text) => {
      if (!isJsonAsked(program)) process.stderr.write(text);
    },
  });
  program.commandsGroup("Timers and runs:");
  addTimerCommands(program);
  program.commandsGroup("Runtimes:");
  addRuntimeCommands(program);
  program.commandsGroup("In place of cron:");
  addConfigCommands(program);
  program.commandsGroup("Servers:");
  addServerCommands(program);
  program.commandsGroup("Data:");
  addDataCommands(program);
  program.commandsGroup("Help:");
  addHelpCommands(program);
  explainUsage(program);
  return program;
}

const completion = () => import("./commands/complete.ts");

/** Shells, with the line to type, when it takes effect, and the file for all users. */
const shells = [
  ["bash", "source <(kron completion bash)", "For this shell; in ~/.bashrc for each", "/etc/bash_completion.d/kron"],
  [
    ...["zsh", "source <(kron completion zsh)", "For this shell; in ~/.zshrc, behind compinit, for each"],
    "/usr/local/share/zsh/site-functions/_kron",
  ],
  ["fish", "kron completion fish | source", "For this shell", "/usr/share/fish/vendor_completions.d/kron.fish"],
] as const;

function addHelpCommands(program: KronCommand): void {
  const noun = program
    .command("completion")
    .description("print a script with which a shell completes kron")
    .note("It completes commands, options and their words, and the ids of timers and runs of the data directory.");
  for (const [shell, line, does, file] of shells) {
    noun
      .command(shell)
      .description(`print the script for ${shell}`)
      .example(line, does)
      .example(`kron completion ${shell} > ${file}`, "For all users")
      .withoutService()
      .does(completion, "completionScript", shell);
  }
  program
    .command("__complete <shell> [words...]", { hidden: true })
    .description("print words that complete a command line")
    .does(completion, "complete", program);
  program
    .helpCommand(false)
    .command("help [command...]")
    .description("show what a command does, with examples")
    .example("kron help timer add", "The same as kron timer add --help")
    .action((path: readonly string[]) => {
      let command = program;
      for (const name of path) {
        const next = command.commands.find((one) => one.name() === name || one.aliases().includes(name));
        if (next === undefined) command.parse([name], { from: "user" });
        else command = next as KronCommand;
      }
      command.help();
    });
}
