/** Shortens names for a narrow column. Related names tend to share a long prefix, so cutting off their ends would make them look alike. */

import { displayWidth, truncateToWidth } from "../../text/format.ts";

/**
 * Fits `name` in `width` columns, keeping parts that no other name in `names` has: its two ends if possible, or else a stretch from the
 * middle. If nothing that short is unique, keeps the ends.
 */
export function abbreviate(name: string, names: readonly string[], width: number): string {
  if (displayWidth(name) <= width) return name;

  const others = names.filter((other) => other !== name);
  const room = width - 1;
  const endsOf = (headWidth: number) => [headOf(name, headWidth), tailOf(name, room - headWidth)] as const;
  const half = Math.floor(room / 2);
  for (const headWidth of [half, Math.floor(half / 2), room, 0]) {
    const [head, tail] = endsOf(headWidth);
    if (!others.some((other) => other.startsWith(head) && other.endsWith(tail))) return `${head}…${tail}`;
  }

  const characters = [...name];
  for (let start = 1; start < characters.length; start += Math.max(1, half)) {
    const middle = headOf(characters.slice(start).join(""), room - 1);
    if (!others.some((other) => other.includes(middle))) return `…${middle}…`;
  }

  return endsOf(half).join("…");
}

function headOf(text: string, width: number): string {
  return displayWidth(text) <= width ? text : truncateToWidth(`${text} `, width + 1).slice(0, -1);
}

function tailOf(text: string, width: number): string {
  return reverse(headOf(reverse(text), width));
}

function reverse(text: string): string {
  return [...text].reverse().join("");
}
