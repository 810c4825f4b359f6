/**
 * Names a shell command after its program, for crontab timer IDs and for errors, which must not reveal the command
 * line.
 */

/** Programs that wrap the real command. */
const wrappers: ReadonlySet<string> = new Set([
  ...["sudo", "nice", "ionice", "nohup", "env", "exec", "time", "timeout", "flock", "chronic", "command", "setsid"],
  // Runs every program in a directory, whose name is more informative.
  "run-parts",
]);
/** Programs that run a script named in their arguments. */
const interpreters: ReadonlySet<string> = new Set([
  ...["sh", "bash", "dash", "zsh", "node", "perl", "php", "python", "python2", "python3", "ruby", "deno", "bun"],
]);
/** These take a script through their `run` subcommand. */
const runtimesWithRun: ReadonlySet<string> = new Set(["deno", "bun"]);
/** The options of wrappers and interpreters whose value is the next word, and isn't the script. */
const valueOptions: readonly (readonly [programs: RegExp, options: RegExp])[] = [
  [/^(node|bun)$/, /^(-r|-C|--(require|import|preload|(experimental-)?loader|conditions|env-file(-if-exists)?|cwd))$/],
  [/^deno$/, /^(-c|--(config|import-map))$/],
  [/^(ba|da|z)?sh$/, /^-[a-z]*[oO]$/],
  [/^php$/, /^-[cd]$/],
  [/^python\d?$/, /^-[WX]$/],
  [/^ruby$/, /^-[CIr]$/],
  [/^perl$/, /^-I$/],
  [/^env$/, /^(-[uC]|--(unset|chdir))$/],
  [/^timeout$/, /^(-s|--signal)$/],
];
/** Setup commands that precede the real one, before an `&&`, `||`, or `;`. */
const setupCommands: ReadonlySet<string> = new Set([
  ...[
    "cd",
    "test",
    "[",
    "[[",
    "export",
    "umask",
    "ulimit",
    "sleep",
    ":",
    "true",
    ".",
    "source",
    "if",
    "then",
    "set",
    "exit",
  ],
]);
/** Other words to ignore: `$(…)`, `flock`'s lock file, and `sudo`'s user. */
const ignoredWords =
  /\$\([^)]*\)|\S*\bflock\s+(?:[-\d][^\s|&;]*\s+)*[^\s|&;]+(?:\s+-c\b)?|(?<=\bsudo\s+(?:-\S+\s+)*)-u\s+\S+/g;
const maxNameLength = 40;
/** The value is matched as the shell would parse it, so no part of a quoted password is mistaken for the program. */
const assignments = /(?<![^\s;&|("'])\w+=(?:"[^"]*"|'[^']*'|\\.|[^\s;&|"'\\])*(?:["'][^"']*$(?<!["']))?/g;

/**
 * Returns the name of the program that does the work, reduced to letters, digits, `.`, `_`, and `-`. Returns `fallback`
 * if there's none.
 */
export function commandName(shellText: string, fallback = "job"): string {
  // The braces of `${HOME}` don't group commands.
  const text = shellText
    .replace(/\$\{(\w*)[^{}]*\}/g, "$$$1")
    .replace(ignoredWords, " ")
    // An assignment may be an option's value, so it has to remain a word.
    .replace(assignments, " = ");
  for (const part of text.split(/&&|\|\||[;|&(){}]/)) {
    const name = programOf(part.trim().split(/\s+/));
    if (name !== "") return name;
  }
  return fallback;
}

function programOf(words: readonly string[]): string {
  let wrapper: string | undefined;
  for (let at = 0; at < words.length; at++) {
    const word = (words[at] as string).replace(/["'`$\\]/g, "");
    const program = word.slice(word.lastIndexOf("/") + 1);
    if (setupCommands.has(program)) return "";
    if (word === "" || word === "=") continue;

    if (wrapper !== undefined && takesValue(wrapper, word)) at += 1;
    else if (wrappers.has(program) || interpreters.has(program)) wrapper = program;
    else if (wrapper === undefined || !isOwnArgument(wrapper, word)) return slug(program);
  }
  return wrapper === undefined ? "" : slug(words[0] as string);
}

function takesValue(wrapper: string, option: string): boolean {
  return valueOptions.some(([programs, options]) => programs.test(wrapper) && options.test(option));
}

/** Whether `word` is an option, a number, or a subcommand that's meant for the wrapper. */
function isOwnArgument(wrapper: string, word: string): boolean {
  return /^(-|\d)/.test(word) || (word === "run" && runtimesWithRun.has(wrapper));
}

function slug(program: string): string {
  const base = program.slice(program.lastIndexOf("/") + 1);
  return base
    .replace(/[^A-Za-z0-9._-]+/g, "-")
    .slice(0, maxNameLength)
    .replace(/^[-._]+|[-._]+$/g, "");
}
