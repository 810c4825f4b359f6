/** An app in real processes, which a test can redeploy, kill, and inspect as its operator would. */

import { type ChildProcess, spawn } from "node:child_process";
import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { pathToFileURL } from "node:url";
import { until } from "../../scripts/harness/deadline.ts";
import { PostgresServer } from "../../scripts/harness/postgres-server.ts";
import { programPath, scratchDirectory } from "../bin/command-line.ts";
import type { Result } from "../bin/kron-batch.ts";
import { kronAsync } from "../bin/kron-process.ts";
import { clusterSecret } from "../cluster/node-network.ts";
import { libraryPath } from "../support/library-path.ts";
import { allocatePeers } from "../support/modes.ts";
import type { KronOptions } from "../support/shipped.ts";

export const hostings = ["on a directory", "under kron supervise", "on PostgreSQL", "in a cluster"] as const;

export type Hosting = (typeof hostings)[number];

/** Every release starts with this, and prints `ready` once it has booted. */
const preamble = `
import { kron } from ${JSON.stringify(pathToFileURL(libraryPath))};
const storage = JSON.parse(process.env.STORAGE);`;

export class DeployedApp {
  /** The storage options of each replica. */
  readonly replicas: readonly KronOptions[];
  /** Everything that its processes have printed. */
  output = "";
  readonly #isSupervised: boolean;
  readonly #server: PostgresServer | undefined;
  readonly #cwd = scratchDirectory();
  #processes: ChildProcess[] = [];

  private constructor(hosting: Hosting, replicas: readonly KronOptions[], server?: PostgresServer) {
    this.replicas = replicas;
    this.#isSupervised = hosting === "under kron supervise";
    this.#server = server;
  }

  static async create(hosting: Hosting): Promise<DeployedApp> {
    if (hosting === "on PostgreSQL") {
      const server = await PostgresServer.start("fsync=off");
      return new DeployedApp(hosting, [{ store: server.url }, { store: server.url }], server);
    }
    if (hosting !== "in a cluster") return new DeployedApp(hosting, [{ dataDir: scratchDirectory() }]);

    const peers = await allocatePeers("n1", "n2", "n3");
    const nodeOf = (id: string) => ({ dataDir: scratchDirectory(), cluster: { id, peers, secret: clusterSecret } });
    return new DeployedApp(hosting, Object.keys(peers).map(nodeOf));
  }

  /** Starts every replica at once. A script never runs under the supervisor. */
  async start(source: string, { isScript = false } = {}): Promise<void> {
    this.#install(source);
    const isSupervised = this.#isSupervised && !isScript;

    const results = await Promise.all(this.replicas.map((_, index) => this.#boot(index, isSupervised)));
    if (results.includes(false)) throw new Error(`The app didn't boot:\n${this.output}`);
  }

  /** Replaces one replica at a time. Stops at the first that doesn't boot, and resolves to whether they all did. */
  async deploy(source: string): Promise<boolean> {
    this.#install(source);
    if (this.#isSupervised) return (await this.command("reload")).exitCode === 0;

    for (const [index, child] of this.#processes.entries()) {
      await stopProcess(child, "SIGTERM");
      if (!(await this.#boot(index, false))) return false;
    }
    return true;
  }

  async stop(signal: NodeJS.Signals): Promise<void> {
    await Promise.all(this.#processes.splice(0).map((child) => stopProcess(child, signal)));
  }

  async remove(): Promise<void> {
    await this.stop("SIGKILL");
    await this.#server?.remove();
  }

  command(...args: readonly string[]): Promise<Result> {
    return kronAsync([...args, ...this.#flags()]);
  }

  #flags(): string[] {
    return this.#server ? ["--store", this.#server.url] : ["--data-dir", String(this.replicas[0]?.dataDir)];
  }

  #install(source: string): void {
    writeFileSync(join(this.#cwd, "app.mjs"), preamble + source);
  }

  async #boot(index: number, isSupervised: boolean): Promise<boolean> {
    const supervisor = isSupervised ? [programPath, "supervise", ...this.#flags()] : [];
    const env = { ...process.env, STORAGE: JSON.stringify(this.replicas[index]) };
    const child = spawn(process.execPath, [...supervisor, "app.mjs"], { cwd: this.#cwd, env });
    this.#processes[index] = child;

    let stdout = "";
    child.stdout.on("data", (text) => (stdout += text));
    for (const stream of [child.stdout, child.stderr]) stream.on("data", (text) => (this.output += text));

    await until(
      () => stdout.includes("ready") || hasExited(child),
      () => `replica ${index} boots:\n${this.output}`,
    );
    return !hasExited(child);
  }
}

async function stopProcess(child: ChildProcess, signal: NodeJS.Signals): Promise<void> {
  child.kill(signal);
  await until(() => hasExited(child), "the process exits");
}

function hasExited({ exitCode, signalCode }: ChildProcess): boolean {
  return (exitCode ?? signalCode) !== null;
}
