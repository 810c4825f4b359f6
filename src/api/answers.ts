/** Asks a runtime in another process, or the files of a directory, and reads the answer into views. */

import { KronError } from "../core/errors.ts";
import type { TimerRow } from "../core/views.ts";
import type { CallOptions, IpcClient } from "../ipc/client.ts";
import { systemClock } from "../system/system.ts";
import type { AnswerOf, Caller, InputOf, MethodName, ViewName } from "./operations.ts";
import { type Operation, operations } from "./operations.ts";
import type { Page } from "./results.ts";
import { viewCodecs } from "./wire-views.ts";

const silentMs = 30_000;
const pagesAhead = 8;

/** The whole answer of an operation. Rejects with its error, and with `KRON_DEADLINE` if the next page of a list does not come in time. */
export async function ask<Name extends MethodName<"read" | "change"> | ViewName>(
  caller: Caller,
  name: Name,
  input: InputOf<Name>,
  options: CallOptions = {},
): Promise<AnswerOf<Name>> {
  // The types follow from the table, but the compiler cannot follow them for a name that is a parameter.
  const client = caller as unknown as Pick<IpcClient, "call" | "stream">;
  const { kind, view }: Operation = operations[name];
  const codec = view && viewCodecs[view]();
  if (kind !== "stream" || codec === undefined) {
    const answer = await client.call(name, input, options);
    return (codec === undefined || answer === null ? answer : codec.unpack(answer)) as AnswerOf<Name>;
  }
  const silence = new AbortController();
  const signal = options.signal === undefined ? silence.signal : AbortSignal.any([options.signal, silence.signal]);
  const giveUp = (): void =>
    silence.abort(new KronError("KRON_DEADLINE", `The runtime has sent nothing for ${silentMs} ms`));
  const clock = systemClock();
  const views: unknown[] = [];
  let cancel = clock.wakeAfter(silentMs, giveUp);
  try {
    for await (const page of client.stream(name, input, { window: pagesAhead, signal })) {
      cancel();
      cancel = clock.wakeAfter(silentMs, giveUp);
      for (const tuple of (page as Page<unknown>).items) views.push(codec.unpack(tuple));
    }
  } finally {
    cancel();
  }
  return views as AnswerOf<Name>;
}

/** A timer. Rejects with `KRON_TIMER_NOT_FOUND`. */
export async function askTimer(caller: Caller, id: string, options?: CallOptions): Promise<TimerRow> {
  return (await ask(caller, "timer.get", { id }, options)) as TimerRow;
}
