/**
 * Makes conflicting calls take effect in the order they were made.
 *
 * A call takes a ticket synchronously, before any validation or import that could delay it, and names its scope. It
 * starts once the earlier calls that it conflicts with have settled, and keeps its place until it settles, however
 * often it retries. A ticket only ever waits for earlier ones, so there's no deadlock as long as a call doesn't wait
 * for a handler, or for another call to the same queue.
 */

import { ChurnMap, ChurnSet } from "./churn-map.ts";
import { KronError } from "./errors.ts";

/**
 * What a call may change. Two calls conflict unless their keys, tenants, or queues set them apart. An omitted field
 * means "any".
 */
export interface Scope {
  /** Usually timer IDs. IDs that were just generated can be left out, because no other call can name them. */
  readonly keys?: readonly string[] | undefined;
  readonly tenant?: string | null | undefined;
  readonly queue?: string | undefined;
  /**
   * Calls that have keys and the same pipeline start in order, but don't wait for each other to settle, so they can
   * share a write.
   */
  readonly pipeline?: string | undefined;
}

/** The most calls that may wait for earlier ones, by default. */
export const maxWaitingCalls = 100_000;

interface Ticket {
  readonly scope: Scope;
  lines: readonly Line[];
  /** How many lines, tickets, and promises it's still waiting for. */
  blockerCount: number;
  start: (() => void) | undefined;
  /** The tickets that wait for this one because either has no keys. */
  dependents: Ticket[] | undefined;
  /** Its neighbors among the unsettled tickets. */
  previous: Ticket | undefined;
  next: Ticket | undefined;
}

/** The unsettled tickets for one key. */
interface Line {
  readonly key: string;
  last: Ticket;
  /** The tickets that this line has let through, and their pipeline. */
  admittedCount: number;
  pipeline: string | undefined;
  /** Whether the latest of those has yet to start. */
  isStarting: boolean;
  waiting: ChurnSet<Ticket> | undefined;
}

interface AdmissionOptions {
  /** Only called once a call is waiting, so it may be slow the first time. */
  readonly maxWaiting?: (() => number) | undefined;
  /** Also limits the calls that have started, which pile up while nobody answers them. */
  readonly isOutOfRoom?: (unsettledCount: number) => boolean;
  /** Ties a call that has to wait to its caller's async context. Without it, it gets that of the call ahead. */
  readonly bindContext?: <Result>(call: () => Result) => () => Result;
}

const noLines: readonly Line[] = [];

/** Orders the calls of one `Kron` or `Client`, or the changes that reach one engine. */
export class AdmissionQueue {
  readonly #lines = new ChurnMap<string, Line>();
  /** The unsettled tickets that have no keys, oldest first. */
  readonly #keyless: Ticket[] = [];
  readonly #unblocked: Ticket[] = [];
  #last: Ticket | undefined;
  #waitingCount = 0;
  #isStartingTickets = false;
  #unsettledCount = 0;
  readonly #maxWaiting: () => number;
  readonly #isOutOfRoom: (unsettledCount: number) => boolean;
  readonly #bindContext: <Result>(call: () => Result) => () => Result;

  constructor({
    maxWaiting = () => maxWaitingCalls,
    isOutOfRoom = () => false,
    bindContext = (call) => call,
  }: AdmissionOptions = {}) {
    this.#bindContext = bindContext;
    this.#isOutOfRoom = isOutOfRoom;
    this.#maxWaiting = maxWaiting;
  }

  /** Whether every call has settled. */
  get isIdle(): boolean {
    return this.#last === undefined;
  }

  /**
   * Makes the call when it's its turn, synchronously if there's nothing to wait for. It also waits for `ready`, and
   * fails if that rejects. Rejects with `KRON_TOO_MANY_WRITES` if too many calls are waiting.
   */
  run<Result>(scope: Scope, call: () => Promise<Result>, ready?: Promise<unknown>): Promise<Result> {
    const refusal = this.#refusalOf(scope);
    if (refusal !== undefined) {
      ready?.catch(() => undefined);
      return Promise.reject(refusal);
    }

    const ticket = this.#takeTicket(scope);
    if (ticket.blockerCount === 0 && ready === undefined) return this.#start(ticket, call);
    return this.#startLater(ticket, this.#bindContext(call), ready);
  }

  /**
   * Makes later calls wait for the ones in flight on these keys after all. A call needs this if it can't write at once,
   * or may retry.
   */
  closePipeline(keys: readonly string[]): void {
    for (const key of keys) {
      const line = this.#lines.get(key);
      if (line !== undefined) line.pipeline = undefined;
    }
  }

  /** Returns an opaque identity for the latest call that names `key`, or undefined if they have all settled. */
  lastTicketOf(key: string): object | undefined {
    return this.#lines.get(key)?.last;
  }

  /** Whether a call is waiting behind another one that names `key`. */
  hasWaiters(key: string): boolean {
    return (this.#lines.get(key)?.waiting?.size ?? 0) > 0;
  }

  /** Resolves once every call so far has settled. It doesn't hold up later ones. */
  settled(): Promise<void> {
    return new Promise((resolve) => {
      const observer = createTicket({}, undefined);
      observer.start = resolve;
      for (let earlier = this.#last; earlier !== undefined; earlier = earlier.previous) waitFor(earlier, observer);
      if (observer.blockerCount === 0) resolve();
    });
  }

  #refusalOf(scope: Scope): KronError | undefined {
    if (this.#waitingCount > 0 && this.#waitingCount >= this.#maxWaiting() && this.#hasConflict(scope))
      return tooManyError(`are waiting for earlier ones that they conflict with (limit: ${this.#maxWaiting()})`);
    if (this.#isOutOfRoom(this.#unsettledCount))
      return tooManyError(`are waiting for an answer (${this.#unsettledCount}), and memory is running out`);
    return undefined;
  }

  #hasConflict(scope: Scope): boolean {
    if (scope.keys === undefined || scope.keys.some((key) => this.#lines.has(key))) return true;
    return this.#keyless.some((earlier) => overlaps(earlier.scope, scope));
  }

  #takeTicket(scope: Scope): Ticket {
    const ticket = createTicket(scope, this.#last);
    if (this.#last !== undefined) this.#last.next = ticket;
    this.#last = ticket;
    this.#unsettledCount += 1;

    if (scope.keys === undefined) {
      for (let earlier = ticket.previous; earlier !== undefined; earlier = earlier.previous) {
        if (overlaps(earlier.scope, scope)) waitFor(earlier, ticket);
        if (covers(earlier.scope, scope)) break;
      }
      this.#keyless.push(ticket);
      return ticket;
    }

    // Waiting for the last of a series is enough. Otherwise, memory would grow with its length times the later calls.
    let awaited: Scope | undefined;
    for (let at = this.#keyless.length - 1; at >= 0; at--) {
      const earlier = this.#keyless[at] as Ticket;
      if (overlaps(earlier.scope, scope) && (awaited === undefined || !covers(awaited, earlier.scope))) {
        waitFor(earlier, ticket);
        awaited = earlier.scope;
      }
      if (covers(earlier.scope, scope)) break;
    }
    if (scope.keys.length > 0) ticket.lines = this.#joinLines(ticket, scope.keys);
    return ticket;
  }

  #joinLines(ticket: Ticket, keys: readonly string[]): Line[] {
    const { pipeline } = ticket.scope;
    const lines = keys.map((key) => {
      const line = this.#lines.get(key);
      if (line === undefined) {
        const created = { key, last: ticket, admittedCount: 1, pipeline, isStarting: true, waiting: undefined };
        this.#lines.set(key, created);
        return created;
      }

      // A batch may name a key twice.
      if (line.last === ticket) return undefined;
      line.last = ticket;
      if (this.hasWaiters(key) || !tryAdmit(line, ticket)) {
        line.waiting ??= new ChurnSet();
        line.waiting.add(ticket);
        ticket.blockerCount += 1;
      }
      return line;
    });
    return lines.includes(undefined) ? lines.filter((line) => line !== undefined) : (lines as Line[]);
  }

  #startLater<Result>(ticket: Ticket, call: () => Promise<Result>, ready?: Promise<unknown>): Promise<Result> {
    const isBehindOthers = ticket.blockerCount > 0;
    if (isBehindOthers) this.#waitingCount += 1;

    // A call that has failed still waits for its turn, because later tickets count on it to wait for the earlier ones.
    let fail: (() => Promise<never>) | undefined;
    const onReady = (): void => {
      this.#unblock(ticket);
      this.#startUnblocked();
    };

    if (ready !== undefined) ticket.blockerCount += 1;
    ready?.then(onReady, (error: unknown) => {
      fail = () => Promise.reject(error);
      onReady();
    });

    return new Promise((resolve, reject) => {
      ticket.start = () => {
        if (isBehindOthers) this.#waitingCount -= 1;
        this.#start(ticket, fail ?? call).then(resolve, reject);
      };
    });
  }

  /** Returns a new promise, so that a rejection that the caller ignores is still reported as unhandled. */
  #start<Result>(ticket: Ticket, call: () => Promise<Result>): Promise<Result> {
    const result = invoke(call).then(
      (value) => {
        this.#finish(ticket);
        return value;
      },
      (error: unknown) => {
        this.#finish(ticket);
        throw error;
      },
    );

    for (const line of ticket.lines) {
      line.isStarting = false;
      this.#advance(line);
    }
    this.#startUnblocked();
    return result;
  }

  #finish(ticket: Ticket): void {
    const { previous, next, dependents } = ticket;
    this.#unsettledCount -= 1;
    if (previous !== undefined) previous.next = next;
    if (next === undefined) this.#last = previous;
    else next.previous = previous;

    // A dead ticket in the old generation would keep all later ones alive until a full collection.
    ticket.previous = undefined;
    ticket.next = undefined;
    if (ticket.scope.keys === undefined) this.#keyless.splice(this.#keyless.indexOf(ticket), 1);

    for (const line of ticket.lines) {
      line.admittedCount -= 1;
      this.#advance(line);
      if (line.admittedCount === 0) this.#lines.delete(line.key);
    }
    if (dependents !== undefined) for (const dependent of dependents) this.#unblock(dependent);
    this.#startUnblocked();
  }

  #advance(line: Line): void {
    const first = line.waiting?.first();
    if (first === undefined || !tryAdmit(line, first)) return;
    line.waiting?.delete(first);
    this.#unblock(first);
  }

  #unblock(ticket: Ticket): void {
    ticket.blockerCount -= 1;
    if (ticket.blockerCount === 0) this.#unblocked.push(ticket);
  }

  /** Each start can unblock the next ticket in its pipeline, so recursion would overflow the stack. */
  #startUnblocked(): void {
    if (this.#isStartingTickets || this.#unblocked.length === 0) return;
    this.#isStartingTickets = true;
    for (const ticket of this.#unblocked) ticket.start?.();
    this.#unblocked.length = 0;
    this.#isStartingTickets = false;
  }
}

function createTicket(scope: Scope, previous: Ticket | undefined): Ticket {
  return { scope, lines: noLines, blockerCount: 0, start: undefined, dependents: undefined, previous, next: undefined };
}

function waitFor(earlier: Ticket, later: Ticket): void {
  earlier.dependents ??= [];
  earlier.dependents.push(later);
  later.blockerCount += 1;
}

function tryAdmit(line: Line, { scope: { pipeline } }: Ticket): boolean {
  const canJoin = pipeline !== undefined && pipeline === line.pipeline && !line.isStarting;
  if (line.admittedCount > 0 && !canJoin) return false;

  line.admittedCount += 1;
  line.pipeline = pipeline;
  line.isStarting = true;
  return true;
}

function overlaps(a: Scope, b: Scope): boolean {
  const sharesTenant = includes(a.tenant, b.tenant) || b.tenant === undefined;
  return sharesTenant && (includes(a.queue, b.queue) || b.queue === undefined);
}

/** Whether `earlier` already waits for everything before it that `later` conflicts with. */
function covers(earlier: Scope, later: Scope): boolean {
  return earlier.keys === undefined && includes(earlier.tenant, later.tenant) && includes(earlier.queue, later.queue);
}

function includes(outer: Scope["tenant"], inner: Scope["tenant"]): boolean {
  return outer === undefined || outer === inner;
}

function invoke<Result>(call: () => Promise<Result>): Promise<Result> {
  try {
    return call();
  } catch (error) {
    return Promise.reject(error);
  }
}

function tooManyError(problem: string): KronError {
  const hint = "Await earlier calls before making more";
  return new KronError("KRON_TOO_MANY_WRITES", `Too many changes ${problem}`, { hint });
}
