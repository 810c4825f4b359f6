/** `kron store status`, `check` and `migrate`: administration of a PostgreSQL store. */

import { readStore, type StoreSettings } from "../../../src/config/store-options.ts";
import { Database } from "../../../src/postgres/database.ts";
import { noTables } from "../../../src/postgres/store-node.ts";
import { findProblems, readStoreFacts } from "../../../src/postgres/store-status.ts";
import { makeOutbox, migrate, readSecret, schemaVersion } from "../../../src/postgres/tables/schema.ts";
import { systemClock, systemRandom } from "../../../src/system/system.ts";
import { bytesText } from "../../../src/text/format.ts";
import { type CommandContext, jsonVersion } from "../../context.ts";
import { CommandError, ExitCode, type ExitCodeValue } from "../../exit-codes.ts";
import { printLabelled } from "../../format/table.ts";

/** Prints the store's leader, size and entry count. */
export function storeStatus(context: CommandContext): Promise<void> {
  return withStore(context, async (database, schema) => {
    const facts = await readStoreFacts(database, schema);
    const { output } = context;
    print(context, facts, () => {
      printLabelled(output, [
        ["schema", facts.schema],
        ["size", bytesText(facts.bytes)],
        ["leader", facts.owner ?? "none"],
        ["entries", `${facts.entries} (${facts.copiedEntries} in the latest snapshot)`],
      ]);
    });
  });
}

/** Checks the database server's settings. Exits with 6 if any problem is serious. */
export function storeCheck(context: CommandContext): Promise<ExitCodeValue> {
  return withStore(context, async (database) => {
    const problems = await findProblems(database);
    const { output } = context;
    print(context, { problems }, () => {
      if (problems.length === 0) output.line("no problems found");
      for (const { name, message, hint } of problems) output.line(`${name}: ${message}\n  hint: ${hint}`);
    });
    return problems.some(({ isGrave }) => isGrave) ? ExitCode.PROBLEMS : ExitCode.OK;
  });
}

/** Creates any missing tables. */
export function storeMigrate(context: CommandContext): Promise<void> {
  return withDatabase(context, async (database, place) => {
    const { schema } = place;
    const isNew = (await readSecret(database, schema)) === undefined;
    const tools = { clock: systemClock(), random: systemRandom() };
    await migrate(database, place, tools);
    await makeOutbox(database, place, tools.clock);
    const text = `${schema}: ${isNew ? "tables created" : "tables already exist"}`;
    print(context, { schema, tables: schemaVersion, isNew }, () => context.output.line(text));
  });
}

/** Like `answer`, but the JSON has no `dataDir` field. */
function print({ name, output }: CommandContext, facts: object, toPeople: () => void): void {
  if (output.options.isJson) output.json({ version: jsonVersion, command: name, ...facts });
  else toPeople();
}

/** Like `withDatabase`, but rejects if Kron's tables don't exist. */
function withStore<T>(context: CommandContext, work: (database: Database, schema: string) => Promise<T>): Promise<T> {
  return withDatabase(context, async (database, { schema }) => {
    if ((await readSecret(database, schema)) === undefined) throw noTables(schema);
    return work(database, schema);
  });
}

async function withDatabase<T>(
  { store }: CommandContext,
  work: (database: Database, settings: StoreSettings) => Promise<T>,
): Promise<T> {
  if (store === undefined) {
    const hint = "Add --store postgres://user@host/database";
    throw new CommandError(ExitCode.USAGE, "This command requires --store", hint);
  }
  const settings = readStore(store);
  const database = Database.open(settings.place);
  try {
    return await work(database, settings);
  } finally {
    await database.close();
  }
}
