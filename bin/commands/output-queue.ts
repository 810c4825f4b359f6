/** Output that waits in memory while its reader is slow, so that the writer never waits. */

import type { Clock } from "../../src/ports.ts";

/** What an `OutputQueue` needs. */
export interface OutputQueueParts {
  /** Writes what the reader takes at once, and returns the number of bytes. Throws if nothing can be written, as to a closed pipe. */
  readonly write: (bytes: Uint8Array) => number;
  readonly clock: Clock;
  /** Called after lines were dropped, when the reader has all the rest. */
  readonly dropped: (lineCount: number) => void;
}

/** Above this, the oldest output is dropped. The newest stays, as it has the reason when something ends. */
export const queueBytesMax = 8 * 1024 * 1024;
/** The memory that a piece takes beside its bytes. */
const pieceBytes = 256;
const retryMsMax = 100;
/** The end of the process waits this long for a reader that takes nothing, and `finishMsMax` in all. */
const finishIdleMs = 1_000;
const finishMsMax = 5_000;
const lineFeed = 0x0a;

/** Passes pieces of output on in their order. */
export class OutputQueue {
  readonly #parts: OutputQueueParts;
  /** The rest of the piece that is being written. It is never dropped, so no line is cut. */
  #current: Uint8Array | undefined;
  readonly #waiting: Uint8Array[] = [];
  #waitingBytes = 0;
  #droppedLines = 0;
  #cancelRetry: (() => void) | undefined;

  constructor(parts: OutputQueueParts) {
    this.#parts = parts;
  }

  /** Writes `bytes` now or later. The caller must not change them afterwards. */
  add(bytes: Uint8Array): void {
    if (bytes.length === 0) return;
    while (this.#waiting.length > 0 && this.#waitingBytes + bytes.length > queueBytesMax) this.#dropOldest();
    this.#waiting.push(bytes);
    this.#waitingBytes += bytes.length + pieceBytes;
    this.#flush(1);
  }

  /** Writes the rest before the process ends, unless the reader takes too long. `pause` stops the thread for a moment. */
  finish(pause: () => void): void {
    const { clock } = this.#parts;
    const startMs = clock.monotonicMs();
    for (let takenMs = startMs; ; pause()) {
      const hasTaken = this.#writeAvailable();
      const nowMs = clock.monotonicMs();
      if (hasTaken) takenMs = nowMs;
      if (this.#current === undefined || nowMs - takenMs >= finishIdleMs || nowMs - startMs >= finishMsMax) return;
    }
  }

  #flush(retryMs: number): void {
    const hasTaken = this.#writeAvailable();
    if (this.#current === undefined || (this.#cancelRetry !== undefined && !hasTaken)) return;
    const delayMs = hasTaken ? 1 : retryMs;
    const retry = (): void => {
      this.#cancelRetry = undefined;
      this.#flush(Math.min(2 * delayMs, retryMsMax));
    };
    this.#cancelRetry?.();
    this.#cancelRetry = this.#parts.clock.wakeAfter(delayMs, retry, false);
  }

  /** Writes until the reader takes no more. Returns whether it took anything. */
  #writeAvailable(): boolean {
    let hasTaken = false;
    for (let piece = this.#current ?? this.#next(); piece !== undefined; piece = this.#current ?? this.#next()) {
      const count = this.#write(piece);
      this.#current = count < piece.length ? piece.subarray(count) : undefined;
      if (count === 0) return hasTaken;
      hasTaken = true;
    }
    const lineCount = this.#droppedLines;
    this.#droppedLines = 0;
    if (lineCount > 0) this.#parts.dropped(lineCount);
    return hasTaken;
  }

  #write(piece: Uint8Array): number {
    try {
      return this.#parts.write(piece);
    } catch {
      // The reader is gone, or the disk is full. The process continues without this output.
      return piece.length;
    }
  }

  #next(): Uint8Array | undefined {
    const piece = this.#waiting.shift();
    if (piece !== undefined) this.#waitingBytes -= piece.length + pieceBytes;
    return piece;
  }

  #dropOldest(): void {
    const piece = this.#next() ?? Buffer.alloc(0);
    for (let at = piece.indexOf(lineFeed); at !== -1; at = piece.indexOf(lineFeed, at + 1)) this.#droppedLines += 1;
  }
}
