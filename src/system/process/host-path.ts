/** Paths that belong to the machine, not to the package. */

/**
 * Returns `path` unchanged, but hides it from static analysis. With `/` as their root, file tracers such as the one
 * behind Next.js's standalone output would otherwise copy what it names into the build, be that `/proc` or a home
 * directory.
 */
export function hostPath(path: string): string {
  return Buffer.from(path).toString();
}
