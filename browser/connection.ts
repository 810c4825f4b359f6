/**
 * All communication with the server: login, API calls, and the pulse stream. The protocol is defined in
 * `src/ui/browser-protocol.ts`.
 */

import type { InputOf, MethodName, OutputOf } from "../src/contract/operations.ts";
import { isKronError } from "../src/primitives/errors.ts";
import type { CallableName } from "../src/ui/allowed-operations.ts";
import type { ErrorBody, Login, Pulse, Session } from "../src/ui/browser-protocol.ts";
import { currentRoute } from "./route.ts";
import { readSetting, writeSetting } from "./storage.ts";

/** A failed request. `code` is undefined if the response didn't come from Kron, or there was no response at all. */
export class ApiError extends Error {
  readonly code: ErrorBody["error"]["code"] | undefined;
  readonly hint: string | undefined;
  readonly login: Login | undefined;
  /** The HTTP status, if the response came from a proxy or middleware rather than from Kron. */
  readonly proxyStatus: number | undefined;

  constructor({ error, login }: Partial<ErrorBody> = {}, proxyStatus?: number) {
    const fallback = proxyStatus ? `A proxy or middleware responded with HTTP ${proxyStatus}` : "No response from Kron";
    super(error?.message ?? fallback);
    this.code = error?.code;
    this.hint = error?.hint;
    this.login = login;
    this.proxyStatus = proxyStatus;
  }
}

/** Determines what the login screen shows. */
export interface LoginPrompt {
  readonly kind: Login;
  /** Why the server rejected the stored token, if there was one. */
  readonly rejection: ApiError | undefined;
  /** Something in front of Kron responded with 403, which may be CSRF protection rather than a missing login. */
  readonly isBlocked: boolean;
}

type CallResult<Name extends CallableName> =
  Name extends MethodName<"stream"> ? { readonly items: readonly OutputOf<Name>[] } : OutputOf<Name>;

const callTimeoutMs = 65_000;
const maxResendMs = 10_000;
/** The connection is considered lost after this long without a pulse. */
const pulseTimeoutMs = 8_000;
/** If the stream's first line takes longer than this, we assume that a proxy is buffering it, and poll instead. */
const streamTimeoutMs = 3_000;
const pollMs = 1_000;
/**
 * There's no backoff, because this is no more often than a visible tab may poll anyway, and a hidden tab doesn't
 * reconnect.
 */
const retryMs = 1_000;

/**
 * Emits `change` on each pulse, disconnection, or login prompt. `refreshAfter()` also dispatches `useraction` on it.
 */
class Connection extends EventTarget {
  session: Session | undefined;
  /** The most recent pulse. Retained while offline. */
  pulse: Pulse | undefined;
  /** Why the connection was lost. Cleared on reconnect. */
  disconnection: ApiError | undefined;
  /** Set while the user needs to log in. */
  login: LoginPrompt | undefined;
  /** The token that the stream was opened with, and who the server took the viewer for. */
  #token = "";
  #viewer: string | null = null;
  #clockOffsetMs = 0;
  #hasFailed = false;
  #stream = new AbortController();
  #retry: ReturnType<typeof setTimeout> | undefined;

  constructor() {
    super();
    // `open` disconnects while the tab is hidden, and reconnects once it's visible.
    document.addEventListener("visibilitychange", () => this.open());
    addEventListener("online", () => this.open());
    addEventListener("storage", (event) => {
      const isFromOtherWindow = event instanceof StorageEvent;
      if (isFromOtherWindow && readSetting("token") !== this.#token) this.#startOver();
    });
  }

  /** Returns the current time on the server's clock, since the browser's may be wrong. */
  nowMs(): number {
    return Date.now() + this.#clockOffsetMs;
  }

  /** Opens the pulse stream, closing any previous one. Reconnects automatically. */
  open(): void {
    clearTimeout(this.#retry);
    this.#stream.abort();
    if (document.hidden) return;

    this.#stream = new AbortController();
    const { signal } = this.#stream;
    this.#listen(signal).catch((error: unknown) => signal.aborted || this.#onError(toRequestError(error)));
  }

  /** Switches to another token, or logs out if `token` is empty. */
  setToken(token: string): void {
    writeSetting("token", token);
    this.#startOver();
  }

  /**
   * Returns `response`, unless it's for a different viewer than the page. Another window can log in as someone else at
   * any time.
   */
  requireSameViewer(response: Response): Response {
    // A proxy may drop the header.
    const viewer = viewerOf(response);
    if (viewer === null || viewer === this.#viewer) return response;

    this.#startOver();
    throw new ApiError({ error: { code: "KRON_UNAUTHORIZED", message: "Someone else has logged in" } });
  }

  /** Discards everything that was loaded for the previous viewer. */
  #startOver(): void {
    this.session = undefined;
    this.pulse = undefined;
    this.disconnection = undefined;
    this.open();
    this.dispatchEvent(new Event("change"));
  }

  async #listen(stopSignal: AbortSignal): Promise<never> {
    const idleTimeout = new AbortController();
    const signal = AbortSignal.any([stopSignal, idleTimeout.signal]);
    const startTimeout = () => setTimeout(() => idleTimeout.abort(), pulseTimeoutMs);
    let deadline = startTimeout();

    try {
      await redeemLink(signal).finally(() => {
        this.#token = readSetting("token");
      });
      const sessionRequest = post("session", {}, signal).then((response): Promise<Session> => {
        this.#viewer = viewerOf(response);
        return response.json();
      });
      const pulses = receivePulses(signal);
      const [session, first] = await Promise.all([sessionRequest, pulses.next()]);

      for (let next = first; next.done !== true; next = await pulses.next()) {
        const message = next.value;
        if ("error" in message) throw new ApiError(message);
        clearTimeout(deadline);
        deadline = startTimeout();
        this.#onPulse(session, message);
      }
      throw new ApiError();
    } finally {
      clearTimeout(deadline);
      idleTimeout.abort();
    }
  }

  #onPulse(session: Session, pulse: Pulse): void {
    this.session = session;
    this.pulse = pulse;
    this.disconnection = undefined;
    this.login = undefined;
    this.#clockOffsetMs = pulse.nowMs - Date.now();
    this.#hasFailed = false;
    this.dispatchEvent(new Event("change"));
  }

  #onError(apiError: ApiError): void {
    // Another window has just logged in, and this error is about the previous token.
    if (apiError.login !== undefined && readSetting("token") !== this.#token) {
      this.#startOver();
      return;
    }

    if (apiError.login === undefined && this.pulse !== undefined && !this.#hasFailed) {
      // Proxies cut off long-lived requests, so reconnect once before showing the offline banner.
      this.#hasFailed = true;
      this.#retry = setTimeout(() => this.open(), 200);
      return;
    }

    if (apiError.login === undefined) {
      this.disconnection = apiError;
      this.#retry = setTimeout(() => this.open(), retryMs);
    } else {
      this.login = {
        kind: apiError.login,
        // The first rejection discards the token, so any later attempt is without one.
        rejection: readSetting("token") === "" ? this.login?.rejection : apiError,
        isBlocked: apiError.proxyStatus === 403,
      };
      this.session = undefined;
      this.pulse = undefined;
      this.disconnection = undefined;
      if (this.#token !== "") writeSetting("token", "");
    }

    this.dispatchEvent(new Event("change"));
  }
}

/** The page's single connection. */
export const connection = new Connection();

/** Returns the tenant that the page shows, or null for none. */
export function currentTenant(): string | null {
  return connection.session?.tenant ?? (currentRoute().query.get("tenant") || null);
}

function viewerOf({ headers }: Response): string | null {
  return headers.get("x-kron-viewer");
}

const inFlightCalls = new Map<string, Promise<unknown>>();

/** Queries that aggregate incrementally, and accept a `wait` time budget. */
const incrementalQueries: ReadonlySet<CallableName> = new Set([
  "overview",
  "health",
  "activity",
  "timeline",
  "timer.table",
  "failure.list",
]);
/** The first such query's budget ends this long after page load, so the first screen renders within a second. */
const firstQueryDeadlineMs = 400;
let hasSentFirstQuery = false;

function withFirstWait(name: CallableName, input: object): object {
  if (hasSentFirstQuery || !incrementalQueries.has(name)) return input;
  hasSentFirstQuery = true;
  return { ...input, wait: Math.max(0, Math.round(firstQueryDeadlineMs - performance.now())) };
}

/** Calls an API operation. Concurrent identical calls share one request. Rejects with an `ApiError`. */
export function callApi<Name extends CallableName>(name: Name, input: InputOf<Name>): Promise<CallResult<Name>> {
  const key = JSON.stringify([name, input, currentRoute().query.get("tenant")]);
  const pending =
    inFlightCalls.get(key) ??
    send(name, withFirstWait(name, input))
      .catch((error: unknown) => {
        const apiError = toRequestError(error);
        // The host app loads the session only when the stream opens, so a stream can outlive its login. Reopen it to
        // find out.
        if (apiError.login !== undefined) connection.open();
        throw apiError;
      })
      .finally(() => inFlightCalls.delete(key));
  inFlightCalls.set(key, pending);
  return pending as Promise<CallResult<Name>>;
}

/** A change that got no response may have taken effect. With a request ID, sending it again is how to find out. */
async function send(name: CallableName, input: object, resendUntilMs?: number): Promise<unknown> {
  try {
    const response = await post(`call=${name}`, input, AbortSignal.timeout(callTimeoutMs));
    return await connection.requireSameViewer(response).json();
  } catch (error) {
    const untilMs = resendUntilMs ?? performance.now() + maxResendMs;
    if (!("requestId" in input) || !isUnanswered(error) || performance.now() >= untilMs) throw error;

    await new Promise((resolve) => setTimeout(resolve, pollMs));
    return send(name, input, untilMs);
  }
}

/** Whether a request failed without Kron's answer, so that a change may or may not have been made. */
export function isUnanswered(error: unknown): boolean {
  const { code, login, proxyStatus = 500 } = toRequestError(error);
  return code === undefined && login === undefined && proxyStatus >= 500;
}

/**
 * Returns a random request ID, which makes an action safe to retry. `crypto.randomUUID()` isn't available without
 * HTTPS.
 */
export function newRequestId(): string {
  return crypto.getRandomValues(new Uint32Array(4)).join("-");
}

/** Converts any thrown value to an `ApiError`, and keeps its message. */
export function toApiError(error: unknown): ApiError {
  if (error instanceof ApiError) return error;
  if (isKronError(error)) return new ApiError({ error });
  return new ApiError({
    error: { code: "KRON_INTERNAL", message: error instanceof Error ? error.message : String(error) },
  });
}

/** The browser's own errors for a failed request, such as "Failed to fetch", all mean that there was no response. */
function toRequestError(error: unknown): ApiError {
  return error instanceof ApiError ? error : new ApiError();
}

/** Exchanges the one-time link from `kron ui` for a token, and removes it from the URL. */
async function redeemLink(signal: AbortSignal): Promise<void> {
  const [, link] = /^#link=([^&]+)/.exec(location.hash) ?? [];
  if (link === undefined) return;

  try {
    writeSetting("token", (await (await post("login", { link }, signal)).json()).token);
  } catch (error) {
    // The link was already used, but this browser may still have the token it got then.
    if (toRequestError(error).code === undefined) throw error;
  }
  location.replace("#/overview");
}

async function post(action: string, body: unknown, signal: AbortSignal): Promise<Response> {
  const tenant = currentRoute().query.get("tenant");
  const token = readSetting("token");

  // fetch() rejects a relative URL if the page's own URL contains a user name and password.
  const response = await fetch(
    `${location.origin}${location.pathname}?${action}${tenant ? `&tenant=${encodeURIComponent(tenant)}` : ""}`,
    {
      method: "POST",
      headers: { "x-kron": "1", "content-type": "application/json", ...(token && { "x-kron-token": token }) },
      body: JSON.stringify(body),
      redirect: "manual",
      signal,
    },
  );
  if (response.ok) return response;

  // The host app may reject the request in its own format, or redirect to its login page.
  const errorBody: Partial<ErrorBody> | null = await response.json().catch(() => null);
  if (errorBody?.error?.code !== undefined) throw new ApiError(errorBody);
  const needsLogin = response.type === "opaqueredirect" || response.status === 401 || response.status === 403;
  throw new ApiError(needsLogin ? { login: "application" } : {}, response.status);
}

/** Yields pulses from the stream, or by polling if there is none, or it stays empty for `streamTimeoutMs`. */
async function* receivePulses(signal: AbortSignal): AsyncGenerator<Pulse | ErrorBody, void> {
  const stalled = new AbortController();
  const timeout = setTimeout(() => stalled.abort(), streamTimeoutMs);

  try {
    const response = await post("pulse", {}, AbortSignal.any([signal, stalled.signal]));
    for await (const line of readLines(response)) {
      clearTimeout(timeout);
      yield JSON.parse(line);
    }
    if (!response.headers.get("content-type")?.startsWith("application/json")) return;
  } catch (error) {
    if (!stalled.signal.aborted) throw error;
  } finally {
    clearTimeout(timeout);
  }

  for (;;) {
    yield await (await post("call=pulse", {}, signal)).json();
    await new Promise((resolve) => setTimeout(resolve, pollMs));
  }
}

async function* readLines({ body }: Response): AsyncGenerator<string, void> {
  const reader = body?.pipeThrough(new TextDecoderStream()).getReader();
  let rest = "";
  for (let part = await reader?.read(); part?.value !== undefined; part = await reader?.read()) {
    const lines = (rest + part.value).split("\n");
    rest = lines.pop() ?? "";
    yield* lines;
  }
}
