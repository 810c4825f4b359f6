/** The layout of help: as wide as the terminal, at most a hundred columns, with examples at the end. */

import { type Command, Help, type HelpConfiguration, type Option } from "commander";
import { wrapped } from "../src/core/display-width.ts";
import type { Example, KronCommand } from "./command.ts";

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
export function orList(words: readonly string[]): string {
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
