/** Parses server addresses and the connection options shared by clients and workers. */

import { optionError, validateOptions } from "../core/options/option-parser.ts";
import { describe } from "../primitives/describe.ts";
import type { TlsOptions } from "../system/net/http-connections.ts";

/**
 * A token, or a function that returns one. The function is called for each request, so you can rotate the token. A
 * `Client` calls it in the async context of whoever made the call, so it can also choose one for each customer.
 */
export type TokenSource = string | (() => string | Promise<string>);

/** Options for connecting to a server. */
export interface ConnectionOptions {
  /** The bearer token. Defaults to the `KRON_TOKEN` environment variable. */
  readonly token?: TokenSource | undefined;
  /** TLS settings for `https://` addresses. */
  readonly tls?: TlsOptions | undefined;
}

/** Validated connection options. */
export interface ConnectionSettings {
  readonly servers: readonly ServerAddress[];
  readonly token: () => string | undefined | Promise<string | undefined>;
  readonly tls: TlsOptions;
}

const tlsNames: ReadonlySet<string> = new Set(["ca", "cert", "key", "servername"]);
/** The token is sent in a header, so it must consist of valid header characters. */
const tokenPattern = /^[\x21-\x7e]{1,4096}$/;

/** Parses the addresses and connection options. Throws `KRON_OPTION_INVALID`. */
export function parseConnectionOptions(server: unknown, options: ConnectionOptions): ConnectionSettings {
  const { tls = {}, token } = options;
  for (const [name, value] of Object.entries(validateOptions(tls, "tls", "tls.", tlsNames))) {
    if (value !== undefined && typeof value !== "string" && !(value instanceof Uint8Array)) {
      throw optionError(`tls.${name}`, `Expected tls.${name} to be a string or a Buffer, got ${describe(value)}`);
    }
  }
  return { servers: parseAddresses(server), tls, token: parseTokenSource(token) };
}

function parseTokenSource(source: unknown): ConnectionSettings["token"] {
  if (source === undefined) {
    const token = process.env.KRON_TOKEN?.trim() || undefined;
    return () => (token === undefined ? undefined : validateToken(token));
  }
  if (typeof source === "function") return async () => validateToken(await (source as () => unknown)());

  const token = validateToken(source);
  return () => token;
}

/** Validates a token, trimming the trailing newline that token files usually have. Errors never include the token. */
function validateToken(source: unknown): string {
  const token = typeof source === "string" ? source.trim() : source;
  if (typeof token === "string" && tokenPattern.test(token)) return token;

  if (token === "") {
    throw optionError(
      "token",
      "Expected a token, got an empty string",
      "Check the environment variable or file that it comes from",
    );
  }
  const got = typeof token === "string" ? "a string that is too long or has other characters" : describe(token);
  throw optionError("token", `Expected token to be printable ASCII without spaces, got ${got}`);
}

export interface ServerAddress {
  readonly isSecure: boolean;
  /** A hostname or IP address. IPv6 addresses have no brackets. */
  readonly host: string;
  readonly port: number;
  /** The path prefix before `/v1`, for a server behind a proxy. Usually empty. */
  readonly basePath: string;
}

const defaultPort = 7379;
const maxAddresses = 100;
const maxAddressChars = 1_000;
const hint = 'For example, "https://kron.example.org:7379"';

/**
 * Parses one address or an array of them. Each is `https://host:port`, `http://host:port`, or `host:port`, which
 * implies HTTP. Throws `KRON_OPTION_INVALID`.
 */
export function parseAddresses(value: unknown): readonly ServerAddress[] {
  const addresses: readonly unknown[] = Array.isArray(value) ? value : [value];
  if (addresses.length > maxAddresses) {
    throw optionError("server", `Expected at most ${maxAddresses} addresses, got ${addresses.length}`, hint);
  }
  if (addresses.length === 0) throw optionError("server", "No server address given", hint);
  return addresses.map(parseServerAddress);
}

/**
 * Parses the `host:port` that the server `from` reported as its leader, reusing that server's protocol. Returns
 * undefined if it's malformed or a wildcard address such as 0.0.0.0.
 */
export function leaderAddress(reported: unknown, from: ServerAddress): ServerAddress | undefined {
  if (typeof reported !== "string" || reported.length > maxAddressChars || !/^[^/?#@\s]+:\d+$/.test(reported))
    return undefined;

  const url = tryParseUrl(`kron://${reported}`);
  const host = url === undefined ? "" : hostOf(url);
  if (url === undefined || host === "" || host === "0.0.0.0" || host === "::") return undefined;
  return { isSecure: from.isSecure, host, port: Number(url.port), basePath: "" };
}

function parseServerAddress(value: unknown): ServerAddress {
  const text = typeof value === "string" ? value.trim() : "";
  if (text === "" || text.length > maxAddressChars) {
    throw optionError("server", `Expected a server address, got ${describe(value)}`, hint);
  }

  const url = tryParseUrl(text.includes("://") ? text : `http://${text}`);
  const isSecure = url?.protocol === "https:";
  // Leave the address out of the error, because it may contain a password.
  if (url === undefined || !(isSecure || url.protocol === "http:") || url.hostname === "") {
    throw optionError("server", "The server address isn't a valid HTTP or HTTPS URL", hint);
  }
  if (url.username !== "" || url.password !== "" || url.search !== "" || url.hash !== "") {
    const message = "The server address can't include a username, password, query or fragment";
    throw optionError("server", message, "Authenticate with a token instead");
  }

  const basePath = url.pathname.replace(/\/+$/, "");
  return { isSecure, host: hostOf(url), port: portOf(url, text), basePath };
}

function hostOf(url: URL): string {
  return url.hostname.replace(/^\[|\]$/g, "");
}

/** An explicit `http://` or `https://` implies that protocol's default port rather than Kron's. */
function portOf(url: URL, text: string): number {
  if (url.port !== "") return Number(url.port);
  if (/^https:/i.test(text)) return 443;
  return /^http:/i.test(text) || /^[^/]*:80(?:\/|$)/.test(text) ? 80 : defaultPort;
}

function tryParseUrl(text: string): URL | undefined {
  return URL.canParse(text) ? new URL(text) : undefined;
}
