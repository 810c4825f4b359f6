/** Builds the sentences that the dashboard, the terminal UI, and the CLI share. */

import { escapeCharacter } from "../primitives/describe.ts";
import { pluralize } from "./format.ts";

const minuteMs = 60_000;
const hourMs = 60 * minuteMs;
const dayMs = 24 * hourMs;

/** Formats a duration: `310 ms`, `2.1 s`, `14 min`, `1 h 7 min`, `3 days`. */
export function formatDurationLabel(ms: number): string {
  if (ms < 999.5) return ms > 0 && ms < 0.5 ? "<1 ms" : `${Math.max(0, Math.round(ms))} ms`;
  if (ms < 59_500) return `${Number((ms / 1_000).toFixed(ms < 10_000 ? 1 : 0))} s`;

  const minutes = Math.round(ms / minuteMs);
  if (minutes < 60) return `${minutes} min`;
  if (ms % dayMs === 0 || ms > 2 * dayMs) return pluralize(Math.round(ms / dayMs), "day");
  return `${Math.floor(minutes / 60)} h${minutes % 60 === 0 ? "" : ` ${minutes % 60} min`}`;
}

/** Formats a relative time, dropping units that would only flicker: `12 s`, `16 h`. */
export function formatRoughDuration(ms: number): string {
  let unitMs = 1_000;
  if (ms > 36 * hourMs) unitMs = dayMs;
  else if (ms > 5 * hourMs) unitMs = hourMs;

  return formatDurationLabel(Math.max(1, Math.round(ms / unitMs)) * unitMs);
}

/** Joins a list: `a and b`, or `a, b, and c`. */
export function formatList(items: readonly string[]): string {
  return items.length < 3 ? items.join(" and ") : `${items.slice(0, -1).join(", ")}, and ${items.at(-1)}`;
}

/** A text fragment. Falsy values are skipped. */
export type Part = string | false | undefined;

/** Joins the non-empty parts with commas and adds a period. Returns an empty string if there are none. */
export function sentence(...parts: readonly Part[]): string {
  const text = parts.filter(Boolean).join(", ");
  return text === "" || /[.…!?]$/.test(text) ? text : `${text}.`;
}

/** Joins the non-empty sentences with spaces. */
export function sentences(...parts: readonly Part[]): string {
  return parts.filter(Boolean).join(" ");
}

/** Capitalizes the first letter. */
export function capitalize(text: string): string {
  return text.charAt(0).toUpperCase() + text.slice(1);
}

/** Wraps right-to-left user text in Unicode bidi isolates, so it can't reorder the sentence around it. */
export function bidiIsolate(text: string): string {
  const safe = withoutBidiControls(text);
  return /[\u0590-\u08ff\u200e\u200f\ufb1d-\ufefc]/.test(safe) ? `\u2068${safe}\u2069` : safe;
}

/**
 * Escapes bidi overrides and embeddings, which reorder text even inside an isolate. Drops isolates, which could end the
 * one around the text, but are often harmless formatting.
 */
export function withoutBidiControls(text: string): string {
  return text.replace(/[\u202a-\u202e]/g, escapeCharacter).replace(/[\u2066-\u2069]/g, "");
}

/** Shortens a long ID for use in a sentence. Elides the middle, since IDs usually differ at the start or the end. */
export function shortId(id: string): string {
  const characters = [...id];
  return bidiIsolate(
    characters.length <= 64 ? id : `${characters.slice(0, 32).join("")}…${characters.slice(-16).join("")}`,
  );
}

/** Truncates `text` to `maxLength` UTF-16 code units, including an ellipsis, without splitting a surrogate pair. */
export function truncateWithEllipsis(text: string, maxLength: number): string {
  return text.length <= maxLength ? text : `${text.slice(0, maxLength - 1).replace(/[\ud800-\udbff]$/, "")}…`;
}
