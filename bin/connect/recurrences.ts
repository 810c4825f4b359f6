/** Computes due times, with the time zones of this machine. Loads cron-parser, which most commands do not need. */

import { Recurrences } from "../../src/engine/scheduling/recurrences.ts";
import { systemZones } from "../../src/system/zone-source.ts";

/** Creates it. */
export function makeRecurrences(): Recurrences {
  return new Recurrences(systemZones());
}
