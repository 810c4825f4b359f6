/** Paths in Linux's /proc file system. */

/**
 * Returns a path under /proc. Don't write one as a literal: file tracers, such as the one behind Next.js's standalone output, would try to
 * copy everything that it matches.
 */
export function procPath(...segments: readonly (string | number)[]): string {
  return ["", "proc", ...segments].join("/");
}
