/**
 * Keeps failover fast under heavy load. A busy leader rarely takes snapshots, so replaying the entries after the last one can take seconds.
 * It therefore requests a standby: one follower that loads the snapshot and applies entries as they arrive. The other followers give the
 * standby a head start in a failover. The standby discards its state after the next snapshot, so an idle store has none.
 *
 *   head.standby    null ──leader requests──▶ '' ──a follower volunteers──▶ its ID ──leader uploads a snapshot──▶ null
 */

import { join } from "node:path";
import { apply } from "../core/apply/apply.ts";
import { checkEntry } from "../core/model/record-shape.ts";
import { defaultStateLimits, type State } from "../core/state/state.ts";
import { RecentBlocks } from "../history/recent-blocks.ts";
import { ignoreErrors, removeIfExists } from "../journal/fs/files.ts";
import { nodeDisk as disk } from "../journal/fs/node-disk.ts";
import type { Clock, Logger } from "../ports.ts";
import { openBackend } from "../snapshot/backends/open-backend.ts";
import { loadState } from "../snapshot/choose-snapshot.ts";
import { createState } from "../snapshot/spill-files.ts";
import { resolvesWithin, sleep } from "../system/waiting.ts";
import { readLastSeqs } from "./tables/history-table.ts";
import type { LogTable } from "./tables/log-table.ts";
import { type LogCursor, type OnEntry, readLog } from "./tables/read-log.ts";
import { downloadSnapshot, findSnapshot, type StoredSnapshot } from "./tables/snapshots.ts";

/** Dependencies for `Standby`. */
export interface StandbyDeps {
  readonly table: LogTable;
  /** This process's private directory. */
  readonly directory: string;
  /** Identifies this process. */
  readonly id: string;
  readonly clock: Clock;
  readonly logger: Logger;
}

/** The state that a standby has built up. */
export interface StandbyState {
  /** The snapshot it started from, which is stored at `path`. */
  readonly storedSnapshot: StoredSnapshot | undefined;
  readonly path: string;
  /** As of `cursor`. */
  readonly state: State;
  readonly cursor: LogCursor;
  /** Size of the entries after the snapshot. */
  readonly bytes: number;
}

const pollMs = 250;
/** Keeps each page small, because its entries are applied without yielding. */
const maxPageBytes = 256 << 10;
/** The standby's head start in a failover. */
const headStartMs = 500;
const resignTimeoutMs = 1_000;

/** Requests a standby, or withdraws the request. Either way, the current standby stops. Rejects with the driver's error. */
export async function requestStandby({ database, schema }: LogTable, epoch: number, isNeeded: boolean): Promise<void> {
  const text = `update "${schema}".head set standby = $2 where epoch = $1 and standby is distinct from $2`;
  await database.query(text, [epoch, isNeeded ? "" : null]);
}

/** Makes this process the standby when the leader requests one. */
export class Standby {
  readonly #deps: StandbyDeps;
  #following: { readonly result: Promise<StandbyState | undefined>; readonly abort: AbortController } | undefined;
  #hasOtherStandby = false;
  #isClosed = false;

  constructor(deps: StandbyDeps) {
    this.#deps = deps;
  }

  /** Call with the current `head.standby` while another process is the leader. */
  onHeadPolled(standby: string | null): void {
    this.#hasOtherStandby = standby !== null && standby !== "" && standby !== this.#deps.id;
    if (standby !== "" || this.#following !== undefined || this.#isClosed) return;
    const abort = new AbortController();
    const result = this.#follow(abort.signal).catch((err: unknown) => {
      this.#deps.logger.debug({ err }, "Cannot follow the log as a standby, so failover will be slower");
      return undefined;
    });
    this.#following = { result, abort };
    void result.then((standbyState) => {
      this.#following = undefined;
      if (standbyState === undefined) ignoreErrors(() => removeIfExists(disk, this.#path));
    });
  }

  /** How long to hold back so that the standby can become leader first. Applies only once, because the standby may have exited. */
  takeHeadStartMs(): number {
    const hasOtherStandby = this.#hasOtherStandby;
    this.#hasOtherStandby = false;
    return hasOtherStandby ? headStartMs : 0;
  }

  /** Stops following the log. Resolves to the state so far if this process is the standby. The caller must close it. */
  async finish(): Promise<StandbyState | undefined> {
    this.#following?.abort.abort();
    return this.#following?.result;
  }

  /** Stops following the log, and lets another process become the standby. */
  async close(): Promise<void> {
    this.#isClosed = true;
    if (this.#following === undefined) return;
    this.#following.abort.abort();
    const { id, clock } = this.#deps;
    // If the database is unavailable, there's no standby until the leader requests one again.
    const resigned = this.#replaceStandby(id, "").catch(() => undefined);
    await resolvesWithin(clock, resigned, resignTimeoutMs);
  }

  get #path(): string {
    return join(this.#deps.directory, "kron.standby");
  }

  async #replaceStandby(expected: string, replacement: string): Promise<boolean> {
    const { database, schema } = this.#deps.table;
    const text = `update "${schema}".head set standby = $2 where standby = $1`;
    return (await database.query(text, [expected, replacement])).rowCount === 1;
  }

  async #isStandby(): Promise<boolean> {
    const { database, schema } = this.#deps.table;
    const text = `select from "${schema}".head where standby = $1`;
    return (await database.query(text, [this.#deps.id])).rowCount === 1;
  }

  async #follow(signal: AbortSignal): Promise<StandbyState | undefined> {
    const { table, id } = this.#deps;
    if (!(await this.#replaceStandby("", id))) {
      this.#hasOtherStandby = true;
      return undefined;
    }
    const storedSnapshot = await findSnapshot(table);
    const state = await this.#load(storedSnapshot);
    let result: StandbyState | undefined;
    try {
      result = await this.#applyEntries(state, storedSnapshot, signal);
      return result;
    } finally {
      if (result === undefined) state.close();
    }
  }

  /** Follows the log until `signal` is aborted. Resolves to undefined if the state is no longer needed. */
  async #applyEntries(
    state: State,
    storedSnapshot: StoredSnapshot | undefined,
    signal: AbortSignal,
  ): Promise<StandbyState | undefined> {
    const { table, clock } = this.#deps;
    const recent = RecentBlocks.of(state);
    const onEntry: OnEntry = (index, term, entry) => apply(state, index, term, checkEntry(entry, `index ${index}`));
    const shouldContinue = (): boolean => !this.#isClosed;
    let from: LogCursor | undefined = storedSnapshot;
    for (let bytes = 0; ; ) {
      const { cursor, bytes: bytesRead } = await readLog(table, onEntry, { from, maxPageBytes, shouldContinue });
      from = cursor;
      bytes += bytesRead;
      await sleep(clock, pollMs, signal);
      if (this.#isClosed || state.spill?.failure !== undefined) return undefined;
      if (signal.aborted) return { storedSnapshot, path: this.#path, state, cursor, bytes };
      if (!(await this.#isStandby())) return undefined;
      if (recent.waiting.length === 0) continue;
      // If this process becomes the leader, it should only write history that the current leader hasn't.
      const lastSeqs = await readLastSeqs(table);
      recent.remove(({ header }) => header.lastSeq <= (lastSeqs.get(header.series) ?? 0));
    }
  }

  async #load(storedSnapshot: StoredSnapshot | undefined): Promise<State> {
    const { table, clock } = this.#deps;
    if (storedSnapshot === undefined) return createState();
    removeIfExists(disk, this.#path);
    await downloadSnapshot(table, storedSnapshot, disk, this.#path);
    const backend = await openBackend(this.#path, storedSnapshot.kind, { disk, clock });
    try {
      const journal = { uuid: undefined, firstIndex: storedSnapshot.seq + 1, hasSegments: true };
      return (await loadState(backend, defaultStateLimits, journal)).state;
    } finally {
      await backend.close();
    }
  }
}
