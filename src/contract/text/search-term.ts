/** Formats a search term, such as `error:"timed out"`, so that `parseSearchQuery` reads the same value back. */
export function searchTerm(name: string, value: string): string {
  return `${name}:${/[\s"]/.test(value) ? `"${value.replaceAll('"', '""')}"` : value}`;
}
