/**
 * The outbox: a table into which applications write jobs by their own transactions.
 *
 *     id       bigint, in the order of the calls
 *     made     when the row was written
 *     job      the arguments of `enqueue` or `schedule` for a task, in one JSON object, such as {"task": "receipt", "payload": 4711};
 *              `tenant` names the tenant, if there is one
 *     error    why Kron has refused the job; such a row stays until it is removed by hand
 */

import type { Clock } from "../ports.ts";
import { pause } from "../system/waiting.ts";
import type { Database } from "./database.ts";

/** A job in the outbox. */
export interface OutboxJob {
  /** Identifies the row, also if the table is created again. */
  readonly key: string;
  /** Its JSON; undefined if that has more than `jobBytesMax` bytes. */
  readonly text: string | undefined;
  /** When the row was written, in epoch milliseconds. */
  readonly madeAtMs: number;
}

/** The result for a job. A job with `later` stays in the table. */
export type TakenJob = "taken" | "later" | { readonly refusal: string };

/** The longest JSON of a job. Longer ones are not read, as they could use up the memory of the process. */
export const jobBytesMax = 1024 * 1024;

/** The number of rows that one transaction takes. */
const rowsMax = 200;

/**
 * The statement that adds jobs, given as JSON. It has no parameters, because each database library passes them in another way.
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
export async function takeFromOutbox(
  database: Database,
  schema: string,
  take: (jobs: readonly OutboxJob[]) => Promise<readonly TakenJob[]>,
): Promise<number> {
  const table = `"${schema}".outbox`;
  // Usually there are no jobs, and then no transaction is needed.
  const { rows: found } = await database.query(`select 1 from ${table} where error is null limit 1`);
  if (found.length === 0) return 0;
  let count = 0;
  for (let isLast = false; !isLast; ) {
    await database.transaction(async (query) => {
      const { rows } = await query(
        `select id, case when octet_length(job::text) <= ${jobBytesMax} then job::text end as text,
             extract(epoch from made) * 1000 as made from ${table}
           where error is null order by id limit ${rowsMax} for update skip locked`,
      );
      const jobs = rows.map(({ id, text, made }) => {
        const madeAtMs = Math.round(Number(made));
        return { key: `${madeAtMs}-${String(id)}`, text: text === null ? undefined : String(text), madeAtMs };
      });
      const results = await take(jobs);
      const taken = rows.filter((_, at) => results[at] === "taken").map(({ id }) => id);
      await query(`delete from ${table} where id = any($1)`, [taken]);
      for (const [at, result] of results.entries()) {
        if (typeof result === "string") continue;
        await query(`update ${table} set error = $2 where id = $1`, [rows[at]?.id, asAscii(result.refusal)]);
      }
      count += taken.length;
      isLast = rows.length < rowsMax || results.includes("later");
    });
  }
  return count;
}

/** A character that the encoding of the database lacks would fail the transaction, and so hold back all other jobs. */
function asAscii(text: string): string {
  return text
    .replaceAll("…", "...")
    .replace(/[^ -~]/g, (unit) => `\\u${unit.charCodeAt(0).toString(16).padStart(4, "0")}`);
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
