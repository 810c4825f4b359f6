/** The arguments and results of handlers. Nothing here depends on the framework. */

import type { ServerResponse } from "node:http";
import type { Readable } from "node:stream";
import type { Page } from "../../api/contract/results.ts";
import type { HttpName, RouteInput, RouteOutput } from "../../api/contract/routes.ts";
import type { ReportResult } from "../../api/contract/work-api.ts";
import type { Tenant } from "../../core/model/ids.ts";
import { isKronError, type KronError, type KronErrorCode } from "../../primitives/errors.ts";
import { atEndOfTurn } from "../../system/system.ts";
import type { AuditOutcome } from "../audit/audit-record.ts";
import type { Identity } from "../auth/identity.ts";

/** The other end of a request, as far as a handler needs to know it. */
export interface Caller {
  /** Aborted when the caller no longer waits for the answer, or its token no longer allows the request. */
  readonly signal: AbortSignal;
  /** Checks the token again. */
  readonly pass: Pass;
  /** The header `Last-Event-ID`. */
  readonly lastEventId: string | undefined;
  /** Calls `undo`, once, if the answer cannot be sent completely. */
  onUndelivered(undo: () => void): void;
}

/** A request with sufficient rights and a valid query and body. */
export interface Call<Name extends HttpName> {
  readonly identity: Identity;
  /** The tenant of the token, or the one that the request names; undefined for neither. */
  readonly tenant: Tenant | undefined;
  readonly input: RouteInput<Name>;
  /** The names of members that are null in the body. */
  readonly nulls: readonly string[];
  /** Whether it comes from Kron for Python, see `isFromPython`. */
  readonly isPython: boolean;
  readonly caller: Caller;
}

/** A list can also be one page, or pages that are created while they are sent. */
type ListAnswer<Value> = Value extends readonly (infer Item)[] ? Page<Item> | AsyncIterable<readonly Item[]> : never;

/** Answers the requests of one route. The result becomes JSON, unless the route has another media type. */
export type Handler<Name extends HttpName> = (call: Call<Name>) => AnswerOf<Name> | Promise<AnswerOf<Name>>;

type AnswerOf<Name extends HttpName> = RouteOutput<Name> | ListAnswer<RouteOutput<Name>> | Readable;

/** Handlers for some routes. */
export type Handlers<Names extends HttpName> = { readonly [Name in Names]: Handler<Name> };

/** All callers that wait for something. */
export class WaitingCallers {
  readonly #controllers = new Set<AbortController>();
  #isClosed = false;

  /** Aborts `controller` when the server closes, or at once if it has closed. */
  add(controller: AbortController): void {
    if (this.#isClosed) controller.abort();
    else this.#controllers.add(controller);
  }

  delete(controller: AbortController): void {
    this.#controllers.delete(controller);
  }

  /** Ends all current and later waits. */
  close(): void {
    this.#isClosed = true;
    for (const controller of this.#controllers) controller.abort();
  }
}

/** The other parts of a `Caller`. */
interface CallerFacts {
  readonly pass: Pass;
  readonly lastEventId: string | undefined;
  readonly waiting: WaitingCallers;
}

/** The caller of `response`. It is only watched if the handler uses its signal. */
export function waitingCaller(response: ServerResponse, { pass, lastEventId, waiting }: CallerFacts): Caller {
  let controller: AbortController | undefined;
  return {
    pass,
    lastEventId,
    get signal() {
      controller ??= watched(response, pass, waiting);
      return controller.signal;
    },
    onUndelivered(undo) {
      if (isOver(response)) undo();
      else response.once("close", () => !response.writableFinished && undo());
    },
  };
}

function watched(response: ServerResponse, pass: Pass, waiting: WaitingCallers): AbortController {
  const controller = new AbortController();
  if (isOver(response)) {
    controller.abort();
    return controller;
  }
  const end = (): void => {
    unwatch();
    waiting.delete(controller);
    controller.abort();
  };
  const unwatch = pass.watch(end);
  waiting.add(controller);
  response.once("close", end);
  // Without a socket, the response waits for that of an earlier request on the same connection, so it must not wait itself. Over TLS, Node
  // notices only later in this turn that the earlier response was sent.
  if (response.socket === null) atEndOfTurn(() => response.socket === null && end());
  return controller;
}

function isOver(response: ServerResponse): boolean {
  return response.destroyed || response.closed;
}

// The answers to refused requests, always as JSON: `error` is for people and clients of Kron for Python, `code` for programs.

/** What the audit log records about a refusal; null: nothing. */
export type Audited = { readonly outcome: AuditOutcome; readonly reason: string } | null;

/** The right of one admitted request to continue. */
export interface Pass {
  /** The owner of the token, as of the last check. */
  readonly identity: Identity;
  /** Checks the token again. Once it has returned a refusal, it always does. */
  refusal(): Refusal | undefined;
  /** Calls `end` once when the token no longer allows the request, unless the result was called before. */
  watch(end: (refusal: Refusal) => void): () => void;
}

/** A refused request, and its answer. */
export class Refusal extends Error {
  readonly status: number;
  readonly body: Readonly<Record<string, unknown>>;
  readonly headers: Readonly<Record<string, string>>;
  readonly audited: Audited;

  constructor(
    status: number,
    body: { readonly error: string } & Readonly<Record<string, unknown>>,
    headers: Readonly<Record<string, string>> = {},
    audited: Audited = { outcome: "error", reason: body.error },
  ) {
    super(body.error);
    this.status = status;
    this.body = body;
    this.headers = headers;
    this.audited = audited;
  }
}

/** The statuses of errors that callers can cause or must handle. All others are faults of the server. */
const statuses: ReadonlyMap<KronErrorCode, number> = new Map([
  ...list(400, "KRON_CRON_INVALID", "KRON_DURATION_INVALID", "KRON_ID_INVALID", "KRON_OPTION_INVALID"),
  ...list(400, "KRON_PAYLOAD_INVALID", "KRON_ZONE_INVALID"),
  ...list(403, "KRON_FORBIDDEN"),
  ...list(404, "KRON_RUN_NOT_FOUND", "KRON_TIMER_NOT_FOUND"),
  ...list(409, "KRON_CONFLICT", "KRON_ID_TAKEN", "KRON_TIMER_STATE", "KRON_TIMERS_FULL", "KRON_WORKERS_FULL"),
  ...list(429, "KRON_QUEUE_FULL"),
  ...list(503, "KRON_BACKLOG_FULL", "KRON_DEADLINE", "KRON_DISK_FULL", "KRON_JOURNAL_FAILED"),
  ...list(503, "KRON_STOPPED", "KRON_WRITE_REFUSED"),
  ...list(504, "KRON_OUTCOME_UNKNOWN"),
]);

/** The messages for refused reports in Kron for Python. */
const reportTexts: Readonly<Record<NonNullable<ReportResult["reason"]>, string>> = {
  "not-active": "run not active",
  "not-owner": "worker is not run owner",
  "stale-token": "stale fencing token",
  "other-tenant": "token tenant does not match run tenant",
};

/** The answer to `error`. Errors that are not for callers become `internal error`, and must be logged. */
export function refusalOf(error: unknown): Refusal {
  if (error instanceof Refusal) return error;
  if (isOfFramework(error)) return new Refusal(error.statusCode, { error: frameworkText(error) });
  if (!isKronError(error)) return new Refusal(500, { error: "internal error", code: "KRON_INTERNAL" });
  const { code, message, hint, details } = error;
  if (code === "KRON_NOT_LEADER") return notLeader(details);
  const status = statuses.get(code) ?? 500;
  const retry = status === 429 || status === 503 ? { "retry-after": "1" } : {};
  const outcome = code === "KRON_FORBIDDEN" ? "forbidden" : "error";
  const audited = {
    outcome,
    reason: typeof details?.requiredRole === "string" ? details.requiredRole : message,
  } as const;
  return new Refusal(status, { error: message, code, ...defined({ hint, details }) }, retry, audited);
}

/** The answer of Kron for Python. Clients then ask the leader. */
function notLeader(details: KronError["details"]): Refusal {
  const { leaderId = null, leaderHttp = null } = details ?? {};
  return new Refusal(409, { error: "not_leader", leader_id: leaderId, leader_http: leaderHttp });
}

/** The answer to a report that came too late or from another worker. */
export function refusedReport(reason: keyof typeof reportTexts): Refusal {
  const hint = "The run no longer belongs to this worker, and another one may execute it again";
  return new Refusal(400, {
    error: reportTexts[reason],
    code: "KRON_CONFLICT",
    hint,
    details: { reason },
  });
}

/** The answer to a timer with no id, or with another one as its `name`. */
export function noId(): Refusal {
  const hint = 'Give it as "id"; only Kron for Python writes "name"';
  return new Refusal(422, { error: "the body must have one id for the timer", code: "KRON_OPTION_INVALID", hint });
}

/** The answer to a timer with no schedule or several. */
export function noSchedule(): Refusal {
  const error = "expected exactly one of cron, every, after, at";
  return new Refusal(400, { error, code: "KRON_OPTION_INVALID" });
}

/** The answer to a request that names another tenant than its token. */
export function otherTenant(): Refusal {
  const error = "token tenant does not match requested tenant";
  return new Refusal(400, { error, code: "KRON_OPTION_INVALID" });
}

/** Whether the framework refused the request, for instance because of a large or broken body. */
function isOfFramework(error: unknown): error is Error & { readonly code: string; readonly statusCode: number } {
  const { code, statusCode } = error as { readonly code?: unknown; readonly statusCode?: unknown };
  // For broken JSON, the framework adds the status to the error of the parser.
  return (
    typeof statusCode === "number" && statusCode < 500 && (typeof code === "string" || error instanceof SyntaxError)
  );
}

function frameworkText({ statusCode, message }: { readonly statusCode: number; readonly message: string }): string {
  if (statusCode === 413) return "the body is too large";
  if (statusCode === 415) return "the body must be application/json";
  return message;
}

/** `members` without undefined ones. */
function defined(members: Readonly<Record<string, unknown>>): Readonly<Record<string, unknown>> {
  return Object.fromEntries(Object.entries(members).filter(([, value]) => value !== undefined));
}

function list(status: number, ...codes: readonly KronErrorCode[]): (readonly [KronErrorCode, number])[] {
  return codes.map((code) => [code, status]);
}
