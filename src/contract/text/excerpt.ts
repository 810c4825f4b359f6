/** Shows where a search's text was found. */

/** Returns a pattern that captures any of `texts`, ignoring case. */
export function patternOfTexts(texts: readonly string[]): RegExp {
  return new RegExp(`(${texts.map((text) => text.replace(/[\\^$.*+?()[\]{}|]/g, "\\$&")).join("|") || "$^"})`, "i");
}

/** Returns up to `maxChars` around the first match in `sources`, or else the start of the first source. */
export function excerptOf(sources: readonly string[], pattern: RegExp, maxChars: number): string {
  const source = sources.find((text) => text !== "" && pattern.test(text)) ?? sources[0] ?? "";
  const from = Math.max(0, Math.min(source.search(pattern) - Math.floor(maxChars / 3), source.length - maxChars));
  const to = from + maxChars;
  return `${from > 0 ? "…" : ""}${source.slice(from, to).toWellFormed()}${to < source.length ? "…" : ""}`;
}
