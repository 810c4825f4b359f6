/**
 * Computes due times using this machine's time zone data. This is a separate module so that commands that don't need
 * the scheduling code don't load it.
 */

import { Recurrences } from "../../src/engine/scheduling/recurrences.ts";
import { systemZones } from "../../src/system/zone-source.ts";

/** Creates a `Recurrences` that uses the system's time zones. */
export function createRecurrences(): Recurrences {
  return new Recurrences(systemZones());
}
