/** Writes an item's definition and payload, for `apply`. */

import type { ItemDefinition } from "../../model/items/item-definition.ts";
import { hasOldRule } from "../../older-formats/rules.ts";
import type { State } from "../../state/state.ts";
import { type EncodedValue, isEqualValue } from "../../values/encoded-value.ts";

/** The `declaredTime` of a recurring timer that a worker declared. No job has this one. */
export const inCode = Number.MAX_SAFE_INTEGER;

/** Added to the `declaredTime` of a one-time timer that a worker declared. It's far above any instant or delay. */
export const inCodeOffset = 2 ** 52;
/** Added as well once the workers have stopped declaring it before its time. It means nothing to `apply`. */
export const droppedOffset = 2 ** 51;

/** Whether a worker's code declared the timer, which ties it to that code. */
export function isInCode({ items }: State, itemIndex: number): boolean {
  return items.declaredTime.get(itemIndex) >= inCodeOffset;
}

/** Whether a one-time timer has its `droppedOffset`. */
export function isDropped({ items }: State, itemIndex: number): boolean {
  return items.declaredTime.get(itemIndex) >= inCodeOffset + droppedOffset;
}

/** Returns the `declaredTimeOf` a job's latest declaration, whoever made it, or 0. */
export function storedDeclaredTimeOf({ items }: State, itemIndex: number): number {
  const time = items.declaredTime.get(itemIndex);
  return time === inCode ? 0 : time % droppedOffset;
}

/** A job can't be `inCode`, or it would count as declared, and never expire. */
export function setDeclaredTime(state: State, itemIndex: number, time: number): void {
  const isStale = time === inCode && state.isJob(itemIndex) && !hasOldRule(state, "noTimersInCode");
  state.items.declaredTime.set(itemIndex, isStale ? 0 : time);
}

export function setDefinition(state: State, itemIndex: number, definition: ItemDefinition): void {
  const { items, definitions } = state;
  const before = items.definition.get(itemIndex);
  if (before !== 0) pinLimits(state, itemIndex, definition);

  // Retain before releasing: both may be the same definition, with this item as its last user.
  items.definition.set(itemIndex, definitions.retain(definition));
  if (before !== 0) definitions.release(before);
  items.revision.set(itemIndex, state.recordCount);
  if (items.declaredTime.get(itemIndex) === inCode) setDeclaredTime(state, itemIndex, inCode);
  if (state.evictable.has(itemIndex)) state.evictable.recount(itemIndex);
  if (definition.expectMs === undefined) items.expectedMs.set(itemIndex, 0);
}

/**
 * Stores the item's limits on its running attempts if they're about to change, so that the next leader enforces the
 * same ones.
 */
function pinLimits(state: State, itemIndex: number, next: ItemDefinition): void {
  const { timeoutMs, graceMs } = state.definitionOf(itemIndex);
  if (timeoutMs === next.timeoutMs && graceMs === next.graceMs) return;

  for (const run of state.runs.ofItem(itemIndex)) {
    if (run.state !== "running") continue;
    state.changes.touch(itemIndex, run);
    run.metadata = { limits: { timeoutMs, graceMs }, ...run.metadata };
  }
}

/** Replaces the item's payload with a record's. */
export function setPayload(state: State, itemIndex: number, payload: EncodedValue | null): void {
  const { payloads, revision } = state.items;
  const hadLarge = payloads.hasLarge(itemIndex);
  // Comparing a large one could mean reading its file.
  if (hadLarge || (payloads.has(itemIndex) && !isEqualValue(payloads.get(itemIndex), payload ?? undefined)))
    state.staleness.onReplaced(state.atMs);

  payloads.set(itemIndex, payload);
  revision.set(itemIndex, state.recordCount);
  state.evictable.recount(itemIndex);
  if (hadLarge || payloads.hasLarge(itemIndex)) state.changes.touchLargePayload(itemIndex);
}
