/** The CLI reference: the same commands, options, notes and examples that `kron help` prints. */

import type { KronCommand } from "../../bin/command.ts";
import { ExitCode, exitCodeByErrorCode } from "../../bin/exit-codes.ts";
import { createProgram } from "../../bin/program.ts";
import { blocks, code, fence, linkTo, sentence, table } from "./markdown.ts";
import { propertyDocs } from "./source.ts";

/** Renders the page. */
export function cliPage(): string {
  const program = createProgram();
  const commands = subcommandsOf(program);
  return blocks(
    "# CLI reference",
    "`kron help <command>` prints the same information. The [command-line guide](../guide/cli.md) explains output formats and how commands behave with and without a running Kron.",
    ...groupBy(commands, (command) => command.helpGroup()).flatMap(([title, group]) => [
      `**${title}**`,
      renderIndex(group),
    ]),
    "## Global options",
    renderOptions(program),
    "## Exit codes",
    renderExitCodes(),
    ...commands.map((command) => renderCommand(command, "##")),
  );
}

function renderCommand(command: KronCommand, level: string): string {
  const help = command.createHelp();
  const subcommands = subcommandsOf(command);
  const aliases = command.visibleNames.slice(1);
  // A pure group has no usage of its own, and borrows its examples from its subcommands.
  const isGroup = subcommands.length > 0 && command.registeredArguments.length === 0;
  const examples = command.examples.map(({ line, caption }) => `# ${caption}\n${line}`).join("\n\n");
  return blocks(
    `${level} ${command.path}`,
    prose(command.description()),
    aliases.length === 0 ? "" : `Alias: ${aliases.map(code).join(", ")}`,
    isGroup ? "" : fence("sh", [help.commandUsage(command)]),
    renderOptions(command),
    ...command.notes.map(prose),
    isGroup || examples === "" ? "" : blocks("Examples:", fence("sh", [examples])),
    renderIndex(subcommands),
    ...subcommands.map((subcommand) => renderCommand(subcommand, `${level}#`)),
  );
}

function renderIndex(commands: readonly KronCommand[]): string {
  return table(
    ["Command", "Description"],
    commands.map((command) => [linkTo(command.path), prose(command.description())]),
  );
}

function renderOptions(command: KronCommand): string {
  const help = command.createHelp();
  const options = command.options.filter((option) => !option.hidden);
  const groups = groupBy(options, (option) => option.helpGroupHeading ?? "Options:");
  return blocks(
    ...groups.flatMap(([title, group]) => [
      groups.length > 1 ? inline(title) : "",
      table(
        ["Option", "Description"],
        group.map((option) => [code(option.flags), prose(help.optionDescription(option))]),
      ),
    ]),
  );
}

function renderExitCodes(): string {
  const docs = propertyDocs("ExitCode");
  const rows = Object.entries(ExitCode).map(([name, value]) => {
    const errors = Object.entries(exitCodeByErrorCode).filter(([, exitCode]) => exitCode === value);
    const links = errors.map(([error]) => `[${code(error)}](errors.md#${error.toLowerCase()})`);
    return [String(value), docs.get(name) ?? "", links.join(", ")];
  });
  return table(["Code", "Meaning", "Error codes"], rows);
}

function subcommandsOf(command: KronCommand): KronCommand[] {
  return command.createHelp().visibleCommands(command) as KronCommand[];
}

function prose(helpText: string): string {
  return sentence(inline(helpText));
}

/**
 * Converts plain help text to Markdown: flags and environment variables become code, and markup characters are escaped.
 */
function inline(helpText: string): string {
  return helpText.replace(
    /`[^`]*`|(?<![\w-])--?[a-z][\w-]*|\$\{[^}]*\}|\$?\b[A-Z]+_[A-Z_]+(?:=\w+)?|[<*]/g,
    (match) => {
      if (match.startsWith("`")) return match;
      return match.length === 1 ? `\\${match}` : code(match);
    },
  );
}

function groupBy<Item>(items: readonly Item[], keyOf: (item: Item) => string): [string, Item[]][] {
  return [...new Set(items.map(keyOf))].map((key) => [key, items.filter((item) => keyOf(item) === key)]);
}
