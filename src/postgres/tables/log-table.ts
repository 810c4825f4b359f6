/**
 * The log in the database, and the right to write to it.
 *
 * The log is a chain of rows with consecutive positions, and each position can be taken once. A new owner appends a row without entries, which
 * has its epoch. An owner appends only behind a row of its own. So a process that was frozen or cut off can do no harm. The lease only
 * tells the others when to try to take over.
 *
 *     position   4        5        6        7        8
 *     epoch      A        A        B        B        B
 *     entries    10…12    13       none     14…20    21
 *                                  ▲ B takes over, so A cannot write position 6
 */

import { formatInstant } from "../../core/time/instant.ts";
import { codeOf, KronError } from "../../primitives/errors.ts";
import { type Database, type Prepared, prepare, type Query, throwStoreError } from "../database.ts";

/** A plan that is made for a nearly empty table reads all of it, also when it has grown. So the first appends are planned one by one. */
const unpreparedAppends = 100;
const nowUs = "(extract(epoch from clock_timestamp()) * 1000000)::bigint";

/** The owner of a log. */
export interface Head {
  readonly uuid: Uint8Array;
  readonly epoch: number;
  /** What the owner has published about itself. */
  readonly address: string | undefined;
  /** Whether the lease is valid. */
  readonly isOwned: boolean;
  /** See `standby.ts`. */
  readonly reader: string | null;
}

/** This process's term as the leader. */
export interface Holding {
  /** The last entry. */
  readonly seq: number;
  /** The time of the database in microseconds, but greater than that of all owners before. */
  readonly epoch: number;
  readonly uuid: Uint8Array;
  /** Whether the database has crashed or was replaced since the last owner had its lease. */
  readonly mayLackEntries: boolean;
}

/** Where the entries of one owner end. */
interface End {
  readonly seq: number;
  /** When the database got the last of them; undefined if that row was removed. */
  readonly madeAtMs: number | undefined;
  /** False if the database has lost the row by which this owner took over. */
  readonly isKnown: boolean;
  readonly isOwner: boolean;
}

/** The last entry that the database has confirmed to this process as an owner. */
interface Confirmed {
  readonly epoch: number;
  seq: number;
}

/** The SQL statements that append to the log and decide who leads. */
export class LogTable {
  readonly database: Database;
  readonly schema: string;
  readonly leaseMs: number;
  /** The last row of the log, as a subquery. */
  readonly #tail: string;
  readonly #lease: string;
  /** Whether the row in `witness` is the one that an owner wrote. A crash empties that table, and a restored row has another `xmin`. */
  readonly #isWitnessed: string;
  readonly #append: Prepared;
  #appendCount = 0;
  /** The newest comes last. Earlier ones wait for `findLoss`. */
  #confirmed: Confirmed[] = [];
  #doubt: KronError | undefined;

  constructor(database: Database, schema: string, leaseMs: number) {
    this.database = database;
    this.schema = schema;
    this.leaseMs = leaseMs;
    this.#tail = `(select position, last, epoch, made from "${schema}".log order by position desc limit 1) tail`;
    this.#lease = `"${schema}".lease`;
    this.#isWitnessed = `exists (select from "${schema}".witness where xmin::text::bigint = xact % 4294967296)`;
    // The setting of the server may change at any time.
    const synced = `case when $5 and current_setting('synchronous_commit') = 'off'
      then set_config('synchronous_commit', 'on', true) = 'on' else true end`;
    this.#append = prepare(`insert into "${schema}".log (position, last, epoch, frames)
      select position + 1, $2, epoch, $4 from ${this.#tail} where last = $1 and epoch = $3 and ${synced}
      on conflict (position) do nothing`);
  }

  /** The expression that begins a lease. A sequence changes in place, and leaves no dead rows. */
  get #extend(): string {
    return `setval('${this.#lease}', ${nowUs} / 1000 + ${Math.ceil(this.leaseMs)})`;
  }

  get #isOwned(): string {
    return `(select last_value > ${nowUs} / 1000 from ${this.#lease})`;
  }

  /** The statement that writes the row in `witness`, if `source` has a row. */
  #witness(source: string): string {
    return `insert into "${this.schema}".witness (id) select 0 from ${source} where not ${this.#isWitnessed}
      on conflict (id) do update set xact = excluded.xact`;
  }

  /** Rejects with `KRON_STORE_FAILED` and `KRON_JOURNAL_CORRUPT`. */
  async head(): Promise<Head> {
    const text = `select uuid, epoch, address, reader, ${this.#isOwned} as owned from "${this.schema}".head`;
    const [row] = (await this.database.query(text).catch(throwStoreError)).rows;
    if (row === undefined) throw incomplete("a row in the table head", "none");
    return {
      uuid: new Uint8Array(row.uuid as Buffer),
      epoch: Number(row.epoch),
      address: typeof row.address === "string" ? row.address : undefined,
      isOwned: row.owned === true,
      reader: row.reader as string | null,
    };
  }

  /** The last entry. Rejects with `KRON_STORE_FAILED`, and with `KRON_JOURNAL_CORRUPT` if the end of the log is missing. */
  async lastSeq(query: Query = (text) => this.database.query(text)): Promise<number> {
    const text = `select seq, last, tail.epoch = head.epoch and last >= seq as whole
      from "${this.schema}".head left join ${this.#tail} on true`;
    const { seq = 0, last, whole } = (await query(text).catch(throwStoreError)).rows[0] ?? {};
    if (whole !== true) throw incomplete(`entries up to ${seq} or later`, last ?? "none");
    return Number(last);
  }

  /**
   * Takes the log, unless it is owned by a node with another epoch than `ended`; then undefined. `address` says where the others reach
   * this process. Rejects as `lastSeq` does.
   */
  async take(ended = 0, address: string | null = null): Promise<Holding | undefined> {
    const { schema } = this;
    // A standby that takes the place of the server may not know the last owner. So that no two get the same epoch, it follows from the time.
    const text = `with before as (
        select tail.*, tail.epoch > 0 and not ${this.#isWitnessed} as doubted from "${schema}".head, ${this.#tail}
        where tail.epoch = head.epoch and last >= seq and (head.epoch = $1 or not ${this.#isOwned})
      ), mark as (
        insert into "${schema}".log (position, last, epoch)
        select position + 1, last, greatest(epoch + 1, ${nowUs}) from before
        on conflict (position) do nothing returning last, epoch
      ), witnessed as (${this.#witness("mark")})
      update "${schema}".head set epoch = mark.epoch, seq = mark.last, address = $2 from mark, before
      returning uuid, mark.epoch, mark.last, before.epoch as earlier, doubted, ${msOf("made")} as made, ${this.#extend}`;
    // With the isolation `repeatable read`, the loser of two takers gets an error.
    const lose = (error: unknown) => (codeOf(error) === "40001" ? { rows: [] } : throwStoreError(error));
    const [row] = (await this.database.query(text, [ended, address]).catch(lose)).rows;
    if (row === undefined) {
      await this.lastSeq();
      return undefined;
    }
    const [seq, epoch, mayLackEntries] = [Number(row.last), Number(row.epoch), row.doubted === true];
    // The last owner knows whether anything is lost.
    const wasOwner = this.#confirmed.at(-1)?.epoch === Number(row.earlier);
    if (mayLackEntries && !wasOwner) this.#doubt = perhapsLost(seq, Number(row.made));
    this.#confirmed.push({ epoch, seq });
    return { seq, epoch, uuid: new Uint8Array(row.uuid as Buffer), mayLackEntries };
  }

  /** The statement of `renew`. It has one row if it succeeds. */
  get renewal(): string {
    return `with own as (select from ${this.#tail} where epoch = $1 and last >= $2), witnessed as (${this.#witness("own")})
      select ${this.#extend} from own`;
  }

  /**
   * Extends the lease. False when another node owns the log, or the database has lost the entry `seq`. Rejects with the error of the
   * driver.
   */
  async renew(epoch: number, seq: number): Promise<boolean> {
    return (await this.database.query(this.renewal, [epoch, seq])).rowCount === 1;
  }

  /** Releases the log, so that another node can take it at once. */
  async release(epoch: number): Promise<void> {
    const text = `update "${this.schema}".head set address = null, seq = greatest(seq, last) from ${this.#tail}
      where head.epoch = $1 returning setval('${this.#lease}', 0)`;
    await this.database.query(text, [epoch]);
  }

  /**
   * Writes the entries from `seq + 1` to `last`. Returns false, and writes nothing, if the log has another end or another owner.
   * `isSynced`: whether the server must have them on its disk, whatever its settings are. Rejects with the error of the driver; then the
   * outcome is unknown.
   */
  async append(seq: number, last: number, epoch: number, frames: Uint8Array, isSynced = true): Promise<boolean> {
    const values = [seq, last, epoch, Buffer.from(frames.buffer, frames.byteOffset, frames.byteLength), isSynced];
    this.#appendCount += 1;
    const { database } = this;
    const isPrepared = this.#appendCount > unpreparedAppends;
    const answer = isPrepared ? database.execute(this.#append, values) : database.query(this.#append.text, values);
    return (await answer).rowCount === 1;
  }

  /** The marks of `kron sync`, if it has written any. Rejects with `KRON_STORE_FAILED`. */
  async readDeclared(): Promise<string | undefined> {
    const [row] = (await this.database.query(`select declared from "${this.schema}".head`).catch(throwStoreError)).rows;
    return typeof row?.declared === "string" ? row.declared : undefined;
  }

  /** Replaces the marks of `kron sync`. Any process may do so, not just the leader. Rejects with `KRON_STORE_FAILED`. */
  async writeDeclared(text: string): Promise<void> {
    await this.database.query(`update "${this.schema}".head set declared = $1`, [text]).catch(throwStoreError);
  }

  /** The last entry that the database has confirmed to this process as its owner. */
  get confirmedSeq(): number {
    return this.#confirmed.at(-1)?.seq ?? 0;
  }

  /** The database has confirmed the entries up to `seq`, to the owner of `epoch`. */
  noteConfirmed(epoch: number, seq: number): void {
    const confirmed = this.#confirmed.at(-1);
    if (confirmed?.epoch === epoch) confirmed.seq = seq;
  }

  /** Where the entries of an owner end. Rows of new owners are never removed, so this is always known. Rejects with the error of the driver. */
  async endOf(epoch: number): Promise<End> {
    const { schema } = this;
    const marks = `from "${schema}".log where frames is null`;
    const text = `select coalesce(next.last, tail.last) as last, tail.epoch = $1 as owner, exists (select ${marks} and epoch = $1) as known,
        (select ${msOf("made")} from "${schema}".log where position = coalesce(next.position - 1, tail.position)) as made
      from ${this.#tail} left join (select position, last ${marks} and epoch > $1 order by epoch limit 1) next on true`;
    const { last = 0, made, known, owner } = (await this.database.query(text, [epoch])).rows[0] ?? {};
    return {
      seq: Number(last),
      madeAtMs: made ? Number(made) : undefined,
      isKnown: known === true,
      isOwner: owner === true,
    };
  }

  /**
   * Call it when this process has become the owner, or has joined one. Returns `KRON_CHANGES_LOST`, once, if the database has lost entries
   * or may have. Rejects with the error of the driver; the next call tries again.
   */
  async findLoss(isOwner: boolean): Promise<KronError | undefined> {
    let loss: KronError | undefined;
    const earlier = this.#confirmed.slice(0, isOwner ? -1 : undefined);
    for (const { epoch, seq } of earlier) {
      const end = await this.endOf(epoch);
      if (end.seq < seq) loss = lost(end, seq);
    }
    this.#confirmed = this.#confirmed.filter((one) => !earlier.includes(one));
    loss ??= this.#doubt;
    this.#doubt = undefined;
    return loss;
  }
}

/** The term of the entries of an owner. It has 32 bits. */
export function termOf(epoch: number): number {
  return Math.floor(epoch / 1_000_000);
}

/** The error for a log of which a part is missing. */
export function incomplete(expected: string, found: unknown): KronError {
  return new KronError("KRON_JOURNAL_CORRUPT", `Expected ${expected} in the database, found ${found}`, {
    hint: "Restore the database from a backup that has all tables of the schema",
  });
}

function msOf(time: string): string {
  return `(extract(epoch from ${time}) * 1000)::bigint`;
}

const lossHint =
  "Repeat the calls of that time. Its runs may run again, with the same idempotency keys; new runs get new keys and greater tokens";

function lost({ seq, madeAtMs }: End, confirmedSeq: number): KronError {
  const since = madeAtMs === undefined ? "" : `, the changes after ${formatInstant(madeAtMs)}`;
  const message = `The database has lost entries that it had confirmed: ${seq + 1} to ${confirmedSeq}${since}`;
  const details = { isCertain: true, keptIndex: seq, keptAtMs: madeAtMs, lostEntries: confirmedSeq - seq };
  return new KronError("KRON_CHANGES_LOST", message, { hint: lossHint, details });
}

function perhapsLost(seq: number, madeAtMs: number): KronError {
  const message = `The database may have lost the changes after ${formatInstant(madeAtMs)} (entry ${seq}): it was restored, a standby took over, or it crashed`;
  return new KronError("KRON_CHANGES_LOST", message, {
    hint: `A crash or a synchronous standby loses nothing, unless durability is "everysec". Otherwise: ${lossHint}`,
    details: { isCertain: false, keptIndex: seq, keptAtMs: madeAtMs },
  });
}

/** The error for changes by a process that does not own the log. */
export function notOwner(why = "Another process runs the timers now"): KronError {
  return new KronError("KRON_NOT_LEADER", why, { hint: "Try again in a moment" });
}
