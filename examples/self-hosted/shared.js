// What the web and worker processes share: one volume, with an SQLite database and Kron's directory.

import { mkdirSync } from "node:fs";
import { join } from "node:path";
import { DatabaseSync } from "node:sqlite";
import { kron } from "kron-scheduler";

export const dataDir = process.env.DATA_DIR ?? "data";
mkdirSync(dataDir, { recursive: true });

kron.configure({ dataDir: join(dataDir, "kron") });
// If Kron can't carry on, let the container restart.
kron.on("error", () => process.exit(1));

export const db = new DatabaseSync(join(dataDir, "app.db"), { timeout: 5_000 });
db.exec(`
  PRAGMA journal_mode = WAL;
  CREATE TABLE IF NOT EXISTS bookmarks (id TEXT PRIMARY KEY, url TEXT NOT NULL, site TEXT);
  CREATE TABLE IF NOT EXISTS outbox (id TEXT PRIMARY KEY, task TEXT NOT NULL, payload TEXT NOT NULL);
`);
