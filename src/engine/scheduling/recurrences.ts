/** The recurrences of timers. Cron expressions are compiled once and shared. */

import type { CronSpec, TimerDefinition } from "../../core/model/definition.ts";
import type { Recurrence } from "../../core/plan/recurrence.ts";
import type { State } from "../../core/state/state.ts";
import type { Cron } from "../../core/time/cron.ts";
import { Crons, mayHoldHash } from "../../core/time/cron.ts";
import { refuseOpenWeek } from "../../core/time/cron-parse.ts";
import type { Zones } from "../../core/time/zone.ts";
import { stableHash } from "../../primitives/hash.ts";

/** Recurrences by timer. */
export class Recurrences {
  readonly #zones: Zones;
  readonly #crons = new Crons();
  /** By definition object, which all timers with an equal definition share. */
  readonly #byDefinition = new WeakMap<TimerDefinition, Cron>();

  constructor(zones: Zones) {
    this.#zones = zones;
  }

  /** The recurrence of the timer in `slot`. */
  of(state: State, slot: number): Recurrence {
    const { timers } = state;
    const definition = state.definitionOf(slot);
    const anchorMs = timers.anchorMs.get(slot);
    const ahead = timers.aheadOf(slot);
    // Only an expression with `H` needs the id, which is a new string each time.
    const cron = definition.schedule.kind === "cron" ? this.#byDefinition.get(definition) : undefined;
    if (cron !== undefined || definition.schedule.kind !== "cron") {
      return { definition, anchorMs, cron, ahead };
    }
    return { ...this.make(timers.idOf(slot) ?? "", definition, anchorMs), ahead };
  }

  /** The recurrence of a timer that need not exist yet. */
  make(id: string, definition: TimerDefinition, anchorMs: number): Recurrence {
    const { schedule } = definition;
    if (schedule.kind !== "cron") return { definition, anchorMs, cron: undefined };
    return { definition, anchorMs, cron: this.#shared(id, definition, schedule) };
  }

  /** The compiled expression of a new schedule; throws `KRON_CRON_INVALID` or `KRON_ZONE_INVALID`. */
  compile(id: string, schedule: CronSpec): Cron {
    refuseOpenWeek(schedule.expression);
    return this.#compile(id, schedule);
  }

  /** `H` depends on the timer's id. */
  #compile(id: string, schedule: CronSpec): Cron {
    const { expression, dst, dayMatch } = schedule;
    return this.#crons.get(expression, {
      zone: this.#zones.get(schedule.timezone),
      dst,
      dayMatch,
      hashSeed: stableHash(id),
    });
  }

  #shared(id: string, definition: TimerDefinition, schedule: CronSpec): Cron {
    const cached = this.#byDefinition.get(definition);
    if (cached !== undefined) return cached;
    const cron = this.#compile(id, schedule);
    if (!mayHoldHash(schedule.expression)) this.#byDefinition.set(definition, cron);
    return cron;
  }
}
