import { Duplex } from "node:stream";
import type { Chunk, Cursor } from "../tables/relay-tables.ts";

/** Writes wait while the peer has this much left to consume, which limits what a connection keeps in the database. */
export const windowBytes = 1024 * 1024;

/**
 * One end of a connection through the database. It turns writes into numbered chunks and back, and leaves the I/O to a
 * `Relay`. There's no half-open state: ending either side closes both.
 */
export class RelaySocket extends Duplex {
  readonly id: string;
  /** Whether the socket keeps the process alive. */
  hasRef = true;
  /** Whether the peer has ended the connection. */
  hasPeerEnded = false;
  /** Whether the database has this side's last chunk. */
  hasSentEnd = false;
  /** While this returns false, input may be delayed. It may only become true again along with a write. */
  isExpectingInput = (): boolean => true;
  readonly #owner: SocketOwner;

  #output: Buffer[] = [];
  /** Chunks that the database hasn't confirmed yet. They're sent again, unchanged, after an error. */
  #unconfirmed: Chunk[] = [];
  #sentCount = 0;
  #writtenBytes = 0;
  #peerConsumedBytes = 0;
  #resumeWriting: (() => void) | undefined;
  #shouldPing = false;
  #isEnding = false;

  #receivedCount = 0;
  #deletedCount = 0;
  #receivedBytes = 0;
  #consumedBytes = 0;
  #reportedBytes = 0;

  constructor(id: string, owner: SocketOwner) {
    super({ allowHalfOpen: false });
    this.id = id;
    this.#owner = owner;
  }

  get cursor(): Cursor {
    return { connection: this.id, first: this.#deletedCount, next: this.#receivedCount };
  }

  ref(): void {
    this.hasRef = true;
    this.#owner.onRefChanged();
  }

  unref(): void {
    this.hasRef = false;
    this.#owner.onRefChanged();
  }

  /** Sends a chunk even if there's no output. */
  ping(): void {
    this.#shouldPing = true;
    this.#owner.wake();
  }

  /** Returns the chunks for the next exchange. Call `confirm` if it succeeds. */
  takeChunks(): readonly Chunk[] {
    if (this.hasSentEnd || this.#unconfirmed.at(-1)?.bytes === null) return this.#unconfirmed;

    if (this.#output.length > 0 || this.#shouldPing) this.#addChunk(Buffer.concat(this.#output.splice(0)));
    if (this.#isEnding) this.#addChunk(null);
    this.#shouldPing = false;
    return this.#unconfirmed;
  }

  #addChunk(bytes: Buffer | null): void {
    this.#unconfirmed.push({ connection: this.id, number: this.#sentCount, consumed: this.#consumedBytes, bytes });
    this.#sentCount += 1;
    this.#reportedBytes = this.#consumedBytes;
  }

  /** Records that an exchange has stored this side's chunks, and deleted the ones that it had received. */
  confirm(): void {
    this.#deletedCount = this.#receivedCount;
    if (this.#unconfirmed.splice(0).at(-1)?.bytes !== null) return;

    this.hasSentEnd = true;
    this.destroy();
  }

  /** Handles the peer's next chunk. Emits `accept` for the first one. */
  receive({ number, consumed, bytes }: Chunk): void {
    // The database has lost a chunk, as it does when it's restored.
    if (number !== this.#receivedCount) this.destroy();
    this.#receivedCount = number + 1;
    this.hasPeerEnded = bytes === null;
    if (this.destroyed) return;
    if (number === 0) this.emit("accept");

    this.#peerConsumedBytes = consumed;
    this.#resumeIfRoom();

    this.#receivedBytes += bytes?.length ?? 0;
    if (bytes?.length !== 0 && this.push(bytes)) this.#markConsumed();
  }

  override _read(): void {
    this.#markConsumed();
  }

  #markConsumed(): void {
    this.#consumedBytes = this.#receivedBytes;
    if (this.#consumedBytes - this.#reportedBytes >= windowBytes / 2) this.ping();
  }

  override _write(bytes: Buffer, _encoding: string, done: () => void): void {
    // The caller may reuse its buffer.
    this.#output.push(Buffer.from(bytes));
    this.#writtenBytes += bytes.length;
    this.#owner.wake();

    this.#resumeWriting = done;
    this.#resumeIfRoom();
  }

  #resumeIfRoom(): void {
    if (this.#writtenBytes - this.#peerConsumedBytes >= windowBytes && !this.hasPeerEnded) return;
    const resume = this.#resumeWriting;
    this.#resumeWriting = undefined;
    resume?.();
  }

  override _final(done: () => void): void {
    this.#end();
    done();
  }

  override _destroy(error: Error | null, done: (error: Error | null) => void): void {
    this.#end();
    this.unref();
    done(error);
  }

  #end(): void {
    if (!this.#isEnding) this.#owner.wake();
    this.#isEnding = true;
  }
}

/** What a socket needs from its relay. */
export interface SocketOwner {
  /** Requests an exchange. */
  wake(): void;
  onRefChanged(): void;
}
