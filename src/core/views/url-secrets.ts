/**
 * Finds the secrets in a URL. Chat webhooks and uptime monitors keep theirs in the path, and some are only six
 * characters long, so a segment is hidden unless it reads as words and short numbers.
 */

import { isEnvReference } from "../model/items/definition.ts";

const maxWordLength = 20;
/** A word in lowercase, uppercase, or camel case, and an optional version: `hooks`, `API`, `sendMessage`, `oauth2`. */
const word = /^(?:[A-Z]+|[A-Z]?[a-z]+|(?:[a-z]{2,})?(?:[A-Z][a-z]{2,})+)\d{0,2}$/;
const numberOrVersion = /^(?:\d{1,8}|v\d(?:alpha|beta)\d?)$/;
/** Such as `k8s`, `2fa`, or `i18n`. */
const abbreviation = /^[a-z\d]{1,4}$/;

/** Returns the parts of a URL that `mapUrlSecrets` replaces. */
export function secretsInUrl(url: string): string[] {
  const secrets: string[] = [];
  mapUrlSecrets(url, (secret) => {
    secrets.push(secret);
    return secret;
  });
  return secrets;
}

/** Replaces a URL's query values, and the parts of its path that look like tokens. References to variables stay. */
export function mapUrlSecrets(url: string, map: (secret: string) => string): string {
  const at = url.indexOf("?");
  if (at < 0) return mapPathSecrets(url, map);

  const parameters = url.slice(at + 1).split("&");
  const query = parameters.map((parameter) => {
    // A parameter without `=` is treated as a bare value.
    const value = parameter.slice(parameter.indexOf("=") + 1);
    return value === "" || isEnvReference(value) ? parameter : parameter.slice(0, -value.length) + map(value);
  });
  return `${mapPathSecrets(url.slice(0, at), map)}?${query.join("&")}`;
}

/** Like `mapUrlSecrets`, for a URL without its query. */
export function mapPathSecrets(url: string, map: (secret: string) => string): string {
  const [origin = ""] = /^https?:\/\/[^/#]*/i.exec(url) ?? [];
  return origin + url.slice(origin.length).replace(/[^/#]+/g, (segment) => (isToken(segment) ? map(segment) : segment));
}

function isToken(segment: string): boolean {
  const parts = segment.replace(/\$\{env:\w+\}|%[\dA-F]{2}/gi, "-").match(/[a-z\d]+/gi) ?? [];
  const [odd, ...others] = parts.filter(
    (part) => !(part.length <= maxWordLength && word.test(part)) && !numberOrVersion.test(part),
  );
  return odd !== undefined && (others.length > 0 || !abbreviation.test(odd));
}
