/**
 * The engine's `Log`, backed by PostgreSQL. Entries use the journal's frame format. Proposals that arrive during a write form the next
 * batch, so one statement carries many entries.
 *
 *   propose ─▶ backlog ─▶ append: one statement, conditional on epoch and position ─▶ committed
 *                            ├─ no row         another node is the leader: rejected
 *                            └─ no response    resend the same batch, which can only be inserted once
 *
 * We always find out whether a batch was written, unless the database stays unreachable until the lease is lost.
 */

import type { Entry } from "../core/model/record.ts";
import { Backlog, type Batch } from "../journal/batch.ts";
import { profileLimits } from "../journal/format/limits.ts";
import type { CancelWait, Clock, Log, LogSink } from "../ports.ts";
import { codeOf, KronError, messageOf } from "../primitives/errors.ts";
import { atEndOfTurn } from "../system/system.ts";
import { pause, within } from "../system/waiting.ts";
import { isPassing } from "./database.ts";
import type { LeaderLease } from "./tables/leader-lease.ts";
import { type LogTable, notOwner, termOf } from "./tables/log-table.ts";

/** Dependencies for `PostgresLog`. */
export interface PostgresLogParts {
  readonly table: LogTable;
  readonly lease: LeaderLease;
  readonly clock: Clock;
  readonly sink: LogSink;
  /** The log's last entry, which has already been applied. */
  readonly lastIndex: number;
  /** Whether to force a synchronous commit regardless of the server's settings. Defaults to true. */
  readonly isSynced?: boolean;
}

type Outcome =
  | { readonly kind: "written" }
  /** The entries weren't written, but later writes may succeed. */
  | { readonly kind: "refused"; readonly error: KronError }
  /** This process is no longer the leader. */
  | { readonly kind: "lost"; readonly isUnknown: boolean };

const { batchBytesMax, pendingBytesMax } = profileLimits.standard;
const pauseMsMin = 20;
const pauseMsMax = 500;
const refusedPauseMs = 100;
/** How long shutdown waits for the database without any progress. */
const closeMsMax = 5_000;

/** The leader's write path to the log. */
export class PostgresLog implements Log {
  readonly #parts: PostgresLogParts;
  readonly #backlog: Backlog;
  readonly #term: number;
  #writtenIndex: number;
  #writtenBytes = 0;
  #pendingCount = 0;
  #pendingBytes = 0;
  #cancelFlush: CancelWait | undefined;
  #writing: Batch | undefined;
  #isClosed = false;
  #whenIdle: (() => void)[] = [];

  constructor(parts: PostgresLogParts) {
    this.#parts = parts;
    this.#term = termOf(parts.lease.epoch);
    this.#writtenIndex = parts.lastIndex;
    const stamp = { index: parts.lastIndex, prev: 0, term: this.#term, durable: parts.lastIndex, salt: 0 };
    this.#backlog = new Backlog(stamp, batchBytesMax);
    parts.lease.onLost(() => this.#giveUp());
  }

  get pendingCount(): number {
    return this.#pendingCount;
  }

  get pendingBytes(): number {
    return this.#pendingBytes;
  }

  /** Bytes written since the log was opened. */
  get writtenBytes(): number {
    return this.#writtenBytes;
  }

  /** Throws `KRON_NOT_LEADER`, `KRON_BACKLOG_FULL`, `KRON_PAYLOAD_INVALID` or `KRON_STOPPED`. */
  propose(entry: Entry): void {
    const { lost } = this.#parts.lease;
    if (this.#isClosed) throw new KronError("KRON_STOPPED", "The log is closed");
    if (lost !== undefined) throw lost;
    if (this.#pendingBytes >= pendingBytesMax) {
      throw new KronError(
        "KRON_BACKLOG_FULL",
        `Too many writes are waiting for the database (limit: ${pendingBytesMax} bytes)`,
      );
    }
    this.#pendingBytes += this.#backlog.append(entry);
    this.#pendingCount += 1;
    if (this.#writing === undefined) this.#flushLater();
  }

  /** Resolves once every pending proposal has been committed or rejected. */
  drain(): Promise<void> {
    if (this.#pendingCount === 0) return Promise.resolve();
    return new Promise((resolve) => this.#whenIdle.push(resolve));
  }

  /** Waits for pending proposals as long as the database makes progress. If it stalls, the outcome of the batch in flight is unknown. */
  async close(): Promise<void> {
    this.#isClosed = true;
    const { clock, lease } = this.#parts;
    for (let before = -1; before < this.#writtenIndex; ) {
      before = this.#writtenIndex;
      if (await within(clock, this.drain(), closeMsMax)) return;
    }
    lease.lose("The database didn't respond during shutdown");
    if (this.#writing !== undefined) this.#settle(this.#writing, { kind: "lost", isUnknown: true });
  }

  #flushLater(): void {
    this.#cancelFlush ??= atEndOfTurn(() => {
      this.#cancelFlush = undefined;
      this.#flush();
    });
  }

  #flush(): void {
    if (this.#writing !== undefined || this.#parts.lease.lost !== undefined) return;
    const batch = this.#backlog.first();
    if (batch === undefined) return;
    this.#backlog.removeFirst();
    this.#writing = batch;
    void this.#write(batch).then((outcome) => this.#settle(batch, outcome));
  }

  async #write(batch: Batch): Promise<Outcome> {
    const { table, lease, clock, isSynced } = this.#parts;
    const seq = batch.firstIndex - 1;
    const last = lastOf(batch);
    const frames = batch.bytes.subarray(0, batch.frameBytes);
    // Whether an earlier attempt got no response. The server may have executed it, or still might.
    let isOpen = false;
    for (let pauseMs = pauseMsMin; lease.lost === undefined; pauseMs = Math.min(pauseMsMax, pauseMs * 2)) {
      try {
        if (await table.append(seq, last, lease.epoch, frames, isSynced)) return { kind: "written" };
        const end = await table.endOf(lease.epoch);
        if (end.isKnown && end.seq >= last) return { kind: "written" };
        lease.lose(end.isKnown && end.seq >= seq ? undefined : "The database has lost committed entries");
        return { kind: "lost", isUnknown: false };
      } catch (error) {
        if (!isOpen && !isPassing(error)) return { kind: "refused", error: refusal(frames.length, error) };
        isOpen = true;
        await pause(clock, pauseMs);
      }
    }
    const end = await table.endOf(lease.epoch).catch(() => undefined);
    if (end?.isKnown === true && end.seq >= last) return { kind: "written" };
    // Until the leader changes, the server could still execute an attempt whose connection dropped.
    return { kind: "lost", isUnknown: end?.isOwner ?? true };
  }

  #settle(batch: Batch, outcome: Outcome): void {
    // `close` has already abandoned this batch.
    if (this.#writing !== batch) return;
    const { table, lease, sink, clock } = this.#parts;
    const { entries, firstIndex, frameBytes } = batch;
    const last = lastOf(batch);
    this.#writing = undefined;
    this.#pendingCount -= entries.length;
    this.#pendingBytes -= frameBytes;
    this.#backlog.recycle(batch);
    switch (outcome.kind) {
      case "written": {
        this.#writtenIndex = last;
        table.noteConfirmed(lease.epoch, last);
        this.#writtenBytes += frameBytes;
        this.#backlog.stamp.durable = this.#writtenIndex;
        // Flush first, so that the next batch is written while we apply this one.
        this.#flush();
        let index = firstIndex;
        for (const entry of entries) {
          sink.committed(index, this.#term, entry);
          index += 1;
        }
        sink.settled();
        break;
      }
      case "refused":
        this.#backlog.restamp(this.#writtenIndex, 0, 0);
        sink.refused(entries, outcome.error);
        this.#cancelFlush ??= clock.wakeAfter(refusedPauseMs, () => {
          this.#cancelFlush = undefined;
          this.#flush();
        });
        break;
      case "lost":
        sink.refused(entries, outcome.isUnknown ? unknownOutcome() : notOwner());
        this.#giveUp();
        break;
    }
    this.#settleIdle();
    if (this.#pendingCount > 0 && this.#writing === undefined) this.#flushLater();
  }

  #settleIdle(): void {
    if (this.#pendingCount === 0) for (const resolve of this.#whenIdle.splice(0)) resolve();
  }

  /** Rejects proposals that were never sent. The batch in flight is settled separately. */
  #giveUp(): void {
    const refused: Entry[] = [];
    for (let batch = this.#backlog.first(); batch !== undefined; batch = this.#backlog.first()) {
      this.#backlog.removeFirst();
      this.#pendingCount -= batch.entries.length;
      this.#pendingBytes -= batch.frameBytes;
      refused.push(...batch.entries);
    }
    if (refused.length > 0) this.#parts.sink.refused(refused, notOwner());
    this.#settleIdle();
  }
}

function lastOf({ firstIndex, entries }: Batch): number {
  return firstIndex + entries.length - 1;
}

function refusal(bytes: number, cause: unknown): KronError {
  const isFull = codeOf(cause) === "53100";
  const why = messageOf(cause);
  return new KronError(
    isFull ? "KRON_DISK_FULL" : "KRON_WRITE_REFUSED",
    `The database rejected a ${bytes}-byte write: ${why}`,
    {
      cause,
      hint: `${isFull ? "Free up disk space on the database server" : "Run `kron store check`"}. Kron resumes automatically once the database accepts writes`,
    },
  );
}

function unknownOutcome(): KronError {
  return new KronError("KRON_OUTCOME_UNKNOWN", "Lost the database connection before the change was confirmed", {
    hint: "Check whether the change took effect before retrying",
  });
}
