import { printable, truncateText } from "./printable.ts";

const maxListedIds = 20;

/** Quotes the first few IDs, and counts the rest. */
export function formatIds(ids: readonly string[]): string {
  const listed = ids.slice(0, maxListedIds).map((id) => `"${printable(truncateText(id, 60))}"`);
  const more = ids.length > listed.length ? ` and ${ids.length - listed.length} more` : "";
  return listed.join(", ") + more;
}
