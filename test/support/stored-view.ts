import { internalsOf } from "../../src/app/kron-internals.ts";
import type { Kron, TimerView } from "../../src/index.ts";

/** Returns a job as the kernel stores it, with the options and counters that `jobs.get` leaves out. */
export async function storedView(kron: Kron, id: string): Promise<TimerView | undefined> {
  return (await internalsOf(kron).execute("timer.get", { id, orNull: true, includeJobs: true }, null))?.timer;
}
