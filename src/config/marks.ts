/**
 * Records which timers each configuration or crontab has declared, in `kron.declared.json` in the data directory. So
 * pruning removes only timers that were declared before. The fingerprints of such a timer are its mark.
 *
 *     { "version": 1, "sources": { "/etc/kron.config.mjs": { "backup": { "settled": "872d…" } } } }
 *
 * The file is not part of the journal. It is written and synced before timers are changed (`pending`), and again
 * afterwards (`settled`). After a crash it may name too many timers. A mark counts only if its fingerprint is that of
 * the recorded timer. Without the file, as in a restored backup, nothing is pruned until the next sync has written it.
 * Two syncs at the same moment may lose marks of one of them, never timers.
 */

import { readFileSync } from "node:fs";
import { join } from "node:path";
import { KronError } from "../core/errors.ts";
import { isPlainObject } from "../core/options/option-reader.ts";
import type { Mark } from "../core/sync-plan.ts";
import { replaceFile } from "../journal/files.ts";
import { nodeDisk } from "../journal/node-disk.ts";

/** Marks of all sources: by source, then by timer. */
export type Marks = ReadonlyMap<string, ReadonlyMap<string, Mark>>;

/** The name of the file. */
export const marksName = "kron.declared.json";

const version = 1;

/** The marks of a data directory; none where there is no file. Throws `KRON_DIR_UNUSABLE` for one that cannot be read. */
export function readMarks(dataDir: string): Marks {
  const path = join(dataDir, marksName);
  let text: string;
  try {
    text = readFileSync(path, "utf8");
  } catch (error) {
    if ((error as NodeJS.ErrnoException).code === "ENOENT") return new Map();
    throw unreadable(path, (error as Error).message, error);
  }
  try {
    return parseMarks(JSON.parse(text));
  } catch (error) {
    throw unreadable(path, (error as Error).message, error);
  }
}

/** Writes the marks, and syncs them. */
export function writeMarks(dataDir: string, marks: Marks): void {
  const sources = Object.fromEntries([...marks].map(([source, timers]) => [source, Object.fromEntries(timers)]));
  const text = `${JSON.stringify({ version, sources }, undefined, 1)}\n`;
  replaceFile(nodeDisk, join(dataDir, marksName), Buffer.from(text));
}

function parseMarks(value: unknown): Marks {
  if (!isPlainObject(value) || value.version !== version || !isPlainObject(value.sources)) {
    throw new TypeError(`Expected version ${version} of the file`);
  }
  const marks = new Map<string, ReadonlyMap<string, Mark>>();
  for (const [source, timers] of Object.entries(value.sources)) {
    if (!isPlainObject(timers)) throw new TypeError("Expected the timers of a source");
    marks.set(source, new Map(Object.entries(timers).map(([id, mark]) => [id, parseMark(mark)])));
  }
  return marks;
}

function parseMark(value: unknown): Mark {
  const { settled, pending } = isPlainObject(value) ? value : { settled: 0 };
  for (const one of [settled, pending]) {
    if (one !== undefined && typeof one !== "string") throw new TypeError("Expected fingerprints");
  }
  return { ...(typeof settled === "string" && { settled }), ...(typeof pending === "string" && { pending }) };
}

function unreadable(path: string, why: string, cause: unknown): KronError {
  return new KronError("KRON_DIR_UNUSABLE", `Expected to read ${path}: ${why}`, {
    cause,
    hint: "Remove the file: timers stay as they are, and are pruned again once the next sync has written it",
  });
}
