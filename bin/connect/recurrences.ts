/**
 * Computes due times using this machine's time zone data. This is a separate module because it loads cron-parser, which most commands don't
 * need.
 */

import { Recurrences } from "../../src/engine/scheduling/recurrences.ts";
import { systemZones } from "../../src/system/zone-source.ts";

/** Creates a `Recurrences` that uses the system's time zones. */
export function createRecurrences(): Recurrences {
  return new Recurrences(systemZones());
}
