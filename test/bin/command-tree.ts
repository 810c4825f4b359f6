/** Helpers to walk the CLI's command tree, and to parse command lines without executing them. */

import type { KronCommand } from "../../bin/command.ts";
import { createProgram } from "../../bin/program.ts";

/** Returns every visible command by its full path, starting with the root. */
export function allCommands(program: KronCommand = createProgram()): Map<string, KronCommand> {
  const found = new Map<string, KronCommand>();
  const visit = (command: KronCommand): void => {
    found.set(command.path, command);
    for (const subcommand of command.createHelp().visibleCommands(command)) visit(subcommand as KronCommand);
  };
  visit(program);
  return found;
}

/** Returns the path of the command that `words` resolves to. Throws the same usage errors as the CLI. */
export function resolveCommand(words: readonly string[]): string {
  const program = createProgram();
  let resolved: KronCommand | undefined;
  for (const command of allCommands(program).values()) {
    command.configureOutput({ writeErr: () => undefined, outputError: () => undefined });
    // Command groups get no action, so they still require a subcommand.
    const isGroup = command.commands.length > 0 && command.registeredArguments.length === 0;
    if (isGroup) continue;
    command.action((...args: unknown[]) => {
      resolved = args.at(-1) as KronCommand;
    });
  }
  program.parse(words, { from: "user" });
  if (resolved === undefined) throw new Error(`"${words.join(" ")}" didn't resolve to a command`);
  return resolved.path;
}

/** Splits a shell line into commands and their words. Splits on pipes, drops redirections, and removes quotes. */
export function shellWords(line: string): string[][] {
  const commands: string[][] = [[]];
  for (const [token] of line
    .replaceAll(/\\\n\s*/g, " ")
    .matchAll(/\||<\(|\)|[<>]\s*\S+|(?:"[^"]*"|'[^']*'|[^\s|<>)"'])+/g)) {
    if (token === "|" || token === "<(" || token === ")") commands.push([]);
    else if (!/^[<>]/.test(token)) commands.at(-1)?.push(token.replaceAll(/"([^"]*)"|'([^']*)'/g, "$1$2"));
  }
  return commands.filter((words) => words.length > 0);
}
