/** A PostgreSQL of one's own, on a free port of this machine, with its files in a directory that is gone afterwards. */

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
import { repositoryPath } from "../tooling/source-files.ts";
import { until } from "./deadline.ts";
import { freePort } from "./free-port.ts";

const execute = promisify(execFile);
/** The next build removes it, so it never stays for another version of PostgreSQL. */
const emptyData = repositoryPath("dist/postgres/data.tar");

/** Where the program is found that is missing in the path; undefined when it is not installed. */
export function findProgram(name: string, folders: readonly string[] = []): string | undefined {
  const places = [...(process.env.PATH ?? "").split(delimiter), ...folders].map((folder) => join(folder, name));
  return places.find((place) => existsSync(place));
}

/** Why there is no PostgreSQL for tests, or undefined when there is. */
export const postgresMissing =
  findPostgres("initdb") === undefined ? "no PostgreSQL here; on Debian: apt-get install postgresql" : undefined;

function findPostgres(name: string): string | undefined {
  const versionsFolder = "/usr/lib/postgresql";
  const versions = existsSync(versionsFolder) ? readdirSync(versionsFolder) : [];
  return findProgram(
    name,
    versions.map((version) => join(versionsFolder, version, "bin")),
  );
}

/** A transaction that is open. */
export interface OpenSnapshot {
  readonly name: string;
  close(): Promise<void>;
}

/** One server, which can be stopped, killed and started again. */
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

  /** Makes a database and starts its server; `settings` are such as `fsync=off`. Throws when PostgreSQL is missing. */
  static async start(...settings: readonly string[]): Promise<PostgresServer> {
    const initdb = findPostgres("initdb");
    if (initdb === undefined) throw new Error(postgresMissing);
    const directory = mkdtempSync(join(tmpdir(), "kron-postgres-"));
    makeData(initdb, directory);
    const server = new PostgresServer(directory, await freePort(), settings);
    await server.restart();
    return server;
  }

  get url(): string {
    return `postgres://postgres@127.0.0.1:${this.port}/postgres`;
  }

  /** Starts a copy that follows this server and reaches it on `port`, until it is promoted. */
  async startStandby(port: number): Promise<PostgresServer> {
    const directory = mkdtempSync(join(tmpdir(), "kron-postgres-"));
    const from = ["-h", "127.0.0.1", "-p", `${port}`, "-U", "postgres", "--checkpoint=fast", "--write-recovery-conf"];
    const options = { ...unprivilegedUser(directory), cwd: directory };
    await execute(findPostgres("pg_basebackup") ?? "", [...from, "-D", join(directory, "data")], options);
    const standby = new PostgresServer(directory, await freePort(), this.#settings);
    await standby.restart();
    return standby;
  }

  /** Makes the database `name` from a dump of the first one. Returns its URL. */
  async copyDatabase(name: string): Promise<string> {
    const url = this.url.replace(/[^/]*$/, name);
    const [dump, psql] = [findPostgres("pg_dump"), findPostgres("psql")];
    await execute("sh", [
      "-c",
      `${psql} -qc 'create database ${name}' ${this.url} && ${dump} ${this.url} | ${psql} -q ${url}`,
    ]);
    return url;
  }

  /** Adds a superuser who must give a password. */
  async addUserWithPassword(name: string, password: string): Promise<void> {
    const path = join(this.#directory, "data", "pg_hba.conf");
    writeFileSync(path, `host all ${name} 127.0.0.1/32 password\n${readFileSync(path, "utf8")}`);
    await this.sql(`create role ${name} superuser login password '${password}'; select pg_reload_conf()`);
  }

  /** Makes a standby a server that takes changes. */
  async promote(): Promise<void> {
    const options = { ...unprivilegedUser(this.#directory), cwd: this.#directory };
    await execute(findPostgres("pg_ctl") ?? "", ["promote", "-D", join(this.#directory, "data")], options);
  }

  /** Executes statements with `psql`, and returns what they print. */
  async sql(text: string, url = this.url): Promise<string> {
    const running = execute(findPostgres("psql") ?? "", ["-XAtq", "-v", "ON_ERROR_STOP=1", url]);
    running.child.stdin?.on("error", () => undefined).end(text);
    return (await running).stdout.trim();
  }

  /** As `sql`, while this thread does nothing else. */
  sqlNow(text: string): void {
    execFileSync(findPostgres("psql") ?? "", ["-Xq", "-v", "ON_ERROR_STOP=1", this.url], {
      input: text,
      timeout: 60_000,
    });
  }

  /** Begins a transaction that sees the database as it is now. `name` lets `dump` see the same. */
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

  /** What `pg_dump` prints for a schema. */
  async dump(schema: string, snapshot?: OpenSnapshot): Promise<string> {
    const options = ["-n", schema, ...(snapshot === undefined ? [] : ["--snapshot", snapshot.name]), this.url];
    return (await execute(findPostgres("pg_dump") ?? "", options, { maxBuffer: 1 << 30 })).stdout;
  }

  /** Replaces a schema by its dump, in one transaction. */
  async restore(schema: string, dump: string, url = this.url): Promise<void> {
    await this.sql(`begin; drop schema if exists ${schema} cascade;\n${dump}\ncommit;`, url);
  }

  /** Starts the server again after `stop` or `kill`. */
  async restart(): Promise<void> {
    const settings = ["listen_addresses=127.0.0.1", `unix_socket_directories=${this.#directory}`, ...this.#settings];
    const program = findPostgres("postgres") ?? "postgres";
    const args = ["-D", join(this.#directory, "data"), "-p", `${this.port}`];
    const options = { ...unprivilegedUser(this.#directory), cwd: this.#directory, stdio: "ignore" } as const;
    const start = (): ChildProcess =>
      spawn(program, [...args, ...settings.flatMap((setting) => ["-c", setting])], options);
    let child = start();
    // It listens before it has recovered from a crash.
    const ready = ["-q", "-h", "127.0.0.1", "-p", `${this.port}`];
    const isReady = (): Promise<boolean> => {
      // After a crash it refuses to start until the last process of the earlier server has ended.
      if (child.exitCode !== null) child = start();
      this.#process = child;
      return execute(findPostgres("pg_isready") ?? "", ready).then(
        () => true,
        () => false,
      );
    };
    await until(isReady, `a server on port ${this.port}`);
  }

  /** Ends it: `SIGINT` properly, `SIGQUIT` at once without a checkpoint, `SIGKILL` as a crash would. */
  async stop(signal: "SIGINT" | "SIGQUIT" | "SIGKILL" = "SIGINT"): Promise<void> {
    const child = this.#process;
    this.#process = undefined;
    if (child === undefined || child.exitCode !== null) return;
    const ended = new Promise((resolve) => child.once("exit", resolve));
    child.kill(signal);
    await ended;
  }

  /** Ends it, and removes its files. */
  async remove(): Promise<void> {
    await this.stop("SIGQUIT");
    rmSync(this.#directory, { recursive: true, force: true });
  }
}

/** Makes `data` in `directory`. `initdb` takes a second of processor time, so the first test that needs it keeps a copy for the others. */
function makeData(initdb: string, directory: string): void {
  const user = unprivilegedUser(directory);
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

/** PostgreSQL refuses to run as root, so root starts it as the user of its package, to whom the directory is given. */
export function unprivilegedUser(directory: string): { uid?: number; gid?: number } {
  if (process.getuid?.() !== 0) return {};
  const idOf = (option: string): number => Number(execFileSync("id", [option, "postgres"], { encoding: "utf8" }));
  const [uid, gid] = [idOf("-u"), idOf("-g")];
  chownSync(directory, uid, gid);
  chmodSync(directory, 0o700);
  return { uid, gid };
}

/** Whether something accepts connections on this port. */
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
