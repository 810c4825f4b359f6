/**
 * Executes HTTP requests, one per attempt. Connections are kept for some time, and closed with the runtime. `fetch` cannot do that, as its
 * connections belong to the whole process.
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

/** What the runner of requests needs. */
export interface HttpRunnerParts {
  /** Reads the environment of the runtime, at each attempt. */
  readonly environment: () => Environment;
  /** A request fails after this time without data, whatever the timeout of the timer; default 5 minutes. */
  readonly idleMs?: number;
}

const idleMsDefault = 300_000;
const redirectsMax = 5;
const redirectStatuses: ReadonlySet<number> = new Set([301, 302, 303, 307, 308]);
/** Idempotent methods (RFC 9110, 9.2.2). */
const repeatableMethods: ReadonlySet<string> = new Set(["GET", "HEAD", "PUT", "DELETE", "OPTIONS"]);

/** Executes targets of the kind `http`. */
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
    assert(target.kind === "http", "the runner of requests is given requests");
    try {
      return await this.#ask(target, httpRequest(target, order, this.#environment()), signal);
    } catch (error) {
      return { kind: "failed", error };
    }
  }

  /** Sends the request, and again where it is redirected to. Rejects with the reason of `signal`. */
  async #ask(target: HttpTarget, request: HttpRequest, signal: AbortSignal, redirects = 0): Promise<AttemptEnd> {
    const { method, url, headers, body } = request;
    const message = { url, method, headers, body, timeout: this.#idleMs };
    try {
      const response = await this.#connections.send(message, signal);
      const { statusCode: status = 0, headers } = response;
      const { location } = headers;
      // A timer can count a redirect as success.
      if (location === undefined || !redirectStatuses.has(status) || isAccepted(target, status)) {
        return answered(target, request, await readAnswer(response, bodyReadMax));
      }
      // The body is read and ignored, so that the connection can be used again.
      readAnswer(response, bodyReadMax).catch(() => undefined);
      const next = redirected(request, status, location);
      if (next === undefined) return misdirected(request, status, "no address to which a request can be sent");
      if (redirects === redirectsMax) return misdirected(request, status, `more than ${redirectsMax} redirects`);
      return await this.#ask(target, next, signal, redirects + 1);
    } catch (error) {
      if (signal.aborted || isKronError(error)) throw error;
      const isExchange = error instanceof ExchangeError;
      if (isExchange && error.isStale && repeatableMethods.has(method)) {
        return this.#ask(target, request, signal, redirects);
      }
      // Otherwise a header value is not valid, for instance one from a variable.
      return unanswered(request, isExchange ? error.cause : error);
    }
  }
}

function giveUp(stop: AbortController): void {
  stop.abort(new KronError("KRON_STOPPED", "Kron has stopped the request"));
}

/** Whether the timer counts this status as success. */
function isAccepted({ success }: HttpTarget, status: number): boolean {
  return success.some(([from, to]) => status >= from && status <= to);
}

/** Bytes of a body that are read. The rest is not waited for. */
const bodyReadMax = 64 * 1024;
/** Bytes of the body in a result, as msgpack. With the headers it has to fit into 16 KiB. */
const bodyKeptMax = 14 * 1024;
/** Bytes of the body in the details of a failure, which have to fit into 2 KiB. */
const bodyFailedMax = 1_536;
const headerCharsMax = 200;
/** Headers that are kept: none that could hold a secret. */
const headersKept = ["content-type", "content-length", "date", "etag", "location", "retry-after", "x-request-id"];

/** The end of an attempt whose request got a response. */
function answered(target: HttpTarget, request: HttpRequest, answer: HttpAnswer): AttemptEnd {
  const { status } = answer;
  const headers = keptHeaders(answer.headers);
  if (isAccepted(target, status)) {
    return { kind: "succeeded", result: { status, headers, ...keptBody(answer) } };
  }
  const expected = target.success.map(([from, to]) => (from === to ? `${from}` : `${from}-${to}`)).join(", ");
  const message = `Expected status ${expected} from ${request.method} ${publicUrl(request.url)}, got ${status}`;
  const retryAfter = parseRetryAfter(answer.headers);
  const details = { status, ...(retryAfter !== undefined && { retryAfter }), ...textOf(answer, bodyFailedMax) };
  return { kind: "failed", error: new KronError("KRON_HTTP_FAILED", message, { details }) };
}

/** The end of an attempt whose request failed: `cause` says why. */
function unanswered(request: HttpRequest, cause: unknown): AttemptEnd {
  const code = codeOf(cause);
  const why = code ?? messageOf(cause);
  const message = `Expected an answer to ${request.method} ${publicUrl(request.url)}, got ${why}`;
  const hint = hintFor(code);
  const error = new KronError("KRON_HTTP_FAILED", message, { cause, details: { cause: code ?? null }, hint });
  return { kind: "failed", error };
}

/** The end of an attempt with too many redirects, or with a location that cannot be requested. */
function misdirected(request: HttpRequest, status: number, why: string): AttemptEnd {
  const message = `Expected an answer to ${request.method} ${publicUrl(request.url)}, got status ${status} and ${why}`;
  return { kind: "failed", error: new KronError("KRON_HTTP_FAILED", message, { details: { status } }) };
}

function codeOf(cause: unknown): string | undefined {
  const { code } = cause as { code?: unknown };
  return typeof code === "string" ? code : undefined;
}

function hintFor(code: string | undefined): string | undefined {
  switch (code) {
    case "ECONNREFUSED":
      return "Nothing listens there: check host and port";
    case "ENOTFOUND":
      return "The name of the host cannot be resolved";
    case "DEPTH_ZERO_SELF_SIGNED_CERT":
    case "SELF_SIGNED_CERT_IN_CHAIN":
    case "UNABLE_TO_VERIFY_LEAF_SIGNATURE":
      return "Set NODE_EXTRA_CA_CERTS to the certificate of the authority that signed the server's";
    default:
      return undefined;
  }
}

function keptHeaders(headers: IncomingHttpHeaders): Readonly<Record<string, string>> {
  const kept: Record<string, string> = {};
  for (const name of headersKept) {
    const value = headers[name];
    // The query of a location may hold secrets.
    const text = name === "location" ? String(value).replace(/[?#].*$/s, "") : String(value);
    if (value !== undefined) kept[name] = text.slice(0, headerCharsMax);
  }
  return kept;
}

/** The body as JSON if its type says so and it fits into a result; otherwise the beginning of its text. */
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
    // Not valid JSON, or JSON that history cannot hold: kept as text.
    return undefined;
  }
}

/** The beginning of the body as text, and whether something is missing. */
function textOf({ body, isCut }: HttpAnswer, bytesMax: number): Readonly<Record<string, unknown>> {
  let end = Math.min(body.length, bytesMax);
  // A cut character is left out. All bytes of a character after its first are 10xxxxxx.
  while (end < body.length && end > 0 && ((body[end] ?? 0) & 0xc0) === 0x80) end -= 1;
  // Invalid UTF-8 becomes U+FFFD, which takes three bytes.
  const text = body.toString("utf8", 0, end).slice(0, bytesMax);
  const fits = Buffer.byteLength(text) <= bytesMax ? text : text.slice(0, Math.floor(bytesMax / 3));
  return { body: fits, ...((isCut || fits.length < body.toString("utf8").length) && { isBodyCut: true }) };
}

/** A request ready to be sent. */
interface HttpRequest {
  readonly method: string;
  readonly url: URL;
  /** Lower-case names. */
  readonly headers: Readonly<Record<string, string>>;
  readonly body: Uint8Array | undefined;
  /** The timer's own headers, except those that describe the body. Only the original origin gets them. */
  readonly secretHeaders: ReadonlySet<string>;
}

const bodyTypes: Readonly<Record<"text" | "bytes" | "json", string>> = {
  text: "text/plain; charset=utf-8",
  bytes: "application/octet-stream",
  json: "application/json",
};
const bodyHeaders = ["content-type", "content-length", "content-encoding", "content-language", "content-location"];

/** The request of an attempt. Throws `KRON_OPTION_INVALID` for a variable that is not set, `KRON_HTTP_FAILED` for a bad URL. */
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
 * The request that follows a redirect, with the rules of fetch: 303, and 301 or 302 after POST, become GET without a body. Another origin
 * gets none of `secretHeaders`. Undefined when the location cannot be requested.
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

/** The URL without parts that may be secret: user name, password, query and fragment. */
function publicUrl(url: URL): string {
  return `${url.origin}${url.pathname}`;
}

function bodyOf({ method, body }: HttpTarget, { payload }: AttemptOrder): PlainBytes {
  if (body !== undefined) return plainBytes(body);
  // A body has no meaning with these methods, and some servers refuse it.
  const hasBody = method !== "GET" && method !== "HEAD" && method !== "OPTIONS";
  return hasBody ? plainBytes(payload) : { kind: "none" };
}

/** Timer ids may hold any character, headers may not. Other characters are percent-encoded. */
function headerText(text: string): string {
  return text.replace(/[^!-$&-~]+/g, encodeURIComponent);
}

function parseUrl(text: string): URL {
  if (URL.canParse(text)) return new URL(text);
  throw new KronError("KRON_HTTP_FAILED", "Expected a URL with a valid host and port", {
    hint: "Check the option http.url",
  });
}
