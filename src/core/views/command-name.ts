/** Names a shell command after its program, for crontab timer IDs and for errors, which must not reveal the command line. */

/** Words before a command that do not name it. */
const wrappers: ReadonlySet<string> = new Set([
  ...["sudo", "nice", "ionice", "nohup", "env", "exec", "time", "timeout", "flock", "chronic", "command", "setsid"],
  // It runs the programs of a folder, whose name says more.
  "run-parts",
]);
/** Programs that run the following words. */
const interpreters: ReadonlySet<string> = new Set([
  ...["sh", "bash", "dash", "zsh", "node", "perl", "php", "python", "python2", "python3", "ruby", "deno", "bun"],
]);
/** Commands that only prepare the one after the next `&&`, `||` or `;`. */
const preparations: ReadonlySet<string> = new Set([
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
/** Words that do not name it either: `$(…)`, the lock file of `flock`, and the user of `sudo`. */
const asides =
  /\$\([^)]*\)|\S*\bflock\s+(?:[-\d][^\s|&;]*\s+)*[^\s|&;]+(?:\s+-c\b)?|(?<=\bsudo\s+(?:-\S+\s+)*)-u\s+\S+/g;
const nameLengthMax = 40;
/** The value is matched as the shell would parse it, so no part of a quoted password is mistaken for the program. */
const assignments = /(?<![^\s;&|("'])\w+=(?:"[^"]*"|'[^']*'|\\.|[^\s;&|"'\\])*(?:["'][^"']*$(?<!["']))?/g;

/** A short name for a command, of letters, digits, `.`, `_` and `-`: the program that does the work, or `fallback`. */
export function commandName(shellText: string, fallback = "job"): string {
  // The braces of `${HOME}` don't group commands.
  const text = shellText
    .replace(/\$\{(\w*)[^{}]*\}/g, "$$$1")
    .replace(asides, " ")
    .replace(assignments, " ");
  for (const part of text.split(/&&|\|\||[;|&(){}]/)) {
    const name = programOf(part.trim().split(/\s+/));
    if (name !== "") return name;
  }
  return fallback;
}

function programOf(words: readonly string[]): string {
  let isAfterWrapper = false;
  for (const raw of words) {
    const word = raw.replace(/["'`$\\]/g, "");
    const program = word.slice(word.lastIndexOf("/") + 1);
    if (preparations.has(program)) return "";
    if (word === "") continue;
    if (wrappers.has(program) || interpreters.has(program)) isAfterWrapper = true;
    // Options of a wrapper, and numbers.
    else if (!isAfterWrapper || !/^(-|\d)/.test(word)) return slug(program);
  }
  return isAfterWrapper ? slug(words[0] as string) : "";
}

function slug(program: string): string {
  const base = program.slice(program.lastIndexOf("/") + 1);
  return base
    .replace(/[^A-Za-z0-9._-]+/g, "-")
    .slice(0, nameLengthMax)
    .replace(/^[-._]+|[-._]+$/g, "");
}
