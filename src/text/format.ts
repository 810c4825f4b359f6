/** Formats counts, sizes, and durations, and measures terminal text. */

/** Formats an integer with thousands separators: `12,345`. */
export function formatCount(count: number): string {
  return String(Math.round(count)).replace(/\B(?=(\d{3})+$)/g, ",");
}

/** Formats a size: `512 bytes`, `64.0 KiB`, `1.2 GiB`. */
export function formatBytes(bytes: number): string {
  const names = ["KiB", "MiB", "GiB", "TiB"];
  let value = bytes;
  let unit = "bytes";
  for (const name of names) {
    if (value < 1_024) break;
    value /= 1_024;
    unit = name;
  }
  return unit === "bytes" ? pluralize(bytes, "byte") : `${value.toFixed(1)} ${unit}`;
}

const units: readonly (readonly [name: string, ms: number])[] = [
  ["d", 86_400_000],
  ["h", 3_600_000],
  ["m", 60_000],
  ["s", 1_000],
];

/**
 * Formats a duration in its two largest units, rounded down to seconds: `2d 4h`, `3m`, `45s`. With `isFixedWidth`, the second unit always has
 * two digits (`3m 00s`), so that a countdown keeps its width.
 */
export function formatShortDuration(ms: number, isFixedWidth = false): string {
  const at = units.findIndex(([, unitMs]) => ms >= unitMs);
  const [large, small] = at < 0 ? [] : units.slice(at);
  if (large === undefined) return "0s";
  const [largeName, largeMs] = large;
  const text = `${Math.floor(ms / largeMs)}${largeName}`;
  if (small === undefined) return text;
  const [smallName, smallMs] = small;
  const count = Math.floor((ms % largeMs) / smallMs);
  if (isFixedWidth) return `${text} ${String(count).padStart(2, "0")}${smallName}`;
  return count === 0 ? text : `${text} ${count}${smallName}`;
}

/** Formats an attempt's duration: `0.8ms`, `25ms`, `3.2s`, `2m 5s`. */
export function formatElapsed(ms: number): string {
  if (ms < 10) return `${ms.toFixed(1)}ms`;
  if (ms < 1_000) return `${Math.round(ms)}ms`;
  if (ms < 60_000) return `${(ms / 1_000).toFixed(1)}s`;
  return formatShortDuration(ms);
}

/** Returns how many terminal columns `text` occupies. It must be printable. */
export function displayWidth(text: string): number {
  // Fast path: printable ASCII takes one column per character.
  if (/^[ -~]*$/.test(text)) return text.length;
  let width = 0;
  for (const character of text) width += characterWidth(character);
  return width;
}

/** Truncates `text` to `width` columns, ending with an ellipsis if anything was cut. */
export function truncateToWidth(text: string, width: number): string {
  if (displayWidth(text) <= width) return text;
  if (width < 1) return "";
  let used = 0;
  let prefix = "";
  for (const character of text) {
    const next = characterWidth(character);
    if (used + next > width - 1) break;
    used += next;
    prefix += character;
  }
  return `${prefix}…`;
}

/**
 * Wraps `text` at spaces into lines of at most `width` columns. A longer word, such as a path or checksum, gets its own line, or is split
 * if `breaksWords` is set. Leading spaces and spaces within a line are preserved.
 */
export function wrapText(text: string, width: number, breaksWords = false): string[] {
  const lines: string[] = [];
  let line = "";
  for (const [, spaces, word] of text.matchAll(/( *)([^ ]+)/g)) {
    if (line === "" || displayWidth(`${line}${spaces}${word}`) <= width) line += `${spaces}${word}`;
    else {
      lines.push(line);
      line = `${word}`;
    }
    while (breaksWords && width > 1 && displayWidth(line) > width) {
      // The extra space guarantees truncation, so the result always ends in an ellipsis that we can drop.
      const start = truncateToWidth(`${line} `, width + 1).slice(0, -1);
      lines.push(start);
      line = line.slice(start.length);
    }
  }
  return [...lines, line];
}

/**
 * Returns 0 for combining marks, 2 for wide East Asian characters and emoji, and 1 otherwise. Terminals show a soft hyphen (U+00AD) as a
 * hyphen.
 */
function characterWidth(character: string): number {
  if (/[\p{Mn}\p{Me}\p{Cf}\u1160-\u11ff]/u.test(character)) return character === "\u00ad" ? 1 : 0;
  if (/\p{Emoji_Presentation}/u.test(character)) return 2;
  const code = Number(character.codePointAt(0));
  const isWide =
    (code >= 0x1100 && code <= 0x115f) ||
    (code >= 0x2e80 && code <= 0xa4cf) ||
    (code >= 0xac00 && code <= 0xd7a3) ||
    (code >= 0xf900 && code <= 0xfaff) ||
    (code >= 0xfe30 && code <= 0xfe6f) ||
    (code >= 0xff00 && code <= 0xff60) ||
    (code >= 0xffe0 && code <= 0xffe6) ||
    (code >= 0x1f300 && code <= 0x1faff) ||
    (code >= 0x20000 && code <= 0x3fffd);
  return isWide ? 2 : 1;
}

/** Formats a count with its noun: `1 segment`, `2 segments`. */
export function pluralize(count: number, noun: string): string {
  return `${count} ${noun}${count === 1 ? "" : "s"}`;
}

const maxIndentedChars = 256 * 1024;

/** Formats a value as indented JSON. A large value stays on one line, because indenting can make it 30 times as long. */
export function formatIndentedJson(value: unknown, replacer?: (key: string, value: unknown) => unknown): string {
  const compact = JSON.stringify(value, replacer) ?? "";
  return compact === "" || compact.length > maxIndentedChars ? compact : JSON.stringify(value, replacer, 2);
}
