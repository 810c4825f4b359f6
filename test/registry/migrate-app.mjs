/**
 * Stubs for the app code that the docs/migrate examples leave out. Preload with
 * `node --import ./migrate-app.mjs example.mjs`.
 */

const { REDIS_PORT, POSTGRES_URL } = process.env;

/** Logs its argument and the current time. */
const sendReminder = (data) => console.log(JSON.stringify({ data, atMs: Date.now() }));

Object.assign(globalThis, {
  sendReminder,
  sendReport: () => sendReminder("report"),
  makeTea: () => undefined,
  connection: { host: "127.0.0.1", port: Number(REDIS_PORT) },
  connectionString: POSTGRES_URL,
});
if (process.argv[1]?.includes("agenda")) {
  const backends = "@agendajs/postgres-backend";
  const { PostgresBackend } = await import(backends);
  globalThis.backend = new PostgresBackend({ connectionString: POSTGRES_URL });
}
