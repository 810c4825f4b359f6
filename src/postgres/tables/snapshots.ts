/**
 * Copies of the state in the database. A new owner loads the newest copy, and reads only the entries after it.
 *
 * A copy is a snapshot file in compressed parts. It is complete when its last row exists, which describes it. Only then are the entries
 * and copies before it deleted. So every snapshot of the database has a copy and all entries after it, or all entries.
 */

import { promisify } from "node:util";
import { constants, deflateRaw, inflateRaw } from "node:zlib";
import { readFully, writeFully } from "../../journal/fs/files.ts";
import type { Disk, SnapshotStore } from "../../ports.ts";
import { KronError } from "../../primitives/errors.ts";
import { type Query, throwStoreError } from "../database.ts";
import { type LogTable, notOwner } from "./log-table.ts";

/** The state as of the entry `seq`. */
export interface StateCopy {
  /** Of the owner that made it. */
  readonly epoch: number;
  /** Counts the attempts of that owner to make a copy. */
  readonly number: number;
  readonly seq: number;
  /** Of the last row of the log that the copy replaces. */
  readonly position: number;
  readonly kind: SnapshotStore["kind"];
  readonly parts: number;
}

const partBytes = 1 << 20;
/** The part that describes the copy; the others count from 0. */
const headPart = -1;
const partsAtOnce = 8;
/** Rows of the log that one statement deletes. */
const deletedRowsMax = 10_000;
/** One call of zlib handles a whole part. */
const zlibOptions = { level: constants.Z_BEST_SPEED, chunkSize: partBytes };

/** The newest complete copy; undefined if there is none. Rejects with `KRON_STORE_FAILED`. */
export async function findCopy(table: LogTable, query = queryOf(table)): Promise<StateCopy | undefined> {
  const text = `select bytes from "${table.schema}".snapshot
    where part = ${headPart} order by epoch desc, number desc limit 1`;
  const [row] = (await query(text).catch(throwStoreError)).rows;
  return row === undefined ? undefined : (JSON.parse(String(row.bytes)) as StateCopy);
}

/** Writes a copy to a file. Rejects with `KRON_STORE_FAILED`, and `KRON_SNAPSHOT_CORRUPT` when a part is missing or damaged. */
export async function downloadCopy(
  table: LogTable,
  copy: StateCopy,
  disk: Disk,
  path: string,
  query = queryOf(table),
): Promise<void> {
  const text = `select part, bytes from "${table.schema}".snapshot
    where epoch = $1 and number = $2 and part >= $3 and part < $3 + ${partsAtOnce}`;
  const file = disk.openWrite(path, { create: true });
  try {
    for (let first = 0; first < copy.parts; first += partsAtOnce) {
      const { rows } = await query(text, [copy.epoch, copy.number, first]).catch(throwStoreError);
      const read = async (part: number): Promise<Uint8Array> => {
        const bytes = rows.find((row) => row.part === part)?.bytes;
        if (!(bytes instanceof Uint8Array)) throw missing(copy, part);
        return promisify(inflateRaw)(bytes, zlibOptions).catch((cause) => Promise.reject(missing(copy, part, cause)));
      };
      const length = Math.min(partsAtOnce, copy.parts - first);
      const parts = await Promise.all(Array.from({ length }, (_, at) => read(first + at)));
      for (const [at, bytes] of parts.entries()) writeFully(disk, file, bytes, (first + at) * partBytes);
    }
  } finally {
    disk.close(file);
  }
}

/**
 * Uploads the file at `path`, which is the state as of `copy.seq`. Rejects with the error of the driver or the disk, and with
 * `KRON_NOT_LEADER` once the copy is no longer wanted, another process owns the log, or the database has lost entries or parts.
 */
export async function uploadCopy(
  table: LogTable,
  copy: Omit<StateCopy, "parts" | "position">,
  disk: Disk,
  path: string,
  isWanted: () => boolean,
): Promise<StateCopy> {
  const { database, schema } = table;
  const { epoch, number, seq } = copy;
  const log = `from "${schema}".log`;
  const found = await database.query(`select position ${log} where last <= $1 order by position desc limit 1`, [seq]);
  const position = Number(found.rows[0]?.position ?? 0);
  const insert = async (part: number, bytes: Uint8Array, condition: string): Promise<void> => {
    const text = `insert into "${schema}".snapshot (epoch, number, part, bytes)
      select epoch, $2::int, $3::int, $4::bytea from "${schema}".head where epoch = $1 ${condition}`;
    if (!isWanted() || (await database.query(text, [epoch, number, part, bytes])).rowCount !== 1) throw notOwner();
  };
  const file = disk.openRead(path);
  try {
    const bytes = disk.size(file);
    const parts = Math.ceil(bytes / partBytes);
    const compress = (part: number): Promise<Uint8Array> => {
      const chunk = Buffer.alloc(Math.min(partBytes, bytes - part * partBytes));
      if (readFully(disk, file, chunk, part * partBytes) === chunk.length)
        return promisify(deflateRaw)(chunk, zlibOptions);
      return Promise.reject(new KronError("KRON_SNAPSHOT_FAILED", "The copy of the snapshot ended early"));
    };
    for (let first = 0; first < parts; first += partsAtOnce) {
      const length = Math.min(partsAtOnce, parts - first);
      const compressed = await Promise.all(Array.from({ length }, async (_, at) => compress(first + at)));
      for (const [at, one] of compressed.entries()) await insert(first + at, one, "");
    }
    const made = { ...copy, position, parts };
    // A standby may have taken over since the first part.
    const isWhole = `and exists (select ${log} where position = ${position} and last = ${seq})
      and ${parts} = (select count(*) from "${schema}".snapshot where epoch = $1 and number = $2)`;
    await insert(headPart, Buffer.from(JSON.stringify(made)), `${isWhole} for share`);
    return made;
  } finally {
    disk.close(file);
  }
}

/**
 * Deletes the copies and entries that `copy` replaces. Deletes nothing once another process owns
 * the log, as that may be reading them. Rejects with the error of the driver.
 */
export async function deleteBefore({ database, schema }: LogTable, copy: StateCopy): Promise<void> {
  const { epoch, number, position } = copy;
  const isAllowed = `exists (select from "${schema}".head where epoch = $1 for share)
    and exists (select from "${schema}".snapshot where epoch = $1 and number = $2 and part = ${headPart})`;
  // The oldest copy says where an earlier call has ended, as it is deleted last. A search in the log would pass all its dead rows.
  const oldest = `select bytes from "${schema}".snapshot where part = ${headPart}
    and (epoch, number) < ($1, $2) order by epoch, number limit 1`;
  const before = JSON.parse(
    String((await database.query(oldest, [epoch, number])).rows[0]?.bytes ?? "{}"),
  ) as Partial<StateCopy>;
  // The last row stays, as the next append looks for it. The rows of new owners stay, as they keep earlier owners out.
  const entries = `delete from "${schema}".log
    where position >= $3 and position < $4 and frames is not null and ${isAllowed}`;
  for (let first = before.position ?? 0; first < position; first += deletedRowsMax) {
    await database.query(entries, [epoch, number, first, Math.min(first + deletedRowsMax, position)]);
  }
  const copies = `delete from "${schema}".snapshot where (epoch, number) < ($1, $2) and ${isAllowed}`;
  await database.query(copies, [epoch, number]);
}

function queryOf({ database }: LogTable): Query {
  return (text, values) => database.query(text, values);
}

function missing({ seq }: StateCopy, part: number, cause?: unknown): KronError {
  const message = `Expected part ${part} of the state as of entry ${seq} in the database`;
  return new KronError("KRON_SNAPSHOT_CORRUPT", message, { cause, hint: "Restore the database from a backup" });
}
