/** Stubs for docs/operations/dashboard.md. */

/** Stands in for the app's authentication. */
export function userOf(_request: unknown): { readonly name: string; readonly isAdmin: boolean } | undefined {
  return undefined;
}
