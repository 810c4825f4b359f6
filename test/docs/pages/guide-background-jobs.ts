/** docs/guide/background-jobs.md: jobs, some of them in a transaction of the application. */

import { match } from "uvu/assert";

process.env.DATABASE_URL = "postgres://127.0.0.1/shop";

/** A transaction as a function; test/registry/transactions has those of real libraries. */
type ExampleTransaction = (statement: string) => Promise<void>;

/** A database whose transactions only check that they get Kron's statements. */
export const db = {
  async transaction(work: (tx: ExampleTransaction) => Promise<void>): Promise<void> {
    let count = 0;
    await work(async (statement) => {
      match(statement, /^insert into "kron"\.outbox /);
      count += 1;
    });
    match(String(count), /^2$/);
  },
};

/** Saves an order and returns its number. */
export async function saveOrder(_tx: ExampleTransaction): Promise<number> {
  return 42;
}
