/**
 * The outbox table, which applications insert jobs into from their own transactions.
 *
 *   id       bigint, in call order
 *   made     when the row was written
 *   job      the arguments to `enqueue` or `schedule` as one JSON object, such as {"task": "receipt", "payload": 4711},
 *            plus `tenant` if there is one
 *   error    why Kron rejected the job; the row then stays until it's deleted manually
 */

import type { Clock } from "../../ports.ts";
import { codeOf, messageOf } from "../../primitives/errors.ts";
import { pause } from "../../system/waiting.ts";
import { type Database, onPrimary, type Query } from "../database.ts";

/** A job in the outbox. */
export interface OutboxJob {
  /** Identifies the row, even if the table is dropped and recreated. */
  readonly key: string;
  /** The job's JSON, or undefined if it's larger than `jobBytesMax`. */
  readonly text: string | undefined;
  /** How long ago the row was written, according to the database's clock. */
  readonly ageMs: number;
}

/** What happened to a job. With `later`, it stays in the table for another pass. */
export type TakenJob = "taken" | "later" | { readonly refusal: string };

type Take = (jobs: readonly OutboxJob[]) => Promise<readonly TakenJob[]>;

/** The maximum size of a job's JSON. Larger jobs aren't fetched, because they could exhaust the process's memory. */
export const jobBytesMax = 1024 * 1024;

/** How many rows each transaction processes. */
const rowsMax = 200;

/**
 * Builds the statement that inserts `jobs`, each of which is ASCII-only JSON. It takes no parameters, because every database library passes
 * them differently. Base64 encoding makes the values safe to inline.
 */
export function insertIntoOutbox(schema: string, jobs: readonly string[]): string {
  const rows = jobs.map((job) => {
    const text = Buffer.from(job, "utf8").toString("base64");
    return `(convert_from(decode('${text}', 'base64'), 'UTF8')::json)`;
  });
  return `insert into "${schema}".outbox (job) values ${rows.join(", ")}`;
}

/**
 * Passes the jobs to `take`, oldest first, and deletes the ones it accepts. Skips jobs that another process has locked. Delivery is
 * at-least-once: jobs are passed again if the process or connection fails midway. Resolves to the number accepted. Rejects with errors from
 * `take` or the database.
 */
export async function takeFromOutbox(database: Database, schema: string, take: Take): Promise<number> {
  const table = `"${schema}".outbox`;
  // The outbox is usually empty, so check before opening a transaction.
  const { rows } = await database.query(`select 1 from ${table} where error is null and ${onPrimary(table)} limit 1`);
  if (rows.length === 0) return 0;
  try {
    return await takeAll(database, table, take);
  } catch (error) {
    if (!isAboutData(error)) throw error;
    await refuseUnreadable(database, table);
    return takeAll(database, table, take);
  }
}

async function takeAll(database: Database, table: string, take: Take): Promise<number> {
  let count = 0;
  for (let isLast = false; !isLast; ) {
    await database.transaction(async (query) => {
      const { rows } = await query(
        `select id, case when octet_length(job::text) <= ${jobBytesMax} then job::text end as text,
             extract(epoch from made) * 1000 as made, extract(epoch from clock_timestamp()) * 1000 as now from ${table}
           where error is null order by id limit ${rowsMax} for update skip locked`,
      );
      const jobs = rows.map(({ id, text, made, now }) => ({
        key: `${Math.round(Number(made))}-${String(id)}`,
        text: text === null ? undefined : String(text),
        ageMs: Math.max(0, Math.floor(Number(now) - Number(made))),
      }));
      const results = await take(jobs);
      const taken = rows.filter((_, at) => results[at] === "taken").map(({ id }) => id);
      await query(`delete from ${table} where id = any($1)`, [taken]);
      for (const [at, result] of results.entries()) {
        if (typeof result === "string") continue;
        await refuse(query, table, rows[at]?.id, result.refusal);
      }
      count += taken.length;
      isLast = rows.length < rowsMax || results.includes("later");
    });
  }
  return count;
}

/** Rejects rows containing bytes that are invalid in the database's encoding. A single such row fails every statement that reads it. */
async function refuseUnreadable(database: Database, table: string): Promise<void> {
  const query: Query = (text, values) => database.query(text, values);
  const { rows } = await query(`select id from ${table} where error is null order by id limit ${rowsMax}`);
  for (const { id } of rows) {
    const text = `select job::text from ${table} where id = $1 and octet_length(job::text) <= ${jobBytesMax}`;
    await query(text, [id]).catch((error: unknown) => {
      if (!isAboutData(error)) throw error;
      return refuse(query, table, id, messageOf(error));
    });
  }
}

function isAboutData(error: unknown): boolean {
  return String(codeOf(error)).startsWith("22");
}

function refuse(query: Query, table: string, id: unknown, why: string): Promise<unknown> {
  return query(`update ${table} set error = $2 where id = $1`, [id, asAscii(why.replaceAll("…", "..."))]);
}

/** Escapes non-ASCII characters the way JSON does. A character missing from the database's encoding would fail the whole transaction. */
export function asAscii(text: string): string {
  return text.replace(/[^ -~]/g, (unit) => `\\u${unit.charCodeAt(0).toString(16).padStart(4, "0")}`);
}

/** Resolves once the jobs currently in the table have been processed, or after about a second. Rejects with database errors. */
export async function untilTaken(database: Database, schema: string, clock: Clock): Promise<void> {
  const text = `select max(id) as last from "${schema}".outbox where error is null and id <= $1`;
  let last: unknown = "9223372036854775807";
  for (let waitMs = 10; waitMs < 1_000; waitMs *= 2) {
    const { rows } = await database.query(text, [last]);
    last = rows[0]?.last;
    if (last === null) return;
    await pause(clock, waitMs);
  }
}
