/** Quoting for commands that Kron prints for the user to run. */

/** Quotes a string as a single POSIX shell word, if it needs quoting. */
export function shellQuote(text: string): string {
  return /^[\w@%+=:,./-]+$/.test(text) ? text : `'${text.replaceAll("'", "'\\''")}'`;
}
