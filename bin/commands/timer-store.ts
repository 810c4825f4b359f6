/** The timers for `kron sync` and `kron import`: in the runtime, or without one in the files. */

import { ask } from "../../src/api/call-operation.ts";
import type { Caller } from "../../src/api/operations.ts";
import type { DeclaredTimerOptions } from "../../src/config/kron-options.ts";
import type { TimerStore } from "../../src/config/sync.ts";
import { Status } from "../../src/core/outcome.ts";
import { givenPayload } from "../../src/core/payload.ts";
import type { State } from "../../src/core/state/state.ts";
import type { RecordedTimer } from "../../src/core/sync-plan.ts";
import type { TimerRow } from "../../src/core/views.ts";
import type { ScheduleResult } from "../../src/engine/commands.ts";
import type { CommandContext } from "../context.ts";
import { askLive } from "./live.ts";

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

/** Calls `work` with the store of the runtime or the files. A dry run takes no lock, and cannot change the files. */
export async function withStore<Result extends object | number>(
  context: CommandContext,
  isDryRun: boolean,
  work: (store: OpenStore) => Promise<Result>,
): Promise<Result> {
  const found = await askLive(context, ({ client }) => work(storeOf(client, findBy(client), requestsMax)));
  if (found !== undefined) return found;
  const { changeFiles, readPresent } = await import("./offline/files-client.ts");
  const inFiles = (asked: Caller, state: State): Promise<Result> =>
    work(storeOf(asked, async (id) => findIn(state, id), changesMax));
  if (!isDryRun) return await changeFiles(context, inFiles);
  const refuse = (): never => {
    throw new Error("Expected nothing to be changed in a dry run");
  };
  return await inFiles({ call: refuse, stream: refuse }, await readPresent(context));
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
