/** A store behind PgBouncer, where consecutive statements may use different server connections. */

import { spawn } from "node:child_process";
import { chmodSync, mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { is, match } from "uvu/assert";
import { until } from "../support/deadline.ts";
import { freePort } from "../support/free-port.ts";
import { findProgram, isListening, PostgresServer, postgresMissing } from "../support/postgres-server.ts";
import { createKron } from "../support/runtimes.ts";
import { suite } from "../support/suite.ts";

const test = suite("postgres pooler");
const program = findProgram("pgbouncer", ["/usr/sbin"]);

/** Starts PgBouncer with fewer server connections than its clients will open. */
async function startPooler(
  server: PostgresServer,
  mode: string,
): Promise<{ readonly url: string; stop(): Promise<void> }> {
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
default_pool_size = 2
`,
  );
  const user = process.getuid?.() === 0 ? ["-u", "postgres"] : [];
  const child = spawn(String(program), ["-q", ...user, settings], { stdio: "ignore" });
  await until(() => isListening(port), "the pooler is listening");
  return {
    url: `postgres://postgres@127.0.0.1:${port}/postgres`,
    stop: async () => {
      const exited = new Promise((resolve) => child.once("exit", resolve));
      child.kill("SIGKILL");
      await exited;
      rmSync(directory, { recursive: true, force: true });
    },
  };
}

const missing = postgresMissing ?? (program === undefined ? "pgbouncer is not installed" : undefined);
if (missing !== undefined)
  test.skip("two instances work through a pooler in transaction mode, and statement mode is rejected", missing);
else {
  test("two instances work through a pooler in transaction mode, and statement mode is rejected", async () => {
    const server = await PostgresServer.start("fsync=off");
    const pooler = await startPooler(server, "transaction");
    const [first, second] = [createKron, createKron].map((create) => create({ dataDir: undefined, store: pooler.url }));
    for (const kron of [first, second]) {
      kron?.task("double", ({ payload }) => Number(payload) * 2);
      await kron?.start();
    }
    const jobs =
      (await second?.enqueueMany(Array.from({ length: 100 }, (_, payload) => ({ task: "double", payload })))) ?? [];
    const results = await Promise.all(jobs.map((job) => job.finished()));
    is(
      results.reduce((sum, { result }) => sum + Number(result), 0),
      9_900,
    );
    await first?.checkpoint();
    await first?.shutdown();
    is(await second?.jobs.count(), 100);
    await second?.shutdown();
    await pooler.stop();
    const strict = await startPooler(server, "statement");
    const rejection = await createKron({ dataDir: undefined, store: strict.url })
      .start()
      .catch((error) => error);
    match(`${rejection?.message} ${rejection?.hint}`, /rejected a statement: .* pool_mode = transaction/);
    await strict.stop();
    await server.remove();
  });
}

test.run();
