/** `kron migrate`: converts a data directory or store from before format 3. */

import { resolve } from "node:path";
import { migrateDirectory } from "../../../src/admin/migrate/migrate-directory.ts";
import { migrateStore } from "../../../src/admin/migrate/migrate-store.ts";
import type { CommandContext, Options } from "../../context.ts";
import { printResult } from "../../format/print-result.ts";
import { printable } from "../../format/printable.ts";
import { printLabeled } from "../../format/table.ts";

export async function migrate(context: CommandContext, { from }: Options<"from">): Promise<void> {
  const { dataDir, store, output, progress, nowMs } = context;
  const options = { from: from === undefined ? undefined : resolve(from), progress, nowMs };
  const result = store === undefined ? await migrateDirectory(dataDir, options) : await migrateStore(store, options);

  const original = result.kind === "migrated" ? result.original : null;
  printResult(context, { isMigrated: original !== null, original }, () => {
    if (original === null) return output.line("nothing to migrate: this version opens the data as it is");

    printLabeled(output, [
      ["migrated:", store === undefined ? printable(dataDir) : "PostgreSQL"],
      ["original:", `${store === undefined ? "" : "schema "}${printable(original)}`],
    ]);
    output.message("note: Kron never reads the original again. Delete it once you no longer need to roll back");
  });
}
