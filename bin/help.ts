/** The layout of help, which is as wide as the terminal and at most a hundred columns, and the errors for wrong command lines. */

import { type Command, type CommanderError, Help, type HelpConfiguration, type Option } from "commander";
import { didYouMean } from "../src/primitives/suggest.ts";
import { wrapped } from "../src/text/format.ts";
import type { Example, KronCommand } from "./command.ts";
import type { SharedOptions } from "./context.ts";
import { CommandError, ExitCode } from "./exit-codes.ts";
import { printable } from "./format/printable.ts";

const widthDefault = 80;
const widthMax = 100;
/** Longer terms have their own line, so that one long term does not narrow all descriptions. */
const termWidthMax = 30;
/** With less space beside its term, a description goes below it. */
const besideWidthMin = 30;

/** The first commands for new users, at the beginning of `kron --help`. */
const firstCommands: readonly Example[] = [
  { line: "kron top", does: "watch a runtime: what runs, what failed and why" },
  { line: "kron timer list", does: "all timers, and when each is due" },
  { line: "kron timer history <timer>", does: "how the runs of a timer ended" },
  { line: "kron timer add <timer>", does: "run a command, a module or a request at set times" },
  { line: "kron supervise <app>", does: "run an app, and start it again when it ends" },
  { line: "kron doctor", does: "check that nothing is lost" },
];

/** The layout for all commands of `program`, which are made after it is set. */
export const helpLayout: HelpConfiguration = {
  showGlobalOptions: true,
  prepareContext({ helpWidth }): void {
    this.helpWidth = Math.min(helpWidth ?? widthDefault, widthMax);
  },
  visibleCommands(command: Command): Command[] {
    // `kron help …` works for all commands, so `help` is not repeated in each group.
    const isTop = command.parent === null;
    return Help.prototype.visibleCommands.call(this, command).filter((one) => isTop || one.name() !== "help");
  },
  subcommandTerm(command: Command): string {
    return [(command as KronCommand).shownNames.join(", "), ...command.registeredArguments.map(argumentText)].join(" ");
  },
  commandUsage(command: Command): string {
    return `${(command as KronCommand).path} ${command.usage()}`;
  },
  optionDescription({ description, argChoices }: Option): string {
    // The possible values, before the default, unless the description already names them.
    const namesChoices = argChoices === undefined || argChoices.every((word) => description.includes(word));
    return namesChoices ? description : description.replace(/( \([^()]*\))?$/, `: ${orList(argChoices)}$1`);
  },
  padWidth(command: Command, help: Help): number {
    return Math.min(termWidthMax, Help.prototype.padWidth.call(this, command, help));
  },
  styleUsage(usage: string): string {
    const indent = "Usage: ".length;
    return indented(wrapped(usage, (this.helpWidth ?? widthDefault) - indent), indent);
  },
  formatItem(term: string, termWidth: number, description: string): string {
    const width = this.helpWidth ?? widthDefault;
    const beside = width - termWidth - 4;
    if (description === "") return `  ${term}`;
    if (beside < besideWidthMin) {
      return `  ${indented(wrapped(term, width - 2), 4)}\n      ${indented(wrapped(description, width - 6), 6)}`;
    }
    const lines = indented(wrapped(description, beside), termWidth + 4);
    const head = `  ${term.padEnd(termWidth)}`;
    return term.length > termWidth ? `${head}\n${" ".repeat(termWidth + 4)}${lines}` : `${head}  ${lines}`;
  },
  visibleGlobalOptions(command: Command): Option[] {
    if (command.parent === null) return [];
    return rootOf(command).options.filter((option) => !option.hidden && option.long !== "--version");
  },
  formatHelp(command: Command, help: Help): string {
    return helpText(command, help, this.helpWidth ?? widthDefault);
  },
};

/** `a, b or c`. */
function orList(words: readonly string[]): string {
  return words.join(", ").replace(/, ([^,]*)$/, " or $1");
}

/** A command line in several lines that a shell still reads as one: broken between words, with a backslash at each end. */
export function wrappedCommand(line: string, width: number): string[] {
  if (line.length <= width) return [line];
  const words = line.match(/(?:"[^"]*"|'[^']*'|[^ ])+/g) ?? [];
  const lines: string[] = [];
  let last = "";
  for (const word of words) {
    if (last !== "" && last.length + 1 + word.length > width - 2) {
      lines.push(`${last} \\`);
      last = `  ${word}`;
    } else last = last === "" ? word : `${last} ${word}`;
  }
  return [...lines, last];
}

function indented(lines: readonly string[], columns: number): string {
  return lines.join(`\n${" ".repeat(columns)}`);
}

function argumentText(argument: Command["registeredArguments"][number]): string {
  const name = argument.name() + (argument.variadic ? "..." : "");
  return argument.required ? `<${name}>` : `[${name}]`;
}

/** Commands come before options, as new users need them first. */
function helpText(command: Command, help: Help, width: number): string {
  const termWidth = help.padWidth(command, help);
  const item = (term: string, description: string): string => help.formatItem(term, termWidth, description, help);
  const options = (list: readonly Option[]): string[] =>
    list.map((one) => item(help.optionTerm(one), help.optionDescription(one)));
  const section = (title: string, items: readonly string[]): string[] =>
    items.length === 0 ? [] : [[title, ...items].join("\n")];
  const commands = grouped(help.visibleCommands(command), (one) => one.helpGroup() || "Commands:");
  const own = grouped(help.visibleOptions(command), (one) => one.helpGroupHeading ?? "Options:");
  const parts = [
    `Usage: ${help.styleUsage(help.commandUsage(command))}`,
    wrapped(help.commandDescription(command), width).join("\n"),
    ...(command.parent === null
      ? section(
          "Start with:",
          firstCommands.map(({ line, does }) => item(line, does)),
        )
      : []),
    ...commands.flatMap(([title, list]) =>
      section(
        title,
        list.map((one) => item(help.subcommandTerm(one), help.subcommandDescription(one))),
      ),
    ),
    ...own.flatMap(([title, list]) => section(title, options(list))),
    ...section("Options of all commands:", options(help.visibleGlobalOptions(command))),
    ...tail(command as KronCommand, width),
  ];
  return `${parts.join("\n\n")}\n`;
}

function grouped<Item>(items: readonly Item[], titleOf: (item: Item) => string): [title: string, items: Item[]][] {
  const groups = new Map<string, Item[]>();
  for (const item of items) groups.set(titleOf(item), [...(groups.get(titleOf(item)) ?? []), item]);
  return [...groups];
}

function rootOf(command: Command): Command {
  return command.parent === null ? command : rootOf(command.parent);
}

function tail({ notes, examples }: KronCommand, width: number): string[] {
  const shown = examples.map((one) => exampleText(one, width));
  return [...notes.map((text) => wrapped(text, width).join("\n")), ["Examples:", ...shown].join("\n")];
}

function exampleText({ line, does }: Example, width: number): string {
  const comment = wrapped(does, width - 4).map((text) => `  # ${text}`);
  return [...comment, ...wrappedCommand(line, width - 2).map((text) => `  ${text}`)].join("\n");
}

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
  dashboard: ["ui"],
  monit: ["top"],
  stop: ["pause", "shutdown"],
  disable: ["pause"],
  enable: ["resume"],
};

/** Flags that people try, with ours. The first one that the command has is suggested. */
const otherFlags: Readonly<Record<string, readonly string[]>> = {
  "--expect": ["--expect-within"],
  "--timezone": ["--tz"],
  "--zone": ["--tz"],
  "--number": ["--limit"],
  "--next": ["--limit"],
  "--id": ["--timer"],
  "--until": ["--before", "--to"],
  "--timeout": ["--wait-timeout", "--drain"],
  "--grace": ["--keep-old"],
  "--stop-timeout": ["--drain"],
  "--retry": ["--max-attempts"],
  "--retries": ["--max-attempts"],
  "--attempts": ["--max-attempts"],
  "--backoff": ["--retry-backoff"],
  "--retry-cap": ["--retry-max-delay"],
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

/** Options of a timer that people try with `kron enqueue`. */
const laterFlags = ["--after", "--at", "--every", "--cron", "--max-attempts"];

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
      const what = command.registeredArguments.at(-1)?.name();
      const hint =
        what === "timer" || what === "run"
          ? `This command takes one ${what}: call it once for each. Put an id with blanks in quotes`
          : what && "Put what belongs together in quotes";
      return usage(parserText(error), hint, path);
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
  if (command.name() === "enqueue" && laterFlags.includes(flag))
    return `A timer has this option: kron timer add <id> --task <task> ${flag} …`;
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
