/** Measures, truncates, and wraps printable text for a terminal. Text is only ever cut between graphemes. */

import { loadStringWidth } from "./load-string-width.cts";

/** Latin text, punctuation, arrows, box drawing, and our own symbols, which all take one column per character. */
const narrowText = /^[ -~\u00a0-\u024f\u2010-\u2027\u2190-\u22ff\u2500-\u25fc✓✗]*$/;

/** The terminal UI measures the same text in every frame. */
const graphemeWidths = new Map<string, number>();
const maxCachedWidths = 10_000;
let segmenter: Intl.Segmenter | undefined;

/** Returns how many columns `text` occupies. */
export function displayWidth(text: string): number {
  if (narrowText.test(text)) return text.length;

  let width = 0;
  for (const grapheme of graphemesOf(text)) width += graphemeWidth(grapheme);
  return width;
}

/** Returns the longest prefix of `text` that fits in `width` columns. */
export function clipToWidth(text: string, width: number): string {
  if (narrowText.test(text)) return text.slice(0, Math.max(0, width));

  let prefix = "";
  let used = 0;
  for (const grapheme of graphemesOf(text)) {
    used += graphemeWidth(grapheme);
    if (used > width) break;
    prefix += grapheme;
  }
  return prefix;
}

/** Truncates `text` to `width` columns, ending with an ellipsis if anything was cut. */
export function truncateToWidth(text: string, width: number): string {
  if (clipToWidth(text, width) === text) return text;
  return width < 1 ? "" : `${clipToWidth(text, width - 1)}…`;
}

/**
 * Wraps `text` at spaces into lines of at most `width` columns. A longer word, such as a path or checksum, gets its own
 * line, or is split if `breaksWords` is set. Leading spaces and spaces within a line are preserved.
 */
export function wrapText(text: string, width: number, { breaksWords = false } = {}): string[] {
  const lines: string[] = [];
  let line = "";

  for (const [, spaces = "", word = ""] of text.matchAll(/( *)([^ ]+)/g)) {
    if (line === "" || displayWidth(line + spaces + word) <= width) line += spaces + word;
    else {
      lines.push(line);
      line = word;
    }

    while (breaksWords && width > 1) {
      const start = clipToWidth(line, width);
      if (start === line || start === "") break;
      lines.push(start);
      line = line.slice(start.length);
    }
  }

  return [...lines, line];
}

/** Splits `text` into what a reader sees as characters, such as a letter with its accents, or a whole emoji. */
export function* graphemesOf(text: string): Generator<string> {
  if (narrowText.test(text)) return yield* text;

  segmenter ??= new Intl.Segmenter();
  for (const { segment } of segmenter.segment(text)) yield segment;
}

/** Returns how many columns one grapheme occupies. */
export function graphemeWidth(grapheme: string): number {
  if (narrowText.test(grapheme)) return grapheme.length;

  const cached = graphemeWidths.get(grapheme);
  if (cached !== undefined) return cached;

  const width = loadStringWidth()(grapheme);
  if (graphemeWidths.size >= maxCachedWidths) graphemeWidths.clear();
  graphemeWidths.set(grapheme, width);
  return width;
}
