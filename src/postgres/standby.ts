/**
 * Keeps failover fast under heavy load. A busy leader rarely takes snapshots, so replaying the entries after the last one can take seconds.
 * It therefore requests a standby: one follower that loads the snapshot and applies entries as they arrive. The other followers give the
 * standby a head start in a failover. The standby discards its state after the next snapshot, so an idle store has none.
 *
 *   head.reader    null ──leader requests──▶ '' ──a follower volunteers──▶ its ID ──leader uploads a snapshot──▶ null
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

/** Dependencies for `ReadAhead`. */
export interface ReadAheadParts {
  readonly table: LogTable;
  /** This process's private directory. */
  readonly directory: string;
  /** Identifies this process. */
  readonly id: string;
  readonly clock: Clock;
  readonly logger: Logger;
}

/** The state that a standby has built up. */
export interface Ahead {
  /** The snapshot it started from, which is stored at `path`. */
  readonly copy: StateCopy | undefined;
  readonly path: string;
  /** As of `cursor`. */
  readonly state: State;
  readonly cursor: LogCursor;
  /** Size of the entries after the snapshot. */
  readonly bytes: number;
}

const pollMs = 250;
/** Keeps each page small, because its entries are applied without yielding. */
const answerBytesMax = 256 << 10;
/** The standby's head start in a failover. */
const turnMs = 500;
const leaveMsMax = 1_000;

/** Requests a standby, or withdraws the request. Either way, the current standby stops. Rejects with the driver's error. */
export async function askForReader({ database, schema }: LogTable, epoch: number, isNeeded: boolean): Promise<void> {
  const text = `update "${schema}".head set reader = $2 where epoch = $1 and reader is distinct from $2`;
  await database.query(text, [epoch, isNeeded ? "" : null]);
}

/** Makes this process the standby when the leader requests one. */
export class ReadAhead {
  readonly #parts: ReadAheadParts;
  #reading: { readonly result: Promise<Ahead | undefined>; readonly end: AbortController } | undefined;
  #isElsewhere = false;
  #isClosed = false;

  constructor(parts: ReadAheadParts) {
    this.#parts = parts;
  }

  /** Call with the current `head.reader` while another process is the leader. */
  note(reader: string | null): void {
    this.#isElsewhere = reader !== null && reader !== "" && reader !== this.#parts.id;
    if (reader !== "" || this.#reading !== undefined || this.#isClosed) return;
    const end = new AbortController();
    const result = this.#read(end.signal).catch((err: unknown) => {
      this.#parts.logger.debug({ err }, "Cannot follow the log as a standby, so failover will be slower");
      return undefined;
    });
    this.#reading = { result, end };
    void result.then((ahead) => {
      this.#reading = undefined;
      if (ahead === undefined) quietly(() => removeIfThere(disk, this.#path));
    });
  }

  /** How long to hold back so that the standby can become leader first. Applies only once, because the standby may have exited. */
  waitMs(): number {
    const isElsewhere = this.#isElsewhere;
    this.#isElsewhere = false;
    return isElsewhere ? turnMs : 0;
  }

  /** Stops following the log. Resolves to the state so far if this process is the standby. */
  async finish(): Promise<Ahead | undefined> {
    this.#reading?.end.abort();
    return this.#reading?.result;
  }

  /** Stops following the log, and lets another process become the standby. */
  async close(): Promise<void> {
    this.#isClosed = true;
    if (this.#reading === undefined) return;
    this.#reading.end.abort();
    const { id, clock } = this.#parts;
    // If the database is unavailable, there's no standby until the leader requests one again.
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
      // If this process becomes the leader, it should only write history that the current leader hasn't.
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
