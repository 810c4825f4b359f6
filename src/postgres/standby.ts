/**
 * Keeps taking over short under a high load. The owner then copies its state seldom, and the entries after the copy take seconds to read.
 * So it asks for a _reader_: one other process, which loads the copy and applies entries as they come. The others let the reader take over
 * first. After the next copy the reader drops its state, so an idle store has none.
 *
 *     head.reader    null ──the owner asks──▶ '' ──a process answers──▶ its id ──the owner has made a copy──▶ null
 */

import { join } from "node:path";
import { apply } from "../core/apply/apply.ts";
import { checkEntry } from "../core/model/record-shape.ts";
import { defaultStateLimits, State } from "../core/state/state.ts";
import { RecentBlocks } from "../history/recent-blocks.ts";
import { quietly, removeIfThere } from "../journal/fs/files.ts";
import { nodeDisk as disk } from "../journal/fs/node-disk.ts";
import type { Clock, Logger } from "../ports.ts";
import { openKind } from "../snapshot/backends/open-backend.ts";
import { loadState } from "../snapshot/choose-snapshot.ts";
import { pause, within } from "../system/waiting.ts";
import { storedCounts } from "./tables/history-table.ts";
import type { LogTable } from "./tables/log-table.ts";
import { type LogCursor, type OnEntry, readLog } from "./tables/read-log.ts";
import { downloadCopy, findCopy, type StateCopy } from "./tables/snapshots.ts";

/** The parts that `ReadAhead` needs. */
export interface ReadAheadParts {
  readonly table: LogTable;
  /** A private directory of this process. */
  readonly directory: string;
  /** Identifies this process. */
  readonly id: string;
  readonly clock: Clock;
  readonly logger: Logger;
}

/** What a reader has read. */
export interface Ahead {
  /** The copy that it began with, which is in the file at `path`. */
  readonly copy: StateCopy | undefined;
  readonly path: string;
  /** As of `cursor`. */
  readonly state: State;
  readonly cursor: LogCursor;
  /** Of the entries after the copy. */
  readonly bytes: number;
}

const pollMs = 250;
/** The entries of one answer are applied without a pause. */
const answerBytesMax = 256 << 10;
/** The reader's head start in a failover. */
const turnMs = 500;
const leaveMsMax = 1_000;

/** Asks for a reader, or says that none is needed. An earlier reader stops. Rejects with the error of the driver. */
export async function askForReader({ database, schema }: LogTable, epoch: number, isNeeded: boolean): Promise<void> {
  const text = `update "${schema}".head set reader = $2 where epoch = $1 and reader is distinct from $2`;
  await database.query(text, [epoch, isNeeded ? "" : null]);
}

/** This process as a possible reader of the log. */
export class ReadAhead {
  readonly #parts: ReadAheadParts;
  #reading: { readonly result: Promise<Ahead | undefined>; readonly end: AbortController } | undefined;
  #isElsewhere = false;
  #isClosed = false;

  constructor(parts: ReadAheadParts) {
    this.#parts = parts;
  }

  /** Call it with `head.reader` while another process is the owner. */
  note(reader: string | null): void {
    this.#isElsewhere = reader !== null && reader !== "" && reader !== this.#parts.id;
    if (reader !== "" || this.#reading !== undefined || this.#isClosed) return;
    const end = new AbortController();
    const result = this.#read(end.signal).catch((err: unknown) => {
      this.#parts.logger.debug({ err }, "The log cannot be read ahead, so taking over will take longer");
      return undefined;
    });
    this.#reading = { result, end };
    void result.then((ahead) => {
      this.#reading = undefined;
      if (ahead === undefined) quietly(() => removeIfThere(disk, this.#path));
    });
  }

  /** How long to hold back so that the reader can take over first. Applies only once per reader, which may have exited. */
  waitMs(): number {
    const isElsewhere = this.#isElsewhere;
    this.#isElsewhere = false;
    return isElsewhere ? turnMs : 0;
  }

  /** Stops reading. Resolves with what was read, if this process is the reader. */
  async finish(): Promise<Ahead | undefined> {
    this.#reading?.end.abort();
    return this.#reading?.result;
  }

  /** Stops reading, and lets another process be the reader. */
  async close(): Promise<void> {
    this.#isClosed = true;
    if (this.#reading === undefined) return;
    this.#reading.end.abort();
    const { id, clock } = this.#parts;
    // If the database is away, there is no reader until the owner asks again.
    const left = this.#replaceReader(id, "").catch(() => undefined);
    await within(clock, left, leaveMsMax);
  }

  get #path(): string {
    return join(this.#parts.directory, "kron.ahead");
  }

  async #replaceReader(before: string, after: string): Promise<boolean> {
    const { database, schema } = this.#parts.table;
    const text = `update "${schema}".head set reader = $2 where reader = $1`;
    return (await database.query(text, [before, after])).rowCount === 1;
  }

  async #isReader(): Promise<boolean> {
    const { database, schema } = this.#parts.table;
    const text = `select from "${schema}".head where reader = $1`;
    return (await database.query(text, [this.#parts.id])).rowCount === 1;
  }

  async #read(end: AbortSignal): Promise<Ahead | undefined> {
    const { table, id, clock } = this.#parts;
    if (!(await this.#replaceReader("", id))) {
      this.#isElsewhere = true;
      return undefined;
    }
    const copy = await findCopy(table);
    const state = await this.#load(copy);
    const recent = RecentBlocks.of(state);
    const onEntry: OnEntry = (index, term, entry) => apply(state, index, term, checkEntry(entry, `index ${index}`));
    const isWanted = (): boolean => !this.#isClosed;
    let from: LogCursor | undefined = copy;
    for (let bytes = 0; ; ) {
      const { cursor, bytes: more } = await readLog(table, onEntry, { from, answerBytesMax, isWanted });
      from = cursor;
      bytes += more;
      await pause(clock, pollMs, end);
      if (end.aborted) return { copy, path: this.#path, state, cursor, bytes };
      if (!(await this.#isReader())) return undefined;
      if (recent.waiting.length === 0) continue;
      // As the next owner, this process must write only the history that the present one has not.
      const counts = await storedCounts(table);
      recent.remove(({ header }) => header.lastN <= (counts.get(header.series) ?? 0));
    }
  }

  async #load(copy: StateCopy | undefined): Promise<State> {
    const { table, clock } = this.#parts;
    if (copy === undefined) return new State();
    removeIfThere(disk, this.#path);
    await downloadCopy(table, copy, disk, this.#path);
    const store = await openKind(this.#path, copy.kind, { disk, clock });
    try {
      return loadState(store, defaultStateLimits, { uuid: undefined, firstIndex: copy.seq + 1, hasSegments: true })
        .state;
    } finally {
      await store.close();
    }
  }
}
