/** Reads the addresses of servers, and the connection options that clients and workers share. */

import { optionError, readOptions } from "../core/options/option-parser.ts";
import { describe } from "../primitives/describe.ts";
import type { TlsOptions } from "../system/net/http-connections.ts";

/** The token, or a function that returns it. The function is called for new requests, so the token may change. */
export type TokenSource = string | (() => string | Promise<string>);

/** How servers are reached. */
export interface ConnectionOptions {
  /** The bearer token; default: the variable `KRON_TOKEN`. */
  readonly token?: TokenSource | undefined;
  /** Certificates, for `https://`. */
  readonly tls?: TlsOptions | undefined;
}

/** The options after they were checked. */
export interface ConnectionSettings {
  readonly servers: readonly ServerAddress[];
  readonly token: () => string | undefined | Promise<string | undefined>;
  readonly tls: TlsOptions;
}

const tlsNames: ReadonlySet<string> = new Set(["ca", "cert", "key", "servername"]);
/** Characters that are valid in a header, which the token is sent in. */
const tokenPattern = /^[\x21-\x7e]{1,4096}$/;

/** Reads the addresses and connection options. Throws `KRON_OPTION_INVALID`. */
export function readConnection(server: unknown, options: ConnectionOptions): ConnectionSettings {
  const { tls = {}, token } = options;
  for (const [name, value] of Object.entries(readOptions(tls, "tls", "tls.", tlsNames))) {
    if (value !== undefined && typeof value !== "string" && !(value instanceof Uint8Array)) {
      throw optionError(`tls.${name}`, `Expected tls.${name} to be text or bytes, got ${describe(value)}`);
    }
  }
  return { servers: readAddresses(server), tls, token: readToken(token) };
}

function readToken(source: unknown): ConnectionSettings["token"] {
  if (source === undefined) {
    const token = process.env.KRON_TOKEN?.trim() || undefined;
    return () => (token === undefined ? undefined : checkToken(token));
  }
  if (typeof source === "function") return async () => checkToken(await (source as () => unknown)());
  const token = checkToken(source);
  return () => token;
}

/** Checks a token, without the line feed at the end of its file. The error never contains it. */
function checkToken(source: unknown): string {
  const token = typeof source === "string" ? source.trim() : source;
  if (typeof token === "string" && tokenPattern.test(token)) return token;
  if (token === "") {
    throw optionError(
      "token",
      "Expected a token, got an empty string",
      "Check the variable or file that it comes from",
    );
  }
  const got = typeof token === "string" ? "a string with others, or a long one" : describe(token);
  throw optionError("token", `Expected token to be of visible ASCII characters, got ${got}`);
}

/** One address. */
export interface ServerAddress {
  readonly isSecure: boolean;
  /** A name or IP address, without the brackets of IPv6. */
  readonly host: string;
  readonly port: number;
  /** The path before `/v1`, if a proxy serves the server below a path; usually empty. */
  readonly basePath: string;
}

/** The default port. */
const portDefault = 7379;
const addressesMax = 100;
const addressCharsMax = 1_000;
const hint = 'Write "https://kron.example.org:7379"';

/** Reads one address or several: `https://host:port` or `http://host:port`; `host:port` alone is HTTP. Throws `KRON_OPTION_INVALID`. */
export function readAddresses(value: unknown): readonly ServerAddress[] {
  const given: readonly unknown[] = Array.isArray(value) ? value : [value];
  if (given.length > addressesMax) {
    throw optionError("server", `Expected at most ${addressesMax} addresses, got ${given.length}`, hint);
  }
  if (given.length === 0) throw optionError("server", "Expected the address of a server, got none", hint);
  return given.map(readAddress);
}

/**
 * The address of a leader that the server `from` named as `host:port`, with the protocol of `from`. Undefined when it cannot be read, or is
 * a wildcard address such as 0.0.0.0.
 */
export function leaderAddress(named: unknown, from: ServerAddress): ServerAddress | undefined {
  if (typeof named !== "string" || named.length > addressCharsMax || !/^[^/?#@\s]+:\d+$/.test(named)) return undefined;
  const url = parse(`kron://${named}`);
  const host = url === undefined ? "" : hostOf(url);
  if (url === undefined || host === "" || host === "0.0.0.0" || host === "::") return undefined;
  return { isSecure: from.isSecure, host, port: Number(url.port), basePath: "" };
}

function readAddress(value: unknown): ServerAddress {
  const text = typeof value === "string" ? value.trim() : "";
  if (text === "" || text.length > addressCharsMax) {
    throw optionError("server", `Expected the address of a server, got ${describe(value)}`, hint);
  }
  const url = parse(text.includes("://") ? text : `http://${text}`);
  const isSecure = url?.protocol === "https:";
  // The error does not contain the address, as it may hold a password.
  if (url === undefined || !(isSecure || url.protocol === "http:") || url.hostname === "") {
    throw optionError("server", "Expected an address, got a string that cannot be read as one", hint);
  }
  if (url.username !== "" || url.password !== "" || url.search !== "" || url.hash !== "") {
    const expected = "Expected an address without name, password, query or fragment";
    throw optionError("server", expected, "Give a token instead");
  }
  const basePath = url.pathname.replace(/\/+$/, "");
  return { isSecure, host: hostOf(url), port: portOf(url, text), basePath };
}

function hostOf(url: URL): string {
  return url.hostname.replace(/^\[|\]$/g, "");
}

/** With `http://` or `https://`, the protocol's own default port applies. */
function portOf(url: URL, text: string): number {
  if (url.port !== "") return Number(url.port);
  if (/^https:/i.test(text)) return 443;
  return /^http:/i.test(text) || /:80$/.test(text) ? 80 : portDefault;
}

function parse(text: string): URL | undefined {
  return URL.canParse(text) ? new URL(text) : undefined;
}
