/**
 * The outbox: a table into which applications write jobs by their own transactions.
 *
 *     id       bigint, in the order of the calls
 *     made     when the row was written
 *     job      the arguments of `enqueue` or `schedule` for a task, in one JSON object, such as {"task": "receipt", "payload": 4711};
 *              `tenant` names the tenant, if there is one
 *     error    why Kron has refused the job; such a row stays until it is removed by hand
 */

import type { Clock } from "../../ports.ts";
import { codeOf, messageOf } from "../../primitives/errors.ts";
import { pause } from "../../system/waiting.ts";
import { type Database, onPrimary, type Query } from "../database.ts";

/** A job in the outbox. */
export interface OutboxJob {
  /** Identifies the row, also if the table is created again. */
  readonly key: string;
  /** Its JSON; undefined if that has more than `jobBytesMax` bytes. */
  readonly text: string | undefined;
  /** How long ago the row was written, by the clock of the database. */
  readonly ageMs: number;
}

/** The result for a job. A job with `later` stays in the table. */
export type TakenJob = "taken" | "later" | { readonly refusal: string };

type Take = (jobs: readonly OutboxJob[]) => Promise<readonly TakenJob[]>;

/** The longest JSON of a job. Longer ones are not read, as they could use up the memory of the process. */
export const jobBytesMax = 1024 * 1024;

/** The number of rows that one transaction takes. */
const rowsMax = 200;

/**
 * The statement that adds jobs, given as JSON in ASCII. It has no parameters, because each database library passes them in another way.
 * Base64 has no character that could end a literal.
 */
export function insertIntoOutbox(schema: string, jobs: readonly string[]): string {
  const rows = jobs.map((job) => {
    const text = Buffer.from(job, "utf8").toString("base64");
    return `(convert_from(decode('${text}', 'base64'), 'UTF8')::json)`;
  });
  return `insert into "${schema}".outbox (job) values ${rows.join(", ")}`;
}

/**
 * Passes the jobs to `take`, oldest first, and removes those that it has taken. Leaves out jobs that another process is taking. If the
 * process or the connection fails in between, jobs come again. Returns how many there were. Rejects with errors of `take` and of the
 * database.
 */
export async function takeFromOutbox(database: Database, schema: string, take: Take): Promise<number> {
  const table = `"${schema}".outbox`;
  // Usually there are no jobs, and then no transaction is needed.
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

/** Refuses rows with bytes that are no letters in the encoding of the database. One of them fails each statement that reads it. */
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

/** Writes other characters as JSON does. A character that the encoding of the database lacks would fail the whole transaction. */
export function asAscii(text: string): string {
  return text.replace(/[^ -~]/g, (unit) => `\\u${unit.charCodeAt(0).toString(16).padStart(4, "0")}`);
}

/** Resolves when the jobs that are in the table now have been taken, or after about a second. Rejects with errors of the database. */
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
