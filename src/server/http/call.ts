/** The arguments and results of handlers. Nothing here depends on the framework. */

import type { ServerResponse } from "node:http";
import type { Readable } from "node:stream";
import type { Page } from "../../api/results.ts";
import type { HttpName, RouteInput, RouteOutput } from "../../api/routes.ts";
import type { Tenant } from "../../core/ids.ts";
import { atEndOfTurn } from "../../journal/turn.ts";
import type { Identity } from "../auth/identity.ts";
import type { Pass } from "./gate.ts";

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
