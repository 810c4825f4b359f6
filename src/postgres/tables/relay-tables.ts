/**
 * The tables that carry connections to the leader (see `relay/relay.ts`). They're unlogged, so a write doesn't wait for
 * the disk.
 *
 * Chunks are deleted as fast as they're inserted, and a long transaction keeps vacuum from removing them. Every read
 * therefore starts after the last chunk received, and never visits a dead row. `reclaim` frees the space.
 */

import { systemClock } from "../../system/system.ts";
import { type Database, type Prepared, prepare } from "../database.ts";

/** A piece of one direction of a connection. */
export interface Chunk {
  readonly connection: string;
  /** Counts from 0 in each direction. */
  readonly number: number;
  /** How many bytes the sender has consumed from the other direction. */
  readonly consumed: number;
  /** Null ends the connection. */
  readonly bytes: Buffer | null;
}

/**
 * A reader's position. The chunks from `first` up to, but not including, `next` have been received and can be deleted.
 */
export interface Cursor {
  readonly connection: string;
  readonly first: number;
  readonly next: number;
}

/**
 * What an exchange found. A connection is `opened` if the leader has no cursor for it, and `removed` if its row is
 * gone.
 */
export type RelayEvent =
  ({ readonly kind: "chunk" } & Chunk) | { readonly kind: "opened" | "removed"; readonly connection: string };

/** The size above which `reclaim` rewrites the chunks. */
const maxTableBytes = 64 * 1024 * 1024;
/** A dump that has only just started on a standby is invisible to `reclaim`, so it rarely takes that chance. */
const standbyReclaimIntervalMs = 3_600_000;

/** The statements for connections to the leader of one epoch. They reject with the driver's error. */
export class RelayTables {
  readonly database: Database;
  readonly epoch: number;
  readonly #connections: string;
  readonly #chunks: string;
  readonly #exchange: Prepared;
  /** The transaction ID of the previous `reclaim`, if it found the table too large. */
  #oversizedAtXid: unknown = null;
  #reclaimedAtMs = Number.NEGATIVE_INFINITY;

  constructor(database: Database, schema: string, epoch: number) {
    this.database = database;
    this.epoch = epoch;
    this.#connections = `"${schema}".relay_connection`;
    this.#chunks = `"${schema}".relay_chunk`;
    this.#exchange = prepare(
      `select * from "${schema}".relay_exchange($1::bigint, $2::boolean, $3::jsonb, $4::jsonb, $5::bytea)`,
    );
  }

  /**
   * Calls `wake` when there's news for a connection's client, or else for the leader. Returns a function that
   * unsubscribes.
   */
  listen(connection: string | undefined, wake: () => void): () => void {
    return this.database.notifications.listen(`kron_${connection ?? this.epoch}`, wake);
  }

  /** Asks the leader to accept a connection. */
  async open(connection: string): Promise<void> {
    const text = `insert into ${this.#connections} (epoch, id) values ($1, $2)
      returning pg_catalog.pg_notify('kron_' || epoch::text, '')`;
    await this.database.query(text, [this.epoch, connection]);
  }

  /** Sends `chunks`, and reads on from `cursors`. Safe to repeat after an error. */
  async exchange(isLeader: boolean, cursors: readonly Cursor[], chunks: readonly Chunk[]): Promise<RelayEvent[]> {
    // One buffer goes over the wire as is, while an array of them would be hex-encoded.
    const data = Buffer.concat(chunks.flatMap(({ bytes }) => bytes ?? []));
    const headers = chunks.map(({ bytes, ...header }) => ({ ...header, size: bytes?.length }));

    const values = [this.epoch, isLeader, JSON.stringify(cursors), JSON.stringify(headers), data];
    const { rows } = await this.database.execute(this.#exchange, values);

    return rows.map((row) => ({ ...row, number: Number(row.number), consumed: Number(row.consumed) }) as RelayEvent);
  }

  /** Deletes connections along with their chunks. */
  async remove(connections: readonly string[]): Promise<void> {
    const text = `with removed as (delete from ${this.#connections} where epoch = $1 and id = any($2))
      delete from ${this.#chunks} where connection = any($2)`;
    await this.database.query(text, [this.epoch, connections]);
  }

  /** Deletes whatever earlier leaders and their clients left behind. */
  async removeEarlier(): Promise<void> {
    const text = `with removed as (delete from ${this.#connections} where epoch < $1)
      delete from ${this.#chunks} where connection not in (select id from ${this.#connections} where epoch >= $1)`;
    await this.database.query(text, [this.epoch]);
  }

  /**
   * Frees the space of deleted chunks if vacuum hasn't kept up, and resolves to whether there's still some to free. It
   * leaves the table alone while a dump is using it, or could be: the lock would cancel a dump on a standby, which shows
   * up in `hot_standby_feedback` as a snapshot that's older than the previous call.
   */
  async reclaim(maxBytes = maxTableBytes): Promise<boolean> {
    const { rows } = await this.database.query(
      `select (pg_catalog.txid_current() % 4294967296)::text as xid, oldest is not null as has_standby,
         oldest < pg_catalog.age($3::xid) as is_recent
       from (select pg_catalog.max(pg_catalog.age(backend_xmin)) as oldest from (
         select backend_xmin from pg_catalog.pg_stat_replication
         union all select s.xmin from pg_catalog.pg_replication_slots s where active) feedback) standbys
       where pg_catalog.pg_total_relation_size($1::text::regclass) > $2::bigint
         and pg_catalog.has_table_privilege($1::text, 'truncate')`,
      [this.#chunks, maxBytes, this.#oversizedAtXid],
    );
    const [row] = rows;
    this.#oversizedAtXid = row?.xid ?? null;
    if (row === undefined) return false;

    const nowMs = systemClock().monotonicMs();
    if (row.has_standby && (!row.is_recent || nowMs - this.#reclaimedAtMs < standbyReclaimIntervalMs)) return true;

    await this.#rewrite();
    const text = "select 1 where pg_catalog.pg_total_relation_size($1::regclass) > $2::bigint";
    if ((await this.database.query(text, [this.#chunks, maxBytes])).rows.length > 0) return true;

    this.#reclaimedAtMs = nowMs;
    return false;
  }

  /** Does nothing if the table is in use. */
  async #rewrite(): Promise<void> {
    const chunks = this.#chunks;
    // A single request, so that the lock never waits for this process.
    await this.database.query(`set transaction isolation level read committed; set local lock_timeout = 50;
      set local search_path = pg_catalog, pg_temp;
      do $$ declare unread ${chunks}[]; begin
        lock table ${chunks};
        unread := array(select c from ${chunks} c where connection in (select id from ${this.#connections}));
        truncate ${chunks};
        insert into ${chunks} select * from unnest(unread);
      exception when lock_not_available then return;
      end $$`);
  }
}

/** The statements that create the relay's tables. */
export function relayStatements(schema: string): readonly string[] {
  const connections = `"${schema}".relay_connection`;
  const chunks = `"${schema}".relay_chunk`;
  return [
    `create unlogged table ${connections} (epoch bigint not null, id text not null, primary key (epoch, id))
      with (vacuum_truncate = false)`,
    `create unlogged table ${chunks} (connection text not null, to_leader boolean not null, number bigint not null,
      consumed bigint not null, bytes bytea, primary key (connection, to_leader, number))
      with (toast_tuple_target = 8160, vacuum_truncate = false, toast.vacuum_truncate = false)`,
    `alter table ${chunks} alter column bytes set storage external`,
    // A function keeps its plans even behind a pooler, and can rule out the full scans that look best for a table with
    // no live rows. It runs with the caller's privileges.
    `create or replace function "${schema}".relay_exchange(leader_epoch bigint, is_leader boolean, cursors jsonb, headers jsonb, data bytea)
      returns table (kind text, connection text, number bigint, consumed bigint, bytes bytea) language plpgsql
      set search_path = pg_catalog, pg_temp
      set enable_seqscan = off set enable_bitmapscan = off set jit = off set plan_cache_mode = force_generic_plan as $$
    declare
      item record;
      start int := 1;
      known text[] := array(select jsonb_array_elements(cursors) ->> 'connection');
      existing text[];
    begin
      if is_leader then existing := array(select id from ${connections} where epoch = leader_epoch);
      else existing := array(select id from ${connections} where epoch = leader_epoch and id = known[1]);
      end if;

      for item in select * from jsonb_to_recordset(headers) h (connection text, number bigint, consumed bigint, size int) loop
        if item.connection = any(existing) then
          insert into ${chunks} values (item.connection, not is_leader, item.number, item.consumed, substr(data, start, item.size))
            on conflict do nothing;
          perform pg_notify('kron_' || case when is_leader then item.connection else leader_epoch::text end, '');
        end if;
        start := start + coalesce(item.size, 0);
      end loop;

      for item in select * from jsonb_to_recordset(cursors) r (connection text, first bigint, next bigint) where r.first < r.next loop
        delete from ${chunks} c
          where c.connection = item.connection and to_leader = is_leader and c.number >= item.first and c.number < item.next;
      end loop;

      return query select 'chunk', unread.* from jsonb_to_recordset(cursors) r (connection text, next bigint), lateral (
        select c.connection, c.number, c.consumed, c.bytes from ${chunks} c
        where c.connection = r.connection and to_leader = is_leader and c.number >= r.next order by c.number) unread;
      return query select case when k is null then 'opened' else 'removed' end, coalesce(k, e), 0::bigint, 0::bigint, null::bytea
        from unnest(known) k full join unnest(existing) e on k = e where k is null or e is null;
    end $$`,
    // That's the default, but many databases revoke it.
    `grant execute on function "${schema}".relay_exchange to public`,
  ];
}
