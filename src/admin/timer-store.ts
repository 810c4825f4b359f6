/** The `TimerStore` implementations behind `kron sync` and `kron import`, backed by either a running scheduler or stored data. */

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

/** The operations that a `TimerStore` is built on. */
export interface TimerCalls {
  /** Resolves to undefined if the timer doesn't exist or is cancelled. */
  find(id: string): Promise<RecordedTimer | undefined>;
  schedule(id: string, options: DeclaredTimerOptions): Promise<ScheduleResult>;
  cancel(id: string): Promise<unknown>;
}

/** A `TimerStore` that also exposes its client, for other operations. */
export interface OpenStore extends TimerStore {
  readonly asked: Caller;
  /** How many calls to make concurrently. */
  readonly atOnce: number;
}

/** Concurrency limits for a running scheduler and for offline changes, which share a journal write. */
const requestsMax = 64;
const changesMax = 4_096;

/** Calls `work` on the items in concurrent batches of `atOnce`. Stops after the first batch with a failure. */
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

/** Creates a store on top of `calls`. Each change is committed independently. */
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

/** Creates a store backed by a running scheduler. */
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

/** Converts a `timer.get` response for comparison with a declared timer. */
export function recordedOf(row: TimerRow | null): RecordedTimer | undefined {
  if (row === null || row.timer.state === "cancelled") return undefined;
  const { id, definition, anchorMs, timer } = row;
  return { id, definition, anchorMs, payload: timer.payload, tags: timer.options.tags, hidesSecrets: true };
}

/** Like `recordedOf`, but reads from `state`, so secrets are included. */
function findIn({ timers, definitions }: State, id: string): RecordedTimer | undefined {
  const slot = timers.slotOf(id);
  if (slot === undefined || timers.status.get(slot) === Status.CANCELLED) return undefined;
  const definition = definitions.get(timers.definition.get(slot));
  const payload = givenPayload(timers.payload(slot));
  return { id, definition, anchorMs: timers.anchorMs.get(slot), payload, tags: timers.ownTags(slot) };
}
