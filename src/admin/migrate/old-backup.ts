/** Opens a backup from before format 3. */

import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { nodeDisk } from "../../disk/node-disk.ts";
import type { Progress } from "../../ports.ts";
import { KronError } from "../../primitives/errors.ts";
import { openFileBackend } from "../../snapshot/backends/file-backend.ts";
import { systemClock } from "../../system/system.ts";
import type { OpenedBackup } from "../backup.ts";
import { convertToBackup, type OldData } from "./convert.ts";
import { type OldSnapshot, readOldSnapshot } from "./old-snapshot.ts";

/** Like `openBackup`, for a converted copy of the file, which is deleted when it's closed. */
export async function openOldBackup(path: string, progress: Progress): Promise<OpenedBackup> {
  const snapshot = await readOldBackup(path);
  return openConverted({ snapshot }, progress).finally(() => snapshot.backend.close());
}

/** Opens the file as it is. The caller must close its backend. */
export async function readOldBackup(path: string): Promise<OldSnapshot> {
  if (nodeDisk.stat(path)?.kind !== "file")
    throw new KronError("KRON_PATH_NOT_FOUND", `Cannot open backup ${path}: file not found`);

  const backend = await openFileBackend(path, { disk: nodeDisk, clock: systemClock() });
  const snapshot = readOldSnapshot(backend);
  if (snapshot !== undefined) return snapshot;

  await backend.close();
  throw new KronError("KRON_OPTION_INVALID", `${path} isn't a backup from before format 3`, {
    hint: "A later backup needs no migration. Load it with `kron restore`",
  });
}

/** Converts `data` in a temporary directory, which is deleted when the result is closed. */
export async function openConverted(data: OldData, progress: Progress): Promise<OpenedBackup> {
  const directory = mkdtempSync(join(tmpdir(), "kron-migrate-"));
  const remove = (): void => rmSync(directory, { recursive: true, force: true });
  try {
    const backup = await convertToBackup(data, join(directory, "converted.kron"), progress);
    return { ...backup, close: () => backup.close().finally(remove) };
  } catch (error) {
    remove();
    throw error;
  }
}
