/** Starts throwaway Redis and PostgreSQL servers on free local ports. */

import { type ChildProcess, spawn } from "node:child_process";
import { mkdirSync } from "node:fs";
import { join } from "node:path";
import { until } from "../../test/support/deadline.ts";
import { freePort } from "../../test/support/free-port.ts";
import { findProgram, isListening, PostgresServer } from "../../test/support/postgres-server.ts";

export interface Services {
  /** Redis with `appendfsync everysec`, the common setting. */
  readonly everySecondPort: number;
  /** Redis with `appendfsync always`, which syncs before responding, like Kron and PostgreSQL. */
  readonly alwaysPort: number;
  readonly postgresUrl: string;
  stop(): Promise<void>;
}

/** Starts all three servers. If a program is missing, the error says what to install. */
export async function startServices(directory: string): Promise<Services> {
  const [everySecondPort, alwaysPort] = [await freePort(), await freePort()];
  const running: ChildProcess[] = [];
  let postgres: PostgresServer | undefined;
  const stop = async (): Promise<void> => {
    await postgres?.remove();
    await Promise.all(
      running.map((child) => {
        const exited = new Promise((resolve) => child.once("exit", resolve));
        return child.exitCode === null && child.kill("SIGINT") ? exited : undefined;
      }),
    );
  };
  try {
    running.push(startRedis(join(directory, "everysec"), everySecondPort, "everysec"));
    running.push(startRedis(join(directory, "always"), alwaysPort, "always"));
    postgres = await PostgresServer.start();
    for (const port of [everySecondPort, alwaysPort]) await until(() => isListening(port), `Redis on port ${port}`);
    return { everySecondPort, alwaysPort, postgresUrl: postgres.url, stop };
  } catch (error) {
    await stop();
    throw error;
  }
}

function startRedis(directory: string, port: number, sync: string): ChildProcess {
  const program = findProgram("redis-server");
  if (program === undefined) throw new Error("Cannot find redis-server. On Debian, run: apt-get install redis-server");
  mkdirSync(directory, { recursive: true });
  const journal = ["--appendonly", "yes", "--appendfsync", sync, "--save", ""];
  return spawn(program, ["--port", `${port}`, "--bind", "127.0.0.1", "--dir", directory, ...journal], {
    stdio: "ignore",
  });
}
