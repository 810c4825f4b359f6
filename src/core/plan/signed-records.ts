/** Adds who made a change to the record that makes it. See `recorded-change.ts`. */

import { unreachable } from "../../primitives/assert.ts";
import { fieldsOf, itemOf, JobIntent, Kind, type RecordOf, toRecord } from "../model/record.ts";
import { type RecordedChange, toStoredChange } from "../model/recorded-change.ts";
import type { PlanContext } from "./item-request.ts";

type Context = Pick<PlanContext, "state" | "nowMs">;

export type Signable = RecordOf<
  | "TIMER_UPDATED"
  | "TIMER_CANCELLED"
  | "TIMER_SIGNALED"
  | "RUN_REOPENED"
  | "RUN_RETRY_ADVANCED"
  | "RUN_CANCEL_REQUESTED"
  | "RUN_MISSED"
>;

/** A change as its plan knows it. `by` is empty or undefined if the caller gave no name. */
export interface Signature extends Omit<RecordedChange, "atMs" | "by"> {
  readonly by: string | undefined;
}

export function sign<Each extends Signable>(context: Context, record: Each, signature: Signature): Each {
  return withChanges(context, record, changesOf(context, signature));
}

/** Returns nothing for a change without a name. */
export function changesOf({ nowMs }: Context, { action, by, ...details }: Signature): RecordedChange[] {
  if (!by) return [];
  return [toStoredChange({ action, atMs: nowMs, by: by.toWellFormed(), ...details })];
}

export function withChanges<Each extends Signable>(
  context: Context,
  record: Each,
  changes: readonly RecordedChange[],
): Each {
  if (changes.length === 0) return record;

  const fields = { ...defaultsOf(context, record), ...fieldsOf<Signable>(record), changes };
  return toRecord(record[0], fields as never) as Each;
}

/** `changes` is the last field, so the optional ones before it have to be spelled out. */
function defaultsOf({ state: { items }, nowMs }: Context, record: Signable): object {
  switch (record[0]) {
    case Kind.TIMER_UPDATED: {
      const itemIndex = items.resolve(itemOf(record)) as number;
      const labels = { tags: items.ownTags(itemIndex), group: items.groups.get(itemIndex) ?? "" };
      return { intent: JobIntent.MOVE, ...labels, traceparent: "", debounceMaxMs: 0, throttleMs: 0, restart: null };
    }
    case Kind.RUN_REOPENED:
      return { by: "", scheduledAtMs: 0, keyRun: 0, ledger: null, restart: null };
    case Kind.RUN_RETRY_ADVANCED:
      return { retryAtMs: nowMs, restart: null };
    case Kind.TIMER_CANCELLED:
    case Kind.TIMER_SIGNALED:
    case Kind.RUN_CANCEL_REQUESTED:
    case Kind.RUN_MISSED:
      return {};
    default:
      return unreachable(record);
  }
}
