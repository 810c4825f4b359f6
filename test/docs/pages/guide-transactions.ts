/** Stubs for docs/guide/transactions.md, which enqueues some jobs in the app's own transaction. */

import { match } from "uvu/assert";

process.env.DATABASE_URL = "postgres://127.0.0.1/shop";

/** A minimal function-style transaction. test/registry/transactions covers real database libraries. */
type ExampleTransaction = (statement: string) => Promise<void>;

/** A fake database whose transactions only check that they receive Kron's statements. */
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
