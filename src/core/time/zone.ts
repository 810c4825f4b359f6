/**
 * Time zones for the pure core: spans of constant offset, shared by name. The real `OffsetSource`, over `Intl`, is in
 * `zone-source.ts`.
 */

import { secondsPerDay } from "./instant.ts";

/** A source of UTC offsets. */
export interface OffsetSource {
  /** UTC offset of `zone` in milliseconds at an instant (east is positive); throws KRON_ZONE_INVALID for an unknown zone. */
  offsetMs(zone: string, atMs: number): number;
  /** The name under which the source keeps the rules of `zone`; throws KRON_ZONE_INVALID, with a hint, if it has none. */
  canonicalName(zone: string, what: string): string;
}

/** One time zone. Two zones with the same name are the same object. */
export interface Zone {
  /** The IANA name as it was asked for, in its usual spelling. */
  readonly name: string;
  /** Local time minus UTC in milliseconds at an instant. */
  offsetMs(atMs: number): number;
  /** The span of constant offset that holds an instant, given in whole seconds since 1970-01-01T00:00Z. */
  spanAt(second: number): ZoneSpan;
}

/** Only spellings such as `us/EASTERN` can exceed this; then zones are no longer shared. */
const zonesMax = 2000;

/** The zones of one process, interned by name. */
export class Zones {
  readonly #source: OffsetSource;
  readonly #zones = new Map<string, Zone>();
  readonly #tables = new Map<string, ZoneTable>();

  constructor(source: OffsetSource) {
    this.#source = source;
  }

  /** The zone of that name, in any case of letters; throws KRON_ZONE_INVALID, with a hint, for an unknown one. `what` names the option. */
  get(name: string, what = "timezone"): Zone {
    const known = this.#zones.get(name);
    if (known !== undefined) return known;
    const canonical = this.#source.canonicalName(name, what);
    // An alias keeps its name: users who write Asia/Kolkata do not see Asia/Calcutta.
    const shown = canonical.toLowerCase() === name.toLowerCase() ? canonical : name;
    const zone = this.#zones.get(shown) ?? zoneOf(shown, this.#table(canonical));
    if (this.#zones.size < zonesMax) this.#zones.set(shown, zone);
    return zone;
  }

  #table(canonical: string): ZoneTable {
    const known = this.#tables.get(canonical);
    if (known !== undefined) return known;
    const table = new ZoneTable((second) => Math.round(this.#source.offsetMs(canonical, second * 1000) / 1000));
    this.#tables.set(canonical, table);
    return table;
  }
}

function zoneOf(name: string, table: ZoneTable): Zone {
  return {
    name,
    offsetMs: (atMs) => table.spanAt(Math.floor(atMs / 1000)).offset * 1000,
    spanAt: (second) => table.spanAt(second),
  };
}

// The spans of one time zone with the same UTC offset, found by probing an offset source.
//
// Blocks of 1,024 days are probed when they are first needed. Spans are cut at the edges of blocks; such a cut is no
// gap and no overlap.

/** A stretch of time during which a zone keeps one UTC offset. All fields are whole seconds. */
export interface ZoneSpan {
  /** First second of the span, since 1970-01-01T00:00Z. */
  readonly start: number;
  /** First second after the span. */
  readonly end: number;
  /** Local time minus UTC. */
  readonly offset: number;
  /**
   * The local second that clocks had reached before the span.
   *
   * If it is less than `start + offset`, the seconds between are a gap that no clock showed; if more, an overlap that
   * this span repeats.
   */
  readonly reached: number;
}

const blockSeconds = 1024 * secondsPerDay;
/** Two changes within one step that cancel out are not found. The shortest such pair since 1900 lasted a week. */
const probeStepSeconds = 6 * secondsPerDay;
/** Offsets differ by less than this, so earlier changes cannot affect a block. */
const lookBackSeconds = 2 * secondsPerDay;
/** About 350 years. Without a limit, listing due times up to the year 9999 would pin more than a megabyte per zone. */
const maxCachedBlocks = 128;

/** The spans of one zone. Only blocks that were asked for are kept. */
class ZoneTable {
  readonly #offsetAt: (second: number) => number;
  readonly #blocks = new Map<number, readonly ZoneSpan[]>();
  #recent: ZoneSpan | undefined;

  /** `offsetAt` gives local time minus UTC at a second, in whole seconds. */
  constructor(offsetAt: (second: number) => number) {
    this.#offsetAt = offsetAt;
  }

  /** The span that holds the given second. */
  spanAt(second: number): ZoneSpan {
    const recent = this.#recent;
    if (recent !== undefined && second >= recent.start && second < recent.end) return recent;
    const block = Math.floor(second / blockSeconds);
    let spans = this.#blocks.get(block);
    if (spans === undefined) {
      spans = this.#probe(block * blockSeconds, (block + 1) * blockSeconds);
      if (this.#blocks.size === maxCachedBlocks) this.#blocks.clear();
      this.#blocks.set(block, spans);
    }
    const span = lastStartingBy(spans, second);
    this.#recent = span;
    return span;
  }

  #probe(blockStart: number, blockEnd: number): readonly ZoneSpan[] {
    const spans: ZoneSpan[] = [];
    let start = blockStart - lookBackSeconds;
    let offset = this.#offsetAt(start);
    let reached = start + offset;
    while (start < blockEnd) {
      const end = this.#endOfOffset(start, blockEnd, offset);
      // The span before the block is only needed for the local time at its end.
      if (end > blockStart) {
        const cutStart = Math.max(start, blockStart);
        spans.push({
          start: cutStart,
          end,
          offset,
          reached: start < blockStart ? Math.max(reached, cutStart + offset) : reached,
        });
      }
      reached = Math.max(reached, end + offset);
      start = end;
      offset = this.#offsetAt(start);
    }
    return spans;
  }

  /** The first second after `start` at which the offset is no longer `offset`; at most `limit`. */
  #endOfOffset(start: number, limit: number, offset: number): number {
    let same = start;
    while (same < limit) {
      const probe = Math.min(same + probeStepSeconds, limit);
      if (this.#offsetAt(probe) !== offset) return this.#bisect(same, probe, offset);
      same = probe;
    }
    return limit;
  }

  #bisect(same: number, different: number, offset: number): number {
    let low = same;
    let high = different;
    while (high - low > 1) {
      const middle = Math.floor((low + high) / 2);
      if (this.#offsetAt(middle) === offset) low = middle;
      else high = middle;
    }
    return high;
  }
}

/** The last span that starts at or before `second`; `spans` is never empty and its first one does. */
function lastStartingBy(spans: readonly ZoneSpan[], second: number): ZoneSpan {
  let low = 0;
  let high = spans.length;
  while (high - low > 1) {
    const middle = (low + high) >>> 1;
    if ((spans[middle] as ZoneSpan).start <= second) low = middle;
    else high = middle;
  }
  return spans[low] as ZoneSpan;
}
