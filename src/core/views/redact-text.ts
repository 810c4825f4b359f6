/**
 * Best-effort redaction of free-form text, such as error messages, log lines and command arguments.
 *
 * Free-form text has no structure that says what is secret, so these functions look for common shapes and names. Where
 * the structure is known, `redact.ts` hides values without guessing. Every pattern must run in linear time, because the
 * text can come from anyone.
 */

import { mapPathSecrets } from "./url-secrets.ts";

export const redactedPlaceholder = "[redacted]";

const secretName =
  /secret|token|passw(?:or)?d|passphrase|pwd|(?:^|[^a-z])(?:keys?|pass|auth)(?:$|[^a-z])|(?:api|private|access|signing|encryption|master)[_-]?key|credential|authori[sz]ation|auth$|cookie|session|signature|\bdsn\b|_dsn$/i;

/** Whether a field, flag or parameter with this name is likely to hold a secret. */
export function isSecretName(name: string): boolean {
  return secretName.test(name);
}

/** Whether `value` only names a variable, as in `${env:TOKEN}`, `Bearer ${env:TOKEN}` or `"$TOKEN"`. */
function isVariableReference(value: string): boolean {
  return /^"?(?:Bearer |Basic )?\$(?:\{env:\w+\}|\{[A-Z_]\w*\}|[A-Z_][A-Z\d_]*)"?$/.test(value);
}

// A password can contain an unescaped `/` or `@`, so it extends to the last `@`. Digits followed by `/` are a port
// instead.
const urlPassword = /(:\/\/[^\s/?#@:[]{0,256}:)(?!\d{1,5}[/?#])[^\s"']{1,512}@/g;
const authorization = /\b(Bearer +|Basic +(?=[\w+/=]{8})(?=.[\w+/]{0,64}[A-Z\d=]))(?!\$)[^\s"'\\]+/g;
/** JSON Web Tokens, and the prefixes that Stripe, OpenAI, GitHub, GitLab, Slack and AWS give their keys. */
const wellKnownToken =
  /(?<![\w-])(?:eyJ|[sr]k_(?:live|test)_|sk-|gh[opsu]_|github_pat_|glpat-|xox[abp]-|AKIA)[\w.-]{16,}/g;

/**
 * A sticky pattern for a value that may be quoted. The closing quote is optional, as the text may have been truncated.
 */
const word = /"[^"]*"?|'[^']*'?|\S+/y;

/**
 * The ways to write a name and its value: a pattern that captures the name, and a sticky pattern for the value after
 * it.
 */
const namedValues: readonly (readonly [name: RegExp, value: RegExp])[] = [
  [/[?&]([^=&#?\s]{1,100})=/g, /[^&#\s]+/y],
  [/(?<![\w?&-])([\w-]{1,100})=/g, word],
  [/(?<![\w-])(--[A-Za-z][\w-]{0,100})\s+(?!-)/g, word],
  // JSON, JSON inside a JSON string, and `util.inspect` output.
  [/(?<![\w-])([\w-]{1,100})\\?["']?: ?/g, /"(?:[^"\\]|\\.)*"?|'[^']*'?|\\"[^"]*"?/y],
  // `X-Api-Key: k3y`. Requiring a digit spares prose such as `Unexpected token: end`.
  [/(?<![\w-])([\w-]{1,100}): ?/g, /(?=[\w.+/=-]{6})[A-Za-z_.+/=-]{0,64}\d[\w.+/=-]*/y],
];

/** Hides URL passwords, authorization tokens, and values whose name suggests a secret. */
export function redactText(text: string): string {
  const redacted = text
    .replace(urlPassword, `$1${redactedPlaceholder}@`)
    .replace(authorization, `$1${redactedPlaceholder}`)
    .replace(wellKnownToken, redactedPlaceholder);
  return namedValues.reduce((result, [name, value]) => hideNamedValues(result, name, value), redacted);
}

/** Only a secret's value is consumed, so secrets nested in other values are still found. */
function hideNamedValues(text: string, namePattern: RegExp, valuePattern: RegExp): string {
  let redacted = "";
  let copiedTo = 0;
  for (const { 0: prefix, 1: name, index } of text.matchAll(namePattern)) {
    if (index < copiedTo || !isSecretName(name as string)) continue;

    const start = index + prefix.length;
    valuePattern.lastIndex = start;
    const [value] = valuePattern.exec(text) ?? [];
    if (value === undefined || isVariableReference(value)) continue;

    redacted += text.slice(copiedTo, start) + redactedPlaceholder;
    copiedTo = start + value.length;
  }
  return redacted + text.slice(copiedTo);
}

/** `NAME=value` in a shell command. The value runs to the first unquoted space or operator. */
const variableAssignment = /(?<![^\s;&|("'])([A-Z_][A-Z\d_]*)=((?:"[^"]*"|'[^']*'|\\.|[^\s;&|"'\\])+)/g;

/** Like `redactText`, but also hides every uppercase variable that the command line sets, and tokens in URL paths. */
export function redactCommandLine(text: string, { showsPaths = false } = {}): string {
  const redacted = text.replace(variableAssignment, (match, name: string, value: string) =>
    isVariableReference(value) ? match : `${name}=${redactedPlaceholder}`,
  );
  if (showsPaths) return redactText(redacted);
  return redactText(redacted).replace(/https?:\/\/[^\s?"'<>|;&()]+/gi, (url) =>
    mapPathSecrets(url, () => redactedPlaceholder),
  );
}

/**
 * Prepares an error message or stack trace for a third party, such as a chat or a tracing backend. Besides what
 * `redactText` hides, it removes URL paths, where webhooks keep their secret, and the command line that `child_process`
 * and execa put in their errors.
 */
export function redactErrorText(text: string): string {
  const redacted = text
    .replace(/(Command (?:failed|timed out|was killed)[^:\n]{0,100}: ).+/g, `$1${redactedPlaceholder}`)
    // A URL that was truncated before its `@` no longer looks as if it had a password.
    .replace(/:\/\/[^\s…]{0,512}…/g, "://…");
  return redactText(redacted)
    .replace(/(https?:\/\/)[^\s/?#"']{1,512}@/gi, "$1")
    .replace(/(https?:\/\/[^\s/?#"']{1,512})[/?#][^\s"']*[^\s"',.)]/gi, "$1/…");
}

/** Hides every HTTP URL completely. Any part of a webhook's URL may be its secret, even the host. */
export function redactUrls(text: string): string {
  return text.replace(/(https?:\/\/)\S+/gi, `$1${redactedPlaceholder}`);
}
