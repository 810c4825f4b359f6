/**
 * Runs HTTP targets, one request per attempt. Connections are kept alive between attempts and closed at shutdown, which isn't possible with
 * `fetch` because its connection pool is process-wide.
 */

import type { IncomingHttpHeaders } from "node:http";
import type { HttpTarget } from "../core/model/definition.ts";
import { checkPayload } from "../core/model/payload.ts";
import type { AttemptEnd, AttemptHandle, AttemptOrder, TargetRunner } from "../ports.ts";
import { assert } from "../primitives/assert.ts";
import { isKronError, KronError, messageOf } from "../primitives/errors.ts";
import { parseExactJson } from "../primitives/exact-json.ts";
import { ExchangeError, type HttpAnswer, readAnswer } from "../system/net/http-connections.ts";
import { type Environment, withReferences } from "./environment.ts";
import { OutboundHttp } from "./outbound-http.ts";
import { type PlainBytes, plainBytes } from "./plain-bytes.ts";
import { parseRetryAfter } from "./retry-after.ts";

/** Dependencies for `HttpRunner`. */
export interface HttpRunnerParts {
  /** Returns Kron's own environment. Called for every attempt. */
  readonly environment: () => Environment;
  /** A request fails after this long without data, regardless of the timer's timeout. Defaults to 5 minutes. */
  readonly idleMs?: number;
}

const idleMsDefault = 300_000;
const redirectsMax = 5;
const redirectStatuses: ReadonlySet<number> = new Set([301, 302, 303, 307, 308]);
/** Idempotent methods (RFC 9110, 9.2.2). */
const repeatableMethods: ReadonlySet<string> = new Set(["GET", "HEAD", "PUT", "DELETE", "OPTIONS"]);

/** The runner for `http` targets. */
export class HttpRunner implements TargetRunner {
  readonly #environment: () => Environment;
  readonly #idleMs: number;
  readonly #connections = new OutboundHttp();
  readonly #attempts = new Map<AbortController, Promise<void>>();

  constructor({ environment, idleMs = idleMsDefault }: HttpRunnerParts) {
    this.#environment = environment;
    this.#idleMs = idleMs;
  }

  start(order: AttemptOrder, done: (end: AttemptEnd) => void): AttemptHandle {
    const stop = new AbortController();
    const ended = this.#execute(order, stop.signal).then((end) => {
      this.#attempts.delete(stop);
      done(end);
    });
    this.#attempts.set(stop, ended);
    return { abort: (reason) => stop.abort(reason), terminate: () => giveUp(stop) };
  }

  async close(): Promise<void> {
    for (const stop of this.#attempts.keys()) giveUp(stop);
    await Promise.all(this.#attempts.values());
    this.#connections.close();
  }

  async #execute(order: AttemptOrder, signal: AbortSignal): Promise<AttemptEnd> {
    const { target } = order;
    assert(target.kind === "http", "HttpRunner only runs HTTP targets");
    try {
      return await this.#ask(target, httpRequest(target, order, this.#environment()), signal);
    } catch (error) {
      return { kind: "failed", error };
    }
  }

  /** Sends the request and follows redirects. Rejects with the signal's reason. */
  async #ask(target: HttpTarget, request: HttpRequest, signal: AbortSignal, redirects = 0): Promise<AttemptEnd> {
    const { method, url, headers, body } = request;
    const message = { url, method, headers, body, timeout: this.#idleMs };
    try {
      const response = await this.#connections.send(message, signal);
      const { statusCode: status = 0, headers } = response;
      const { location } = headers;
      // A timer can be configured to treat a redirect as success.
      if (location === undefined || !redirectStatuses.has(status) || isAccepted(target, status)) {
        return answered(target, request, await readAnswer(response, bodyReadMax));
      }
      // Drain the body so that the connection can be reused.
      readAnswer(response, bodyReadMax).catch(() => undefined);
      const next = redirected(request, status, location);
      if (next === undefined) return misdirected(request, status, "redirected to an invalid location");
      if (redirects === redirectsMax)
        return misdirected(request, status, `was redirected more than ${redirectsMax} times`);
      return await this.#ask(target, next, signal, redirects + 1);
    } catch (error) {
      if (signal.aborted || isKronError(error)) throw error;
      const isExchange = error instanceof ExchangeError;
      if (isExchange && error.isStale && repeatableMethods.has(method)) {
        return this.#ask(target, request, signal, redirects);
      }
      // Anything else is an invalid header value, for example from an environment variable.
      return unanswered(request, isExchange ? error.cause : error);
    }
  }
}

function giveUp(stop: AbortController): void {
  stop.abort(new KronError("KRON_STOPPED", "Kron aborted the request"));
}

/** Whether the timer counts this status as success. */
function isAccepted({ success }: HttpTarget, status: number): boolean {
  return success.some(([from, to]) => status >= from && status <= to);
}

/** How much of a response body we read. We don't wait for the rest. */
const bodyReadMax = 64 * 1024;
/** The maximum size of the body in a result, as MessagePack. Together with the headers, it must fit in 16 KiB. */
const bodyKeptMax = 14 * 1024;
/** The maximum size of the body in a failure's details, which must fit in 2 KiB. */
const bodyFailedMax = 1_536;
const headerCharsMax = 200;
/** The response headers stored in a result. None of them should contain secrets. */
const headersKept = ["content-type", "content-length", "date", "etag", "location", "retry-after", "x-request-id"];

/** The result of an attempt that got a response. */
function answered(target: HttpTarget, request: HttpRequest, answer: HttpAnswer): AttemptEnd {
  const { status } = answer;
  const headers = keptHeaders(answer.headers);
  if (isAccepted(target, status)) {
    return { kind: "succeeded", result: { status, headers, ...keptBody(answer) } };
  }
  const expected = target.success.map(([from, to]) => (from === to ? `${from}` : `${from}-${to}`)).join(", ");
  const message = `${request.method} ${publicUrl(request.url)} returned status ${status} (expected ${expected})`;
  const retryAfter = parseRetryAfter(answer.headers);
  const details = { status, ...(retryAfter !== undefined && { retryAfter }), ...textOf(answer, bodyFailedMax) };
  return { kind: "failed", error: new KronError("KRON_HTTP_FAILED", message, { details }) };
}

/** The result of an attempt that got no response. */
function unanswered(request: HttpRequest, cause: unknown): AttemptEnd {
  const code = codeOf(cause);
  const why = code ?? messageOf(cause);
  const message = `${request.method} ${publicUrl(request.url)} failed: ${why}`;
  const hint = hintFor(code);
  const error = new KronError("KRON_HTTP_FAILED", message, { cause, details: { cause: code ?? null }, hint });
  return { kind: "failed", error };
}

/** The result of an attempt with too many redirects or an unusable `Location`. */
function misdirected(request: HttpRequest, status: number, why: string): AttemptEnd {
  const message = `${request.method} ${publicUrl(request.url)} ${why} (status ${status})`;
  return { kind: "failed", error: new KronError("KRON_HTTP_FAILED", message, { details: { status } }) };
}

function codeOf(cause: unknown): string | undefined {
  const { code } = cause as { code?: unknown };
  return typeof code === "string" ? code : undefined;
}

function hintFor(code: string | undefined): string | undefined {
  switch (code) {
    case "ECONNREFUSED":
      return "Nothing is listening there. Check the host and port";
    case "ENOTFOUND":
      return "The host name couldn't be resolved";
    case "DEPTH_ZERO_SELF_SIGNED_CERT":
    case "SELF_SIGNED_CERT_IN_CHAIN":
    case "UNABLE_TO_VERIFY_LEAF_SIGNATURE":
      return "Set NODE_EXTRA_CA_CERTS to the CA certificate that signed the server's certificate";
    default:
      return undefined;
  }
}

function keptHeaders(headers: IncomingHttpHeaders): Readonly<Record<string, string>> {
  const kept: Record<string, string> = {};
  for (const name of headersKept) {
    const value = headers[name];
    // A location's query string may contain secrets.
    const text = name === "location" ? String(value).replace(/[?#].*$/s, "") : String(value);
    if (value !== undefined) kept[name] = text.slice(0, headerCharsMax);
  }
  return kept;
}

/** Returns the body as parsed JSON if it has a JSON content type and fits in a result, and as truncated text otherwise. */
function keptBody(answer: HttpAnswer): Readonly<Record<string, unknown>> {
  if (answer.body.length === 0) return {};
  const isJson = /^application\/([\w.+-]+\+)?json\b/i.test(answer.headers["content-type"] ?? "");
  const value = isJson && !answer.isCut ? parsed(answer.body.toString("utf8")) : undefined;
  return value === undefined ? textOf(answer, bodyKeptMax) : { body: value };
}

function parsed(text: string): unknown {
  try {
    const value = parseExactJson(text);
    checkPayload(value, "body", bodyKeptMax);
    return value;
  } catch {
    // Invalid JSON, or a value that the history can't store. Fall back to text.
    return undefined;
  }
}

/** Returns the start of the body as text, and whether it was truncated. */
function textOf({ body, isCut }: HttpAnswer, bytesMax: number): Readonly<Record<string, unknown>> {
  let end = Math.min(body.length, bytesMax);
  // Back up over continuation bytes (10xxxxxx) to avoid splitting a character.
  while (end < body.length && end > 0 && ((body[end] ?? 0) & 0xc0) === 0x80) end -= 1;
  // Invalid UTF-8 becomes U+FFFD, which takes three bytes.
  const text = body.toString("utf8", 0, end).slice(0, bytesMax);
  const fits = Buffer.byteLength(text) <= bytesMax ? text : text.slice(0, Math.floor(bytesMax / 3));
  return { body: fits, ...((isCut || fits.length < body.toString("utf8").length) && { isBodyCut: true }) };
}

/** A request that's ready to send. */
interface HttpRequest {
  readonly method: string;
  readonly url: URL;
  /** Names are lowercase. */
  readonly headers: Readonly<Record<string, string>>;
  readonly body: Uint8Array | undefined;
  /** The timer's custom headers, except those that describe the body. They're only sent to the original origin. */
  readonly secretHeaders: ReadonlySet<string>;
}

const bodyTypes: Readonly<Record<"text" | "bytes" | "json", string>> = {
  text: "text/plain; charset=utf-8",
  bytes: "application/octet-stream",
  json: "application/json",
};
const bodyHeaders = ["content-type", "content-length", "content-encoding", "content-language", "content-location"];

/**
 * Builds an attempt's request. Throws `KRON_OPTION_INVALID` for an unset environment variable, or `KRON_HTTP_FAILED` for an invalid URL.
 */
function httpRequest(target: HttpTarget, order: AttemptOrder, environment: Environment): HttpRequest {
  const body = bodyOf(target, order);
  const own = target.headers.map(
    ([name, value]) => [name, withReferences(value, environment, `http.headers.${name}`)] as const,
  );
  return {
    method: target.method,
    url: parseUrl(target.url),
    headers: {
      accept: "*/*",
      "accept-encoding": "identity",
      "user-agent": "kron",
      ...(body.kind !== "none" && { "content-type": bodyTypes[body.kind] }),
      "idempotency-key": headerText(order.idempotencyKey),
      ...(order.span?.traceparent !== undefined && { traceparent: order.span.traceparent }),
      ...Object.fromEntries(own),
      ...(body.kind !== "none" && { "content-length": String(body.bytes.length) }),
      "x-kron-timer": headerText(order.timerId),
      "x-kron-run": order.runId,
      "x-kron-attempt": String(order.attempt),
    },
    body: body.kind === "none" ? undefined : body.bytes,
    secretHeaders: new Set(own.map(([name]) => name).filter((name) => !bodyHeaders.includes(name))),
  };
}

/**
 * Builds the request that follows a redirect, using the same rules as `fetch`: a 303, or a 301 or 302 after a POST, becomes a GET with no
 * body. Cross-origin redirects drop `secretHeaders`. Returns undefined if `location` isn't a valid HTTP URL.
 */
function redirected(request: HttpRequest, status: number, location: string): HttpRequest | undefined {
  const url = URL.canParse(location, request.url.href) ? new URL(location, request.url) : undefined;
  if (url === undefined || !/^https?:$/.test(url.protocol)) return undefined;
  const { method } = request;
  const becomesGet = (status === 303 && method !== "HEAD") || ((status === 301 || status === 302) && method === "POST");
  const isElsewhere = url.origin !== request.url.origin;
  const left = Object.entries(request.headers).filter(
    ([name]) => !(becomesGet && bodyHeaders.includes(name)) && !(isElsewhere && request.secretHeaders.has(name)),
  );
  return { ...request, url, headers: Object.fromEntries(left), ...(becomesGet && { method: "GET", body: undefined }) };
}

/** Strips the parts of a URL that may be secret: the username, password, query and fragment. */
function publicUrl(url: URL): string {
  return `${url.origin}${url.pathname}`;
}

function bodyOf({ method, body }: HttpTarget, { payload }: AttemptOrder): PlainBytes {
  if (body !== undefined) return plainBytes(body);
  // A body is meaningless with these methods, and some servers reject it.
  const hasBody = method !== "GET" && method !== "HEAD" && method !== "OPTIONS";
  return hasBody ? plainBytes(payload) : { kind: "none" };
}

/** Percent-encodes characters that are allowed in a timer ID but not in a header. */
function headerText(text: string): string {
  return text.replace(/[^!-$&-~]+/g, encodeURIComponent);
}

function parseUrl(text: string): URL {
  if (URL.canParse(text)) return new URL(text);
  throw new KronError("KRON_HTTP_FAILED", "The URL has an invalid host or port", {
    hint: "Check the http.url option",
  });
}
