import { fieldsOf, isMissedByChange, type RunMissed } from "../../core/model/record.ts";
import { isOneShot } from "../../core/plan/recurrence.ts";
import type { State } from "../../core/state/state.ts";
import { formatInstant } from "../../core/time/instant.ts";
import { idFieldOf } from "../../core/views/job-subject.ts";
import type { Logger } from "../../ports.ts";

/** Per minute. One-time and recurring timers are counted separately. */
const maxLoggedTimers = 10;

/** A rate-limited log of missed runs. Most never become a health issue, because their timer's next run succeeds. */
export class MisfireLog {
  readonly #logger: Logger;
  /** The timers whose misfires have been logged, in the most recent minute that had any. */
  #logged = { minute: 0, oneShots: new Set<string>(), recurring: new Set<string>() };

  constructor(logger: Logger) {
    this.#logger = logger;
  }

  /** Logs the missed runs, unless a user caused them by pausing, updating, or cancelling the timer. */
  onMissed(state: State, record: RunMissed, itemIndex: number): void {
    if (isMissedByChange(record)) return;

    const { firstAtMs, count, reason } = fieldsOf(record);
    const minute = Math.floor(state.atMs / 60_000);
    if (minute !== this.#logged.minute) this.#logged = { minute, oneShots: new Set(), recurring: new Set() };

    const logged = isOneShot(state.definitionOf(itemIndex)) ? this.#logged.oneShots : this.#logged.recurring;
    const timerId = state.items.idOf(itemIndex) ?? "";
    if (logged.size > maxLoggedTimers || logged.has(timerId)) return;
    if (logged.add(timerId).size > maxLoggedTimers) {
      this.#logger.warn({}, "More runs were missed than can be logged; see the run history");
      return;
    }

    const first = formatInstant(firstAtMs);
    const what = count === 1 ? `missed the run due at ${first}` : `missed ${count} runs starting at ${first}`;
    const cause =
      reason === "late" ? "too late to run (see the misfire and expireAfter options)" : "no callback is registered";
    this.#logger.warn({ ...idFieldOf(state, itemIndex), count, reason }, `${timerId}: ${what}; ${cause}`);
  }
}
