/**
 * Converts a store to files, for commands that read or change a data directory: a copy of the state, the entries
 * after it, and the history. Entries that a command has added are then appended to the store, if it has not changed meanwhile.
 */

import type { StoreSettings } from "../config/store-options.ts";
import { isKronError, KronError } from "../core/errors.ts";
import { everyRow } from "../core/history.ts";
import type { Entry } from "../core/record.ts";
import { SegmentFiles } from "../history/segment-files.ts";
import { openJournal } from "../journal/journal.ts";
import { nodeDisk } from "../journal/node-disk.ts";
import { createJournal } from "../journal/opening.ts";
import { readJournal } from "../journal/reader.ts";
import type { Clock, LogSink, Random } from "../ports.ts";
import { snapshotPath } from "../snapshot/snapshot-files.ts";
import { systemClock } from "../system/system.ts";
import { type Query, throwStoreError } from "./database.ts";
import { downloadHistory } from "./history-table.ts";
import { LeaderLease } from "./leader-lease.ts";
import { type LogTable, termOf } from "./log-table.ts";
import { PostgresLog, type PostgresLogParts } from "./postgres-log.ts";
import { readLog } from "./read-log.ts";
import { downloadCopy, findCopy } from "./state-copies.ts";
import { StoreNode } from "./store-node.ts";

interface Tools {
  readonly clock: Clock;
  readonly random: Random;
}

const ignored: LogSink = {
  committed: () => undefined,
  settled: () => undefined,
  refused: () => undefined,
  failed: () => undefined,
};

/**
 * Writes the store to `directory`, which must be empty, and returns the index of its last entry. Rejects with errors of
 * the database, the disk and the journal.
 */
export async function writeFiles(
  table: LogTable,
  directory: string,
  tools: Tools,
  { withHistory = true } = {},
): Promise<number> {
  const { uuid } = await table.head();
  // The owner may replace the copy and delete entries meanwhile.
  const read = async (query: Query): Promise<number> => {
    await query("set transaction isolation level repeatable read, read only");
    if (withHistory) {
      const history = new SegmentFiles({ directory, disk: nodeDisk, count: 0, retention: everyRow });
      await downloadHistory(table, query, history).finally(() => history.close());
    }
    return writeFrom(query, table, uuid, directory, tools);
  };
  return table.database
    .transaction(read)
    .catch((error) => (isKronError(error) ? Promise.reject(error) : throwStoreError(error)));
}

async function writeFrom(
  query: Query,
  table: LogTable,
  uuid: Uint8Array,
  directory: string,
  tools: Tools,
): Promise<number> {
  const copy = await findCopy(table, query);
  if (copy !== undefined) await downloadCopy(table, copy, nodeDisk, snapshotPath(directory, copy.kind), query);
  const base = copy === undefined ? undefined : { index: copy.seq, term: termOf(copy.epoch), uuid };
  createJournal(directory, nodeDisk, { uuid, firstIndex: (copy?.seq ?? 0) + 1 });
  const journal = await openJournal(
    {
      ...tools,
      directory,
      disk: nodeDisk,
      durability: { kind: "everysec" },
      profile: "standard",
      report: () => undefined,
    },
    () => undefined,
    base,
  );
  try {
    journal.start(ignored);
    const propose = (_index: number, _term: number, entry: Entry): void => journal.propose(entry);
    const isWanted = (): Promise<boolean> => journal.drain().then(() => true);
    return (await readLog(table, propose, { from: copy, query, isWanted })).cursor.seq;
  } finally {
    await journal.close();
  }
}

/** Copies the store to a temporary directory. Rejects as `StoreNode.open` and `writeFiles` do. */
export async function copyStore(
  settings: StoreSettings,
  random: Random,
): Promise<{ readonly directory: string; readonly remove: () => Promise<void> }> {
  const tools = { clock: systemClock(), random };
  const node = await StoreNode.open(settings, tools);
  try {
    await writeFiles(node.table, node.directory, tools);
    return { directory: node.directory, remove: () => node.close() };
  } catch (error) {
    await node.close();
    throw error;
  }
}

/**
 * Appends the entries of the files of `node` that follow `lastIndex`, the last entry of its log. Returns the new last entry. Rejects, and
 * appends nothing, with `KRON_STORE_HELD` if a node runs the timers, and with `KRON_CONFLICT` if the log has changed.
 */
export async function appendFromFiles(node: StoreNode, lastIndex: number, { clock }: Tools): Promise<number> {
  const { table } = node;
  const entries: Entry[] = [];
  readJournal(node.directory, nodeDisk, (index, _term, entry) => {
    if (index > lastIndex) entries.push(entry);
  });
  if (entries.length === 0) return lastIndex;
  const takenMs = clock.monotonicMs();
  const holding = await table.take(await node.endedOwner());
  if (holding === undefined) throw changed("KRON_STORE_HELD", "An application ran the timers");
  const lease = new LeaderLease(table, clock, holding.epoch, takenMs);
  try {
    if (holding.seq !== lastIndex) throw changed("KRON_CONFLICT", "Somebody else has changed the timers");
    await append({ table, lease, clock, lastIndex }, entries);
    return lastIndex + entries.length;
  } finally {
    await lease.close();
  }
}

async function append(parts: Omit<PostgresLogParts, "sink">, entries: readonly Entry[]): Promise<void> {
  let failure: KronError | undefined;
  const refused = (_entries: readonly Entry[], error: KronError): void => {
    failure ??= error;
  };
  const log = new PostgresLog({ ...parts, sink: { ...ignored, refused } });
  for (const entry of entries) log.propose(entry);
  await log.drain();
  await log.close();
  if (failure !== undefined) throw failure;
}

function changed(code: "KRON_STORE_HELD" | "KRON_CONFLICT", why: string): KronError {
  return new KronError(code, `${why} during this command, which has changed nothing`, {
    hint: "Repeat the command without --offline",
  });
}
