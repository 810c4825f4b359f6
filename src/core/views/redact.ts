/**
 * Removes secrets from definitions and options before they're shown. Runners use the stored definition instead.
 *
 * Environment variables, headers and query parameters are always hidden, whatever their names. Command arguments and
 * payloads are free-form, so they only get the best-effort treatment in `redact-text.ts`.
 */

import { isPlainObject } from "../../primitives/guards.ts";
import { type CommandTarget, type HttpTarget, isEnvReference, type TargetSpec } from "../model/items/definition.ts";
import type { ItemDefinition } from "../model/items/item-definition.ts";
import { optionError } from "../options/option-parser.ts";
import { isSecretName, redactCommandLine, redactedPlaceholder, redactText, redactUrls } from "./redact-text.ts";
import { mapUrlSecrets } from "./url-secrets.ts";

export interface RedactOptions {
  /** Leaves the tokens in a target's URL paths. Never for display. */
  readonly showsPaths?: boolean;
}

/** Redacts the target, and hides webhook and heartbeat URLs. Returns `definition` itself if it can't hold a secret. */
export function redactDefinition(definition: ItemDefinition, options?: RedactOptions): ItemDefinition {
  const { heartbeat, notification } = definition;
  const target = redactTarget(definition.target, options);
  if (notification !== undefined) return { ...definition, target: mapStrings(target, redactUrls) };
  if (heartbeat !== undefined) return { ...definition, target, heartbeat: redactUrls(heartbeat) };
  return target === definition.target ? definition : { ...definition, target };
}

/**
 * Hides environment, header and query values, and the arguments and path segments that look like secrets. Variable
 * references stay visible.
 */
export function redactTarget(target: TargetSpec, options?: RedactOptions): TargetSpec {
  const args = target.kind === "command" ? redactArguments(target, options) : [];
  return mapStrings(target, (text, option, index) => {
    if (index !== undefined) return args[index] as string;
    if (option !== "http.url") return hide(text);
    return options?.showsPaths ? text.replace(/\?.*/s, redactUrl) : redactUrl(text);
  });
}

/** Hides a URL's query values, and the parts of its path that look like tokens. */
export function redactUrl(url: string): string {
  return mapUrlSecrets(url, () => redactedPlaceholder);
}

/** Lists the options that contain `[redacted]`, such as `env.TOKEN`, `command[2]`, `http.url`, or `heartbeat`. */
export function redactedOptions(target: TargetSpec, heartbeat = ""): string[] {
  const options = heartbeat.includes(redactedPlaceholder) ? ["heartbeat"] : [];
  mapStrings(target, (text, option) => {
    if (text.includes(redactedPlaceholder)) options.push(option);
    return text;
  });
  return options;
}

/**
 * Throws `KRON_OPTION_INVALID` if a target has `[redacted]` in place of a secret. `hint` says where to get the secret.
 */
export function rejectRedacted(target: TargetSpec, hint: string): void {
  const [option] = redactedOptions(target);
  if (option === undefined) return;
  throw optionError(option, `${option} contains ${redactedPlaceholder} instead of its secret value`, hint);
}

/** Redacts free-form data, such as a payload or a runtime option called `name`, on a best-effort basis. */
export function redactValue(value: unknown, name = ""): unknown {
  if ((name === "notify" || name === "heartbeat") && value !== undefined) return redactValue(redactWebhooks(value));
  if (isSecretName(name) && value !== undefined && value !== null) {
    return typeof value === "string" ? hide(value) : redactedPlaceholder;
  }

  if (typeof value === "string") return redactText(value);
  if (Array.isArray(value)) return value.map((item, index) => redactValue(item, flagBefore(value, index)));
  if (!isPlainObject(value)) return value;
  return Object.fromEntries(Object.entries(value).map(([key, property]) => [key, redactValue(property, key)]));
}

function hide(value: string): string {
  return value === "" || isEnvReference(value.replace(/^(?:Bearer|Basic) /, "")) ? value : redactedPlaceholder;
}

function redactArguments({ command, shell }: CommandTarget, options?: RedactOptions): string[] {
  return command.map((argument, index) => {
    const flag = flagBefore(command, index);
    if (isSecretName(flag)) return hide(argument);
    // Without a shell, as in `env NAME=value`, the value is the whole rest of the argument.
    const [prefix] = shell || /^-\w*c$/.test(flag) ? [] : (/^[A-Z_][A-Z\d_]*=/.exec(argument) ?? []);
    if (prefix !== undefined) return prefix + hide(argument.slice(prefix.length));
    return redactCommandLine(argument, options).replace(/(:\/\/)[^\s/?#]{1,4096}@/g, `$1${redactedPlaceholder}@`);
  });
}

/** The flag that the argument at `index` is the value of, or "" if there is none. */
function flagBefore(values: readonly unknown[], index: number): string {
  const before = values[index - 1];
  const value = values[index];
  const isValue = typeof value === "string" && !value.startsWith("-");
  return isValue && typeof before === "string" && /^--?[A-Za-z][\w-]*$/.test(before) ? before : "";
}

function redactWebhooks(value: unknown): unknown {
  if (typeof value === "string") return redactCommandLine(redactUrls(value));
  if (Array.isArray(value)) return value.map(redactWebhooks);
  if (!isPlainObject(value)) return value;
  const entries = Object.entries(value).map(([key, property]) => [
    key,
    key === "headers" ? redactedPlaceholder : redactWebhooks(property),
  ]);
  return Object.fromEntries(entries);
}

/** `option` is the option that holds `text`. `index` is set for a command's arguments. */
type MapString = (text: string, option: string, index?: number) => string;

/** Returns a copy of `target`, with `map` applied to each string that can hold a secret. */
function mapStrings(target: TargetSpec, map: MapString): TargetSpec {
  if (target.kind === "command") return mapCommand(target, map);
  return target.kind === "http" ? mapRequest(target, map) : target;
}

function mapCommand(target: CommandTarget, map: MapString): CommandTarget {
  const { command, env, shell } = target;
  return Object.freeze({
    ...target,
    command: Object.freeze(command.map((text, index) => map(text, shell ? "command" : `command[${index}]`, index))),
    env: Object.freeze(Object.fromEntries(Object.entries(env).map(([name, text]) => [name, map(text, `env.${name}`)]))),
  });
}

function mapRequest(target: HttpTarget, map: MapString): HttpTarget {
  const { url, headers, body, success } = target;
  return Object.freeze({
    ...target,
    url: map(url, "http.url"),
    headers: headers.map(([name, text]) => Object.freeze([name, map(text, `http.headers.${name}`)] as const)),
    body: body === undefined ? undefined : JSON.parse(JSON.stringify(body)),
    success: success.map(([from, to]) => [from, to] as const),
  });
}
