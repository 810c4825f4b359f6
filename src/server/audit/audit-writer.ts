/**
 * Writes the audit log of a node in batches: records that come during a write are in the next one.
 *
 * If a write fails, it is repeated once a second, and the server continues. The queue is bounded. Records beyond it are counted, and a later
 * record gives their number. An empty file marks the log until the queue is written. So readers and the next start know that records are
 * missing, also if the server ends first.
 */

import { join } from "node:path";
import { quietly, readFully, writeFully } from "../../journal/fs/files.ts";
import type { CancelWait, Clock, Disk, FileHandle, Logger } from "../../ports.ts";
import { assert } from "../../primitives/assert.ts";
import { isKronError, KronError, messageOf } from "../../primitives/errors.ts";
import { atEndOfTurn } from "../../system/system.ts";
import { makeRateLimiter, type RateLimiter } from "../auth/rate-limit.ts";
import {
  type AuditEvent,
  type AuditLog,
  auditFileName,
  auditLine,
  behindFileName,
  type ChainEnd,
  nextRecord,
  sealedAuditName,
} from "./audit-record.ts";
import {
  batchBytesMax,
  type ExpiredFiles,
  expireAction,
  expiryReason,
  findExpired,
  type RecoveredAudit,
  recoverAudit,
  removeExpired,
} from "./read-audit.ts";

/** How an audit log is kept. */
export interface AuditOptions {
  readonly directory: string;
  readonly nodeId: string;
  readonly disk: Disk;
  readonly clock: Clock;
  readonly logger: Logger;
  /** Size at which a new file begins. */
  readonly fileBytesMax: number;
  /** Size of all files at which the oldest are removed; the newest is kept. */
  readonly bytesMax: number;
}

interface Batch {
  readonly lines: Buffer;
  readonly firstSeq: number;
  readonly end: ChainEnd;
}

interface Waiter {
  readonly seq: number;
  readonly resolve: () => void;
}

interface Pending {
  readonly line: string;
  readonly end: ChainEnd;
}

const retryMs = 1_000;
/** Characters in the queue. */
const pendingLengthMax = 4 * 1024 * 1024;

/** Appends to the audit log. */
export class AuditWriter implements AuditLog {
  readonly #options: AuditOptions;
  readonly #file: AuditFile;
  readonly #behindPath: string;
  #end: ChainEnd;
  #synced: ChainEnd;
  #pending: Pending[] = [];
  #pendingLength = 0;
  #lostCount = 0;
  /** The batch that is being written, or has to be written again. */
  #batch: Batch | undefined;
  #isBusy = false;
  #isClosed = false;
  #isRefused = false;
  /** The mark is removed when this record is synced; undefined if there is no mark. */
  #behindSeq: number | undefined;
  #waiters: Waiter[] = [];
  #cancelRetry: CancelWait | undefined;
  #cancelTurn: CancelWait | undefined;
  /** Files to remove as soon as record `recordSeq`, which says so, is synced. */
  #expired: (ExpiredFiles & { readonly recordSeq: number }) | undefined;

  /** Opens or creates the log. Throws `KRON_AUDIT_TAMPERED` or `KRON_DIR_UNUSABLE`. */
  constructor(options: AuditOptions) {
    const { disk, directory, logger, bytesMax } = options;
    // Only whole files are removed.
    const fileBytesMax = Math.min(options.fileBytesMax, Math.ceil(bytesMax / 4));
    const { end, firstSeq, setAside, isBehind } = recovered(options);
    this.#options = options;
    this.#end = end;
    this.#synced = end;
    this.#behindPath = join(directory, behindFileName);
    const onChanged = (): void => {
      logger.error({ directory }, "Another process has changed or moved the audit log; Kron continues it in its place");
      this.#add(ownEvent("audit.changed", "error", "the file was changed or moved by another process"));
    };
    const onFull = (): void => this.#expire();
    this.#file = new AuditFile({ disk, directory, bytesMax: fileBytesMax, firstSeq, onChanged, onFull });
    if (isBehind) {
      this.record(ownEvent("audit.lost", "error", "the server ended while the disk refused records"));
      this.#behindSeq = this.#end.seq;
    }
    if (setAside === undefined) return;
    logger.warn(setAside, "The audit log ended with an unfinished write, which was set aside");
    this.record(ownEvent("audit.recover", "ok", `${setAside.bytes} bytes of an unfinished write were set aside`));
  }

  record(event: AuditEvent): void {
    assert(!this.#isClosed, "an audit log is closed last");
    if (this.#pendingLength > pendingLengthMax) this.#lostCount += 1;
    else this.#add(event);
    // All records of this turn of the event loop are written together.
    this.#cancelTurn ??= atEndOfTurn(() => {
      this.#cancelTurn = undefined;
      this.#write();
    });
  }

  flushed(): Promise<void> {
    return this.#isRefused ? Promise.resolve() : this.#untilSynced();
  }

  async close(): Promise<void> {
    this.#isClosed = true;
    this.#cancelTurn?.();
    // A failed write is tried once more.
    this.#cancelRetry?.();
    this.#cancelRetry = undefined;
    // A successful write can add the record `audit.lost`.
    do {
      const synced = this.#untilSynced();
      this.#write();
      await synced;
    } while (!this.#isRefused && this.#synced.seq < this.#end.seq);
    const lost = this.#end.seq - this.#synced.seq + this.#lostCount;
    if (lost > 0) this.#options.logger.error({ lost }, "Records of the audit log could not be written before the end");
    this.#file.close();
  }

  /** Records that the oldest files will be removed, if the log is too large. */
  #expire(): void {
    const { disk, directory, bytesMax, logger } = this.#options;
    if (this.#expired !== undefined || this.#isClosed) return;
    try {
      const expired = findExpired(disk, directory, bytesMax);
      if (expired === undefined) return;
      this.#add(ownEvent(expireAction, "ok", expiryReason(expired)));
      this.#expired = { ...expired, recordSeq: this.#end.seq };
    } catch (error) {
      logger.warn({ err: error }, "The oldest files of the audit log cannot be read, and stay");
    }
  }

  #untilSynced(): Promise<void> {
    const { seq } = this.#end;
    if (seq === this.#synced.seq) return Promise.resolve();
    return new Promise((resolve) => this.#waiters.push({ seq, resolve }));
  }

  #add(event: AuditEvent): void {
    const record = nextRecord(this.#end, event, this.#options.nodeId, this.#options.clock.nowMs());
    this.#end = { seq: record.seq, hash: record.hash };
    const line = `${auditLine(record)}\n`;
    this.#pending.push({ line, end: this.#end });
    this.#pendingLength += line.length;
  }

  #write(): void {
    if (this.#isBusy || this.#cancelRetry !== undefined) return;
    const batch = this.#batch ?? this.#nextBatch();
    if (batch === undefined) return;
    this.#batch = batch;
    this.#isBusy = true;
    try {
      this.#file.append(batch.lines, batch.firstSeq);
      this.#file.sync((error) => this.#wrote(batch, error));
    } catch (error) {
      this.#wrote(batch, error as Error);
    }
  }

  #wrote(batch: Batch, error: Error | null): void {
    this.#isBusy = false;
    if (error !== null) {
      this.#refused(error);
      return;
    }
    this.#batch = undefined;
    this.#synced = batch.end;
    if (this.#expired !== undefined && this.#expired.recordSeq <= batch.end.seq) {
      removeExpired(this.#options.disk, this.#expired);
      this.#expired = undefined;
    }
    if (this.#lostCount > 0) {
      this.#add(ownEvent("audit.lost", "error", `${this.#lostCount} records had no room while the disk refused them`));
      this.#lostCount = 0;
    }
    if (this.#isRefused) {
      this.#options.logger.info({}, "The audit log can be written again");
      this.#isRefused = false;
      this.#behindSeq = this.#end.seq;
    }
    if (this.#behindSeq !== undefined && this.#behindSeq <= batch.end.seq) {
      quietly(() => this.#options.disk.remove(this.#behindPath));
      this.#behindSeq = undefined;
    }
    const isDone = ({ seq }: Waiter): boolean => seq <= batch.end.seq;
    const done = this.#waiters.filter(isDone);
    this.#waiters = this.#waiters.filter((waiter) => !isDone(waiter));
    for (const { resolve } of done) resolve();
    this.#write();
  }

  #refused(cause: Error): void {
    const { disk, directory, clock, logger } = this.#options;
    this.#file.cutBack();
    if (!this.#isRefused) logger.error({ err: cause }, "The audit log cannot be written; the server continues");
    this.#isRefused = true;
    // If the disk refuses the mark too, the next failed write tries again.
    quietly(() => {
      if (disk.exists(this.#behindPath)) return;
      disk.close(disk.openWrite(this.#behindPath, { create: true }));
      disk.syncDirectory(directory);
    });
    for (const { resolve } of this.#waiters.splice(0)) resolve();
    if (this.#isClosed) return;
    this.#cancelRetry = clock.wakeAfter(
      retryMs,
      () => {
        this.#cancelRetry = undefined;
        this.#write();
      },
      false,
    );
  }

  #nextBatch(): Batch | undefined {
    let count = 0;
    let length = 0;
    for (const { line } of this.#pending) {
      // A UTF-16 unit takes at most three bytes in UTF-8.
      if (count > 0 && (length + line.length) * 3 > batchBytesMax) break;
      length += line.length;
      count += 1;
    }
    const taken = this.#pending.splice(0, count);
    const last = taken.at(-1);
    if (last === undefined) return undefined;
    this.#pendingLength -= length;
    const lines = Buffer.from(taken.map(({ line }) => line).join(""), "utf8");
    return { lines, firstSeq: last.end.seq - count + 1, end: last.end };
  }
}

function recovered({ disk, directory, clock }: AuditOptions): RecoveredAudit {
  try {
    return recoverAudit(disk, directory, clock.nowMs());
  } catch (cause) {
    if (isKronError(cause)) throw cause;
    const hint = `Check the disk, and the rights of kron.audit.* in ${directory}`;
    throw new KronError("KRON_DIR_UNUSABLE", `The audit log cannot be opened: ${messageOf(cause)}`, { cause, hint });
  }
}

/** An event of the log itself. */
function ownEvent(action: string, outcome: "ok" | "error", reason: string): AuditEvent {
  const status = outcome === "ok" ? 200 : 500;
  return { action, outcome, status, actor: "kron", role: "none", tenant: null, reason };
}

/** How an audit file is kept. */
interface AuditFileOptions {
  readonly disk: Disk;
  readonly directory: string;
  /** Size at which a new file begins; the last write may exceed it. */
  readonly bytesMax: number;
  /** The number of the first record in the existing file. */
  readonly firstSeq: number;
  /** Called when another process has moved, cut or changed the file. */
  readonly onChanged: () => void;
  /** Called when a new file begins. */
  readonly onFull: () => void;
}

/** One write at a time. Each is synced or removed before the next. */
class AuditFile {
  readonly #options: AuditFileOptions;
  readonly #path: string;
  #file: FileHandle | undefined;
  /** Synced size of the file. */
  #bytes = 0;
  /** Size with the write that is not synced yet; undefined if there is none. */
  #written: number | undefined;
  #firstSeq: number;

  constructor(options: AuditFileOptions) {
    this.#options = options;
    this.#path = join(options.directory, auditFileName);
    this.#firstSeq = options.firstSeq;
  }

  /** Writes whole lines, of which the first is record `firstSeq`. Call `cutBack` if this throws or the sync fails. */
  append(lines: Uint8Array, firstSeq: number): void {
    const { disk } = this.#options;
    const file = this.#fileToWrite(firstSeq);
    this.#written = this.#bytes + lines.length;
    writeFully(disk, file, lines, this.#bytes);
  }

  /** Syncs the write. */
  sync(done: (error: Error | null) => void): void {
    const bytes = this.#written;
    assert(this.#file !== undefined && bytes !== undefined, "what is synced was written");
    this.#options.disk.syncData(this.#file, (error) => {
      if (error === null) {
        this.#bytes = bytes;
        this.#written = undefined;
      }
      done(error);
    });
  }

  /** Removes the write that is not synced, now or before the next write: after a failed sync its state on disk is unknown. */
  cutBack(): void {
    quietly(() => this.#cut());
  }

  close(): void {
    const file = this.#file;
    this.#file = undefined;
    this.#written = undefined;
    // Everything is synced or removed, so an error does no harm.
    if (file !== undefined) quietly(() => this.#options.disk.close(file));
  }

  #fileToWrite(firstSeq: number): FileHandle {
    const { disk, directory, bytesMax, onChanged, onFull } = this.#options;
    this.#cut();
    if (this.#file !== undefined && disk.stat(this.#path)?.bytes !== this.#bytes) {
      this.close();
      onChanged();
    }
    if (this.#file !== undefined && this.#bytes >= bytesMax) {
      disk.rename(this.#path, join(directory, sealedAuditName(this.#firstSeq)));
      this.close();
      onFull();
    }
    return this.#file ?? this.#open(firstSeq);
  }

  #cut(): void {
    if (this.#written === undefined || this.#file === undefined) return;
    this.#options.disk.truncate(this.#file, this.#bytes);
    this.#written = undefined;
  }

  #open(firstSeq: number): FileHandle {
    const { disk } = this.#options;
    const file = disk.openWrite(this.#path, { create: true });
    try {
      this.#bytes = this.#prepare(file, firstSeq);
    } catch (error) {
      quietly(() => disk.close(file));
      throw error;
    }
    this.#file = file;
    return file;
  }

  /** Prepares a file for the next line; returns its size. */
  #prepare(file: FileHandle, firstSeq: number): number {
    const { disk, directory } = this.#options;
    const bytes = disk.size(file);
    if (bytes === 0) {
      this.#firstSeq = firstSeq;
      disk.syncDirectory(directory);
      return 0;
    }
    if (this.#endsWithLine(file, bytes)) return bytes;
    // The file was cut within a record, which must not join the next one.
    writeFully(disk, file, Buffer.from("\n"), bytes);
    return bytes + 1;
  }

  #endsWithLine(file: FileHandle, bytes: number): boolean {
    const last = Buffer.alloc(1);
    readFully(this.#options.disk, file, last, bytes - 1);
    return last[0] === 0x0a;
  }
}

/** Requests without a valid token that are recorded one by one, before the limit of one a minute applies. */
const burst = 100;
const everyMs = 60_000;

/**
 * Keeps requests without a valid token from filling another log. After the first hundred, one a minute is recorded, with a second record for
 * the number of the others. That is at most about a megabyte a day. Requests with a valid token are all recorded.
 */
export class CondensedAudit implements AuditLog {
  readonly #log: AuditLog;
  readonly #clock: Clock;
  readonly #limiter: RateLimiter;
  #uncounted = 0;
  #cancelCount: CancelWait | undefined;

  constructor(log: AuditLog, clock: Clock) {
    this.#log = log;
    this.#clock = clock;
    this.#limiter = makeRateLimiter({ perSecond: 1_000 / everyMs, burst, keysMax: 1 }, clock);
  }

  record(event: AuditEvent): void {
    // A request that was open when its token was revoked has the name of the token.
    if (event.outcome !== "unauthorized" || event.role !== "none" || this.#limiter.take("strangers").ok) {
      this.#log.record(event);
      return;
    }
    this.#uncounted += 1;
    this.#cancelCount ??= this.#clock.wakeAfter(everyMs, () => this.#recordCount(), false);
  }

  flushed(): Promise<void> {
    return this.#log.flushed();
  }

  async close(): Promise<void> {
    this.#cancelCount?.();
    if (this.#uncounted > 0) this.#recordCount();
    await this.#log.close();
  }

  #recordCount(): void {
    const reason = `${this.#uncounted} more requests without a valid token`;
    this.#uncounted = 0;
    this.#cancelCount = undefined;
    const who = { actor: "anonymous", role: "none", tenant: null } as const;
    this.#log.record({ action: "audit.strangers", outcome: "unauthorized", status: 401, ...who, reason });
  }
}
