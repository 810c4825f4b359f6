/** `kron.recovered` records that Kron gave up some of a directory's data in order to start, so that health can say so. */

import { join } from "node:path";
import type { Recovery } from "../core/health/facts.ts";
import type { Disk } from "../ports.ts";
import { ignoreErrors } from "../primitives/errors.ts";
import { readSmallFile, recoveryNoteName, replaceFile } from "./files.ts";

export function writeRecoveryNote(directory: string, disk: Disk, recovery: Recovery): void {
  replaceFile(disk, join(directory, recoveryNoteName), Buffer.from(`${JSON.stringify(recovery)}\n`));
}

/** Returns undefined if there's no note, or it's unreadable. */
export function readRecoveryNote(directory: string, disk: Disk): Recovery | undefined {
  return ignoreErrors(() => {
    const content = readSmallFile(disk, join(directory, recoveryNoteName));
    if (content === undefined) return undefined;

    const { atMs, keptUntilMs, lacksHistory } = JSON.parse(content.toString());
    const isValid = [atMs, keptUntilMs].every((time) => Number.isInteger(time) && Math.abs(time) <= 8.64e15);
    return isValid ? { atMs, keptUntilMs, lacksHistory: lacksHistory === true } : undefined;
  });
}
