/** Moves closed blocks from memory to the archive, and drops old ones there. Blocks are compressed, and synced only for a checkpoint. */

import { assert } from "../core/assert.ts";
import { KronError } from "../core/errors.ts";
import type { CheckpointedHistory } from "../snapshot/checkpoint.ts";
import { type ReportSnapshot, writeError } from "../snapshot/problems.ts";
import type { Archive } from "./archive.ts";
import { type Block, deflated } from "./block.ts";
import { chooseDropped, type DropNote, exceededBy, readDropNote, withDropped } from "./dropping.ts";
import type { History } from "./history.ts";
import type { Series } from "./summary.ts";

/** Blocks that are compressed at one time. The syncs of the journal need the same threads. */
const blocksAtOnce = 4;
/** If the archive fails for so long, rows are given up, dead runs last. */
const waitingBytesMax = 128 << 20;

/** Writes the history of the process that owns a log. */
export class HistoryWriter implements CheckpointedHistory {
  readonly #history: History;
  readonly #archive: Archive;
  readonly #report: ReportSnapshot;
  /** Writes some of the blocks that wait. */
  #writing: Promise<void> | undefined;
  #note: DropNote | undefined;
  /** The note as the archive has it. */
  #writtenNote: string | undefined;
  #isExceeded = false;
  #isClosed = false;

  constructor(history: History, report: ReportSnapshot) {
    this.#history = history;
    assert(history.archive !== undefined, "written history has an archive");
    this.#archive = history.archive;
    this.#report = report;
    history.recent.onClosed = () => this.#wake();
    if (history.recent.waiting.length > 0) this.#wake();
  }

  cut(): void {
    this.#history.recent.closeAll();
  }

  async flush(count: number): Promise<void> {
    try {
      while (this.#history.recent.waiting.some(({ header }) => header.firstN <= count)) await this.#writeSome();
      await this.#archive.sync();
    } catch (error) {
      throw writeError("the history", error);
    }
  }

  async dropOld(nowMs: number): Promise<void> {
    const archive = this.#archive;
    const { retention } = this.#history;
    this.#note ??= await readDropNote(archive);
    this.#writtenNote ??= JSON.stringify(this.#note);
    let left = await archive.segments();
    for (const [segment, reason] of chooseDropped(left, retention, nowMs)) {
      const others = left.filter((one) => one !== segment);
      const oldest = others.find(({ series }) => series === segment.series);
      const throughN = Math.min(segment.lastN, (oldest?.firstN ?? Number.POSITIVE_INFINITY) - 1);
      const note: DropNote = { dropped: withDropped(this.#note.dropped, segment, reason, throughN) };
      if (await archive.drop(segment, JSON.stringify(note))) [left, this.#note] = [others, note];
    }
    const { dropped } = this.#note;
    const through = (series: Series): number =>
      Math.max(0, ...dropped.filter((one) => one.series === series).map(({ throughN }) => throughN));
    this.#history.droppedThrough = { jobs: through("jobs"), dead: through("dead") };
    const exceededBytes = exceededBy(left, retention);
    if (exceededBytes !== undefined && !this.#isExceeded)
      this.#report({ kind: "dead-runs-large", sizeBytes: exceededBytes });
    this.#isExceeded = exceededBytes !== undefined;
    // Written last, as a full disk needs the space first.
    const text = JSON.stringify({ dropped, exceededBytes });
    if (text !== this.#writtenNote) await archive.writeDropped(text);
    this.#writtenNote = text;
  }

  async close(): Promise<void> {
    this.#isClosed = true;
    await this.#writing?.catch(() => undefined);
    this.#archive.close();
  }

  /** After an error, the next block tries again. The next checkpoint reports it. */
  #wake(): void {
    if (this.#writing !== undefined || this.#isClosed) return;
    const goOn = (): void => {
      if (this.#history.recent.waiting.length > 0) this.#wake();
    };
    this.#writeSome().then(goOn, (cause: unknown) => this.#limitMemory(cause));
  }

  #writeSome(): Promise<void> {
    this.#writing ??= this.#write().finally(() => {
      this.#writing = undefined;
    });
    return this.#writing;
  }

  async #write(): Promise<void> {
    const { recent } = this.#history;
    // `apply` is under way.
    await Promise.resolve();
    const blocks = recent.waiting.slice(0, blocksAtOnce);
    const stored = await Promise.all(blocks.map(deflated));
    for (const [at, block] of stored.entries()) {
      if (this.#isClosed) throw new KronError("KRON_STOPPED", "The runtime has been shut down");
      await this.#archive.append(block);
      recent.remove((one) => one === blocks[at]);
    }
  }

  #limitMemory(cause: unknown): void {
    const { recent } = this.#history;
    if (recent.waitingBytes <= waitingBytesMax) return;
    recent.remove(({ header }: Block) => header.series !== "dead");
    if (recent.waitingBytes > waitingBytesMax / 2) recent.remove(() => true);
    this.#report({ kind: "history-lost", cause });
  }
}
