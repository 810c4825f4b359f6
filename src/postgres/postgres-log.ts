/**
 * The log in PostgreSQL, as the engine sees any log. Entries are packed as for the journal. What is proposed while a batch is
 * written makes the next one, so one statement carries many entries.
 *
 *     propose ─▶ backlog ─▶ append: one statement, if epoch and position are as expected ─▶ committed
 *                              ├─ no row        another node owns the log: refused
 *                              └─ no answer     the same batch is sent again; it fits only once
 *
 * Whether a batch was written is always known in the end, unless the database stays away until the lease is lost.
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

/** The parts that `PostgresLog` needs. */
export interface PostgresLogParts {
  readonly table: LogTable;
  readonly lease: LeaderLease;
  readonly clock: Clock;
  readonly sink: LogSink;
  /** The last entry of the log. It is applied already. */
  readonly lastIndex: number;
  /** Whether the server must have a batch on its disk before it confirms it, whatever its settings are; default yes. */
  readonly isSynced?: boolean;
}

type Outcome =
  | { readonly kind: "written" }
  /** The entries are not in the log, but later ones may be. */
  | { readonly kind: "refused"; readonly error: KronError }
  /** This process no longer owns the log. */
  | { readonly kind: "lost"; readonly isUnknown: boolean };

const { batchBytesMax, pendingBytesMax } = profileLimits.standard;
const pauseMsMin = 20;
const pauseMsMax = 500;
const refusedPauseMs = 100;
/** How long a shutdown waits for the database to write another batch. */
const closeMsMax = 5_000;

/** The log, as its owner writes it. */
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

  /** Bytes written since the opening. */
  get writtenBytes(): number {
    return this.#writtenBytes;
  }

  /** Throws `KRON_NOT_LEADER` when another node owns the log, `KRON_BACKLOG_FULL`, `KRON_PAYLOAD_INVALID` and `KRON_STOPPED`. */
  propose(entry: Entry): void {
    const { lost } = this.#parts.lease;
    if (this.#isClosed) throw new KronError("KRON_STOPPED", "The log takes no more entries");
    if (lost !== undefined) throw lost;
    if (this.#pendingBytes >= pendingBytesMax) {
      throw new KronError("KRON_BACKLOG_FULL", `Expected at most ${pendingBytesMax} bytes to wait for the database`);
    }
    this.#pendingBytes += this.#backlog.append(entry);
    this.#pendingCount += 1;
    if (this.#writing === undefined) this.#flushLater();
  }

  /** Resolves when all earlier proposals have a result. */
  drain(): Promise<void> {
    if (this.#pendingCount === 0) return Promise.resolve();
    return new Promise((resolve) => this.#whenIdle.push(resolve));
  }

  /** Waits for the results of earlier proposals, as long as the database writes. Then they stay unknown. */
  async close(): Promise<void> {
    this.#isClosed = true;
    const { clock, lease } = this.#parts;
    for (let before = -1; before < this.#writtenIndex; ) {
      before = this.#writtenIndex;
      if (await within(clock, this.drain(), closeMsMax)) return;
    }
    lease.lose("The database did not answer during the shutdown");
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
    // Whether an earlier attempt got no answer. The server may have executed it, or may still do so.
    let isOpen = false;
    for (let pauseMs = pauseMsMin; lease.lost === undefined; pauseMs = Math.min(pauseMsMax, pauseMs * 2)) {
      try {
        if (await table.append(seq, last, lease.epoch, frames, isSynced)) return { kind: "written" };
        const end = await table.endOf(lease.epoch);
        if (end.isKnown && end.seq >= last) return { kind: "written" };
        lease.lose(end.isKnown && end.seq >= seq ? undefined : "The database has lost entries that it had confirmed");
        return { kind: "lost", isUnknown: false };
      } catch (error) {
        if (!isOpen && !isPassing(error)) return { kind: "refused", error: refusal(frames.length, error) };
        isOpen = true;
        await pause(clock, pauseMs);
      }
    }
    const end = await table.endOf(lease.epoch).catch(() => undefined);
    if (end?.isKnown === true && end.seq >= last) return { kind: "written" };
    // While the owner is the same, the server may still execute an attempt whose connection was cut.
    return { kind: "lost", isUnknown: end?.isOwner ?? true };
  }

  #settle(batch: Batch, outcome: Outcome): void {
    // `close` has given it up.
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
        // Before the entries are applied, so that the next batch is written meanwhile.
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

  /** Refuses proposals that were never sent. The current batch gets its own result. */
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
    `The database refused ${bytes} bytes: ${why}`,
    {
      cause,
      hint: `${isFull ? "Free some space on its disk" : "Run `kron store check`"}; Kron continues by itself once it accepts writes`,
    },
  );
}

function unknownOutcome(): KronError {
  return new KronError(
    "KRON_OUTCOME_UNKNOWN",
    "The connection to the database was lost before it confirmed the change",
    {
      hint: "Check whether the change was made before you repeat it",
    },
  );
}
