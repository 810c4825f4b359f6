/** `kron store status`, `check` and `migrate`: administration of a PostgreSQL store. */

import { parseStore, type StoreSettings } from "../../../src/config/store-options.ts";
import { Database } from "../../../src/postgres/database.ts";
import { noTablesError } from "../../../src/postgres/store-node.ts";
import { findProblems, readStoreSummary } from "../../../src/postgres/store-status.ts";
import { createOutbox, migrate, readSchemaVersion, schemaVersion } from "../../../src/postgres/tables/schema.ts";
import { systemClock, systemRandom } from "../../../src/system/system.ts";
import { formatBytes } from "../../../src/text/format.ts";
import { type CommandContext, jsonVersion } from "../../context.ts";
import { CommandError, ExitCode, type ExitCodeValue } from "../../exit-codes.ts";
import { printLabeled } from "../../format/table.ts";

/** Prints the store's leader, size and entry count. */
export function storeStatus(context: CommandContext): Promise<void> {
  return withStore(context, async (database, schema) => {
    const fields = await readStoreSummary(database, schema);
    const { output } = context;
    printStoreResult(context, fields, () => {
      printLabeled(output, [
        ["schema", fields.schema],
        ["size", formatBytes(fields.bytes)],
        ["leader", fields.leader ?? "none"],
        ["entries", `${fields.entries} (${fields.snapshotEntries} in the latest snapshot)`],
      ]);
    });
  });
}

/** Checks the database server's settings. Exits with 6 if any problem is serious. */
export function storeCheck(context: CommandContext): Promise<ExitCodeValue> {
  return withDatabase(context, async (database, { schema }) => {
    // The tables don't have to exist yet, but this rejects if they're inaccessible or from another version.
    await readSchemaVersion(database, schema);
    const problems = await findProblems(database);

    const { output } = context;
    printStoreResult(context, { problems }, () => {
      if (problems.length === 0) output.line("no problems found");
      for (const { name, message, hint } of problems) output.line(`${name}: ${message}\n  hint: ${hint}`);
    });
    return problems.some(({ isCritical }) => isCritical) ? ExitCode.PROBLEMS : ExitCode.OK;
  });
}

/** Creates any missing tables, and upgrades old ones. */
export function storeMigrate(context: CommandContext): Promise<void> {
  return withDatabase(context, async (database, settings) => {
    const { schema } = settings;
    const version = await readSchemaVersion(database, schema);
    const isNew = version === undefined;

    const deps = { clock: systemClock(), random: systemRandom() };
    await migrate(database, settings, deps);
    await createOutbox(database, settings, deps.clock);

    const change = isNew ? "created" : "upgraded";
    const text = `${schema}: tables ${version === schemaVersion ? "already exist" : change}`;
    printStoreResult(context, { schema, tables: schemaVersion, isNew }, () => context.output.line(text));
  });
}

/** Like `printResult`, but the JSON has no `dataDir` field. */
function printStoreResult({ name, output }: CommandContext, fields: object, printText: () => void): void {
  if (output.options.isJson) output.json({ version: jsonVersion, command: name, ...fields });
  else printText();
}

/** Like `withDatabase`, but rejects if Kron's tables don't exist. */
function withStore<T>(context: CommandContext, work: (database: Database, schema: string) => Promise<T>): Promise<T> {
  return withDatabase(context, async (database, { schema }) => {
    if ((await readSchemaVersion(database, schema)) === undefined) throw noTablesError(schema);
    return work(database, schema);
  });
}

async function withDatabase<T>(
  { store }: CommandContext,
  work: (database: Database, settings: StoreSettings) => Promise<T>,
): Promise<T> {
  if (store === undefined) {
    const hint = "Add --store postgres://user@host/database, or set KRON_STORE";
    throw new CommandError(ExitCode.USAGE, "This command requires --store", hint);
  }

  const settings = parseStore(store);
  const database = Database.open(settings.connection);
  try {
    return await work(database, settings);
  } finally {
    await database.close();
  }
}
