// The bookmark app's worker, which runs its jobs. The comment in web.js explains how to try it.

import { renameSync, rmSync } from "node:fs";
import { join, resolve } from "node:path";
import { backup } from "node:sqlite";
import { kron } from "kron-scheduler";
import { dataDir, db } from "./shared.js";

const backupsDir = resolve(process.env.BACKUP_DIR ?? join(dataDir, "backups"));

kron.task("index", ({ payload }) => {
  // The bookmark may have been deleted since.
  const bookmark = db.prepare("SELECT url FROM bookmarks WHERE id = ?").get(payload.id);
  if (bookmark) db.prepare("UPDATE bookmarks SET site = ? WHERE id = ?").run(new URL(bookmark.url).host, payload.id);
});

// The relay and the backup take turns, so no job moves from the outbox to Kron between the backup's two copies.
kron.queue("storage", { concurrency: 1 });

kron.task("relay", { queue: "storage" }, async () => {
  for (;;) {
    const row = db.prepare("SELECT * FROM outbox ORDER BY rowid LIMIT 1").get();
    if (!row) return;

    // After a crash between these two lines, the ID makes the second enqueue do nothing.
    await kron.enqueue(row.task, JSON.parse(row.payload), { id: row.id });
    db.prepare("DELETE FROM outbox WHERE id = ?").run(row.id);
  }
});

// Each backup is a folder that DATA_DIR can point to. A real app would also delete the old ones.
kron.task("backup", { queue: "storage" }, async () => {
  const unfinished = join(backupsDir, "unfinished");
  rmSync(unfinished, { recursive: true, force: true });

  // Kron goes first, so that the database's copy has the work of every job that Kron's copy counts as done.
  await kron.backup(join(unfinished, "kron"));
  await backup(db, join(unfinished, "app.db"));

  const path = join(backupsDir, new Date().toISOString().replaceAll(":", "-"));
  renameSync(unfinished, path);
  return path;
});

await kron.schedule("relay-outbox", { every: "1m", task: "relay" });
await kron.schedule("nightly-backup", { cron: "0 3 * * *", task: "backup" });

await kron.start({ attach: "auto", signals: true });
// A crash or a restore may have left rows in the outbox.
await kron.enqueue("relay", null, { id: "relay:now", unique: "waiting" });
console.log("Ready");
