import { createRequire } from "node:module";
import { Socket } from "node:net";
import type { PgPool } from "../../src/ports.ts";

/**
 * Returns a pool for `url` in which `option` is a function, as it is with cloud providers' token auth and connectors.
 */
export function poolWith(option: "password" | "stream", url: string): PgPool {
  const { Pool } = createRequire(import.meta.url)("pg") as { Pool: new (options: object) => PgPool };
  const { hostname, port, username, password, pathname } = new URL(url);
  const functions = { password: async () => password, stream: () => new Socket() };
  return new Pool({ host: hostname, port, user: username, database: pathname.slice(1), [option]: functions[option] });
}
