/** `kron export` and `kron import` without the command line, so that they can follow a virtual clock. */

import assert from "node:assert/strict";
import { formatJson } from "../../bin/format/output.ts";
import { type ExportOptions, writeExport } from "../../src/admin/export/export.ts";
import { ImportParser } from "../../src/admin/import/import-parser.ts";
import { Importer, type OnConflict } from "../../src/admin/import/importer.ts";
import { runtimeTimerStore } from "../../src/admin/timer-store.ts";
import { Recurrences } from "../../src/engine/scheduling/recurrences.ts";
import type { Caller } from "../../src/ipc/caller.ts";
import type { Progress } from "../../src/ports.ts";
import { systemZones } from "../../src/system/zone-source.ts";

export const noProgress: Progress = { begin: () => undefined, add: () => undefined };

/** Resolves to an export's lines. It ends the running attempts in `source.state`. */
export async function exportLines(
  source: Parameters<typeof writeExport>[0],
  options: Partial<ExportOptions> = {},
): Promise<string[]> {
  const lines: string[] = [];
  const defaults = { version: 1, uuid: undefined, nowMs: source.state.atMs, hasHistory: true, withSecrets: true };
  const write = (text: string): void => void lines.push(text);
  await writeExport(source, { ...defaults, progress: noProgress, format: formatJson, write, ...options });
  return lines;
}

/** Fails if a line is invalid, or the destination has a conflict. */
export async function importLines(
  lines: readonly string[],
  call: (name: never, input: never) => Promise<unknown>,
  { nowMs, onConflict = "fail" }: { readonly nowMs: number; readonly onConflict?: OnConflict },
): Promise<Importer> {
  const parser = new ImportParser(new Recurrences(systemZones()));
  try {
    for (const [at, text] of lines.entries()) parser.addLine({ number: at + 1, text });
    parser.finish();
    assert.deepEqual(parser.problems, []);

    const importer = new Importer(parser, { onConflict, isDryRun: false, nowMs: () => nowMs, progress: noProgress });
    assert.equal(await importer.run(runtimeTimerStore({ call } as Caller)), undefined);
    return importer;
  } finally {
    parser.close();
  }
}
