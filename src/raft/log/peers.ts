/**
 * Tracks when we last heard from each peer and, on the leader, how far each peer's clock is from ours.
 *
 * Every heartbeat response carries the sender's wall time. That reading was taken at some point during the round trip,
 * which bounds the measurement error.
 */

import type { Clock } from "../../ports.ts";
import type { Message } from "../core/message.ts";

/** How far a peer's clock is ahead of ours (negative if it's behind), to within ±`errorMs`. */
export interface ClockOffset {
  readonly offsetMs: number;
  readonly errorMs: number;
}

/** How many clocks were compared, and how many of them agree with ours. Both include our own. */
export interface ClockComparison {
  readonly comparedCount: number;
  readonly agreeingCount: number;
}

/** How many heartbeat rounds to retain send times for. */
const maxRounds = 1_000;
/** Clocks drift, so after this long a new measurement replaces the old one even if it's less precise. */
const measurementTtlMs = 10_000;

/** Liveness and clock measurements for the other nodes. */
export class Peers {
  readonly #clock: Clock;
  readonly #lastContactMs = new Map<number, number>();
  /** By node: when we sent the latest heartbeat that it has responded to. */
  readonly #respondedMs = new Map<number, number>();
  readonly #offsets = new Map<number, ClockOffset & { readonly atMs: number }>();
  /** When each heartbeat round in `#term` was sent, oldest first. */
  readonly #rounds = new Map<number, number>();
  #term = 0;
  /** The nodes whose clocks we've measured as skewed. Key 0 stands for this node. */
  #skewedIds: ReadonlySet<number> | undefined;
  /** Whether the leader's last heartbeat flagged our clock as skewed. */
  #isSkewedPerLeader = false;

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  /**
   * Call on outgoing messages. Records heartbeat rounds and timestamps heartbeat responses. Sets `reject` on heartbeats
   * to nodes with a skewed clock, so that such a node knows about its skew even if it later becomes the leader.
   */
  prepareOutgoing(messages: readonly Message[]): readonly Message[] {
    for (const { type, term, index } of messages) if (type === "MsgHeartbeat") this.#recordRound(term, index);
    if (!messages.some(({ type }) => type === "MsgHeartbeat" || type === "MsgHeartbeatResp")) return messages;

    const nowMs = Math.max(0, this.#clock.nowMs());
    return messages.map((message) => {
      if (message.type === "MsgHeartbeatResp") return { ...message, rejectHint: nowMs };
      const isSkewed = message.type === "MsgHeartbeat" && this.#skewedIds?.has(message.to) === true;
      return isSkewed ? { ...message, reject: true } : message;
    });
  }

  /** Call on incoming messages. */
  onReceived(messages: readonly Message[]): void {
    const atMs = this.#clock.monotonicMs();
    for (const message of messages) {
      this.#lastContactMs.set(message.from, atMs);
      if (message.type === "MsgHeartbeatResp") this.#measure(message, atMs);
      else if (message.type === "MsgHeartbeat") this.#isSkewedPerLeader = message.reject;
    }
  }

  /** Whether we've received a message from the node in the last `withinMs`. */
  hasHeardFrom(id: number, withinMs: number): boolean {
    const atMs = this.#lastContactMs.get(id);
    return atMs !== undefined && this.#clock.monotonicMs() - atMs <= withinMs;
  }

  /**
   * Whether the node has responded to a heartbeat sent after `sinceMs`, which proves that it was up after that time.
   * Any other message could have been sent earlier.
   */
  hasRespondedSince(id: number, sinceMs: number): boolean {
    return (this.#respondedMs.get(id) ?? Number.NEGATIVE_INFINITY) > sinceMs;
  }

  /** Returns a node's clock offset, if it has responded to a heartbeat during our most recent term as leader. */
  clockOffsetOf(id: number): ClockOffset | undefined {
    return this.#offsets.get(id);
  }

  /**
   * Compares our clock with those of `others` that were heard from within `withinMs`. Only a leader has measurements.
   * `logTimeMs` is the time of the last applied entry that had records. A clock before `unsetBeforeMs` counts as skewed
   * and gets no vote, unless they all are.
   */
  compareClocks(others: readonly number[], withinMs: number, logTimeMs: number, unsetBeforeMs = 0): ClockComparison {
    const clocks = new Map([[0, { offsetMs: 0, errorMs: 0 }]]);
    for (const id of others) {
      const clock = this.clockOffsetOf(id);
      if (clock !== undefined && this.hasHeardFrom(id, withinMs)) clocks.set(id, clock);
    }

    const nowMs = this.#clock.nowMs();
    const plausible = new Map([...clocks].filter(([, { offsetMs }]) => nowMs + offsetMs >= unsetBeforeMs));
    const voting = plausible.size > 0 ? plausible : clocks;
    const outvotedIds = findSkewedClocks(voting, logTimeMs - nowMs);
    const unsetIds = [...clocks.keys()].filter((id) => !voting.has(id));
    this.#skewedIds = unsetIds.length === 0 ? outvotedIds : new Set([...unsetIds, ...(outvotedIds ?? [])]);

    // Boards that boot together agree that it's 1970, which is no reason to stop waiting for the remaining clocks.
    return { comparedCount: clocks.size, agreeingCount: [...plausible.values()].filter(agreesWithOurs).length };
  }

  /**
   * Whether our clock is too skewed for us to lead. Uses our own measurement if we have one, and the leader's
   * otherwise.
   */
  get isOwnClockSkewed(): boolean {
    return this.#skewedIds?.has(0) ?? this.#isSkewedPerLeader;
  }

  /** Whether we've measured a peer's clock as skewed. */
  isClockSkewed(id: number): boolean {
    return this.#skewedIds?.has(id) ?? false;
  }

  #recordRound(term: number, round: number): void {
    if (term !== this.#term) {
      this.#term = term;
      this.#rounds.clear();
      this.#offsets.clear();
    }

    if (this.#rounds.has(round)) return;
    this.#rounds.set(round, this.#clock.monotonicMs());
    const [oldest] = this.#rounds.keys();
    if (this.#rounds.size > maxRounds && oldest !== undefined) this.#rounds.delete(oldest);
  }

  #measure({ from, term, index, rejectHint: peerNowMs }: Message, atMs: number): void {
    const sentMs = this.#rounds.get(index);
    if (sentMs === undefined || term !== this.#term) return;
    this.#respondedMs.set(from, Math.max(sentMs, this.#respondedMs.get(from) ?? sentMs));

    const halfMs = (atMs - sentMs) / 2;
    // The extra 1 ms of error accounts for clock resolution.
    const next = {
      offsetMs: Math.round(peerNowMs - (this.#clock.nowMs() - halfMs)),
      errorMs: Math.ceil(halfMs) + 1,
      atMs,
    };

    const previous = this.#offsets.get(from);
    const hasStepped =
      previous !== undefined && Math.abs(next.offsetMs - previous.offsetMs) > next.errorMs + previous.errorMs;
    const isBetter =
      previous === undefined || next.errorMs <= previous.errorMs || atMs - previous.atMs > measurementTtlMs;
    if (isBetter || hasStepped) this.#offsets.set(from, next);
  }
}

/** A node whose clock is off by more than this may not lead, because the leader's clock decides what's due. */
export const maxClockSkewMs = 5_000;

function agreesWithOurs({ offsetMs, errorMs }: ClockOffset): boolean {
  return Math.abs(offsetMs) <= maxClockSkewMs + errorMs;
}

/**
 * Returns the keys of the clocks that differ from the median by more than `maxClockSkewMs`, or undefined if we only
 * have our own. With an even number of clocks, the median is the whole range between the middle two.
 *
 * Two clocks have no useful median. If they disagree we prefer the earlier one, since it can't run anything early,
 * unless it's also earlier than the log. `logOffsetMs` is the log's time relative to our clock.
 */
export function findSkewedClocks(
  clocks: ReadonlyMap<number, ClockOffset>,
  logOffsetMs: number,
): ReadonlySet<number> | undefined {
  const [earliest, second, third] = [...clocks].sort(([, a], [, b]) => a.offsetMs - b.offsetMs);
  if (earliest === undefined || second === undefined) return undefined;

  if (third === undefined) {
    if ([...clocks.values()].every(agreesWithOurs)) return new Set();
    const [earlierId, { offsetMs, errorMs }] = earliest;
    return new Set([offsetMs + errorMs + maxClockSkewMs < logOffsetMs ? earlierId : second[0]]);
  }

  const sorted = [...clocks.values()].map(({ offsetMs }) => offsetMs).sort((a, b) => a - b);
  const low = sorted[Math.floor((sorted.length - 1) / 2)] ?? 0;
  const high = sorted[Math.floor(sorted.length / 2)] ?? 0;
  const skewed = [...clocks].filter(
    ([, { offsetMs, errorMs }]) => Math.max(low - offsetMs, offsetMs - high) > maxClockSkewMs + errorMs,
  );
  return new Set(skewed.map(([id]) => id));
}
