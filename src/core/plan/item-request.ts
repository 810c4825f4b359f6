/** What planning a change to an item starts from. */

import type { RecurrenceOf } from "../checks/verify-items.ts";
import type { ImportedState } from "../model/items/imported-state.ts";
import type { ExportedRun } from "../model/runs/exported-run.ts";
import type { Restart } from "../model/runs/restart.ts";
import type { ParsedScheduleOptions } from "../options/options.ts";
import type { Pacing } from "../options/pacing.ts";
import type { State } from "../state/state.ts";
import type { Recurrence } from "./recurrence.ts";

/** An item as the caller requested it. */
export interface ItemRequest extends ParsedScheduleOptions {
  /** What an update does with the job's progress. */
  readonly restart?: Restart | undefined;
  /** The definition's `definitionKey`. */
  readonly key: string;
  /** The caller's trace context. A one-time item's run is linked to it. */
  readonly traceparent?: string | undefined;
  /** When the call was made. `after` counts from this time. */
  readonly requestedAtMs: number;
  /** Whether the call is a declaration rather than a request. Defaults to false. */
  readonly isDeclared?: boolean | undefined;
  /** Whether an app makes this call on every boot: it's a declaration, or brings back a callback that was missing. */
  readonly isRepeated?: boolean | undefined;
  /** Set for an outbox row, which may have waited a long time for a worker. */
  readonly row?: object | undefined;
  /** Whether a `Kron` instance made the call, in an app or a service. */
  readonly isFromInstance?: boolean | undefined;
  /**
   * Set by `update`, which either edits the item or moves it to a new time, and by `enqueue` with `unique: "waiting"`.
   */
  readonly intent?: "edit" | "move" | "coalesce" | undefined;
  /** Set by `enqueue` with `debounce` or `throttle`, which also coalesces. */
  readonly pacing?: Pacing | undefined;
  /**
   * Set for an imported item. Its schedule counts from `fromMs`, and the one-day cutoff for a declared `at` doesn't
   * apply.
   */
  readonly imported?:
    | {
        readonly fromMs?: number | undefined;
        readonly isPaused: boolean;
        readonly runCount?: number | undefined;
        readonly runs?: readonly ExportedRun[] | undefined;
        readonly signals?: string | undefined;
        readonly state?: ImportedState | undefined;
        readonly waitingAtMs?: readonly number[] | undefined;
        readonly requestedAtMs?: number | undefined;
        readonly isScheduled?: boolean | undefined;
      }
    | undefined;
}

/** The state to plan against, and the time of the change. */
export interface PlanContext {
  readonly state: State;
  /** Finds the state that has a job's parent or child. That's `state`, except in a dry run on evicted jobs. */
  readonly stateOf?: (id: string) => State;
  readonly recurrences: { readonly create: RecurrenceOf; of(state: State, itemIndex: number): Recurrence };
  readonly nowMs: number;
  /** Whether nothing could run a timer now, because Kron is stopped, or no running process has its code. */
  readonly isUnattended?: (itemIndex: number) => boolean;
}
