/** A throwaway PostgreSQL server on a free local port, with its files in a temporary directory. */

import { type ChildProcess, execFile, execFileSync, spawn } from "node:child_process";
import { once } from "node:events";
import {
  chmodSync,
  chownSync,
  existsSync,
  mkdirSync,
  mkdtempSync,
  readdirSync,
  readFileSync,
  renameSync,
  rmSync,
  writeFileSync,
} from "node:fs";
import { connect } from "node:net";
import { tmpdir } from "node:os";
import { delimiter, dirname, join } from "node:path";
import { promisify } from "node:util";
import { until } from "./deadline.ts";
import { freePort } from "./free-port.ts";
import { repositoryPath } from "./repository-path.ts";

const execute = promisify(execFile);

/** Looks for a program on the `PATH`, then in `directories`. Returns undefined if it isn't installed. */
export function findProgram(name: string, directories: readonly string[] = []): string | undefined {
  const candidates = [...(process.env.PATH ?? "").split(delimiter), ...directories].map((directory) =>
    join(directory, name),
  );
  return candidates.find((candidate) => existsSync(candidate));
}

/** The reason to skip PostgreSQL tests, or undefined if PostgreSQL is installed. */
export const postgresMissing =
  findPostgres("initdb") === undefined
    ? "PostgreSQL isn't installed (on Debian: apt-get install postgresql)"
    : undefined;

function findPostgres(name: string): string | undefined {
  const versionsDirectory = "/usr/lib/postgresql";
  const versions = existsSync(versionsDirectory) ? readdirSync(versionsDirectory) : [];
  return findProgram(
    name,
    versions.map((version) => join(versionsDirectory, version, "bin")),
  );
}

/** An open transaction with an exported snapshot. */
export interface OpenSnapshot {
  readonly name: string;
  close(): Promise<void>;
}

/** A server that can be stopped, killed, and restarted. */
export class PostgresServer {
  readonly port: number;
  readonly #directory: string;
  readonly #settings: readonly string[];
  #process: ChildProcess | undefined;

  private constructor(directory: string, port: number, settings: readonly string[]) {
    this.#directory = directory;
    this.port = port;
    this.#settings = settings;
  }

  /**
   * Creates a database and starts its server, with `settings` such as `fsync=off`. Throws if PostgreSQL isn't
   * installed.
   */
  static async start(...settings: readonly string[]): Promise<PostgresServer> {
    const initdb = findPostgres("initdb");
    if (initdb === undefined) throw new Error(postgresMissing);
    const directory = mkdtempSync(join(tmpdir(), "kron-postgres-"));
    createData(initdb, directory);
    const server = new PostgresServer(directory, await freePort(), settings);
    await server.restart();
    return server;
  }

  get url(): string {
    return `postgres://postgres@127.0.0.1:${this.port}/postgres`;
  }

  /** Starts a standby that replicates from this server through `port` until it's promoted. */
  async startStandby(port: number): Promise<PostgresServer> {
    const directory = mkdtempSync(join(tmpdir(), "kron-postgres-"));
    const from = ["-h", "127.0.0.1", "-p", `${port}`, "-U", "postgres", "--checkpoint=fast", "--write-recovery-conf"];
    const options = { ...unprivilegedUser(directory), cwd: directory };
    await execute(findPostgres("pg_basebackup") ?? "", [...from, "-D", join(directory, "data")], options);
    const standby = new PostgresServer(directory, await freePort(), this.#settings);
    await standby.restart();
    return standby;
  }

  /** Creates the database `name` from a dump of the default database, and returns its URL. */
  async copyDatabase(name: string): Promise<string> {
    const url = this.url.replace(/[^/]*$/, name);
    const [dump, psql] = [findPostgres("pg_dump"), findPostgres("psql")];
    await execute("sh", [
      "-c",
      `${psql} -qc 'create database ${name}' ${this.url} && ${dump} ${this.url} | ${psql} -q ${url}`,
    ]);
    return url;
  }

  /** Adds a superuser that requires password authentication. */
  async addUserWithPassword(name: string, password: string): Promise<void> {
    const path = join(this.#directory, "data", "pg_hba.conf");
    writeFileSync(path, `host all ${name} 127.0.0.1/32 scram-sha-256\n${readFileSync(path, "utf8")}`);
    await this.sql(`create role ${name} superuser login password '${password}'; select pg_reload_conf()`);
  }

  /** Promotes a standby to primary. */
  async promote(): Promise<void> {
    const options = { ...unprivilegedUser(this.#directory), cwd: this.#directory };
    await execute(findPostgres("pg_ctl") ?? "", ["promote", "-D", join(this.#directory, "data")], options);
  }

  /** Runs statements with `psql` and returns the output. */
  async sql(text: string, url = this.url): Promise<string> {
    const running = execute(findPostgres("psql") ?? "", ["-XAtq", "-v", "ON_ERROR_STOP=1", url]);
    running.child.stdin?.on("error", () => undefined).end(text);
    return (await running).stdout.trim();
  }

  /** Like `sql`, but blocks the event loop. */
  sqlSync(text: string): void {
    execFileSync(findPostgres("psql") ?? "", ["-Xq", "-v", "ON_ERROR_STOP=1", this.url], {
      input: text,
      timeout: 60_000,
    });
  }

  /**
   * Opens a repeatable-read transaction and exports its snapshot. Pass the result to `dump` to dump that point in time.
   */
  async openSnapshot(): Promise<OpenSnapshot> {
    const child = spawn(findPostgres("psql") ?? "", ["-XAtq", this.url], { stdio: ["pipe", "pipe", "ignore"] });
    const closed = once(child, "close");
    child.stdin
      .on("error", () => undefined)
      .write("begin isolation level repeatable read; select pg_export_snapshot();\n");
    const [name] = await once(child.stdout, "data");
    const close = async (): Promise<void> => {
      child.stdin.end();
      await closed;
    };
    return { name: String(name).trim(), close };
  }

  /** Returns the `pg_dump` output for a schema. */
  async dump(schema: string, snapshot?: OpenSnapshot): Promise<string> {
    const options = ["-n", schema, ...(snapshot === undefined ? [] : ["--snapshot", snapshot.name]), this.url];
    return (await execute(findPostgres("pg_dump") ?? "", options, { maxBuffer: 1 << 30 })).stdout;
  }

  /** Replaces a schema with a dump, in a single transaction. */
  async restore(schema: string, dump: string, url = this.url): Promise<void> {
    await this.sql(`begin; drop schema if exists ${schema} cascade;\n${dump}\ncommit;`, url);
  }

  /** Starts the server, initially or after `stop`, and waits until it's ready. */
  async restart(): Promise<void> {
    const settings = ["listen_addresses=127.0.0.1", `unix_socket_directories=${this.#directory}`, ...this.#settings];
    const program = findPostgres("postgres") ?? "postgres";
    const args = ["-D", join(this.#directory, "data"), "-p", `${this.port}`];
    const options = { ...unprivilegedUser(this.#directory), cwd: this.#directory, stdio: "ignore" } as const;
    const start = (): ChildProcess =>
      spawn(program, [...args, ...settings.flatMap((setting) => ["-c", setting])], options);
    let child = start();
    // An open port isn't enough, because the server listens before crash recovery finishes.
    const ready = ["-q", "-h", "127.0.0.1", "-p", `${this.port}`];
    const isReady = (): Promise<boolean> => {
      // After a crash, the server won't start until all of the old server's processes have exited.
      if (child.exitCode !== null) child = start();
      this.#process = child;
      return execute(findPostgres("pg_isready") ?? "", ready).then(
        () => true,
        () => false,
      );
    };
    await until(isReady, `PostgreSQL on port ${this.port}`);
  }

  /**
   * Stops the server. `SIGINT` is a clean shutdown, `SIGQUIT` skips the checkpoint, and `SIGKILL` simulates a crash.
   */
  async stop(signal: "SIGINT" | "SIGQUIT" | "SIGKILL" = "SIGINT"): Promise<void> {
    const child = this.#process;
    this.#process = undefined;
    if (child === undefined || child.exitCode !== null) return;
    const exited = new Promise((resolve) => child.once("exit", resolve));
    child.kill(signal);
    await exited;
  }

  /** Stops the server and deletes its files. */
  async remove(): Promise<void> {
    await this.stop("SIGQUIT");
    rmSync(this.#directory, { recursive: true, force: true });
  }
}

/**
 * Creates the cluster in `directory`/data. `initdb` takes a second of CPU time, so the first test caches its output for
 * the rest.
 */
function createData(initdb: string, directory: string): void {
  const user = unprivilegedUser(directory);
  // A cluster only works with the version that created it.
  const version = execFileSync(initdb, ["--version"], { encoding: "utf8" }).match(/\d+/)?.[0];
  const emptyData = repositoryPath(`dist/postgres/data-${version}.tar`);
  if (existsSync(emptyData)) {
    execFileSync("tar", ["-xf", emptyData, "-C", directory]);
    return;
  }
  const options = ["-A", "trust", "-U", "postgres", "-N", "-D", join(directory, "data")];
  execFileSync(initdb, options, { ...user, cwd: directory, stdio: "ignore" });
  mkdirSync(dirname(emptyData), { recursive: true });
  const unfinished = `${emptyData}.${process.pid}`;
  execFileSync("tar", ["-cf", unfinished, "-C", directory, "data"]);
  renameSync(unfinished, emptyData);
}

/**
 * PostgreSQL won't run as root. Under root, this hands `directory` to the `postgres` user and returns that user's spawn
 * options.
 */
export function unprivilegedUser(directory: string): { uid?: number; gid?: number } {
  if (process.getuid?.() !== 0) return {};
  const idOf = (option: string): number => Number(execFileSync("id", [option, "postgres"], { encoding: "utf8" }));
  const [uid, gid] = [idOf("-u"), idOf("-g")];
  chownSync(directory, uid, gid);
  chmodSync(directory, 0o700);
  return { uid, gid };
}

/** Whether this port accepts connections. */
export function isListening(port: number): Promise<boolean> {
  return new Promise((resolve) => {
    const socket = connect(port, "127.0.0.1");
    socket.once("error", () => resolve(false));
    socket.once("connect", () => {
      socket.destroy();
      resolve(true);
    });
  });
}
