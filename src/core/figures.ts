/** Counts, sizes and durations for people: the same in commands and in the live view. */

/** A whole number with separated thousands: `12,345`. */
export function groupedNumber(count: number): string {
  return String(Math.round(count)).replace(/\B(?=(\d{3})+$)/g, ",");
}

/** `512 bytes`, `64.0 KiB`, `1.2 GiB`. */
export function bytesText(bytes: number): string {
  const names = ["KiB", "MiB", "GiB", "TiB"];
  let value = bytes;
  let unit = "bytes";
  for (const name of names) {
    if (value < 1_024) break;
    value /= 1_024;
    unit = name;
  }
  return unit === "bytes" ? `${bytes} bytes` : `${value.toFixed(1)} ${unit}`;
}

const units: readonly (readonly [name: string, ms: number])[] = [
  ["d", 86_400_000],
  ["h", 3_600_000],
  ["m", 60_000],
  ["s", 1_000],
];

/**
 * A duration in its two largest units, whole seconds at least: `2d 4h`, `3m`, `45s`. With `isSteady` the second unit always has two digits,
 * `3m 00s`, so that a countdown keeps its width.
 */
export function durationText(ms: number, isSteady = false): string {
  const at = units.findIndex(([, unitMs]) => ms >= unitMs);
  const [large, small] = at < 0 ? [] : units.slice(at);
  if (large === undefined) return "0s";
  const [largeName, largeMs] = large;
  const text = `${Math.floor(ms / largeMs)}${largeName}`;
  if (small === undefined) return text;
  const [smallName, smallMs] = small;
  const count = Math.floor((ms % largeMs) / smallMs);
  if (isSteady) return `${text} ${String(count).padStart(2, "0")}${smallName}`;
  return count === 0 ? text : `${text} ${count}${smallName}`;
}

/** The duration of an attempt: `0.8ms`, `25ms`, `3.2s`, `2m 5s`. */
export function tookText(ms: number): string {
  if (ms < 10) return `${ms.toFixed(1)}ms`;
  if (ms < 1_000) return `${Math.round(ms)}ms`;
  if (ms < 60_000) return `${(ms / 1_000).toFixed(1)}s`;
  return durationText(ms);
}
