/** Definitions without secrets, for people and other programs. Runners read the definition itself. */

import type { TimerDefinition } from "./definition.ts";
import { optionError } from "./options/option-reader.ts";
import { copyPayload } from "./payload-copy.ts";
import type { CommandTarget, HttpTarget, TargetSpec } from "./target.ts";

/** The text in place of a secret. */
export const redactedText = "[redacted]";

const secretName =
  /secret|token|passw(?:or)?d|passphrase|pwd|(?:^|[^a-z])keys?(?:$|[^a-z])|(?:api|private|access|signing|encryption|master)[_-]?key|credential|authori[sz]ation|auth$|cookie|session|signature|\bdsn\b|_dsn$/i;

/** Whether the value of a header, a variable, an option or a parameter of this name is taken for a secret. */
export function isSecretName(name: string): boolean {
  return secretName.test(name);
}

/** The definition with `[redacted]` for values with secret names, and for user names and passwords in URLs. */
export function redactDefinition(definition: TimerDefinition): TimerDefinition {
  const target = redactTarget(definition.target);
  return target === definition.target ? definition : { ...definition, target };
}

/** The target without secrets, see `redactDefinition`. */
export function redactTarget(target: TargetSpec): TargetSpec {
  return mapTexts(target, (text, place, isSecret) => {
    if (isSecret) return text === "" ? "" : redactedText;
    return place === "http.url" ? withoutSecretParameters(withoutUser(text)) : withoutUser(text);
  });
}

/** The places of `[redacted]` in a target: `env.TOKEN`, `http.headers.authorization`, `command[2]`, `http.url`. */
export function redactedPlaces(target: TargetSpec): string[] {
  const places: string[] = [];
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
