/**
 * Shortens names for a narrow column. Related names tend to share a long prefix, so cutting off their ends would make
 * them look alike.
 */

import { clipToWidth, displayWidth, graphemesOf } from "../../text/width.ts";

/**
 * Fits `name` in `width` columns, keeping parts that no other name in `names` has: its two ends if possible, or else a
 * stretch from the middle. If nothing that short is unique, keeps the ends.
 */
export function abbreviate(name: string, names: readonly string[], width: number): string {
  if (displayWidth(name) <= width) return name;

  const others = names.filter((other) => other !== name);
  const room = width - 1;
  const endsOf = (headWidth: number) => [clipToWidth(name, headWidth), tailOf(name, room - headWidth)] as const;
  const half = Math.floor(room / 2);
  for (const headWidth of [half, Math.floor(half / 2), room, 0]) {
    const [head, tail] = endsOf(headWidth);
    if (!others.some((other) => other.startsWith(head) && other.endsWith(tail))) return `${head}…${tail}`;
  }

  const characters = [...graphemesOf(name)];
  for (let start = 1; start < characters.length; start += Math.max(1, half)) {
    const middle = clipToWidth(characters.slice(start).join(""), room - 1);
    if (!others.some((other) => other.includes(middle))) return `…${middle}…`;
  }

  return endsOf(half).join("…");
}

function tailOf(text: string, width: number): string {
  let tail = "";
  for (const grapheme of [...graphemesOf(text)].reverse()) {
    if (displayWidth(grapheme + tail) > width) break;
    tail = grapheme + tail;
  }
  return tail;
}
