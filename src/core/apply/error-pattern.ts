/** Tells which errors have one cause. Notifications gather failures by this in `apply`, so a change needs a new format (`format.ts`). */

const charsMax = 200;

/** Status codes and exit codes come first, as they are kept: 404 and 503 are different causes. */
const parts =
  /(\b(?:status|code|got|http)[ :=]{1,3}\d{1,3}\b)|"[^"]*"|(?<!\w)'[^']*'|[\w.+-]+@[\w.-]+|[\w.:-]*\d(?:[\w.:-]*\w)?/gi;

/** The message for a failed command (see `runners/command.ts`). Existing logs may still contain the second, older wording. */
const commandFailure = /^(?:Command ".* failed with |Expected exit code 0 of )/;

/** The first line of a message, with `…` in place of what differs from job to job: numbers, ids, quoted texts and mail addresses. */
export function errorPattern(message: string): string {
  const [line] = cutText(message, charsMax).split("\n") as [string];
  // The error of a command has the program and its last words in quotes. These are the cause.
  const text = commandFailure.test(line) ? line.replace(/\\(")|"/g, "$1") : line;
  return text.replace(parts, (_, kept: string | undefined) => kept ?? "…");
}

/** At most `lengthMax` UTF-16 units of a text, without half of a character at its end. */
export function cutText(text: string, lengthMax: number): string {
  return text.length <= lengthMax ? text : `${text.slice(0, lengthMax - 1).replace(/[\ud800-\udbff]$/, "")}…`;
}
