/** The timers for `kron sync` and `kron import crontab`: in the runtime, or without one in the files. */

import type { Caller } from "../../src/api/operations.ts";
import { unpackTimer } from "../../src/api/wire-views.ts";
import type { DeclaredTimerOptions } from "../../src/config/config.ts";
import type { TimerStore } from "../../src/config/sync.ts";
import { isKronError } from "../../src/core/errors.ts";
import { Status } from "../../src/core/outcome.ts";
import { givenPayload } from "../../src/core/payload-copy.ts";
import type { State } from "../../src/core/state/state.ts";
import type { RecordedTimer } from "../../src/core/sync-plan.ts";
import type { ScheduleResult } from "../../src/engine/commands.ts";
import type { CommandContext } from "../context.ts";
import { askLive } from "./live.ts";

/** The calls for one timer. */
export interface TimerCalls {
  /** Undefined if there is none that is not cancelled. */
  find(id: string): Promise<RecordedTimer | undefined>;
  schedule(id: string, options: DeclaredTimerOptions): Promise<ScheduleResult>;
  cancel(id: string): Promise<unknown>;
}

/** The most requests to a runtime at a time, and the most changes of files that share a write. */
const requestsMax = 64;
const changesMax = 4_096;

/** A store over `calls`, with `atOnce` of them at a time. Each change is durable by itself. After a failure, no more are made. */
export function timerStore(calls: TimerCalls, atOnce = changesMax): TimerStore {
  const forEach = async <Item>(items: readonly Item[], work: (item: Item) => Promise<void>): Promise<void> => {
    for (let from = 0; from < items.length; from += atOnce) {
      const results = await Promise.allSettled(items.slice(from, from + atOnce).map(work));
      const failed = results.find((result) => result.status === "rejected");
      if (failed !== undefined) throw failed.reason;
    }
  };
  return {
    async recorded(ids) {
      const found = new Map<string, RecordedTimer>();
      await forEach([...ids], async (id) => {
        const timer = await calls.find(id);
        if (timer !== undefined) found.set(id, timer);
      });
      return found;
    },
    async apply(changes) {
      const updated = new Set<string>();
      await forEach(changes, async (change) => {
        if (change.kind === "cancel") await calls.cancel(change.id);
        else if ((await calls.schedule(change.timer.id, change.options)).action === "updated")
          updated.add(change.timer.id);
      });
      return updated;
    },
  };
}

/** Calls `work` with a store. A dry run takes no lock and changes nothing. */
export async function withStore<Result extends object | number>(
  context: CommandContext,
  isDryRun: boolean,
  work: (store: TimerStore) => Promise<Result>,
): Promise<Result> {
  const found = await askLive(context, ({ client }) => work(timerStore(callsOf(client, findBy(client)), requestsMax)));
  if (found !== undefined) return found;
  const { changeFiles, readPresent } = await import("./offline/files-client.ts");
  const inFiles =
    (state: State): TimerCalls["find"] =>
    async (id) =>
      findIn(state, id);
  if (!isDryRun) {
    return await changeFiles(context, (asked, state) => work(timerStore(callsOf(asked, inFiles(state)))));
  }
  const refuse = () => Promise.reject(new Error("Expected nothing to be changed in a dry run"));
  return await work(timerStore({ find: inFiles(await readPresent(context)), schedule: refuse, cancel: refuse }));
}

function callsOf(asked: Caller, find: TimerCalls["find"]): TimerCalls {
  return {
    find,
    schedule: (id, options) => asked.call("timer.schedule", { id, options, isDeclared: true }),
    cancel: (id) => asked.call("timer.cancel", { id }),
  };
}

function findBy(asked: Caller): TimerCalls["find"] {
  return async (id) => {
    try {
      const { timer, anchorMs } = unpackTimer((await asked.call("timer.get", { id })).timer);
      const { definition, payload, state } = timer;
      return state === "cancelled" ? undefined : { id, definition, anchorMs, payload, hidesSecrets: true };
    } catch (error) {
      if (isKronError(error, "KRON_TIMER_NOT_FOUND")) return undefined;
      throw error;
    }
  };
}

/** The same timer as from `timer.get`, but with its secrets. */
function findIn({ timers, definitions }: State, id: string): RecordedTimer | undefined {
  const slot = timers.slotOf(id);
  if (slot === undefined || timers.status.get(slot) === Status.CANCELLED) return undefined;
  const definition = definitions.get(timers.definition.get(slot));
  return { id, definition, anchorMs: timers.anchorMs.get(slot), payload: givenPayload(timers.payload(slot)) };
}
