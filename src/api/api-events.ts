/**
 * The events that a server sends to clients. Each client reads at its own speed, and gets the number of events that it missed. Types only.
 */

import type { Tenant } from "../core/ids.ts";
import type { Ending } from "../core/outcome.ts";
import type { ErrorInfo } from "../core/views.ts";
import type { TypesOf } from "../engine/event-types.ts";

/** The names of events, as they stand in docs/events.md. */
export type ApiEventType = TypesOf<"timer" | "run" | "missed" | "worker" | "pause">;

/** A durable event. */
export interface ApiEvent {
  /** Grows from event to event, also when compared as text. Clients give it back as `since`. */
  readonly id: string;
  readonly type: ApiEventType;
  readonly atMs: number;
  readonly tenant: Tenant;
  /** Not there with events of workers and pauses. */
  readonly timerId?: string;
  readonly runId?: string;
  readonly attempt?: number;
  readonly scheduledAtMs?: number;
  readonly missedCount?: number;
  readonly durationMs?: number;
  readonly result?: unknown;
  readonly error?: ErrorInfo;
  readonly retryAtMs?: number;
  readonly reason?: string;
  /** With ALL_PAUSED: the end of the pause. */
  readonly untilMs?: number;
  readonly ending?: Ending;
  /** With RUN_MISSED and RUN_SKIPPED_OVERLAP: how many occurrences, from when to when. */
  readonly count?: number;
  readonly firstAtMs?: number;
  readonly lastAtMs?: number;
  /** The worker that the event is about, or that has the run. */
  readonly workerId?: string;
  readonly fencingToken?: number;
}

/** A filter for events. */
export interface EventsQuery {
  /** Undefined: of all tenants; null: of timers and workers without one. */
  readonly tenant?: Tenant | undefined;
  /** Undefined: all. */
  readonly types?: readonly ApiEventType[] | undefined;
  /** Only those of the timer of this name. */
  readonly name?: string | undefined;
  /** The `id` of the reader's last event, or the result of `position()`. It is valid on every node and after a restart. */
  readonly since?: string | undefined;
}

/** The events that a reader takes in one call. */
export interface TakenEvents {
  readonly events: readonly ApiEvent[];
  /** Events that it missed, because it read too slowly or connected again too late. */
  readonly lostCount: number;
  /** False if more may be missing, as the journal no longer has the entries of that time. */
  readonly isExact: boolean;
}

/** A reader's events, at most 1,000 of them at a time. */
export interface EventFeed {
  /** The events since the last call, oldest first. */
  take(): TakenEvents;
  /** The reader's position, for `since`, if it has taken all events; otherwise undefined. */
  position(): string | undefined;
  close(): void;
}

/** An event of a timer, run or worker. `LOST`: the reader was too slow for `count` events, or disconnected for too long. */
export interface ServerEvent extends Omit<ApiEvent, "id" | "type" | "atMs"> {
  readonly type: ApiEvent["type"] | "LOST";
  /** Not there with `LOST`. */
  readonly atMs?: number;
  /** With `LOST`: false when there may have been more than `count`. */
  readonly isExact?: false;
}
