/**
 * Decides which errors are the same, for health, alerts, dashboards, and filters.
 *
 * A message's *summary* is what it says, on one line. Its *pattern* is that text with `…` in place of whatever varies
 * between jobs. An error's *fingerprint* is a hash of its name, code, and pattern.
 *
 * `apply` groups notifications by fingerprint, so any change requires a new log format (`format.ts`).
 */

import { stableHash } from "../../../primitives/hash.ts";
import { truncateWithEllipsis } from "../../../text/prose.ts";
import { errorFields, type LoggedError } from "./logged-error.ts";

/**
 * How much of a pattern counts, for both a message and its cause. The end of a longer one depends on where it was
 * truncated.
 */
const maxComparedChars = 500;

/** Returns 12 hex digits, which are equal for errors that differ only in values such as IDs, numbers, and addresses. */
export function fingerprintOf(error: LoggedError): string {
  const { name, message, code } = errorFields(error);
  // Ignoring punctuation makes a list of IDs match one of any length.
  const words = splitCause(message).map((part) =>
    maskValues(part)
      .replace(/[ -/:-@[-`{-~…]+/g, " ")
      .trim()
      .slice(0, maxComparedChars),
  );

  const text = [name, code, ...words].join("\n");
  return [0, 1].map((seed) => (stableHash(text, seed) >>> 8).toString(16).padStart(6, "0")).join("");
}

/** Returns the search term that selects the jobs and runs whose last error has this fingerprint. */
export function fingerprintTerm(fingerprint: string): string {
  return `fingerprint:${fingerprint}`;
}

/**
 * Returns what a message says, on one line of up to `maxChars`. A long message is shortened to leave room for its
 * cause.
 */
export function summarizeMessage(message: string, maxChars = 300): string {
  const [text, cause] = splitCause(message);
  if (cause === undefined) return truncateWithEllipsis(text, maxChars);

  const suffix = truncateWithEllipsis(`${causePrefix}${cause})`, Math.max(maxChars >> 1, maxChars - text.length));
  return truncateWithEllipsis(text, maxChars - suffix.length) + suffix;
}

// Summaries.

/** See `messageWithCauses` in `logged-error.ts`. */
const causePrefix = " (cause: ";
const colorCode = new RegExp(`${String.fromCharCode(27)}\\[[\\d;]*m`, "g");
/** Zod's message is its issues as indented JSON, which may have been truncated. */
const issueList = /\[\n {2}\{\n.*?(?:\n\]|$)/gs;
/** Prisma puts the call's location, source code, and arguments before the reason. */
const prismaPreamble = /Invalid `([^`\n]+)` invocation(?::| in\n.*)(?:\n(?:[ →{}+?].*)?(?=\n|$))*/;
/** Stack frames, and the query parameters that Drizzle appends. */
const noiseLine = /\n(?: +at .*(?:\d|\))$|params: .*)/gm;

/** Returns the condensed message, followed by its cause unless it already says the same. */
function splitCause(message: string): [text: string] | [text: string, cause: string] {
  const at = message.indexOf(causePrefix);
  if (at < 0) return [condense(message)];

  const text = condense(message.slice(0, at));
  const cause = condense(message.slice(at + causePrefix.length).replace(/\)$/, ""));
  return text.includes(cause) ? [text] : [text, cause];
}

function condense(message: string): string {
  return message
    .replace(colorCode, "")
    .replace(issueList, (list) => formatIssues(list) || list)
    .replace(prismaPreamble, "$1:")
    .replace(noiseLine, "")
    .replace(/[ \t\r\n]+/g, " ")
    .trim();
}

/**
 * Returns text like `email: Required; items[0].amount: Too small`. An issue that repeats for many items is listed once.
 */
function formatIssues(list: string): string {
  const byPattern = new Map<string, string>();
  for (const issue of list.split("\n  },")) {
    const [, message] = /^ {4}"message": "(.*)",?$/m.exec(issue) ?? [];
    const [, keys] = /^ {4}"path": \[([^\]]*)\]/m.exec(issue) ?? [];
    const isTruncated = byPattern.size > 0 && issue.endsWith(")");
    if (message === undefined || isTruncated) continue;

    const steps = keys?.match(/".*"|\d+/g)?.map((key) => (key.startsWith('"') ? `.${key.slice(1, -1)}` : `[${key}]`));
    const path = steps === undefined ? "" : `${steps.join("").replace(/^\./, "")}: `;
    const text = path + message.replaceAll('\\"', '"');
    const pattern = maskValues(text);
    if (!byPattern.has(pattern)) byPattern.set(pattern, text);
  }
  return [...byPattern.values()].join("; ");
}

// Patterns.

const anyOf = (...patterns: RegExp[]): string => patterns.map(({ source }) => source).join("|");

/**
 * These look like values, but they tell causes apart: status and exit codes, and AWS actions such as `s3:GetObject`.
 */
const codes = anyOf(
  /"?\b(?:status|(?:status_?)?code|got|http)"?[ :=]{1,3}\d{1,3}\b/,
  /(?:^|\b(?:returned|responded|with|failed:|error:?) )[45]\d\d(?![\w.-]| ms)/,
  /\bperform: [\w-]+:\w+/,
);
const quotations = anyOf(/"(?:[^"\\]|\\.)*"/, /(?<!\w)'[^']*'/);
/** Nested quotations, ARNs, emails, and words with a digit. The lookbehinds keep the search linear. */
const values = anyOf(
  /\\"[^"]*"/,
  /\barn:[^ ]+/,
  /(?<![\w.+-])[\w.+-]+@[\w.-]+/,
  /(?<![\w.:-])[a-z_.:-]*\d(?:[\w.:-]*\w)?/,
);
const url = /\b(https?:\/\/[^ /?"']+[/?])[^ "')]*/;
const tokens = new RegExp(`(${codes})|(${quotations})|${url.source}|${values}`, "gi");

/**
 * A quotation is usually a job's data. After these words, it's a name from the code or schema, or a JSON response's
 * explanation.
 */
const beforeName = new RegExp(
  anyOf(
    /\b(?:constraint|relation|table|column|field|argument|property|reading|setting|module|package|for key) $/,
    /"(?:message|error|code|type|reason|title|detail)": ?$/,
  ),
  "i",
);
const afterName = /^ (?:is required|must )/;
const contextChars = 16;
/**
 * A failed command's message quotes the program and its last output (see `runners/command.ts`). The second wording is
 * older.
 */
const commandFailure = /^(?:Command ".* failed with |Expected exit code 0 of )/;

/** Returns a summary's pattern. */
export function maskValues(summary: string): string {
  const isCommand = commandFailure.test(summary);

  return summary.replace(tokens, (token, code?: string, quotation?: string, origin?: string, at = 0) => {
    if (code !== undefined) return code;
    if (origin !== undefined) return `${maskValues(origin.slice(0, -1))}${origin.at(-1)}…`;
    if (quotation === undefined) return "…";

    const isName =
      beforeName.test(summary.slice(Math.max(0, at - contextChars), at)) ||
      afterName.test(summary.slice(at + token.length));
    return isCommand || isName ? `${token[0]}${maskValues(token.slice(1, -1))}${token[0]}` : "…";
  });
}
