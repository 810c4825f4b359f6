/**
 * Decides when an instance is using too much memory. It takes several consecutive checks over the limit, so that a
 * brief spike doesn't count. There's then a cooldown of `cooldownMs`, so that an app that always needs more isn't
 * reloaded constantly.
 */

import { execFile } from "node:child_process";
import { readFileSync } from "node:fs";
import { hostPath } from "../system/process/host-path.ts";

/** How many consecutive checks must be over the limit. */
export const minChecksOverLimit = 3;
/** The minimum time between memory-triggered reloads of one instance. */
export const cooldownMs = 60_000;

/** Tracks one instance's memory use. Times are monotonic. */
export class MemoryGuard {
  readonly #maxBytes: number;
  #pid: number | undefined;
  #overCount = 0;
  #triggeredAtMs = Number.NEGATIVE_INFINITY;

  constructor(maxBytes: number) {
    this.#maxBytes = maxBytes;
  }

  /** Records a sample of resident memory for `pid`, and returns whether the process should be reloaded. */
  shouldReload(pid: number, bytes: number, nowMs: number): boolean {
    if (pid !== this.#pid) this.#overCount = 0;
    this.#pid = pid;
    this.#overCount = bytes > this.#maxBytes ? this.#overCount + 1 : 0;
    if (this.#overCount < minChecksOverLimit || nowMs - this.#triggeredAtMs < cooldownMs) return false;

    this.#triggeredAtMs = nowMs;
    this.#overCount = 0;
    return true;
  }
}

/** Returns a process's resident memory in bytes, or undefined if it's unknown. */
export async function residentBytes(pid: number): Promise<number | undefined> {
  try {
    // Unlike statm, which counts pages, this doesn't depend on the page size: 16 KiB on a Raspberry Pi 5, for example.
    const [, kibibytes] = /^VmRSS:\s*(\d+) kB$/m.exec(readFileSync(hostPath(`/proc/${pid}/status`), "latin1")) ?? [];
    return kibibytes === undefined ? undefined : Number(kibibytes) * 1_024;
  } catch {
    // Either this isn't Linux, or the process has exited.
    return process.platform === "linux" ? undefined : residentBytesFromPs(pid);
  }
}

function residentBytesFromPs(pid: number): Promise<number | undefined> {
  return new Promise((resolve) => {
    execFile("ps", ["-o", "rss=", "-p", String(pid)], { timeout: 5_000 }, (error, stdout) => {
      const kibibytes = Number.parseInt(stdout, 10);
      resolve(error === null && Number.isFinite(kibibytes) ? kibibytes * 1_024 : undefined);
    });
  });
}
