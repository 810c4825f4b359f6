/**
 * Sends requests to a cluster over HTTP: finds the node that accepts them, and remembers it.
 *
 * Only this file knows about leaders and about repeating requests. A request that was never sent goes to the next address. A request that a
 * follower refused goes to the leader that it names. A request whose answer was lost is repeated only if the caller marks it as repeatable.
 */

import type { IncomingMessage } from "node:http";
import { addressText } from "../core/options/option-parser.ts";
import type { Clock, Random } from "../ports.ts";
import { codeOf, isKronError, KronError, type KronErrorCode, outcomeUnknown } from "../primitives/errors.ts";
import { ExchangeError, type HttpAnswer, type HttpConnections, readAnswer } from "../system/net/http-connections.ts";
import { pause } from "../system/waiting.ts";
import { leaderAddress, type ServerAddress } from "./connection-options.ts";
import { Backoff, jsonOf, mayPass, type Refusal, refusalOf, refusedWith } from "./http-errors.ts";

/** What `HttpLink` needs. */
export interface HttpLinkParts {
  readonly addresses: readonly ServerAddress[];
  readonly connections: HttpConnections;
  /** Called for each request, so that the token may change. */
  readonly token: () => string | undefined | Promise<string | undefined>;
  readonly clock: Clock;
  readonly random: Random;
}

/** One request of the API. */
export interface ApiRequest {
  readonly method: "GET" | "POST" | "PUT" | "PATCH" | "DELETE";
  /** The path, from `/v1/` on, with encoded parts. */
  readonly path: string;
  readonly body?: unknown;
  /** Whether it may be sent twice: it only reads, sets a state, or has a request id. */
  readonly isRepeatable: boolean;
  readonly deadlineMs: number;
  /**
   * Time for one of several servers to answer before the next one is asked. It doubles with each. A frozen machine accepts connections and
   * never answers; a disconnected one accepts none. For a request that must not be repeated, this limits only the wait for a connection.
   */
  readonly answerMs?: number;
  /** Whether the response is an endless stream. The deadline then applies to its beginning. */
  readonly isEndless?: boolean;
  /** The id of the caller's last event, in a request for events. */
  readonly lastEventId?: string | undefined;
  readonly signal?: AbortSignal | undefined;
}

/** A response with a status below 300. */
export interface ApiAnswer extends Pick<HttpAnswer, "status" | "headers" | "body"> {
  /** The response itself, if it is endless. */
  readonly stream?: IncomingMessage;
}

/** Statuses of a server, or of a proxy in front of it, that is temporarily unavailable or has not read the request. */
const passingStatuses: ReadonlySet<number> = new Set([408, 429, 502, 503, 504]);
/** Codes of a node that has lost its cluster and does not know the outcome. They are handled like a lost answer. */
const unansweredCodes: ReadonlySet<unknown> = new Set<KronErrorCode>(["KRON_OUTCOME_UNKNOWN", "KRON_DEADLINE"]);
/** The code of a node that cannot serve requests for now. */
const idleCode: KronErrorCode = "KRON_NODE_BEHIND";
/** Redirects that are followed without a pause. Further ones wait, as two nodes may name each other during an election. */
const redirectsAtOnce = 3;
const retryAfterMsMax = 30_000;
const answerBytesMax = 32 * 1024 * 1024;
/** How long a server that did not answer is avoided when another one can forward requests to it. */
const hiddenMs = 30_000;

/** Requests to a cluster. */
export class HttpLink {
  readonly #parts: HttpLinkParts;
  #leader: ServerAddress | undefined;
  #next = 0;
  /** Addresses that did not answer this client, and until when they are avoided. Other nodes may still reach them. */
  readonly #hidden = new Map<string, number>();

  constructor(parts: HttpLinkParts) {
    this.#parts = parts;
  }

  /** Sends a request and returns the JSON of the response. Rejects as `exchange` does. */
  async request(request: ApiRequest): Promise<unknown> {
    return jsonOf(await this.exchange(request));
  }

  /**
   * Sends a request and returns the response. Rejects with the error of the server; with `KRON_UNREACHABLE` when nothing listens,
   * `KRON_OUTCOME_UNKNOWN` when a change has no answer, `KRON_DISCONNECTED` or `KRON_DEADLINE` when a read has none, or `KRON_CANCELLED`.
   */
  async exchange(request: ApiRequest): Promise<ApiAnswer> {
    const { clock } = this.#parts;
    const { deadlineMs, signal } = request;
    const ending = new AbortController();
    const cancel = (): void => ending.abort(cancelled(signal));
    const attempts = new Attempts(this, this.#parts, request, ending.signal);
    const cancelWait = clock.wakeAfter(deadlineMs, () => ending.abort(late(request, attempts.lastLoss)));
    if (signal?.aborted === true) cancel();
    signal?.addEventListener("abort", cancel, { once: true });
    try {
      return await attempts.run();
    } catch (error) {
      throw attempts.mayHaveChanged && mayPass(error) ? outcomeUnknown(error as KronError) : error;
    } finally {
      cancelWait();
      signal?.removeEventListener("abort", cancel);
    }
  }

  /** The address that requests are sent to now. */
  get target(): ServerAddress {
    const { addresses } = this.#parts;
    return this.#leader ?? (addresses[this.#next % addresses.length] as ServerAddress);
  }

  /**
   * `from` is not the leader: continues with the leader that it named as `host:port`, otherwise with the next address. Returns whether it
   * named one.
   */
  redirect(named: unknown, from: ServerAddress = this.target): boolean {
    const leader = leaderAddress(named, from);
    if (leader === undefined) this.leave(from);
    else this.#leader = leader;
    return leader !== undefined;
  }

  /** Avoids an address that did not answer. */
  hide(address: ServerAddress): void {
    this.#hidden.set(addressText(address), this.#parts.clock.monotonicMs() + hiddenMs);
  }

  /** Whether the leader that `from` named did not answer lately, so that another node should forward the request. */
  isHidden(named: unknown, from: ServerAddress): boolean {
    const leader = leaderAddress(named, from);
    const untilMs = leader === undefined ? undefined : this.#hidden.get(addressText(leader));
    return untilMs !== undefined && this.#parts.clock.monotonicMs() < untilMs;
  }

  /** Continues with the next address after `failed`, unless another request has already changed it. */
  leave(failed: ServerAddress): void {
    if (this.target !== failed) return;
    if (this.#leader === undefined) this.#next += 1;
    this.#leader = undefined;
  }
}

/** The attempts to send one request. */
class Attempts {
  readonly #link: HttpLink;
  readonly #parts: HttpLinkParts;
  readonly #request: ApiRequest;
  readonly #signal: AbortSignal;
  readonly #body: Buffer | undefined;
  readonly #backoff: Backoff;
  /** Addresses where nothing listens, since a server last answered. */
  readonly #unreachable = new Set<string>();
  /** How the last connection was lost, and what may help. */
  lastLoss: string | undefined;
  /** Whether a change was sent and has no answer. */
  mayHaveChanged = false;
  #redirects = 0;
  #unanswered = 0;
  /** Whether a follower should forward the request to the leader. */
  #isForwarded = false;

  constructor(link: HttpLink, parts: HttpLinkParts, request: ApiRequest, signal: AbortSignal) {
    this.#link = link;
    this.#parts = parts;
    this.#request = request;
    this.#signal = signal;
    this.#body = request.body === undefined ? undefined : Buffer.from(JSON.stringify(request.body));
    this.#backoff = new Backoff(parts.random);
  }

  async run(): Promise<ApiAnswer> {
    for (;;) {
      const to = this.#link.target;
      const answer = await this.#ask(to);
      if (answer === undefined) continue;
      if (answer.status < 300) return answer;
      await this.#refused(to, answer);
    }
  }

  /** The response, or undefined when the request has to be sent again. */
  async #ask(to: ServerAddress): Promise<ApiAnswer | undefined> {
    const { connections, token } = this.#parts;
    const { method, isEndless = false, lastEventId } = this.#request;
    const bearer = await token();
    const body = this.#body;
    const headers = {
      // A server answers a request without it in the form of Kron for Python.
      "user-agent": "kron",
      accept: isEndless ? "text/event-stream" : "application/json",
      ...(lastEventId !== undefined && { "last-event-id": lastEventId }),
      ...(bearer !== undefined && { authorization: `Bearer ${bearer}` }),
      ...(body !== undefined && { "content-type": "application/json", "content-length": String(body.length) }),
    };
    const attempt = this.#attempt(to);
    try {
      const { basePath, ...server } = to;
      const message = { ...server, method, path: basePath + this.#path, headers, body };
      const stream = await connections.send(message, attempt.signal, attempt.connecting);
      if (isEndless && stream.statusCode === 200) {
        return { status: stream.statusCode, headers: stream.headers, body: Buffer.alloc(0), stream };
      }
      const answer = await readAnswer(stream, answerBytesMax);
      if (!answer.isCut) return answer;
      throw new KronError("KRON_HTTP_FAILED", `Expected an answer of at most ${answerBytesMax} bytes`);
    } catch (error) {
      const isLost = error instanceof ExchangeError;
      // Later requests should not wait for this server.
      if (isLost || isKronError(error, "KRON_DEADLINE")) {
        this.#link.leave(to);
        this.#link.hide(to);
        if (method !== "GET" && (!isLost || error.wasSent)) this.mayHaveChanged = true;
      }
      if (!isLost) throw error;
      if (error.wasSent) await this.#lost(to, error);
      else await this.#unreached(to, error);
      return undefined;
    } finally {
      attempt.end();
    }
  }

  get #path(): string {
    const { path } = this.#request;
    return this.#isForwarded ? `${path}${path.includes("?") ? "&" : "?"}forward=true` : path;
  }

  /** The signals for one server. They abort earlier than the request's own if another server can be asked. */
  #attempt(to: ServerAddress): {
    readonly signal: AbortSignal;
    readonly connecting?: AbortSignal;
    readonly end: () => void;
  } {
    const { answerMs, isRepeatable } = this.#request;
    const { addresses, clock } = this.#parts;
    if (answerMs === undefined || (addresses.length === 1 && addresses[0] === to)) {
      return { signal: this.#signal, end: () => undefined };
    }
    const ms = answerMs * 2 ** this.#unanswered;
    const own = new AbortController();
    const end = clock.wakeAfter(ms, () => {
      this.#unanswered += 1;
      own.abort(new ExchangeError(new Error(`no answer within ${ms} ms`), isRepeatable));
    });
    if (!isRepeatable) return { signal: this.#signal, connecting: own.signal, end };
    return { signal: AbortSignal.any([this.#signal, own.signal]), end };
  }

  async #lost(to: ServerAddress, cause: ExchangeError): Promise<void> {
    const message = `The connection to ${addressText(to)} was lost before the answer came: ${cause.message}`;
    // A server with TLS closes connections without it.
    this.lastLoss = to.isSecure ? message : `${message}; if it has TLS, write https://${addressText(to)}`;
    if (!this.#request.isRepeatable) throw new KronError("KRON_DISCONNECTED", message, { cause });
    await this.#wait();
  }

  /** Tries each address once. It does not wait for a server that restarts. */
  async #unreached(to: ServerAddress, cause: ExchangeError): Promise<void> {
    const text = addressText(to);
    const isKnown = this.#unreachable.has(text);
    this.#unreachable.add(text);
    if (this.#parts.addresses.every((address) => this.#unreachable.has(addressText(address)))) {
      const message = `Expected a server at ${text}: ${cause.message.trim()}`;
      throw new KronError("KRON_UNREACHABLE", message, { cause, hint: hintFor(cause, text) });
    }
    // Another request made the link use this address again, so this one waits before it tries again.
    if (isKnown) await this.#wait();
  }

  async #refused(to: ServerAddress, answer: ApiAnswer): Promise<void> {
    this.lastLoss = undefined;
    const refusal = refusalOf(answer);
    const isUnanswered = unansweredCodes.has(refusal.code) && this.#request.isRepeatable;
    // A proxy answers 502 or 504 also if the server has got the request.
    const isOpen = isUnanswered || (refusal.code === undefined && (answer.status === 502 || answer.status === 504));
    if (isOpen && this.#request.method !== "GET") this.mayHaveChanged = true;
    if (refusal.error === "not_leader") await this.#redirected(to, refusal);
    else if (isUnanswered || (passingStatuses.has(answer.status) && isPassing(refusal.code))) {
      this.#link.leave(to);
      await this.#wait(Number(answer.headers["retry-after"]) * 1_000);
    } else throw refusedWith(answer.status, refusal);
  }

  /** Only the leader makes changes, so nothing was done yet. Any request may be sent again. */
  async #redirected(to: ServerAddress, { leader_http: named }: Refusal): Promise<void> {
    this.#redirects += 1;
    // A server answered. Followers may name the old leader until they notice that it is gone.
    this.#unreachable.clear();
    if (!this.#isForwarded && this.#link.isHidden(named, to)) {
      this.#isForwarded = true;
      return;
    }
    if (!this.#link.redirect(named, to) || this.#redirects > redirectsAtOnce) await this.#wait();
  }

  async #wait(ms = 0): Promise<void> {
    const atLeastMs = Number.isFinite(ms) ? Math.min(retryAfterMsMax, ms) : 0;
    await pause(this.#parts.clock, Math.max(atLeastMs, this.#backoff.failed()), this.#signal);
    this.#signal.throwIfAborted();
  }
}

/** Errors of certificates that no known authority has signed. */
const unsignedCodes: ReadonlySet<unknown> = new Set([
  "DEPTH_ZERO_SELF_SIGNED_CERT",
  "SELF_SIGNED_CERT_IN_CHAIN",
  "UNABLE_TO_GET_ISSUER_CERT",
  "UNABLE_TO_GET_ISSUER_CERT_LOCALLY",
  "UNABLE_TO_VERIFY_LEAF_SIGNATURE",
]);

/** What to do about a server that could not be reached. */
function hintFor({ message, cause }: ExchangeError, address: string): string {
  const code = codeOf(cause);
  if (message.includes("wrong version number")) return `It answers without encryption: write http://${address}`;
  if (code === "CERT_HAS_EXPIRED") return "Its certificate has expired: renew it on the server";
  if (code === "ERR_TLS_CERT_ALTNAME_INVALID") return "Use a name or address that its certificate has";
  if (unsignedCodes.has(code))
    return "If your own authority has signed its certificate, name it: tls: { ca }, or --tls-ca";
  return "Start it with `kron server start`, or check the option server";
}

/** Whether an error concerns the server and not the request. Proxies send no code. */
function isPassing(code: unknown): boolean {
  return code === undefined || code === idleCode;
}

function late({ method, path, deadlineMs }: ApiRequest, hint: string | undefined): KronError {
  return new KronError("KRON_DEADLINE", `No answer to ${method} ${path} came within ${deadlineMs} ms`, {
    hint,
    details: { deadlineMs },
  });
}

function cancelled(signal: AbortSignal | undefined): KronError {
  const reason: unknown = signal?.reason;
  if (reason instanceof KronError) return reason;
  return new KronError("KRON_CANCELLED", "The caller cancelled the request", { cause: reason });
}
