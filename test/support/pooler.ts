import { spawn } from "node:child_process";
import { chmodSync, mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { until } from "../../scripts/harness/deadline.ts";
import { freePort } from "../../scripts/harness/free-port.ts";
import {
  findProgram,
  isListening,
  type PostgresServer,
  postgresMissing,
} from "../../scripts/harness/postgres-server.ts";

const program = findProgram("pgbouncer", ["/usr/sbin"]);

/** The reason to skip PgBouncer tests, or undefined if it's installed. */
export const poolerMissing = postgresMissing ?? (program === undefined ? "pgbouncer is not installed" : undefined);

/** A running PgBouncer. */
export interface Pooler {
  readonly port: number;
  readonly url: string;
  stop(): Promise<void>;
}

/** Starts PgBouncer in transaction mode if `KRON_POOLER` is set. */
export async function startRequestedPooler(server: PostgresServer): Promise<Pooler | undefined> {
  // A suspended process can hold several server connections in the middle of a transaction.
  return process.env.KRON_POOLER ? startPooler(server, "transaction", 10) : undefined;
}

/** Starts PgBouncer, by default with fewer server connections than its clients will open. */
export async function startPooler(server: PostgresServer, mode: string, poolSize = 2): Promise<Pooler> {
  const directory = mkdtempSync(join(tmpdir(), "kron-pooler-"));
  // PgBouncer drops root privileges, and still has to read these files.
  chmodSync(directory, 0o755);
  const port = await freePort();
  const users = join(directory, "users.txt");
  const settings = join(directory, "pgbouncer.ini");
  writeFileSync(users, '"postgres" ""\n');
  writeFileSync(
    settings,
    `[databases]
postgres = host=127.0.0.1 port=${server.port} user=postgres
[pgbouncer]
listen_addr = 127.0.0.1
listen_port = ${port}
unix_socket_dir =
auth_type = any
auth_file = ${users}
pool_mode = ${mode}
default_pool_size = ${poolSize}
server_login_retry = 1
`,
  );
  const user = process.getuid?.() === 0 ? ["-u", "postgres"] : [];
  const child = spawn(String(program), ["-q", ...user, settings], { stdio: "ignore" });
  await until(() => isListening(port), "the pooler is listening");
  return {
    port,
    url: `postgres://postgres@127.0.0.1:${port}/postgres`,
    stop: async () => {
      const exited = new Promise((resolve) => child.once("exit", resolve));
      child.kill("SIGKILL");
      await exited;
      rmSync(directory, { recursive: true, force: true });
    },
  };
}
