/**
 * The outbox table, which applications insert jobs into from their own transactions.
 *
 *   id          bigint, in call order
 *   created_at  when the row was written
 *   job         the arguments to `enqueue` or `schedule` as one JSON object, such as
 *               {"task": "receipt", "payload": 4711}, plus `tenant` if there is one
 *   error       why Kron rejected the job; the row then stays until it's deleted manually
 */

import type { OutboxFacts } from "../../core/health/outbox-rule.ts";
import type { Clock } from "../../ports.ts";
import { codeOf, KronError, messageOf, outcomeUnknown } from "../../primitives/errors.ts";
import { sleep } from "../../system/waiting.ts";
import { type Database, durableCommitSql, type Query, requirePrimarySql, throwStoreError } from "../database.ts";

export interface OutboxJob {
  /** Identifies the row, even if the table is dropped and recreated. */
  readonly key: string;
  /** The job's JSON, or undefined if it's larger than `maxJobBytes`. */
  readonly text: string | undefined;
  /** How long ago the row was written, according to the database's clock. */
  readonly ageMs: number;
  /** False if earlier rows may have been skipped, because another reader has locked them. */
  readonly isInOrder: boolean;
}

/** What happened to a job. With `later`, it stays in the table for another pass. */
export type OutboxResult = "taken" | "later" | { readonly rejection: string };

type OutboxConsumer = (jobs: readonly OutboxJob[]) => Promise<readonly OutboxResult[]>;

/** The maximum size of a job's JSON. Larger jobs aren't fetched, because they could exhaust the process's memory. */
export const maxJobBytes = 16 * 1024 * 1024;

/** A transaction stops taking rows at either limit. */
const batchSize = 200;
const maxBatchBytes = 1024 * 1024;
const maxReportedErrorLength = 200;

const turnTimeoutMs = 2_000;
const lockTimeoutCode = "55P03";

/** The channel that's notified when rows are committed. A name has at most 63 characters. */
export function outboxChannel(schema: string): string {
  return `kron_outbox_${schema}`.slice(0, 63);
}

/** Returns the statements that make every insert notify `outboxChannel`. */
export function outboxTriggerStatements(schema: string): readonly string[] {
  const notify = `"${schema}".notify_kron()`;
  return [
    `create or replace function ${notify} returns trigger language plpgsql set search_path = pg_catalog, pg_temp as
       $$ begin perform pg_catalog.pg_notify(('kron_outbox_' || tg_table_schema)::name, ''); return null; end $$`,
    `create trigger notify_kron after insert on "${schema}".outbox for each statement execute function ${notify}`,
  ];
}

/**
 * Builds the statement that inserts `jobs`, each of which is ASCII-only JSON. It takes no parameters, because every
 * database library passes them differently. Base64 encoding makes the values safe to inline.
 */
export function insertIntoOutbox(schema: string, jobs: readonly string[]): string {
  const rows = jobs.map((job) => {
    const text = Buffer.from(job, "utf8").toString("base64");
    return `(pg_catalog.convert_from(pg_catalog.decode('${text}', 'base64'), 'UTF8')::pg_catalog.json)`;
  });
  return `insert into "${schema}".outbox (job) values ${rows.join(", ")}`;
}

/**
 * Inserts `jobs` atomically, and resolves to the last row's ID. Rejects with `KRON_OUTCOME_UNKNOWN` if they may have
 * been committed, and with `KRON_STORE_FAILED` otherwise.
 */
export async function commitToOutbox(database: Database, schema: string, jobs: readonly string[]): Promise<string> {
  let isCommitting = false;
  try {
    // Unlike a lone insert, `begin` can be retried on a connection that died while a serverless function was frozen.
    return await database.transaction(async (query) => {
      const { rows } = await query(`${insertIntoOutbox(schema, jobs)} returning id, ${durableCommitSql}`);
      isCommitting = true;
      return String(rows.at(-1)?.id);
    });
  } catch (cause) {
    if (isCommitting) throw outcomeUnknown(new KronError("KRON_STORE_FAILED", messageOf(cause), { cause }));
    throwStoreError(cause);
  }
}

/**
 * Passes the jobs to `consume`, oldest first, and deletes the ones it accepts. Waits briefly for another reader, then
 * skips the jobs that it has locked. Delivery is at-least-once: jobs are passed again if the process or connection
 * fails midway. Resolves to the number accepted. Rejects with errors from `consume` or the database.
 */
export async function drainOutbox(database: Database, schema: string, consume: OutboxConsumer): Promise<number> {
  const table = `"${schema}".outbox`;
  // The outbox is usually empty, so check before opening a transaction.
  const { rows } = await database.query(
    `select 1 from ${table} where error is null and ${requirePrimarySql(table)} limit 1`,
  );
  if (rows.length === 0) return 0;

  try {
    return await drainBatches(database, table, consume);
  } catch (error) {
    // The other reader may be suspended, and mustn't hold up every job.
    if (codeOf(error) === lockTimeoutCode) return drainBatches(database, table, consume, { takesTurns: false });
    if (!isDataError(error)) throw error;

    await rejectUnreadable(database, table);
    return drainBatches(database, table, consume);
  }
}

async function drainBatches(
  database: Database,
  table: string,
  consume: OutboxConsumer,
  { takesTurns = true } = {},
): Promise<number> {
  let count = 0;
  let limit = batchSize;
  for (let isLast = false; !isLast; ) {
    await database.transaction(async (query) => {
      // Readers wait for each other's row locks, since skipping those rows would reorder the jobs.
      if (takesTurns) await query(`set local lock_timeout = ${turnTimeoutMs}`);

      const { rows } = await query(
        `with locked as (
           select id, job, created_at, pg_catalog.octet_length(job::text) as bytes from ${table}
           where error is null order by id limit ${limit} for update ${takesTurns ? "" : "skip locked"}
         )
         select id, case when bytes <= ${maxJobBytes} then job::text end as text, locked_count,
           extract(epoch from created_at) as created_at, extract(epoch from pg_catalog.clock_timestamp()) as now
         from (select *, pg_catalog.sum(bytes) over (order by id) - bytes as before,
           pg_catalog.count(*) over () as locked_count from locked) sized
         where before < ${maxBatchBytes} order by id`,
      );

      const jobs = rows.map(({ id, text, created_at: createdAt, now }) => ({
        key: `${Math.round(Number(createdAt) * 1_000)}-${String(id)}`,
        text: text === null ? undefined : String(text),
        ageMs: Math.max(0, Math.floor((Number(now) - Number(createdAt)) * 1_000)),
        isInOrder: takesTurns,
      }));

      const results = await consume(jobs);
      const acceptedIds = rows.filter((_, at) => results[at] === "taken").map(({ id }) => id);
      await query(`delete from ${table} where id = any($1)`, [acceptedIds]);
      for (const [at, result] of results.entries()) {
        if (typeof result === "string") continue;
        await rejectRow(query, table, rows[at]?.id, result.rejection);
      }

      count += acceptedIds.length;
      const hasMore = rows.length === limit || rows.length < Number(rows[0]?.locked_count ?? 0);
      isLast = !hasMore || results.includes("later");
      // Measuring a row reads it, so don't lock many more than will fit.
      limit = Math.min(batchSize, 2 * rows.length);
    });
  }
  return count;
}

/**
 * Rejects rows containing bytes that are invalid in the database's encoding. A single such row fails every statement
 * that reads it.
 */
async function rejectUnreadable(database: Database, table: string): Promise<void> {
  const query: Query = (text, values) => database.query(text, values);
  const { rows } = await query(`select id from ${table} where error is null order by id limit ${batchSize}`);
  for (const { id } of rows) {
    const text = `select job::text from ${table} where id = $1 and pg_catalog.octet_length(job::text) <= ${maxJobBytes}`;
    await query(text, [id]).catch((error: unknown) => {
      if (!isDataError(error)) throw error;
      return rejectRow(query, table, id, messageOf(error));
    });
  }
}

function isDataError(error: unknown): boolean {
  return String(codeOf(error)).startsWith("22");
}

function rejectRow(query: Query, table: string, id: unknown, reason: string): Promise<unknown> {
  return query(`update ${table} set error = $2 where id = $1`, [id, escapeNonAscii(reason.replaceAll("…", "..."))]);
}

/**
 * Escapes non-ASCII characters the way JSON does. A character missing from the database's encoding would fail the whole
 * transaction.
 */
export function escapeNonAscii(text: string): string {
  return text.replace(/[^ -~]/g, (unit) => `\\u${unit.charCodeAt(0).toString(16).padStart(4, "0")}`);
}

/** Counts the waiting and rejected rows. Rejects with database errors. */
export async function readOutboxFacts(database: Database, schema: string): Promise<OutboxFacts> {
  const table = `"${schema}".outbox`;
  const { rows } = await database.query(
    `select pg_catalog.count(*) - pg_catalog.count(error) as waiting, pg_catalog.count(error) as rejected,
       extract(epoch from pg_catalog.clock_timestamp() - pg_catalog.min(created_at)
         filter (where error is null and pg_catalog.isfinite(created_at))) as age,
       (select pg_catalog.left(error, ${maxReportedErrorLength}) from ${table}
         where error is not null order by id desc limit 1) as error
     from ${table}`,
  );

  const { waiting, rejected, age, error } = rows[0] ?? {};
  return {
    waiting: Number(waiting),
    oldestWaitingMs: Math.max(0, Math.round(Number(age) * 1_000)),
    rejected: Number(rejected),
    error: error ? String(error) : undefined,
  };
}

/**
 * Returns the ID of the newest waiting row, up to `maxId`, or undefined if there's none. Rejects with database errors.
 */
export async function findLastWaiting(database: Database, schema: string, maxId: string): Promise<string | undefined> {
  const text = `select pg_catalog.max(id)::text as last from "${schema}".outbox where error is null and id <= $1`;
  const { rows } = await database.query(text, [maxId]);
  return (rows[0]?.last as string | null) ?? undefined;
}

/**
 * Resolves once the jobs currently in the table have been processed, or after about a second. Rejects with database
 * errors.
 */
export async function waitUntilDrained(database: Database, schema: string, clock: Clock): Promise<void> {
  let last: string | undefined = "9223372036854775807";
  for (let waitMs = 10; waitMs < 1_000; waitMs *= 2) {
    last = await findLastWaiting(database, schema, last);
    if (last === undefined) return;
    await sleep(clock, waitMs);
  }
}
