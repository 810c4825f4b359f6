/** Compares a command's documented output with its actual output. */

/** Patterns for values that vary between runs, and the placeholders that replace them on both sides. */
const volatile: readonly (readonly [RegExp, string])[] = [
  [/\d{4}-\d\d-\d\d[T ]\d\d:\d\d(:\d\d(\.\d+)?)?( ?(Z|[+-]\d\d:\d\d))?/g, "<time>"],
  [/\b\d\d:\d\d:\d\d(\.\d+)?\b/g, "<time>"],
  [/\brun_([0-9a-z]+\b|…)/g, "<run>"],
  [/\b(pid|process) \d+\b/g, "$1 <pid>"],
  [/\b[0-9a-f]{8}-[0-9a-f]{4}-[0-9a-f]{4}-[0-9a-f]{4}-[0-9a-f]{12}\b/g, "<uuid>"],
  [/\b[0-9a-f]{32,}\b/g, "<digest>"],
  [/\b\d+(\.\d+)? ?(B|KiB|MiB|GiB|bytes)\b/g, "<size>"],
  [/\bin \d+(ms|s|m|h|d)( \d+(s|m|h))?(?=\W|$)/g, "in <duration>"],
  [/\b\d+(ms|s|m|h|d)( \d+(s|m|h))? ago\b/g, "<duration> ago"],
  [/\b(\d+(\.\d+)? ?ms|\d+\.\d+ ?s)\b/g, "<duration>"],
];

/**
 * Whether `actual` matches the documented output `expected`, line by line. Ignores extra whitespace and differences in
 * times, run IDs, PIDs, sizes, and measured durations. `…` matches anything within a line or, on a line of its own, any
 * number of lines.
 */
export function matchesDocumentedOutput(expected: string, actual: string): boolean {
  const pattern = linesOf(expected)
    .map((line) => (line === "…" ? "(?:.*\\n)*?" : `${line.split("…").map(RegExp.escape).join(".*")}\\n`))
    .join("");
  return new RegExp(`^${pattern}$`).test(
    linesOf(actual)
      .map((line) => `${line}\n`)
      .join(""),
  );
}

function linesOf(text: string): string[] {
  let normalized = text;
  for (const [pattern, placeholder] of volatile) normalized = normalized.replace(pattern, placeholder);
  return normalized
    .split("\n")
    .map((line) => line.replace(/[ \t]+/g, " ").trim())
    .filter((line) => line !== "");
}
