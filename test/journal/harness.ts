/**
 * Shared fixtures for the journal tests: a fake clock, deterministic randomness, a recording sink, and wait helpers.
 */

import { Buffer } from "node:buffer";
import type { Entry } from "../../src/core/model/record.ts";
import type { Base } from "../../src/journal/format/base.ts";
import type { JournalNotice } from "../../src/journal/format/errors.ts";
import { type FileJournal, type JournalOptions, lockJournal, type Replay } from "../../src/journal/journal.ts";
import type { CancelWait, Clock, Disk, LogSink, Random } from "../../src/ports.ts";
import type { KronError } from "../../src/primitives/errors.ts";
import { recoverOrAbandon } from "../support/open-journal.ts";

/** The data directory on the simulated disk. */
export const directory = "/data";

/** A clock that moves only when a test advances it. */
export class TestClock implements Clock {
  #nowMs = 0;
  #waits: { atMs: number; wake: () => void }[] = [];

  nowMs(): number {
    return 1_750_000_000_000 + this.#nowMs;
  }

  monotonicMs(): number {
    return this.#nowMs;
  }

  wakeAfter(delayMs: number, wake: () => void): CancelWait {
    const wait = { atMs: this.#nowMs + delayMs, wake };
    this.#waits.push(wait);
    return () => {
      this.#waits = this.#waits.filter((other) => other !== wait);
    };
  }

  /** The number of pending timeouts. */
  get waitCount(): number {
    return this.#waits.length;
  }

  /** Advances the clock, firing timeouts in order as they come due. */
  advance(ms: number): void {
    const endMs = this.#nowMs + ms;
    for (;;) {
      const due = this.#waits.filter(({ atMs }) => atMs <= endMs).sort((one, other) => one.atMs - other.atMs)[0];
      if (due === undefined) break;
      this.#waits = this.#waits.filter((other) => other !== due);
      this.#nowMs = Math.max(this.#nowMs, due.atMs);
      due.wake();
    }
    this.#nowMs = endMs;
  }
}

/** Returns a deterministic source of pseudorandom bytes. */
export function testRandom(seed = 1): Random {
  let state = seed;
  return {
    bytes(count) {
      const bytes = new Uint8Array(count);
      for (let at = 0; at < count; at += 1) {
        state = (Math.imul(state, 1103515245) + 12345) >>> 0;
        bytes[at] = state >>> 16;
      }
      return bytes;
    },
  };
}

/** A sink that records every call. */
export class TestSink implements LogSink {
  readonly committedEntries: [index: number, term: number, entry: Entry][] = [];
  readonly rejectedEntries: Entry[] = [];
  rejections: KronError[] = [];
  failures: KronError[] = [];
  settledCount = 0;
  onSettled: (() => void) | undefined;

  committed(index: number, term: number, entry: Entry): void {
    this.committedEntries.push([index, term, entry]);
  }

  settled(): void {
    this.settledCount += 1;
    this.onSettled?.();
  }

  rejected(entries: readonly Entry[], error: KronError): void {
    this.rejectedEntries.push(...entries);
    this.rejections.push(error);
  }

  failed(error: KronError): void {
    this.failures.push(error);
  }
}

/** An open journal and everything it has reported. */
export interface TestJournal {
  readonly journal: FileJournal;
  readonly sink: TestSink;
  readonly clock: TestClock;
  readonly notices: JournalNotice[];
  /** The entries replayed during recovery. */
  readonly replayed: Entry[];
}

/** Small enough that a few entries span several segments. */
export const smallLimits = { minSegmentBytes: 4096, maxSegmentBytes: 16384, lowSpaceSegmentBytes: 1024 } as const;

/** Opens and starts a journal, optionally from a snapshot. Unlike `openJournal`, this is synchronous. */
export function open(disk: Disk, options: Partial<JournalOptions> = {}, base?: Base): TestJournal {
  const clock = new TestClock();
  const notices: JournalNotice[] = [];
  const replayed: Entry[] = [];
  const sink = new TestSink();
  const journalOptions: JournalOptions = {
    directory,
    disk,
    clock,
    random: testRandom(),
    durability: { kind: "always" },
    profile: "standard",
    report: (notice) => notices.push(notice),
    limits: smallLimits,
    acquireLock: () => ({ release: () => undefined }),
    ...options,
  };
  const before = base?.index ?? 0;
  const replay: Replay = (index, _term, entry) => {
    replayed.push(entry);
    if (index !== before + replayed.length) throw new Error(`Unexpected index ${index} at position ${replayed.length}`);
  };
  const journal = recoverOrAbandon(lockJournal(journalOptions), journalOptions.directory, replay, base);
  journal.start(sink);
  return { journal, sink, clock, notices, replayed };
}

/** Builds an entry from arbitrary records. The journal treats records as opaque. */
export function rawEntry(atMs: number, ...records: readonly unknown[]): Entry {
  return [atMs, ...records] as unknown as Entry;
}

/** Builds an entry tagged with `number` and padded with `bytes` bytes. */
export function entryOf(number: number, bytes = 0): Entry {
  return rawEntry(1_750_000_000_000 + number, [1, number, Buffer.alloc(bytes, number)]);
}

/** Extracts the tags from entries built by `entryOf`. */
export function numbersOf(entries: readonly Entry[]): unknown[] {
  return entries.map((entry) => entry[1]?.[1]);
}

/** Waits `count` event loop iterations, so that immediates, promise callbacks, and simulated syncs can run. */
export async function turns(count = 8): Promise<void> {
  for (let turn = 0; turn < count; turn += 1) await new Promise((resolve) => setImmediate(resolve));
}

/** Proposes entries and waits for them to commit. */
export async function commit(opened: TestJournal, ...entries: readonly Entry[]): Promise<void> {
  const expectedCount = opened.sink.committedEntries.length + entries.length;
  for (const entry of entries) opened.journal.propose(entry);
  for (let turn = 0; turn < 1000 && opened.sink.committedEntries.length < expectedCount; turn += 1) await turns(1);
  if (opened.sink.committedEntries.length !== expectedCount) throw new Error("The entries were not committed");
}
