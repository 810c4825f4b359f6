/** Client-side helpers that call an operation and, if it's a list, collect its pages. */

import {
  type InputOf,
  isList,
  type ListName,
  type MethodName,
  type OutputOf,
  type ResponseOf,
} from "../contract/operations.ts";
import type { Page } from "../contract/results/results.ts";
import type { TimerDetails } from "../contract/results/timer-details.ts";
import type { HistoryGaps } from "../core/model/runs/history.ts";
import { KronError } from "../primitives/errors.ts";
import { linkSignals } from "../system/link-signals.ts";
import { systemClock } from "../system/system.ts";
import type { Caller } from "./caller.ts";
import type { CallOptions, IpcClient } from "./client.ts";

/** A checkpoint of a million timers takes seconds, or minutes on a slow disk. */
export const compactTimeoutMs = 3_600_000;

/** A count has no pages, and one with text reads every payload in the backlog and the history. */
const textCountTimeoutMs = 600_000;
const pageTimeoutMs = 30_000;
const prefetchedPages = 8;

/**
 * Returns an operation's result, or all items of a list. Rejects with the operation's error, or as `fetchList` does.
 */
export async function callOperation<Name extends MethodName<"read" | "change"> | ListName>(
  caller: Caller,
  name: Name,
  input: InputOf<Name>,
  { onGaps, ...options }: CallOptions & { readonly onGaps?: (gaps: HistoryGaps) => void } = {},
): Promise<ResponseOf<Name>> {
  if (!isList(name)) {
    const withDeadline = mayCountText(name, input) ? { deadlineMs: textCountTimeoutMs, ...options } : options;
    // The compiler can't resolve an operation's types while its name is generic.
    return (caller as Pick<IpcClient, "call">).call(name, input, withDeadline) as Promise<ResponseOf<Name>>;
  }

  const { items, gaps } = await fetchList<ListName>(caller, name, input as InputOf<ListName>, options);
  if (gaps !== undefined) onGaps?.(gaps);
  return items as ResponseOf<Name>;
}

function mayCountText(name: string, input: unknown): boolean {
  if (name !== "job.count") return false;
  const { text, query } = input as InputOf<"job.count">;
  return (text ?? query) !== undefined;
}

/**
 * Merges all pages of a list into one. `next` is set if the list stopped at its `limit`. Rejects with `KRON_REQUEST_TIMEOUT`
 * if a page is overdue.
 */
export async function fetchList<Name extends ListName>(
  caller: Caller,
  name: Name,
  input: InputOf<Name>,
  options: CallOptions = {},
): Promise<Page<OutputOf<Name>>> {
  const timeout = new AbortController();
  const { signal, unlink } = linkSignals([options.signal, timeout.signal]);
  const onTimeout = (): void =>
    timeout.abort(new KronError("KRON_REQUEST_TIMEOUT", `Kron sent no response for ${pageTimeoutMs} ms`));

  const clock = systemClock();
  const items: OutputOf<Name>[] = [];
  let last: Page<unknown> | undefined;
  let cancel = clock.wakeAfter(pageTimeoutMs, onTimeout);
  try {
    const pages = (caller as Pick<IpcClient, "stream">).stream(name, input, { window: prefetchedPages, signal });
    for await (const page of pages as AsyncIterable<Page<OutputOf<Name>>>) {
      cancel();
      cancel = clock.wakeAfter(pageTimeoutMs, onTimeout);
      items.push(...page.items);
      last = page;
    }
  } finally {
    cancel();
    unlink();
  }

  return { ...last, items, next: last?.next };
}

/** Like `fetchTimer`, but also finds an enqueued job. */
export async function fetchTimerOrJob(caller: Caller, id: string, options?: CallOptions): Promise<TimerDetails> {
  return (await caller.call("timer.get", { id, includeJobs: true }, options)) as TimerDetails;
}

/** Returns a timer, or rejects with `KRON_TIMER_NOT_FOUND`. */
export async function fetchTimer(caller: Caller, id: string, options?: CallOptions): Promise<TimerDetails> {
  return (await caller.call("timer.get", { id }, options)) as TimerDetails;
}
