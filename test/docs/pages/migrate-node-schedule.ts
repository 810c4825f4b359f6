/** Stubs for docs/migrate/node-schedule.md. */

/** Puts the kettle on. */
export async function makeTea(): Promise<void> {
  // Stub.
}
