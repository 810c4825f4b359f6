/**
 * Requests to hooks: notifications and heartbeats. The URL of a hook is its secret. So no error has a part of it, nor of the answer, which may
 * repeat it. Redirects are not followed: they would turn a POST into a GET that delivers nothing.
 */

import { createHash } from "node:crypto";
import { cutText } from "../core/apply/error-pattern.ts";
import type { NotificationFormat } from "../core/model/definition.ts";
import type { Notification } from "../core/model/notification.ts";
import type { AttemptEnd, AttemptHandle, AttemptOrder, Clock, Heartbeat, Logger, TargetRunner } from "../ports.ts";
import { assert, unreachable } from "../primitives/assert.ts";
import { isKronError, KronError, messageOf } from "../primitives/errors.ts";
import { readAnswer } from "../system/net/http-connections.ts";
import { within } from "../system/waiting.ts";
import { withReferences } from "./environment.ts";
import { OutboundHttp, type OutboundRequest } from "./outbound-http.ts";
import { parseRetryAfter } from "./retry-after.ts";

/** Sends the notifications of web hooks. */
export class HookRunner implements TargetRunner {
  readonly #connections = new OutboundHttp();

  start(order: AttemptOrder, done: (end: AttemptEnd) => void): AttemptHandle {
    const stop = new AbortController();
    this.#send(order, stop.signal).then(
      (status) => done({ kind: "succeeded", result: { status } }),
      (error: unknown) => done({ kind: "failed", error }),
    );
    return { abort: (reason) => stop.abort(reason) };
  }

  async close(): Promise<void> {
    this.#connections.close();
  }

  async #send({ target, payload, notification, idempotencyKey }: AttemptOrder, signal: AbortSignal): Promise<number> {
    assert(target.kind === "http" && notification !== undefined, "the runner of hooks is given notifications");
    const message = payload as Notification;
    const url = hookUrl(target.url, "notify.http");
    const body = Buffer.from(JSON.stringify(bodyOf(notification === "auto" ? formatOf(url) : notification, message)));
    const headers = {
      "content-type": "application/json",
      "idempotency-key": idempotencyKey,
      ...Object.fromEntries(
        target.headers.map(([name, text]) => [name, withReferences(text, process.env, "notify.headers")]),
      ),
    };
    return call(this.#connections, { method: "POST", url, headers, body }, signal);
  }
}

/** A flag of a message in Discord. */
const suppressEmbeds = 4;

type Format = Exclude<NotificationFormat, "auto">;

const hosts: readonly (readonly [Format, RegExp])[] = [
  ["slack", /^hooks\.slack(-gov)?\.com$/],
  ["discord", /(^|\.)discord(app)?\.com$/],
  ["teams", /\.(logic\.azure\.com|api\.powerplatform\.com|webhook\.office\.com)$/],
];

/** The format that the service at a URL understands. */
export function formatOf({ hostname, pathname }: URL): Format {
  if (/^\/v1\/spaces\/[^/]+\/messages$/.test(pathname)) return "google-chat";
  return hosts.find(([, pattern]) => pattern.test(hostname))?.[0] ?? "json";
}

/**
 * The body of a notification. Ids and errors come from outside, so they must not become mentions or links with another text. And the
 * service must not call a URL in an error to show a preview.
 */
export function bodyOf(format: Format, notification: Notification): object {
  const { text, event } = notification;
  switch (format) {
    case "json":
      return notification;
    // https://docs.slack.dev/messaging/formatting-message-text#escaping
    case "slack": {
      const escaped = text.replaceAll("&", "&amp;").replaceAll("<", "&lt;").replaceAll(">", "&gt;");
      return { text: escaped, mrkdwn: false, unfurl_links: false, unfurl_media: false };
    }
    // https://discord.com/developers/docs/resources/webhook#execute-webhook
    case "discord": {
      const content = fitLines(text.replace(/[\\*_~`|[\]<>#]/g, "\\$&"), 2_000);
      return { content, flags: suppressEmbeds, allowed_mentions: { parse: [] } };
    }
    // https://developers.google.com/workspace/chat/format-messages. Unknown fields are rejected, and `<…>` can't be escaped.
    case "google-chat":
      return { text: fitLines(text.replaceAll("<", "‹").replaceAll(">", "›"), 4_000) };
    // The trigger "When a Teams webhook request is received" of Workflows. A `TextRun`, unlike a `TextBlock`, reads no Markdown.
    case "teams": {
      const headline = { weight: "Bolder", color: event === "recovered" || event === "test" ? "Good" : "Attention" };
      const body = text.split("\n").map((line, at) => {
        return { type: "RichTextBlock", inlines: [{ type: "TextRun", text: line, ...(at === 0 && headline) }] };
      });
      const $schema = "http://adaptivecards.io/schemas/adaptive-card.json";
      const content = { $schema, type: "AdaptiveCard", version: "1.4", body };
      return { type: "message", attachments: [{ contentType: "application/vnd.microsoft.card.adaptive", content }] };
    }
    default:
      return unreachable(format);
  }
}

/** Shortens every line of a text that's too long. Cutting off its end would hide the last timers. */
function fitLines(text: string, maxChars: number): string {
  if (text.length <= maxChars) return text;
  const lines = text.split("\n").filter((line) => line !== "");
  const maxLineChars = Math.max(1, Math.floor((maxChars + 1) / lines.length) - 1);
  return lines.map((line) => cutText(line, maxLineChars)).join("\n");
}

/** How long a heartbeat may take, and the waits before its further attempts. */
const heartbeatMsMax = 10_000;
const retriesMs = [1_000, 5_000];
/** An older heartbeat says nothing about now, and is dropped. */
const staleMs = 60_000;
const waitingMax = 10_000;
/** How long a shutdown waits for heartbeats. */
const closeMsMax = 2_000;

/**
 * Sends heartbeats, those of one URL in their order. They are no jobs: one that came after a restart would hide the silence that the
 * service is to notice.
 */
export class Heartbeats {
  readonly #clock: Clock;
  readonly #logger: Logger;
  readonly #connections = new OutboundHttp(16);
  /** The last heartbeat of each URL, until it is sent or dropped. */
  readonly #lines = new Map<string, Promise<void>>();
  #waitingCount = 0;
  #warnedAtMs = Number.NEGATIVE_INFINITY;
  #isClosed = false;

  /** `clock` has real time. */
  constructor(clock: Clock, logger: Logger) {
    this.#clock = clock;
    this.#logger = logger;
  }

  /** Returns at once. A failure is logged, at most once a minute. */
  send(heartbeat: Heartbeat): void {
    const { url } = heartbeat;
    if (this.#waitingCount >= waitingMax) return;
    this.#waitingCount += 1;
    const staleAtMs = this.#clock.monotonicMs() + staleMs;
    const line = (this.#lines.get(url) ?? Promise.resolve()).then(async () => {
      await this.#deliver(heartbeat, staleAtMs);
      this.#waitingCount -= 1;
      if (this.#lines.get(url) === line) this.#lines.delete(url);
    });
    this.#lines.set(url, line);
  }

  /** Gives the last heartbeats a moment. */
  async close(): Promise<void> {
    await within(this.#clock, Promise.all(this.#lines.values()), closeMsMax);
    this.#isClosed = true;
    this.#connections.close();
  }

  async #deliver(heartbeat: Heartbeat, staleAtMs: number): Promise<void> {
    for (let tries = 0; !this.#isClosed && this.#clock.monotonicMs() < staleAtMs; tries++) {
      const stop = new AbortController();
      const giveUp = (): void => stop.abort(failed("an answer", `none within ${heartbeatMsMax / 1_000} s`));
      const cancel = this.#clock.wakeAfter(heartbeatMsMax, giveUp, false);
      try {
        const request = heartbeatRequest(heartbeat);
        if (request !== undefined) await call(this.#connections, request, stop.signal);
        return;
      } catch (error) {
        this.#warn(heartbeat, error);
      } finally {
        cancel();
      }
      const waitMs = retriesMs[tries];
      if (waitMs === undefined) return;
      await new Promise<void>((resolve) => this.#clock.wakeAfter(waitMs, resolve, false));
    }
  }

  #warn({ timerId, step }: Heartbeat, error: unknown): void {
    const nowMs = this.#clock.monotonicMs();
    if (this.#isClosed || nowMs < this.#warnedAtMs + staleMs) return;
    this.#warnedAtMs = nowMs;
    this.#logger.warn({ timerId, step }, `${timerId}: a heartbeat has failed. ${messageOf(error)}`);
  }
}

const sentryStatus = { start: "in_progress", success: "ok", failure: "error" } as const;
const cronitorState = { start: "run", success: "complete", failure: "fail" } as const;
const healthchecksPath = { start: "/start", success: "", failure: "/fail" } as const;

/**
 * Builds a heartbeat's request in the protocol that the URL's path identifies, or returns undefined if that protocol has no such step. The
 * steps of a run are paired by a UUID, which is the same for every leader.
 */
function heartbeatRequest({ url: given, step, runKey }: Heartbeat): OutboundRequest | undefined {
  const url = hookUrl(given, "heartbeat");
  const digits = createHash("sha256").update(runKey).digest("hex");
  const uuid = digits.replace(/^(.{8})(.{4}).(.{3}).(.{3})(.{12}).*/, "$1-$2-4$3-8$4-$5");
  const get = (query: Readonly<Record<string, string>>): OutboundRequest => {
    for (const [name, value] of Object.entries(query)) url.searchParams.set(name, value);
    return { method: "GET", url, headers: {} };
  };
  // https://docs.sentry.io/product/crons/getting-started/http/
  if (/\/api\/\d+\/cron\//.test(url.pathname)) return get({ check_in_id: uuid, status: sentryStatus[step] });
  // https://cronitor.io/docs/telemetry-api
  if (/^\/p\/[^/]+\/[^/]+\/?$/.test(url.pathname)) return get({ series: uuid, state: cronitorState[step] });
  // Uptime Kuma would count a start as a success.
  if (/\/api\/push\/[^/]+\/?$/.test(url.pathname)) {
    if (step === "start") return undefined;
    return get(step === "success" ? { status: "up", msg: "OK" } : { status: "down", msg: "Failed" });
  }
  // https://healthchecks.io/docs/http_api/
  url.pathname = url.pathname.replace(/\/$/, "") + healthchecksPath[step];
  url.searchParams.set("rid", uuid);
  return { method: "POST", url, headers: {} };
}

function hookUrl(given: string, what: string): URL {
  const text = withReferences(given, process.env, what);
  if (/^https?:/i.test(text) && URL.canParse(text)) return new URL(text);
  throw new KronError("KRON_OPTION_INVALID", `Expected ${what} to be a URL with http or https, got another text`);
}

/** Resolves with the status of a success. Rejects with `KRON_HTTP_FAILED`, or with the reason of `signal`. */
async function call(connections: OutboundHttp, request: OutboundRequest, signal: AbortSignal): Promise<number> {
  const headers = { "user-agent": "kron", ...request.headers };
  const { status, headers: answered } = await connections
    .send({ ...request, headers }, signal)
    .then((response) => readAnswer(response, 4_096))
    .catch((error: { readonly cause?: { readonly code?: string }; readonly code?: string }) => {
      signal.throwIfAborted();
      if (isKronError(error)) throw error;
      throw failed("an answer", error.cause?.code ?? error.code ?? "none");
    });
  if (status >= 200 && status <= 299) return status;
  const retryAfter = parseRetryAfter(answered);
  throw failed("status 200-299", `${status}`, { status, ...(retryAfter !== undefined && { retryAfter }) });
}

function failed(expected: string, got: string, details: Readonly<Record<string, unknown>> = {}): KronError {
  return new KronError("KRON_HTTP_FAILED", `Expected ${expected} from the hook, got ${got}`, { details });
}
