/** The names of docs/operations/dashboard.md. */

/** The login of the application. */
export function userOf(_request: unknown): { readonly name: string; readonly isAdmin: boolean } | undefined {
  return undefined;
}
