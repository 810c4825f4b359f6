/** Shortens a value before it's previewed, because redacting and formatting all of a large payload can take seconds. */

import { isPlainObject } from "../../src/primitives/guards.ts";

/** Copies the start of `value`, up to roughly `maxChars` of JSON. An ellipsis marks what's left out. */
export function abridge(value: unknown, maxChars: number): unknown {
  let remaining = maxChars;

  function copyText(text: string): string {
    const kept = text.slice(0, Math.max(0, remaining));
    remaining -= text.length;
    // A URL that's cut before its `@` no longer looks as if it had a password, so redaction would miss it.
    return kept === text ? text : `${kept.replace(/:\/\/\S{0,800}$/, "://")}…`;
  }

  function copyEach<Item, Copy>(items: readonly Item[], copyItem: (item: Item) => Copy, ellipsis: Copy): Copy[] {
    const copies: Copy[] = [];
    for (const item of items) {
      if (remaining <= 0) return [...copies, ellipsis];
      copies.push(copyItem(item));
    }
    return copies;
  }

  function copy(part: unknown): unknown {
    if (remaining-- <= 0) return "…";
    if (typeof part === "string") return copyText(part);
    if (Array.isArray(part)) return copyEach(part, copy, "…");
    if (isPlainObject(part))
      return Object.fromEntries(copyEach(Object.keys(part), (key) => [copyText(key), copy(part[key])], ["…", "…"]));
    if (!(part instanceof Uint8Array)) return part;

    remaining -= part.length;
    return part.subarray(0, maxChars);
  }

  return copy(value);
}
