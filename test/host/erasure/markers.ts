/** Plants a marker in every field that a job has, and looks for it in every file and table. */

import { readdirSync, readFileSync } from "node:fs";
import { createRequire } from "node:module";
import { join, relative } from "node:path";
import { inflateRawSync } from "node:zlib";
import type { Kron } from "../../support/shipped.ts";

interface PgClient {
  connect(): Promise<void>;
  query(text: string): Promise<{ readonly rows: readonly Record<string, unknown>[] }>;
  end(): Promise<void>;
}

/** What a planted job does. Each puts its payload's marker in other fields. */
export const plantedTasks = ["succeed", "fail", "steps"] as const;

export function definePlantedTasks(kron: Kron): void {
  kron.task("echo", ({ payload }) => payload);
  kron.task("mourn", () => undefined);
  kron.task<string>("succeed", { groupRate: "1000/1s" }, async ({ payload, log, progress, saveCursor }) => {
    const marker = payload.split(" ")[0];
    log.info(`${marker} log`, { field: marker });
    progress({ at: marker }, `${marker} note`);
    await saveCursor(`${marker} cursor`);
    return `${marker} result`;
  });
  kron.task<string>("fail", { maxAttempts: 1, onDead: "mourn" }, async ({ payload, step }) => {
    const marker = await step("first", () => payload.split(" ")[0]);
    throw new Error(`${marker} error`);
  });
  kron.task<string>("steps", { keepStepResults: true }, async ({ payload, step, invoke, waitFor }) => {
    const marker = await step("first", () => payload.split(" ")[0]);
    await invoke("child", "echo", `${marker} child`);
    return await waitFor("go", { timeout: "1d" });
  });
}

/** Returns the files that have the marker in their names or contents. */
export function findInFiles(directory: string, marker: string): string[] {
  return findIn(readFiles(directory), marker);
}

/** Returns the tables of the default schema that have the marker in a live row. */
export async function findInTables(url: string, marker: string): Promise<string[]> {
  return findIn(await readTables(url, "kron"), marker);
}

/** What each file or table has, along with whatever is compressed in it. */
export type Contents = ReadonlyMap<string, readonly Buffer[]>;

export function findIn(contents: Contents, marker: string): string[] {
  return [...contents].filter(([, parts]) => parts.some((part) => part.includes(marker))).map(([name]) => name);
}

export function readFiles(directory: string): Contents {
  const contents = new Map<string, Buffer[]>();
  for (const entry of readdirSync(directory, { recursive: true, withFileTypes: true })) {
    const path = join(entry.parentPath, entry.name);
    const parts = entry.isFile() ? withHistoryBlocks(readIfExists(path)) : [];
    contents.set(relative(directory, path), [Buffer.from(entry.name), ...parts]);
  }
  return contents;
}

export async function readTables(url: string, schema: string): Promise<Contents> {
  const { Client } = createRequire(import.meta.url)("pg") as { Client: new (url: string) => PgClient };
  const client = new Client(url);
  await client.connect();
  try {
    const contents = new Map<string, Buffer[]>();
    const { rows: tables } = await client.query(`select tablename from pg_tables where schemaname = '${schema}'`);
    for (const { tablename } of tables) {
      const values = (await client.query(`select * from "${schema}"."${tablename}"`)).rows.flatMap(Object.values);
      const parts = values.map((value) => (Buffer.isBuffer(value) ? value : Buffer.from(JSON.stringify(value))));
      // A snapshot's parts are compressed.
      contents.set(`${tablename}`, [...parts.flatMap(withHistoryBlocks), ...parts.map(inflate)]);
    }
    return contents;
  } finally {
    await client.end();
  }
}

/** Adds the two compressed sections of each history block. See docs/internals/history-format.md. */
function withHistoryBlocks(bytes: Buffer): Buffer[] {
  const headerBytes = 88;
  const parts = [bytes];
  for (
    let at = bytes.indexOf("KHBd");
    at >= 0 && at + headerBytes <= bytes.length;
    at = bytes.indexOf("KHBd", at + 1)
  ) {
    const block = bytes.subarray(at);
    const valuesAt = block.readUInt32LE(16);
    const rows = block.subarray(headerBytes + 4 * block.readUInt32LE(12), valuesAt);
    parts.push(inflate(rows), inflate(block.subarray(valuesAt, block.readUInt32LE(20))));
  }
  return parts;
}

function inflate(bytes: Buffer): Buffer {
  try {
    return inflateRawSync(bytes);
  } catch {
    return Buffer.alloc(0);
  }
}

function readIfExists(path: string): Buffer {
  try {
    return readFileSync(path);
  } catch (error) {
    if ((error as NodeJS.ErrnoException).code === "ENOENT") return Buffer.alloc(0);
    throw error;
  }
}
