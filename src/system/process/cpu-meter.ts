import { execFile } from "node:child_process";
import { readFile } from "node:fs/promises";
import { promisify } from "node:util";
import type { Clock } from "../../ports.ts";
import { hostPath } from "./host-path.ts";

/** /proc counts in `USER_HZ`, which is 100 on every architecture that Node.js supports. */
const tickMs = 10;

/** Measures the CPU use of other processes on this machine. */
export class CpuMeter {
  readonly #clock: Pick<Clock, "monotonicMs">;
  #usedMs = new Map<number, number | undefined>();
  #atMs = 0;

  constructor(clock: Pick<Clock, "monotonicMs">) {
    this.#clock = clock;
  }

  /** Returns how much of a core each process has used since the last call, in percent, if it was in both. */
  async measure(pids: readonly number[]): Promise<ReadonlyMap<number, number>> {
    const usedMs = new Map(await Promise.all(pids.map(async (pid) => [pid, await readCpuMs(pid)] as const)));
    const atMs = this.#clock.monotonicMs();

    const percents = new Map<number, number>();
    for (const [pid, ms] of usedMs) {
      const beforeMs = this.#usedMs.get(pid);
      if (ms !== undefined && beforeMs !== undefined && ms >= beforeMs && atMs > this.#atMs)
        percents.set(pid, Math.round((100 * (ms - beforeMs)) / (atMs - this.#atMs)));
    }

    this.#usedMs = usedMs;
    this.#atMs = atMs;
    return percents;
  }
}

/** Returns a process's user and system time, or undefined if it has exited or the OS can't say. */
async function readCpuMs(pid: number): Promise<number | undefined> {
  try {
    if (process.platform === "linux") {
      // The fields are counted from the end of the command's name, which may have spaces.
      const stat = await readFile(hostPath(`/proc/${pid}/stat`), "latin1");
      const fields = stat.slice(stat.lastIndexOf(") ") + 2).split(" ");
      return (Number(fields[11]) + Number(fields[12])) * tickMs;
    }

    // This prints something like 12:34.56.
    const { stdout } = await promisify(execFile)("ps", ["-o", "time=", "-p", String(pid)], { timeout: 5_000 });
    return stdout.split(":").reduce((seconds, part) => 60 * seconds + Number(part), 0) * 1_000;
  } catch {
    return undefined;
  }
}
