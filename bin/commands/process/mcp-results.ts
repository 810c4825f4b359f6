/**
 * Keeps tool results small enough for an agent's context. A list is split into pages; anything else is truncated and
 * marked.
 */

import type { JobSteps } from "../../../src/contract/results/job-steps.ts";
import { parseInteger } from "../../../src/core/options/option-parser.ts";
import { truncateText } from "../../../src/primitives/describe.ts";
import { isPlainObject } from "../../../src/primitives/guards.ts";
import { pluralize } from "../../../src/text/format.ts";
import { formatJson } from "../../format/output.ts";

/**
 * A widely used client rejects results above 25,000 tokens, and JSON full of IDs and timestamps can take a token per
 * two characters.
 */
export const maxResultChars = 40_000;
/** Leaves room for the cursor. */
const maxItemsChars = maxResultChars - 2_000;
const maxItemChars = 4_000;

/** One page of a list. Pass `next` as the cursor to continue. */
export interface ResultPage {
  readonly items: readonly unknown[];
  readonly next?: string | undefined;
}

/**
 * Fetches as many items as fit in a result, up to `limit`. Only the runtime knows an item's cursor, so a shorter page
 * is fetched again.
 */
export async function fetchPage(limit: number, fetch: (limit: number) => Promise<ResultPage>): Promise<ResultPage> {
  const page = await fetch(limit);
  const items = page.items.map((item) => truncateToFit(withoutStacks(item), maxItemChars));

  let chars = 0;
  const fittingCount = items.findIndex((item) => {
    chars += formatJson(item).length + 1;
    return chars > maxItemsChars;
  });
  return fittingCount < 1 ? { ...page, items } : fetchPage(fittingCount, fetch);
}

/** Returns a job's record with one page of its steps, which the runtime only sends whole. The cursor is a position. */
export async function pageOfSteps({ steps, ...totals }: JobSteps, limit: number, cursor: unknown): Promise<object> {
  const start = parseInteger(Number(cursor ?? 0), "cursor", 0, Number.MAX_SAFE_INTEGER);
  const { items, next } = await fetchPage(limit, async (count) => ({
    items: steps.slice(start, start + count),
    next: start + count < steps.length ? String(start + count) : undefined,
  }));
  return { ...totals, stepCount: steps.length, steps: items, next };
}

/**
 * Returns `value`, or a copy with ever shorter strings and collections until its JSON fits. Each cut leaves a marker.
 */
export function truncateToFit(value: unknown, maxChars: number): unknown {
  let result = value;
  for (let maxLength = maxChars; maxLength >= 32 && formatJson(result).length > maxChars; maxLength >>= 1) {
    result = truncate(value, maxLength, 0);
  }
  return formatJson(result).length > maxChars ? truncateText(formatJson(result), maxChars / 8) : result;
}

/** Kron's own objects have fewer fields than this, so only objects in user data lose any. */
const minFields = 40;

function truncate(value: unknown, maxLength: number, depth: number): unknown {
  if (typeof value === "string") {
    const excess = value.length - maxLength;
    return excess > 0 ? `${truncateText(value, maxLength)} [${pluralize(excess, "character")} truncated]` : value;
  }
  if (value instanceof Uint8Array) return value.length > maxLength ? `[${value.length} bytes truncated]` : value;
  if (!Array.isArray(value) && !isPlainObject(value)) return value;

  const maxItems = maxLength >> 4;
  if (depth > maxItems) return "[truncated]";
  if (Array.isArray(value)) {
    const kept = value.slice(0, maxItems).map((item) => truncate(item, maxLength, depth + 1));
    return kept.length < value.length
      ? [...kept, `[${pluralize(value.length - kept.length, "item")} truncated]`]
      : kept;
  }

  const fields = Object.entries(value);
  const kept = fields
    .slice(0, Math.max(minFields, maxItems))
    .map(([name, field]) => [truncateText(name, maxLength), truncate(field, maxLength, depth + 1)]);
  if (kept.length < fields.length) kept.push(["…", `[${pluralize(fields.length - kept.length, "field")} truncated]`]);
  return Object.fromEntries(kept);
}

/** Stack traces would fill most of a page, and `run_explain` has them. */
function withoutStacks(value: unknown, name = ""): unknown {
  if (name === "payload" || name === "result") return value;
  if (Array.isArray(value)) return value.map((item) => withoutStacks(item));
  if (!isPlainObject(value)) return value;
  const isError = name === "error" || name === "lastError";
  const fields = Object.entries(value).filter(([key]) => !(isError && key === "stack"));
  return Object.fromEntries(fields.map(([key, field]) => [key, withoutStacks(field, key)]));
}
