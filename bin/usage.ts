/** Errors for wrong command lines, in the form of all other errors: what was expected, and a suggestion. */

import type { CommanderError } from "commander";
import { didYouMean } from "../src/core/suggest.ts";
import type { KronCommand } from "./command.ts";
import type { SharedOptions } from "./context.ts";
import { CommandError, ExitCode } from "./exit-codes.ts";
import { orList } from "./help.ts";
import { printable } from "./text/printable.ts";

/** The names of these commands in other programs. */
const otherNames: Readonly<Record<string, readonly string[]>> = {
  show: ["status"],
  get: ["status"],
  info: ["status"],
  describe: ["status"],
  ls: ["list"],
  create: ["add"],
  new: ["add"],
  delete: ["cancel", "revoke"],
  remove: ["cancel", "revoke"],
  start: ["trigger", "resume"],
  monit: ["top"],
  stop: ["pause", "shutdown"],
  disable: ["pause"],
  enable: ["resume"],
};

/** Flags that people try, with ours. The first one that the command has is suggested. */
const otherFlags: Readonly<Record<string, readonly string[]>> = {
  "--timezone": ["--tz"],
  "--zone": ["--tz"],
  "--number": ["--limit"],
  "--next": ["--limit"],
  "--id": ["--timer"],
  "--until": ["--before", "--to"],
  "--timeout": ["--wait-timeout", "--drain"],
  "--stop-timeout": ["--drain"],
  "--retry": ["--max-attempts"],
  "--retries": ["--max-attempts"],
  "--attempts": ["--max-attempts"],
  "--backoff": ["--retry-backoff"],
  "--retry-cap": ["--retry-max-delay"],
  "--history-bytes": ["--history-size"],
};

/** What to write for options of pm2 and nodemon, in commands that take an app. */
const otherOptions: Readonly<Record<string, string>> = {
  "--name": "An app is known by its data directory: write --data-dir .kron-api",
  "--env": "Set the variables before the command: NODE_ENV=production kron …",
  "--max-memory-restart": "Write --max-memory",
  "--ignore-watch": "Write --watch-ignore",
  "--ignore": "Write --watch-ignore",
  "--ext": "All files are watched; leave some out with --watch-ignore",
  "--kill-timeout": "Write --drain, with a unit: --drain 5s",
  "--listen-timeout": "Write --ready-timeout, with a unit: --ready-timeout 5s",
  "--no-autorestart": "Write --restart never",
  "--no-daemon": "Leave it out, as the supervisor stays in the foreground",
  "--cron-restart": "For work at set times, make a timer with kron timer add",
};

/** Makes `command`, and all commands within it, throw our errors instead of those of the parser. */
export function explainUsage(command: KronCommand): void {
  command.exitOverride((error) => {
    throw usageError(error, command);
  });
  for (const one of command.commands) explainUsage(one as KronCommand);
}

/** The error for the words after `command`. Help and the version are no errors and stay unchanged. */
function usageError(error: CommanderError, command: KronCommand): CommanderError | CommandError {
  if (error.exitCode === 0) return error;
  const { path } = command;
  // Without a command, a group has printed its help. With `--json` there is an error instead.
  if (error.code === "commander.help") {
    return isJsonAsked(command) ? usage(`${path} needs a command`, undefined, path) : error;
  }
  const name = /'([\s\S]*)'/.exec(error.message)?.[1] ?? "";
  switch (error.code) {
    case "commander.unknownCommand":
      return usage(
        `Expected a command of ${path}, got "${printable(name)}"`,
        startOfApp(command) ??
          namesakes([name], command) ??
          otherName(name, command) ??
          didYouMean(name, commandNames(command)) ??
          (command.parent === null ? undefined : namesakes([name], command.parent as KronCommand)),
        path,
      );
    case "commander.unknownOption":
      return usage(
        `Expected an option of ${path}, got ${printable(name)}`,
        otherOption(name, command) ?? optionOfOther(command),
        path,
      );
    case "commander.excessArguments": {
      // An unquoted cron expression or id may have been split into several words.
      const isOne = command.registeredArguments.length > 0;
      return usage(parserText(error), isOne ? "Put what belongs together in quotes" : undefined, path);
    }
    default:
      return usage(parserText(error), undefined, path);
  }
}

/** The hint for `kron start app.js`, as it is written for pm2. */
function startOfApp({ parent, args: [name, app] }: KronCommand): string | undefined {
  return parent === null && name === "start" && app?.includes(".")
    ? `Did you mean \`kron supervise ${printable(app)}\`?`
    : undefined;
}

function otherOption(name: string, command: KronCommand): string | undefined {
  const flag = name.replace(/=.*/s, "");
  const names = optionNames(command);
  const ofApp = names.includes("--instances") ? otherOptions[flag] : undefined;
  const meant = otherFlags[flag]?.find((one) => names.includes(one));
  return ofApp ?? (meant === undefined ? didYouMean(flag, names) : `Did you mean ${meant}?`);
}

/** The hint for an option that may belong to the program that `command` starts. */
function optionOfOther({ registeredArguments }: KronCommand): string | undefined {
  const program = registeredArguments[1]?.name();
  return program === "args" || program === "command" ? "Write options of another program after --" : undefined;
}

/** The message of the parser, in the form of our own errors. */
function parserText({ message }: CommanderError): string {
  const text = message
    .replace(/^error: /, "")
    .replaceAll("'", '"')
    .replace(/\.$/, "");
  return `${text.charAt(0).toUpperCase()}${printable(text.slice(1))}`;
}

/** The name in `command`, or in one of its groups, for a command with the name `name` in other programs. */
function otherName(name: string, command: KronCommand): string | undefined {
  const others = Object.hasOwn(otherNames, name) ? (otherNames[name] ?? []) : [];
  const own = commandNames(command).filter((one) => others.includes(one));
  return own.length > 0 ? `Did you mean ${orList(own)}?` : namesakes(others, command);
}

/** The commands with these names one level further down, for users who left out the group. */
function namesakes(names: readonly string[], command: KronCommand): string | undefined {
  const found = command.commands
    .flatMap((noun) => noun.commands)
    .filter((one) => [one.name(), ...one.aliases()].some((own) => names.includes(own)));
  const paths = found.map((one) => `\`${(one as KronCommand).path}\``);
  return paths.length === 0 ? undefined : `Did you mean ${orList(paths)}?`;
}

/** Whether the output is for a program. */
export function isJsonAsked(command: KronCommand): boolean {
  const { json, jsonl } = command.optsWithGlobals<SharedOptions>();
  return json === true || jsonl === true;
}

function usage(message: string, hint: string | undefined, path: string): CommandError {
  const help = path.replace(/^kron\b/, "kron help");
  return new CommandError(ExitCode.USAGE, message, hint ?? `\`${help}\` lists the commands and options`);
}

function commandNames(command: KronCommand): string[] {
  return command
    .createHelp()
    .visibleCommands(command)
    .flatMap((one) => (one as KronCommand).shownNames);
}

function optionNames(command: KronCommand): string[] {
  const help = command.createHelp();
  return [...help.visibleOptions(command), ...help.visibleGlobalOptions(command)].flatMap(({ short, long }) =>
    [short, long].filter((name) => name !== undefined),
  );
}
