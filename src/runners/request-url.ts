/** Resolves an HTTP target's URL for one attempt, and keeps its secrets out of what the attempt stores. */

import { redactUrl } from "../core/views/redact.ts";
import { redactedPlaceholder } from "../core/views/redact-text.ts";
import { secretsInUrl } from "../core/views/url-secrets.ts";
import { KronError } from "../primitives/errors.ts";
import { type Environment, hasReference, referencedValues, resolveReferences } from "./environment.ts";

/** Hiding anything shorter, such as the `1` of `?page=1`, would garble a text and protect nothing. */
const minSecretLength = 6;

/** The URL that an attempt starts with. */
export class RequestUrl {
  readonly url: URL;
  /** Whether any of it came from the environment. */
  readonly hasVariables: boolean;
  readonly #template: string;
  /** The values of its variables. */
  readonly #values: readonly string[];

  /** Throws `KRON_OPTION_INVALID` if a variable is unset or doesn't make a URL, or else `KRON_HTTP_FAILED`. */
  constructor(template: string, environment: Environment) {
    const text = resolveReferences(template, environment, "http.url");
    this.hasVariables = hasReference(template);
    this.url = this.hasVariables ? parseResolvedUrl(text, template) : parseLiteralUrl(text);
    this.#template = template;
    this.#values = this.hasVariables ? referencedValues(template, environment).map((value) => value.trim()) : [];
  }

  /** Names this URL, or one that it redirected to, without credentials, query, or secrets. */
  describe(url: URL): string {
    if (url === this.url && this.hasVariables) return redactUrl(this.#template.replace(/[?#].*/s, ""));
    return redactUrl(this.hideSecrets(url.origin + url.pathname));
  }

  /** Hides this URL's secrets in a text that may echo them, such as a 404 page. */
  hideSecrets(text: string): string {
    return this.#listSecrets().reduce((result, secret) => result.replaceAll(secret, redactedPlaceholder), text);
  }

  /** Longest first, since one may contain another. */
  #listSecrets(): string[] {
    // A server only sees the path and query, so that's what it can echo of a variable that holds the whole URL.
    const paths = this.#values.map((value) => value.replace(/^https?:\/\/[^/?#]*\/?/i, "").replace(/[?#].*/s, ""));
    return [...this.#values, ...paths, ...secretsInUrl(this.url.href)]
      .filter((secret) => secret.length >= minSecretLength)
      .flatMap((secret) => [secret, encodeURIComponent(secret.toWellFormed())])
      .sort((a, b) => b.length - a.length);
  }
}

function parseLiteralUrl(text: string): URL {
  if (URL.canParse(text)) return new URL(text);
  throw new KronError("KRON_HTTP_FAILED", "The URL has an invalid host or port", {
    hint: "Check the http.url option",
  });
}

function parseResolvedUrl(text: string, template: string): URL {
  const url = URL.canParse(text) ? new URL(text) : undefined;
  if (url !== undefined && /^https?:$/.test(url.protocol) && url.username + url.password === "") return url;

  const message = `Expected ${redactUrl(template)} to resolve to an http:// or https:// URL with no username or password`;
  throw new KronError("KRON_OPTION_INVALID", message, {
    hint: "Check the variable in the environment of the process that runs Kron",
    details: { option: "http.url" },
  });
}
