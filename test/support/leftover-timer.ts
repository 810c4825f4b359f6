import type { Kron } from "../../src/index.ts";
import { VirtualClock } from "../../src/testing.ts";
import { createKron } from "./runtimes.ts";

/** Starts an app whose previous release had a nightly `old-report` callback, and runs it from noon for `uptime`. */
export async function startWithLeftoverTimer(dataDir: string, uptime: string): Promise<Kron> {
  const clock = new VirtualClock("2027-03-01T12:00:00Z");
  const previous = createKron({ dataDir, clock });
  await previous.schedule("old-report", { cron: "0 3 * * *" }, () => undefined);
  await previous.start();
  await previous.shutdown();

  const kron = createKron({ dataDir, clock, ipc: true });
  await kron.start();
  await clock.advance(uptime);
  return kron;
}
