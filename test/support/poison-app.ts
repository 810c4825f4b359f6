/**
 * An app that's killed by any job with the payload "poison". The arguments are a flag and a value that say where Kron
 * is.
 */

import { quiet } from "../../scripts/harness/quiet.ts";
import { activeJobs } from "./inspect.ts";
import { Kron } from "./shipped.ts";

const [flag, location] = process.argv.slice(2) as [string, string];
const kron = new Kron({ logger: quiet, ...(flag === "--store" ? { store: location } : { dataDir: location }) });

kron.task("fragile", async ({ payload, attempt }) => {
  if (payload === "poison") process.kill(process.pid, "SIGKILL");
  // The first crash always finds the other jobs running.
  if (attempt === 1) await new Promise(() => undefined);
  await activeJobs(kron);
});
await kron.start(flag === "--store" ? {} : { attach: true });
