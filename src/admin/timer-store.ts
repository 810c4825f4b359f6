/** The timers that `kron sync` and `kron import` work on, in a runtime or in the stored data. */

import { ask } from "../api/contract/call-operation.ts";
import type { Caller } from "../api/contract/operations.ts";
import type { DeclaredTimerOptions } from "../config/kron-options.ts";
import type { TimerStore } from "../config/sync.ts";
import { Status } from "../core/model/outcome.ts";
import { givenPayload } from "../core/model/payload.ts";
import type { RecordedTimer } from "../core/plan/sync-plan.ts";
import type { State } from "../core/state/state.ts";
import type { TimerRow } from "../core/views/views.ts";
import type { ScheduleResult } from "../engine/commands/commands.ts";

/** How to read and change timers. */
export interface TimerCalls {
  /** Undefined if there is none that is not cancelled. */
  find(id: string): Promise<RecordedTimer | undefined>;
  schedule(id: string, options: DeclaredTimerOptions): Promise<ScheduleResult>;
  cancel(id: string): Promise<unknown>;
}

/** A store, with the means for other changes than it offers. */
export interface OpenStore extends TimerStore {
  readonly asked: Caller;
  /** How many calls to make at a time. */
  readonly atOnce: number;
}

/** The most requests to a runtime at a time, and the most changes of files that share a write. */
const requestsMax = 64;
const changesMax = 4_096;

/** Calls `work` for `atOnce` items at a time. After a failure, no further group begins. */
export async function inGroups<Item>(
  items: readonly Item[],
  atOnce: number,
  work: (item: Item) => Promise<void>,
): Promise<void> {
  for (let from = 0; from < items.length; from += atOnce) {
    const results = await Promise.allSettled(items.slice(from, from + atOnce).map(work));
    const failed = results.find((result) => result.status === "rejected");
    if (failed !== undefined) throw failed.reason;
  }
}

/** A store over `calls`. Each change is durable by itself. */
export function timerStore(calls: TimerCalls, atOnce = changesMax): TimerStore {
  return {
    async recorded(ids) {
      const found = new Map<string, RecordedTimer>();
      await inGroups([...ids], atOnce, async (id) => {
        const timer = await calls.find(id);
        if (timer !== undefined) found.set(id, timer);
      });
      return found;
    },
    async apply(changes) {
      const updated = new Set<string>();
      await inGroups(changes, atOnce, async (change) => {
        if (change.kind === "cancel") await calls.cancel(change.id);
        else if ((await calls.schedule(change.timer.id, change.options)).action === "updated")
          updated.add(change.timer.id);
      });
      return updated;
    },
  };
}

/** A store that calls a runtime. */
export function runtimeTimerStore(client: Caller): OpenStore {
  return storeOf(client, findBy(client), requestsMax);
}

/** A store that reads `state`, and so can compare secrets. Without a `client` it's only good for a dry run. */
export function offlineTimerStore(state: State, client: Caller = { call: rejectCall, stream: rejectCall }): OpenStore {
  return storeOf(client, async (id) => findIn(state, id), changesMax);
}

function rejectCall(): never {
  throw new Error("A dry run must not change anything");
}

function storeOf(asked: Caller, find: TimerCalls["find"], atOnce: number): OpenStore {
  const calls: TimerCalls = {
    find,
    schedule: (id, options) => asked.call("timer.schedule", { id, options: { ...options }, isDeclared: true }),
    cancel: (id) => asked.call("timer.cancel", { id }),
  };
  return { ...timerStore(calls, atOnce), asked, atOnce };
}

function findBy(asked: Caller): TimerCalls["find"] {
  return async (id) => recordedOf(await ask(asked, "timer.get", { id, orNull: true }));
}

/** The answer of `timer.get`, for a comparison with a declared timer. */
export function recordedOf(row: TimerRow | null): RecordedTimer | undefined {
  if (row === null || row.timer.state === "cancelled") return undefined;
  const { id, definition, anchorMs, timer } = row;
  return { id, definition, anchorMs, payload: timer.payload, tags: timer.options.tags, hidesSecrets: true };
}

/** The same timer as from `timer.get`, but with its secrets. */
function findIn({ timers, definitions }: State, id: string): RecordedTimer | undefined {
  const slot = timers.slotOf(id);
  if (slot === undefined || timers.status.get(slot) === Status.CANCELLED) return undefined;
  const definition = definitions.get(timers.definition.get(slot));
  const payload = givenPayload(timers.payload(slot));
  return { id, definition, anchorMs: timers.anchorMs.get(slot), payload, tags: timers.ownTags(slot) };
}
