/** Formats counts, sizes, and durations. */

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
 * Formats a duration in its two largest units, rounded down to seconds: `2d 4h`, `3m`, `45s`. With `isFixedWidth`, the
 * second unit always has two digits (`3m 00s`), so that a countdown keeps its width.
 */
export function formatShortDuration(ms: number, { isFixedWidth = false } = {}): string {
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

/** Formats how far a clock is ahead or behind: `+40ms`, `-12s`. Returns an empty string if that's unknown. */
export function formatClockSkew(offsetMs: number | null): string {
  if (offsetMs === null) return "";
  if (offsetMs === 0) return "0ms";

  const sign = offsetMs < 0 ? "-" : "+";
  const sizeMs = Math.abs(offsetMs);
  return sizeMs < 10_000 ? `${sign}${Math.round(sizeMs)}ms` : `${sign}${formatCount(sizeMs / 1_000)}s`;
}

/**
 * Formats a count with a singular or plural noun: `1 timer`, `1,284 timers`. Also works for phrases: `1 is running`,
 * `2 are running`.
 */
export function pluralize(count: number, singular: string, plural = `${singular}s`): string {
  return `${formatCount(count)} ${count === 1 ? singular : plural}`;
}

/** Formats a total that covers both jobs and timers. */
export function formatWorkCount(count: number): string {
  return pluralize(count, "job or timer", "jobs and timers");
}

const maxIndentedChars = 256 * 1024;

/**
 * Formats a value as indented JSON. A large value stays on one line, because indenting can make it 30 times as long.
 */
export function formatIndentedJson(value: unknown, replacer?: (key: string, value: unknown) => unknown): string {
  const compact = JSON.stringify(value, replacer) ?? "";
  return compact === "" || compact.length > maxIndentedChars ? compact : JSON.stringify(value, replacer, 2);
}
