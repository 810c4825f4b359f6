/**
 * An in-memory log whose commits, rejections, and failures the test controls. Entries are stored as bytes, like in the
 * journal, so replay goes through the codec.
 */

import type { Entry } from "../../src/core/model/record.ts";
import { packCopy, unpackEntry } from "../../src/journal/format/codec.ts";
import type { Log, LogSink } from "../../src/ports.ts";
import { KronError } from "../../src/primitives/errors.ts";
import { yieldToEventLoop } from "../../src/system/system.ts";

/** The committed entries, which survive a crash. Shared by all logs in a test. */
export class MemoryStore {
  readonly #bodies: Uint8Array[] = [];

  get length(): number {
    return this.#bodies.length;
  }

  append(entry: Entry): void {
    this.#bodies.push(packCopy(entry));
  }

  /** Decodes all entries, as a new process would. */
  entries(): Entry[] {
    return this.#bodies.map((body) => unpackEntry(body, 0, body.length));
  }
}

/** One process's log on top of a store. Commits one tick after each proposal, unless it's held. */
export class MemoryLog implements Log {
  /** While true, entries only commit when the test calls `commit`. */
  isHeld = false;
  /** While true, entries are rejected with `KRON_DISK_FULL` instead of committing. */
  isFull = false;
  /** If set, `propose` throws this error. */
  proposeError: KronError | undefined;
  /** Added to `pendingBytes`, to simulate a backlog. */
  extraBytes = 0;
  readonly #store: MemoryStore;
  #sink: LogSink | undefined;
  #pending: Entry[] = [];
  #isCommitScheduled = false;
  #isClosed = false;
  #isDead = false;

  constructor(store: MemoryStore) {
    this.#store = store;
  }

  start(sink: LogSink): void {
    this.#sink = sink;
  }

  get pendingCount(): number {
    return this.#pending.length;
  }

  get pendingBytes(): number {
    return this.#pending.length * 100 + this.extraBytes;
  }

  /** Whether the log will stay idle until the next call. */
  get isIdle(): boolean {
    return this.#isDead || this.isHeld || this.#pending.length === 0;
  }

  propose(entry: Entry): void {
    if (this.#isDead) return;
    if (this.proposeError !== undefined) throw this.proposeError;
    if (this.#isClosed) throw new KronError("KRON_STOPPED", "The log is closed");
    // Like the real logs, throw if the entry can't be encoded.
    packCopy(entry);
    this.#pending.push(entry);
    if (!this.isHeld) this.#commitNextTurn();
  }

  /** Commits the first `count` pending entries, or rejects them if the log is full. */
  commit(count = Number.POSITIVE_INFINITY): void {
    const sink = this.#sink;
    if (this.#isDead || sink === undefined || this.#pending.length === 0) return;
    const entries = this.#pending.splice(0, count);
    if (this.isFull) {
      sink.rejected(entries, new KronError("KRON_DISK_FULL", "No space left in memory"));
      return;
    }
    for (const entry of entries) {
      this.#store.append(entry);
      sink.committed(this.#store.length, 0, entry);
    }
    sink.settled();
  }

  /** Resumes automatic commits. */
  release(): void {
    this.isHeld = false;
    this.#commitNextTurn();
  }

  /**
   * Rejects the pending entries with `error`, as if a new leader had overwritten them, and appends them to `dropped`.
   */
  drop(error: KronError, dropped: unknown[]): void {
    const entries = this.#pending;
    this.#pending = [];
    dropped.push(...entries);
    this.#sink?.rejected(entries, error);
  }

  /** Fails permanently, as after a failed sync. */
  fail(): void {
    this.#isDead = true;
    this.#pending = [];
    this.#sink?.failed(new KronError("KRON_JOURNAL_FAILED", "The sync failed"));
  }

  /** Simulates process death. Pending entries are lost, and nothing more is accepted or reported. */
  kill(): void {
    this.#isDead = true;
    this.#pending = [];
  }

  async close(): Promise<void> {
    this.#isClosed = true;
    this.isHeld = false;
    while (!this.#isDead && this.#pending.length > 0) {
      this.commit();
      await yieldToEventLoop();
    }
  }

  #commitNextTurn(): void {
    if (this.#isCommitScheduled) return;
    this.#isCommitScheduled = true;
    void yieldToEventLoop().then(() => {
      this.#isCommitScheduled = false;
      if (!this.isHeld) this.commit();
    });
  }
}
