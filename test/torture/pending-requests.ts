/** Tracks requests that have no response yet, and so may or may not have taken effect. */

import type { Fact, RequestKind } from "./facts.ts";

/** A reported request. */
export type ReportedRequest = Extract<Fact, { kind: "requested" }>;

/** A directory's pending requests, from both the current process and earlier ones that died. */
export class PendingRequests {
  readonly #current = new Map<number, ReportedRequest>();
  #past: ReportedRequest[] = [];

  add(request: ReportedRequest): void {
    this.#current.set(request.requestNumber, request);
  }

  /** Removes and returns one of the current process's requests. */
  settle(requestNumber: number): ReportedRequest | undefined {
    const request = this.#current.get(requestNumber);
    this.#current.delete(requestNumber);
    return request;
  }

  /** Call when the process exits. Its pending requests may still be in the log. */
  onProcessExit(): void {
    this.#past.push(...this.#current.values());
    this.#current.clear();
  }

  /** Call once a survey has shown what happened to earlier processes' requests. */
  clearPast(): void {
    this.#past = [];
  }

  /** Whether the current process has a pending request of this kind. */
  isPending(id: string, action: RequestKind): boolean {
    for (const request of this.#current.values()) if (request.id === id && request.action === action) return true;
    return false;
  }

  /** Returns a timer's pending requests from earlier processes. */
  past(id: string): ReportedRequest[] {
    return this.#past.filter((request) => request.id === id);
  }

  /** Returns a timer's pending requests from all processes. */
  open(id: string): ReportedRequest[] {
    return [...this.past(id), ...[...this.#current.values()].filter((request) => request.id === id)];
  }
}
