/**
 * Facts about the other nodes besides the log: when each was last heard, and on the leader how much their clocks
 * differ.
 *
 * Each answer to a heartbeat has the time of its sender, which was read between the sending of the heartbeat and the
 * arrival of the answer.
 */

import type { Clock } from "../../ports.ts";
import type { Message } from "../core/message.ts";

/**
 * How far another clock is ahead of this one; negative if it is behind. The error is at most `errorMs` in either
 * direction.
 */
export interface ClockOffset {
  readonly offsetMs: number;
  readonly errorMs: number;
}

/** How many clocks were compared, and how many of them agree with ours. Both include our own. */
export interface ClockComparison {
  readonly comparedCount: number;
  readonly agreeingCount: number;
}

/** Rounds of heartbeats whose answers may still come. */
const roundsMax = 1_000;
/** After this time, a newer measurement replaces a more exact one, as clocks drift. */
const freshMs = 10_000;

/** What this node knows about the others. */
export class Peers {
  readonly #clock: Clock;
  readonly #heardMs = new Map<number, number>();
  /** When the newest heartbeat was sent that each node has answered. */
  readonly #answeredMs = new Map<number, number>();
  readonly #offsets = new Map<number, ClockOffset & { readonly atMs: number }>();
  /** When each round of `#term` was sent, oldest first. */
  readonly #rounds = new Map<number, number>();
  #term = 0;
  /** The nodes with a wrong clock, as measured here. This node is 0. */
  #off: ReadonlySet<number> | undefined;
  /** Whether the leader reports that the clock of this node is wrong. */
  #isOffByLeader = false;

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  /**
   * Called before messages are sent: notes the rounds of heartbeats, and adds the time to answers. Heartbeats to nodes
   * with a wrong clock have `reject`, so that they know it if they are elected.
   */
  leaving(messages: readonly Message[]): readonly Message[] {
    for (const { type, term, index } of messages) if (type === "MsgHeartbeat") this.#noteRound(term, index);
    if (!messages.some(({ type }) => type === "MsgHeartbeat" || type === "MsgHeartbeatResp")) return messages;
    const nowMs = Math.max(0, this.#clock.nowMs());
    return messages.map((message) => {
      if (message.type === "MsgHeartbeatResp") return { ...message, rejectHint: nowMs };
      const isOff = message.type === "MsgHeartbeat" && this.#off?.has(message.to) === true;
      return isOff ? { ...message, reject: true } : message;
    });
  }

  /** Called with received messages. */
  heard(messages: readonly Message[]): void {
    const atMs = this.#clock.monotonicMs();
    for (const message of messages) {
      this.#heardMs.set(message.from, atMs);
      if (message.type === "MsgHeartbeatResp") this.#measure(message, atMs);
      else if (message.type === "MsgHeartbeat") this.#isOffByLeader = message.reject;
    }
  }

  /** Whether a message from a node has arrived within `withinMs`. */
  isHeard(id: number, withinMs: number): boolean {
    const atMs = this.#heardMs.get(id);
    return atMs !== undefined && this.#clock.monotonicMs() - atMs <= withinMs;
  }

  /**
   * Whether a node has answered a heartbeat that was sent after `sinceMs`, so it was up then. Other messages may have
   * been sent earlier.
   */
  hasAnswered(id: number, sinceMs: number): boolean {
    return (this.#answeredMs.get(id) ?? Number.NEGATIVE_INFINITY) > sinceMs;
  }

  /** The clock offset of a node, if it has answered in the term in which this node leads. */
  clockOf(id: number): ClockOffset | undefined {
    return this.#offsets.get(id);
  }

  /**
   * Compares our clock with those of `others` that were heard from within `withinMs`. Only a leader has measurements. `logTimeMs` is the
   * time of the last applied entry.
   */
  compareClocks(others: readonly number[], withinMs: number, logTimeMs: number): ClockComparison {
    const clocks = new Map([[0, { offsetMs: 0, errorMs: 0 }]]);
    for (const id of others) {
      const clock = this.clockOf(id);
      if (clock !== undefined && this.isHeard(id, withinMs)) clocks.set(id, clock);
    }
    this.#off = clocksOff(clocks, logTimeMs - this.#clock.nowMs());
    return { comparedCount: clocks.size, agreeingCount: [...clocks.values()].filter(agreesWithOurs).length };
  }

  /**
   * Whether the clock of this node is too wrong for it to lead: by its own last measurement, otherwise by the leader's.
   */
  get isOwnClockOff(): boolean {
    return this.#off?.has(0) ?? this.#isOffByLeader;
  }

  /** Whether the clock of another node is, as far as this node has measured. */
  isClockOff(id: number): boolean {
    return this.#off?.has(id) ?? false;
  }

  #noteRound(term: number, round: number): void {
    if (term !== this.#term) {
      this.#term = term;
      this.#rounds.clear();
      this.#offsets.clear();
    }
    if (this.#rounds.has(round)) return;
    this.#rounds.set(round, this.#clock.monotonicMs());
    const [oldest] = this.#rounds.keys();
    if (this.#rounds.size > roundsMax && oldest !== undefined) this.#rounds.delete(oldest);
  }

  #measure({ from, term, index, rejectHint: shownMs }: Message, atMs: number): void {
    const sentMs = this.#rounds.get(index);
    if (sentMs === undefined || term !== this.#term) return;
    this.#answeredMs.set(from, Math.max(sentMs, this.#answeredMs.get(from) ?? sentMs));
    const halfMs = (atMs - sentMs) / 2;
    // Clocks show whole milliseconds.
    const next = {
      offsetMs: Math.round(shownMs - (this.#clock.nowMs() - halfMs)),
      errorMs: Math.ceil(halfMs) + 1,
      atMs,
    };
    const known = this.#offsets.get(from);
    const hasStepped = known !== undefined && Math.abs(next.offsetMs - known.offsetMs) > next.errorMs + known.errorMs;
    const isBetter = known === undefined || next.errorMs <= known.errorMs || atMs - known.atMs > freshMs;
    if (isBetter || hasStepped) this.#offsets.set(from, next);
  }
}

/** A node whose clock is further off than this does not lead, as the leader's clock says what is due. */
export const clockOffMsMax = 5_000;

function agreesWithOurs({ offsetMs, errorMs }: ClockOffset): boolean {
  return Math.abs(offsetMs) <= clockOffMsMax + errorMs;
}

/**
 * Returns the keys of the clocks that differ from the median by more than `clockOffMsMax`, or undefined if we only have our own. With an
 * even number, any time between the two middle ones counts as right.
 *
 * Two clocks have no useful median. If they disagree we prefer the earlier one, since it can't run anything early, unless it's also earlier
 * than the log. `logOffsetMs` is the log's time relative to our clock.
 */
export function clocksOff(
  clocks: ReadonlyMap<number, ClockOffset>,
  logOffsetMs: number,
): ReadonlySet<number> | undefined {
  const [earliest, second, third] = [...clocks].sort(([, one], [, other]) => one.offsetMs - other.offsetMs);
  if (earliest === undefined || second === undefined) return undefined;
  if (third === undefined) {
    if ([...clocks.values()].every(agreesWithOurs)) return new Set();
    const [earlierId, { offsetMs, errorMs }] = earliest;
    return new Set([offsetMs + errorMs + clockOffMsMax < logOffsetMs ? earlierId : second[0]]);
  }
  const sorted = [...clocks.values()].map(({ offsetMs }) => offsetMs).sort((one, other) => one - other);
  const low = sorted[Math.floor((sorted.length - 1) / 2)] ?? 0;
  const high = sorted[Math.floor(sorted.length / 2)] ?? 0;
  const off = [...clocks].filter(
    ([, { offsetMs, errorMs }]) => Math.max(low - offsetMs, offsetMs - high) > clockOffMsMax + errorMs,
  );
  return new Set(off.map(([id]) => id));
}
