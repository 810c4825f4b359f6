/**
 * Decides when an instance takes too much memory: after several consecutive checks above its limit, so that a short
 * peak does not count. Then not again for `quietMs`, so that an app that always needs more is not reloaded all the
 * time.
 */

import { execFile } from "node:child_process";
import { readFileSync } from "node:fs";

/** Consecutive checks that must be above the limit. */
export const overMin = 3;
/** Shortest time between two reloads of one instance for its memory. */
export const quietMs = 60_000;

/** Watches one instance. Times are monotonic. */
export class MemoryGuard {
  readonly #bytesMax: number;
  #pid: number | undefined;
  #overCount = 0;
  #saidAtMs = Number.NEGATIVE_INFINITY;

  constructor(bytesMax: number) {
    this.#bytesMax = bytesMax;
  }

  /** Notes the resident memory of process `pid`. True when the process should be reloaded. */
  isTooMuch(pid: number, bytes: number, nowMs: number): boolean {
    if (pid !== this.#pid) this.#overCount = 0;
    this.#pid = pid;
    this.#overCount = bytes > this.#bytesMax ? this.#overCount + 1 : 0;
    if (this.#overCount < overMin || nowMs - this.#saidAtMs < quietMs) return false;
    this.#saidAtMs = nowMs;
    this.#overCount = 0;
    return true;
  }
}

/** The resident memory of a process in bytes; undefined when it is unknown. */
export async function residentBytes(pid: number): Promise<number | undefined> {
  try {
    // Unlike statm, which counts pages, this doesn't depend on the page size: 16 KiB on a Raspberry Pi 5, for example.
    const [, kibibytes] = /^VmRSS:\s*(\d+) kB$/m.exec(readFileSync(`/proc/${pid}/status`, "latin1")) ?? [];
    return kibibytes === undefined ? undefined : Number(kibibytes) * 1_024;
  } catch {
    // Another system than Linux, or the process has ended.
    return process.platform === "linux" ? undefined : askPs(pid);
  }
}

function askPs(pid: number): Promise<number | undefined> {
  return new Promise((resolve) => {
    execFile("ps", ["-o", "rss=", "-p", String(pid)], { timeout: 5_000 }, (error, stdout) => {
      const kibibytes = Number.parseInt(stdout, 10);
      resolve(error === null && Number.isFinite(kibibytes) ? kibibytes * 1_024 : undefined);
    });
  });
}
