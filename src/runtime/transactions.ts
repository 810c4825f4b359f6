/** Runs Kron's statements in a transaction that belongs to the application. */

import { describe } from "../core/describe.ts";
import { codeOf, KronError } from "../core/errors.ts";
import { optionError } from "../core/options/option-reader.ts";

type Statement<Argument> = (statement: Argument) => PromiseLike<unknown>;

/**
 * A transaction of `pg`, postgres.js, Knex, Kysely, Drizzle, Prisma or TypeORM. For other libraries, a function that executes one SQL
 * statement in the transaction.
 */
export type Transaction =
  | Statement<string>
  | { readonly query: Statement<string> }
  | { readonly unsafe: Statement<string> }
  | { readonly raw: Statement<string> }
  | { readonly execute: Statement<string> }
  | { readonly $executeRawUnsafe: Statement<string> }
  // Any parameter fits `never`: the type of a query is Kysely's own.
  | { readonly executeQuery: Statement<never> };

/** The methods by which each library executes text. The order matters: some have several of them. */
const methods = [
  "unsafe", // postgres.js
  "$executeRawUnsafe", // Prisma
  "executeQuery", // Kysely
  "raw", // Knex
  "query", // pg, TypeORM
  "execute", // Drizzle
] as const;

/** Finds out how to execute a statement in `transaction`. Throws `KRON_OPTION_INVALID`. */
export function readTransaction(transaction: unknown): (statement: string) => Promise<void> {
  const members = Object(transaction) as Readonly<Record<string, unknown>>;
  const method = methods.find((name) => typeof members[name] === "function");
  if (method === undefined && typeof transaction !== "function") {
    const expected = `Expected a transaction of a database library, got ${describe(transaction)}`;
    throw optionError(
      "transaction",
      expected,
      "Give a function that executes one SQL statement: kron.within((statement) => tx.run(statement))",
    );
  }
  return async (statement) => {
    try {
      if (method === undefined) await (transaction as Statement<string>)(statement);
      else
        await (members as Record<string, Statement<unknown>>)[method]?.(
          method === "executeQuery" ? compiled(statement) : statement,
        );
    } catch (error) {
      throw isMissingTable(error) ? missingTable(error) : error;
    }
  };
}

/** A statement as Kysely compiles it. */
function compiled(sql: string): object {
  return { sql, parameters: [], query: { kind: "RawNode", sqlFragments: [sql], parameters: [] } };
}

/** Libraries wrap the error of the driver. Prisma has its code only in the message. */
function isMissingTable(error: unknown): boolean {
  for (let cause = error; cause instanceof Error; cause = cause.cause) {
    const [own, text] = [codeOf(cause), cause.message];
    if (["42P01", "3F000"].some((code) => own === code || text.includes(`\`${code}\``))) return true;
  }
  return false;
}

function missingTable(cause: unknown): KronError {
  return new KronError("KRON_STORE_UNUSABLE", "The database has no table for the outbox", {
    cause,
    hint: "Start a runtime with the option `outbox` or `store` once; it creates the table",
  });
}
