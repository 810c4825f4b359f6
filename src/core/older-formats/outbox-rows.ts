/** Outbox rows that an older release committed, and that were still waiting at the upgrade. */

import type { RawOptions } from "../../primitives/guards.ts";
import { withCurrentOptions } from "./options.ts";

/** Formats 5 and 6 marked a timer's row in its request ID. */
const timerPrefix = "kron:timer:";
const generatedRequestId = /^[0-9a-f]{24}$/;

export function isOlderTimerRow({ requestId }: RawOptions): boolean {
  return String(requestId).startsWith(timerPrefix);
}

/** Whether it's a timer from a task's handle. */
export function isOlderTaskRow({ requestId }: RawOptions): boolean {
  return String(requestId).startsWith(`${timerPrefix}task:`);
}

/** A row that Kron wrote has been accepted, by that release's rules. Any other program's gets today's. */
export function withCurrentRowOptions({ requestId }: RawOptions, job: RawOptions): RawOptions {
  return typeof requestId === "string" && generatedRequestId.test(requestId) ? withCurrentOptions(job) : job;
}
