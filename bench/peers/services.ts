/** Throwaway Redis and PostgreSQL servers on free local ports. */

import { type ChildProcess, execFileSync, spawn } from "node:child_process";
import { once } from "node:events";
import { mkdirSync, mkdtempSync, rmSync } from "node:fs";
import { join } from "node:path";
import { until } from "../../scripts/harness/deadline.ts";
import { freePort } from "../../scripts/harness/free-port.ts";
import { findProgram, isListening, PostgresServer } from "../../scripts/harness/postgres-server.ts";
import type { Context } from "../workload.ts";

export class Services {
  readonly #directory: string;
  readonly #postgres: PostgresServer;
  #redis: ChildProcess | undefined;
  #redisPort = 0;
  #storageCount = 0;

  private constructor(directory: string, postgres: PostgresServer) {
    this.#directory = directory;
    this.#postgres = postgres;
  }

  /** If a program is missing, the error says what to install. */
  static async start(directory: string): Promise<Services> {
    if (findProgram("redis-server") === undefined)
      throw new Error("Redis isn't installed (on Debian: apt-get install redis-server)");
    const services = new Services(directory, await PostgresServer.start("max_connections=400"));
    try {
      await services.#startRedis();
    } catch (error) {
      await services.stop();
      throw error;
    }
    return services;
  }

  async #startRedis(): Promise<void> {
    const port = await freePort();
    const directory = mkdtempSync(join(this.#directory, "redis-"));
    const args = ["--port", `${port}`, "--bind", "127.0.0.1", "--dir", directory, "--save", ""];
    const persistence = ["--appendonly", "yes", "--appendfsync", "always"];
    this.#redis = spawn("redis-server", [...args, ...persistence], { stdio: "ignore" });
    this.#redisPort = port;
    await until(() => isListening(port), `Redis on port ${port}`);
  }

  /** Deletes the previous measurement's data, so that background maintenance doesn't slow down the next one. */
  async reset(): Promise<Omit<Context, "scale">> {
    const directory = join(this.#directory, "scratch");
    rmSync(directory, { recursive: true, force: true });
    mkdirSync(directory);

    const port = this.#redisPort;
    execFileSync("redis-cli", ["-p", `${port}`, "flushall"]);
    await until(() => readRedisInfo(port, "aof_rewrite_in_progress") === 0, "Redis to finish rewriting its log");

    await this.#postgres.sql(`
      select pg_terminate_backend(pid) from pg_stat_activity where backend_type = 'client backend' and pid <> pg_backend_pid();
      drop schema if exists kron, graphile_worker, pgboss, dbos cascade;
      checkpoint;`);
    return { directory, sharedDirectory: this.#directory, postgresUrl: this.#postgres.url, redisPort: port };
  }

  /** Returns an empty directory and database, for a measurement that runs beside others. They share Redis. */
  async addStorage(): Promise<Omit<Context, "scale">> {
    const name = `sample_${++this.#storageCount}`;
    const directory = join(this.#directory, name);
    mkdirSync(directory);
    await this.#postgres.sql(`create database ${name}`);

    const postgresUrl = new URL(name, this.#postgres.url).href;
    return { directory, sharedDirectory: this.#directory, postgresUrl, redisPort: this.#redisPort };
  }

  async stop(): Promise<void> {
    await this.#postgres.remove();
    if (this.#redis?.kill("SIGKILL")) await once(this.#redis, "exit");
  }
}

/** Reads a numeric field from Redis's `INFO`. */
function readRedisInfo(port: number, field: string): number {
  const info = execFileSync("redis-cli", ["-p", `${port}`, "info"], { encoding: "utf8" });
  return Number(new RegExp(`^${field}:(\\d+)`, "m").exec(info)?.[1]);
}
