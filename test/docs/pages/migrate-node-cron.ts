/** Stubs for docs/migrate/node-cron.md. */

/** Puts the kettle on. */
export async function makeTea(): Promise<void> {
  // Stub.
}
