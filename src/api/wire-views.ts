/**
 * Timers, history and runs on the socket. They are tuples in the order of the names below, with null for missing values, so that long lists
 * do not repeat the names.
 */

import type { TimerDefinition } from "../core/definition.ts";
import { decodeDefinition, encodeDefinition } from "../core/definition-codec.ts";
import { describe } from "../core/describe.ts";
import { KronError } from "../core/errors.ts";
import type { HistoryGaps } from "../core/history.ts";
import { lookupId } from "../core/ids.ts";
import { sharedOptions } from "../core/options/definition-options.ts";
import { noTags } from "../core/tags.ts";
import type { HistoryEntry, RunView, SearchItem, SearchPage, TimerRow, TimerView } from "../core/views.ts";
import type { CallOptions, IpcClient } from "../ipc/client.ts";
import { systemClock } from "../system/system.ts";
import {
  type AnswerOf,
  type Caller,
  type InputOf,
  type MethodName,
  type Operation,
  type OutputOf,
  operations,
  type ViewName,
} from "./operations.ts";
import type { Page, Tuple } from "./results.ts";

/** Writes or reads the views of one answer, in their order. `unpack` throws `KRON_IPC_PROTOCOL` for other data. */
export interface ViewCodec<View> {
  readonly pack: (view: View) => unknown[];
  readonly unpack: (tuple: unknown) => View;
}

/** Makes the codec for one answer, by the `view` of its operation. */
export const viewCodecs = {
  timer: rowCodec,
  history: () => historyCodec,
  run: () => runCodec,
  search: () => searchCodec,
} as const;

const timerCodec = tupleCodec<TimerView>(
  [
    ...([
      "id",
      "tenant",
      "state",
      "options",
      "payload",
      "tags",
      "createdAtMs",
      "nextRunAtMs",
      "nextRetryAtMs",
    ] as const),
    ...(["lastScheduledAtMs", "lastFinishedAtMs", "lastDurationMs", "lastOutcome", "lastError"] as const),
    ...(["runningCount", "waitingCount", "succeededCount", "deadCount", "missedCount", "skippedCount"] as const),
    ...(["retriesIn7Days", "fencingToken"] as const),
  ],
  ["delayedBy"],
);
const factNames = ["process", "lateMs", "waitedFor", "startedBy", "log", "droppedLineCount"] as const;
const historyCodec = tupleCodec<HistoryEntry>(
  [
    ...(["timerId", "outcome", "runId", "isManual", "scheduledAtMs", "lastScheduledAtMs", "count"] as const),
    ...(["dueAtMs", "startedAtMs", "finishedAtMs", "durationMs", "attempts", "missedCount", "failures"] as const),
  ],
  ["result", "resultNote", "reason", "ending", "workerId", "fencingToken", "progress", ...factNames],
);
const runCodec = tupleCodec<RunView>(
  [
    ...(["runId", "timerId", "tenant", "state", "isManual", "attempt", "maxAttempts", "scheduledAtMs"] as const),
    ...(["dueAtMs", "startedAtMs", "retryAtMs", "missedCount", "target", "task", "workerId"] as const),
    ...(["fencingToken", "leaseEndsAtMs", "progress", "failures"] as const),
  ],
  factNames,
);

const itemNames = ["timerId", "tenant", "state", "atMs", "tags"] as const;
const optionalItemNames = ["runId", "outcome", "task", "payload", "error", "delayedBy"] as const;
const itemCodec = tupleCodec<SearchItem>(itemNames, optionalItemNames);
const pageNames = ["next", "searchedToMs", "prunedUntilMs", "isDamaged"] as const;
const pageCodec = tupleCodec<SearchPage>([], pageNames);

/** The items follow the members of the page, and the entry or run of an item follows its members. Payloads may nest too deep for more levels. */
const searchCodec: ViewCodec<SearchPage> = {
  pack: (page) => [...pageCodec.pack(page), ...page.items.map(packItem)],
  unpack: (tuple) => ({ ...pageCodec.unpack(tuple), items: (tuple as Tuple).slice(pageNames.length).map(unpackItem) }),
};

function packItem(item: SearchItem): unknown[] {
  const { entry, run } = item;
  return [...itemCodec.pack(item), ...((entry && historyCodec.pack(entry)) ?? (run && runCodec.pack(run)) ?? [])];
}

function unpackItem(tuple: unknown): SearchItem {
  const item = itemCodec.unpack(tuple);
  const rest = (tuple as Tuple).slice(itemNames.length + optionalItemNames.length);
  if (rest.length === 0) return item;
  return item.state === "finished"
    ? { ...item, entry: historyCodec.unpack(rest) }
    : { ...item, run: runCodec.unpack(rest) };
}

/** The view of a timer has `options` here. In a tuple it is the definition, from which they follow. */
const definitionAt = 3;

/**
 * The tuple of a timer ends with its own tags and `anchorMs`. Its definition has the same form as in the log. If an earlier timer of the answer had the same
 * one, it is the number of that definition, from 0 on.
 */
function rowCodec(): ViewCodec<TimerRow> {
  const numbers = new Map<TimerDefinition, number>();
  const definitions: TimerDefinition[] = [];
  const optionsOf = sharedOptions();
  return {
    pack({ definition, anchorMs, timer }) {
      const tuple = timerCodec.pack(timer);
      tuple[definitionAt] = numbers.get(definition) ?? encodeDefinition(definition);
      if (!numbers.has(definition)) numbers.set(definition, numbers.size);
      tuple.push(timer.options.tags ?? noTags, anchorMs);
      return tuple;
    },
    unpack(tuple) {
      const timer: Omit<TimerView, "options"> & Record<"options", unknown> = timerCodec.unpack(tuple);
      const known = typeof timer.options === "number" ? definitions[timer.options] : undefined;
      const definition = known ?? decodeDefinition(timer.options);
      if (known === undefined) definitions.push(definition);
      const anchorMs = Number((tuple as Tuple).at(-1));
      const tags = (tuple as Tuple).at(-2) as readonly string[];
      timer.options = optionsOf(definition, anchorMs, { payload: timer.payload, tags });
      return { id: lookupId(timer.tenant, timer.id) ?? "", definition, anchorMs, timer: timer as TimerView };
    },
  };
}

/** A view has all of `names`, and those of `optional` that have a value. In a tuple null means no value. So null is sent as NaN, as in the log. */
function tupleCodec<View>(names: readonly (keyof View)[], optional: readonly (keyof View)[] = []): ViewCodec<View> {
  const all = [...names, ...optional];
  // Objects that get their members one by one take twice the time, and more memory.
  const template = Object.fromEntries(names.map((name) => [name, undefined])) as Record<keyof View, unknown>;
  return {
    pack: (view) => all.map((name) => (view[name] === null ? Number.NaN : (view[name] ?? null))),
    unpack(tuple) {
      if (!Array.isArray(tuple) || tuple.length < all.length) {
        throw new KronError("KRON_IPC_PROTOCOL", `Expected a tuple of ${all.length} fields, got ${describe(tuple)}`, {
          hint: "Use the same version of Kron on both sides",
        });
      }
      const view = { ...template };
      all.forEach((name, at) => {
        if (tuple[at] !== null) view[name] = Number.isNaN(tuple[at]) ? null : tuple[at];
      });
      return view as View;
    },
  };
}

/** The approximate size of a value on the socket, to limit the size of pages. */
export function roughBytes(value: unknown): number {
  if (typeof value === "string") return value.length + 3;
  if (typeof value !== "object" || value === null) return 6;
  if (value instanceof Uint8Array) return value.length + 5;
  let bytes = 5;
  if (Array.isArray(value)) for (const element of value) bytes += roughBytes(element);
  else for (const name in value) bytes += name.length + 3 + roughBytes((value as Record<string, unknown>)[name]);
  return bytes;
}

const silentMs = 30_000;
const pagesAhead = 8;

/** The whole answer of an operation. Rejects with its error, and with `KRON_DEADLINE` if the next page of a list does not come in time. */
export async function ask<Name extends MethodName<"read" | "change"> | ViewName>(
  caller: Caller,
  name: Name,
  input: InputOf<Name>,
  { onGaps, ...options }: CallOptions & { readonly onGaps?: (gaps: HistoryGaps) => void } = {},
): Promise<AnswerOf<Name>> {
  // The types follow from the table, but the compiler cannot follow them for a name that is a parameter.
  const client = caller as unknown as Pick<IpcClient, "call">;
  const { kind, view }: Operation = operations[name];
  if (kind === "stream") {
    const { items, gaps } = await askList(caller, name as ListName, input as InputOf<ListName>, options);
    if (gaps !== undefined) onGaps?.(gaps);
    return items as AnswerOf<Name>;
  }
  const answer = await client.call(name, input, options);
  return (view === undefined || answer === null ? answer : viewCodecs[view]().unpack(answer)) as AnswerOf<Name>;
}

type ListName = ViewName<"stream">;

/** Like `ask` for a list, but also returns the cursor if the list stopped at its `limit`. */
export async function askList<Name extends ListName>(
  caller: Caller,
  name: Name,
  input: InputOf<Name>,
  options: CallOptions = {},
): Promise<Page<OutputOf<Name>>> {
  const client = caller as unknown as Pick<IpcClient, "stream">;
  const codec = viewCodecs[operations[name].view]();
  const silence = new AbortController();
  const signal = options.signal === undefined ? silence.signal : AbortSignal.any([options.signal, silence.signal]);
  const giveUp = (): void =>
    silence.abort(new KronError("KRON_DEADLINE", `The runtime has sent nothing for ${silentMs} ms`));
  const clock = systemClock();
  const items: OutputOf<Name>[] = [];
  let gaps: HistoryGaps | undefined;
  let next: string | undefined;
  let cancel = clock.wakeAfter(silentMs, giveUp);
  try {
    for await (const page of client.stream(name, input, { window: pagesAhead, signal })) {
      cancel();
      cancel = clock.wakeAfter(silentMs, giveUp);
      for (const tuple of (page as Page<unknown>).items) items.push(codec.unpack(tuple) as OutputOf<Name>);
      next = (page as Page<unknown>).next ?? undefined;
      gaps = (page as Page<unknown>).gaps ?? gaps;
    }
  } finally {
    cancel();
  }
  return { items, next, ...(gaps && { gaps }) };
}

/** A timer. Rejects with `KRON_TIMER_NOT_FOUND`. */
export async function askTimer(caller: Caller, id: string, options?: CallOptions): Promise<TimerRow> {
  return (await ask(caller, "timer.get", { id }, options)) as TimerRow;
}
