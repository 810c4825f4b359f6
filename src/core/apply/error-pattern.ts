/**
 * How log format 1 grouped notifications, which replaying it must reproduce. Later formats use `error-fingerprint.ts`.
 */

const maxChars = 200;

/** Status and exit codes are matched first so that they're preserved: 404 and 503 are different causes. */
const variableParts =
  /(\b(?:status|code|got|http)[ :=]{1,3}\d{1,3}\b)|"[^"]*"|(?<!\w)'[^']*'|[\w.+-]+@[\w.-]+|[\w.:-]*\d(?:[\w.:-]*\w)?/gi;

/**
 * The message for a failed command (see `runners/command.ts`). Existing logs may still contain the second, older
 * wording.
 */
const commandFailure = /^(?:Command ".* failed with |Expected exit code 0 of )/;

/**
 * Returns a message's first line, with `…` in place of whatever varies between jobs: numbers, IDs, quoted strings, and
 * emails.
 */
export function errorPattern(message: string): string {
  const [line] = truncateWithEllipsis(message, maxChars).split("\n") as [string];
  // A command's error quotes the program and its last output. Those identify the cause, so unquote them to preserve
  // them.
  const text = commandFailure.test(line) ? line.replace(/\\(")|"/g, "$1") : line;
  return text.replace(variableParts, (_, preserved: string | undefined) => preserved ?? "…");
}

/** Truncates `text` to `maxLength` UTF-16 code units, including an ellipsis, without splitting a surrogate pair. */
export function truncateWithEllipsis(text: string, maxLength: number): string {
  return text.length <= maxLength ? text : `${text.slice(0, maxLength - 1).replace(/[\ud800-\udbff]$/, "")}…`;
}
