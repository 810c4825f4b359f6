/** `kron backup <file>`: copies all of Kron's data into one file, which `kron restore` turns into a new data directory. */

import { realpathSync } from "node:fs";
import { basename, dirname, join, resolve } from "node:path";
import { hashFile } from "../../../src/admin/backup.ts";
import { skippedText } from "../../../src/admin/doctor/next-start.ts";
import { checkDirectory } from "../../../src/admin/presence.ts";
import { nodeDisk } from "../../../src/journal/fs/node-disk.ts";
import { messageOf } from "../../../src/primitives/errors.ts";
import { counted } from "../../../src/text/format.ts";
import { withStorage } from "../../connect/connect.ts";
import type { CommandContext, Options } from "../../context.ts";
import { CommandError, ExitCode } from "../../exit-codes.ts";
import { answer } from "../../format/print-result.ts";
import { printable } from "../../format/printable.ts";
import { printLabelled } from "../../format/table.ts";
import { displayZone, fullTime } from "../../format/times.ts";

/** Writes the backup and prints a summary of it. */
export async function backup(
  context: CommandContext,
  file: string,
  { force = false, uncommitted = false }: Options<never, "force" | "uncommitted">,
): Promise<void> {
  const { dataDir, store, output, nowMs, progress } = context;
  const zone = displayZone(context);
  if (store === undefined) checkDirectory(dataDir);
  const path = checkTarget(store === undefined ? dataDir : undefined, file, force);
  const { snapshotCause, isInPart, skipped, ...written } = await withStorage(context, (storage) =>
    storage.backUp(path, uncommitted),
  );
  progress.begin("hashing the backup", "bytes", written.bytes);
  const sha256 = await hashFile(path, progress);
  if (skipped !== undefined) output.message(`note: ${skippedText(skipped)}`);
  if (snapshotCause !== undefined) {
    const why = messageOf(snapshotCause);
    output.message(
      `note: the latest snapshot is unusable (${printable(why)}), but the backup is complete; run \`kron doctor\``,
    );
  }
  if (isInPart)
    output.message("warning: some history is damaged or missing and isn't in the backup; run `kron doctor`");
  const { asOfEntry, asOfMs, timers, unfinishedRuns, bytes } = written;
  const history = isInPart ? "all readable history" : "all history";
  answer(context, { file: path, ...written, sha256, isHistoryDamaged: isInPart }, () =>
    printLabelled(output, [
      ["written:", printable(path)],
      ["as of:", `entry ${asOfEntry}, ${fullTime(asOfMs, zone, nowMs())}`],
      ["timers:", `${timers}, with ${counted(unfinishedRuns, "unfinished run")} and ${history}`],
      ["bytes:", String(bytes)],
      ["sha-256:", sha256],
    ]),
  );
}

/** Validates the destination and returns its real path. Throws a `CommandError` if it can't be used. */
function checkTarget(dataDir: string | undefined, file: string, isForced: boolean): string {
  if (file === "-") {
    throw new CommandError(
      ExitCode.USAGE,
      "Cannot back up to standard output, because Kron rereads the backup to verify it",
      "Back up to a file, or use `kron export` to stream JSON Lines",
    );
  }
  const path = resolve(file);
  const directory = dirname(path);
  if (nodeDisk.stat(directory) === undefined && !nodeDisk.exists(directory)) {
    throw new CommandError(ExitCode.NOT_FOUND, `Directory not found: ${printable(directory)}`);
  }
  const real = join(realpathSync(directory), basename(path));
  // Kron could mistake a backup in the data directory for one of its own files.
  if (dataDir !== undefined && `${real}/`.startsWith(`${realpathSync(dataDir)}/`)) {
    throw new CommandError(ExitCode.USAGE, `Expected a path outside the data directory, got ${printable(path)}`);
  }
  const found = nodeDisk.stat(real);
  if (found === undefined) return real;
  if (found.kind !== "file") {
    const message = `${printable(path)} exists and isn't a regular file`;
    throw new CommandError(ExitCode.FAILURE, message);
  }
  if (isForced) return real;
  const message = `${printable(path)} already exists`;
  throw new CommandError(ExitCode.FAILURE, message, "Choose another name, or add --force to overwrite it");
}
