/** Definitions and options without secrets, for people and other programs. Runners read the definition itself. */

import type { CommandTarget, HttpTarget, TargetSpec, TimerDefinition } from "./definition.ts";
import { isPlainObject, optionError } from "./options/option-reader.ts";
import { copyPayload } from "./payload.ts";

/** The text in place of a secret. */
export const redactedText = "[redacted]";

const secretName =
  /secret|token|passw(?:or)?d|passphrase|pwd|(?:^|[^a-z])keys?(?:$|[^a-z])|(?:api|private|access|signing|encryption|master)[_-]?key|credential|authori[sz]ation|auth$|cookie|session|signature|\bdsn\b|_dsn$/i;

/** Whether the value of a header, a variable, an option or a parameter of this name is taken for a secret. */
export function isSecretName(name: string): boolean {
  return secretName.test(name);
}

/** The definition with `[redacted]` for values with secret names, for user names and passwords in URLs, and for the URLs of hooks. */
export function redactDefinition(definition: TimerDefinition): TimerDefinition {
  const { heartbeat, notification } = definition;
  const target = redactTarget(definition.target);
  if (notification !== undefined) {
    const hide: Change = (text, place) => (place.startsWith("http.headers") ? redactedText : withoutUrls(text));
    return { ...definition, target: mapTexts(target, hide) };
  }
  if (heartbeat !== undefined) return { ...definition, target, heartbeat: withoutUrls(heartbeat) };
  return target === definition.target ? definition : { ...definition, target };
}

/** Whether a text is nothing but a reference to a variable, such as `${env:HOOK}`. */
export function isReference(text: string): boolean {
  return /^\$\{env:[A-Za-z_]\w*\}$/.test(text);
}

/** The text without its URLs. Any part of the URL of a hook may be its secret, also the host. */
export function withoutUrls(text: string): string {
  return text.replace(/(https?:\/\/)\S+/gi, `$1${redactedText}`);
}

/** The target without secrets, see `redactDefinition`. */
export function redactTarget(target: TargetSpec): TargetSpec {
  return mapTexts(target, (text, place, isSecret) => {
    if (isSecret) return text === "" ? "" : redactedText;
    return place === "http.url" ? withoutSecretParameters(withoutUser(text)) : withoutUser(text);
  });
}

/** The places of `[redacted]` in a target and a heartbeat: `env.TOKEN`, `http.headers.authorization`, `command[2]`, `http.url`, `heartbeat`. */
export function redactedPlaces(target: TargetSpec, heartbeat = ""): string[] {
  const places = heartbeat.includes(redactedText) ? ["heartbeat"] : [];
  mapTexts(target, (text, place) => {
    if (text.includes(redactedText)) places.push(place);
    return text;
  });
  return places;
}

/** Throws `KRON_OPTION_INVALID` if a target has `[redacted]` in place of a secret. `hint` says where to get the secret. */
export function refuseRedacted(target: TargetSpec, hint: string): void {
  const [place] = redactedPlaces(target);
  if (place === undefined) return;
  throw optionError(place, `Expected the secret of ${place}, got ${redactedText} in its place`, hint);
}

/** Gives a string of a target for another; `isSecret` when its name says that it is. */
type Change = (text: string, place: string, isSecret: boolean) => string;

function mapTexts(target: TargetSpec, change: Change): TargetSpec {
  if (target.kind === "command") return mapCommand(target, change);
  return target.kind === "http" ? mapRequest(target, change) : target;
}

function mapCommand(target: CommandTarget, change: Change): CommandTarget {
  const { command, env, shell } = target;
  const variables = Object.entries(env);
  return Object.freeze({
    ...target,
    command: Object.freeze(command.map((text, index) => change(text, shell ? "command" : `command[${index}]`, false))),
    env: Object.freeze(
      Object.fromEntries(variables.map(([name, text]) => [name, change(text, `env.${name}`, isSecretName(name))])),
    ),
  });
}

function mapRequest(target: HttpTarget, change: Change): HttpTarget {
  const { url, headers, body, success } = target;
  return Object.freeze({
    ...target,
    url: change(url, "http.url", false),
    headers: headers.map(([name, text]) => {
      const isSecret = isSecretName(name);
      return Object.freeze([name, change(text, `http.headers.${name}`, isSecret)] as const);
    }),
    body: copyPayload(body),
    success: success.map(([from, to]) => [from, to] as const),
  });
}

/** Lengths are limited so that the work stays in proportion to the text. */
function withoutUser(text: string): string {
  // The search takes far longer, and a list has it for each timer.
  if (!text.includes("://")) return text;
  return text.replace(/\b([a-z][a-z0-9+.-]{0,30}:\/\/)[^\s/?#]{1,4096}@/gi, `$1${redactedText}@`);
}

function withoutSecretParameters(url: string): string {
  return url.replace(/([?&])([^=&#]*)=([^&#]+)/g, (whole, mark: string, name: string) =>
    isSecretName(name) ? `${mark}${name}=${redactedText}` : whole,
  );
}

// Shows options as people write them, without secrets by name or in URLs. A reference such as `${env:TOKEN}` is no
// secret.

const onlyReference = /^(?:[A-Za-z]+ )?\$\{env:[A-Za-z_][A-Za-z0-9_]*\}$/;
const userInfo = /([a-z][a-z0-9+.-]*:\/\/)([^\s/?#@:]*):([^\s/?#@]+)@/gi;
const parameter = /([?&])([^=&#\s]+)=([^&#\s]+)/g;
const argument = /(--?[A-Za-z][\w-]*|\b[A-Za-z_]\w*)=("[^"]*"|'[^']*'|\S+)/g;
const separateArgument = /(--[A-Za-z][\w-]*)(\s+)("[^"]*"|'[^']*'|[^\s-]\S*)/g;

/** `value`, plain data under `name`, with everything that may be a secret replaced. */
export function redacted(value: unknown, name = ""): unknown {
  if ((name === "notify" || name === "heartbeat") && value !== undefined) return redacted(withoutHooks(value));
  if (isSecretName(name) && value !== undefined && value !== null) {
    return typeof value === "string" && onlyReference.test(value) ? value : redactedText;
  }
  if (typeof value === "string") return redactedInText(value);
  if (Array.isArray(value)) return redactedArguments(value);
  if (!isPlainObject(value)) return value;
  return Object.fromEntries(Object.entries(value).map(([key, member]) => [key, redacted(member, key)]));
}

function withoutHooks(value: unknown): unknown {
  if (typeof value === "string") return withoutUrls(value);
  if (Array.isArray(value)) return value.map(withoutHooks);
  if (!isPlainObject(value)) return value;
  const members = Object.entries(value).map(([key, member]) => [
    key,
    key === "headers" ? redactedText : withoutHooks(member),
  ]);
  return Object.fromEntries(members);
}

/** A list of arguments: one that follows the name of a secret is one. */
function redactedArguments(values: readonly unknown[]): unknown[] {
  return values.map((value, at) => {
    const before: unknown = values[at - 1];
    const isNamed = typeof before === "string" && /^--?[A-Za-z][\w-]*$/.test(before) && isSecretName(before);
    return redacted(value, isNamed && typeof value === "string" && !value.startsWith("-") ? before : "");
  });
}

/** The text without passwords in URLs, and without the values of parameters and arguments that have secret names. */
export function redactedInText(text: string): string {
  const keep = (whole: string, name: string, secret: string, shown: string): string =>
    isSecretName(name) && !onlyReference.test(secret) ? shown : whole;
  return text
    .replace(userInfo, `$1$2:${redactedText}@`)
    .replace(parameter, (whole, sign: string, name: string, secret: string) =>
      keep(whole, name, secret, `${sign}${name}=${redactedText}`),
    )
    .replace(argument, (whole, name: string, secret: string) => keep(whole, name, secret, `${name}=${redactedText}`))
    .replace(separateArgument, (whole, name: string, space: string, secret: string) =>
      keep(whole, name, secret, `${name}${space}${redactedText}`),
    );
}
