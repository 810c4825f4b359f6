import { fileURLToPath } from "node:url";

/** Converts a `file:` URL to a path. Any other string is returned unchanged. */
export function pathOf(url: string): string {
  try {
    return fileURLToPath(url);
  } catch {
    return url;
  }
}
