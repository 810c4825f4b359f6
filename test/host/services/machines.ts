/** Runs supervisors and servers on one store, each in a directory and under a host name that stand for its machine. */

import { mkdirSync, symlinkSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { until } from "../../../scripts/harness/deadline.ts";
import { repositoryPath } from "../../../scripts/harness/repository-path.ts";
import { scratchDirectory } from "../../bin/command-line.ts";
import { KronProcess } from "../../bin/kron-process.ts";

let storeCount = 0;

/** Returns the URL of a new store. */
export function newStore(databaseUrl: string): string {
  return `${databaseUrl}?kron_schema=machines_${++storeCount}`;
}

/** A project in which Kron is installed. Disposing of it stops whatever it has started. */
export class Machine {
  readonly directory = scratchDirectory();
  readonly #environment: Readonly<Record<string, string>>;
  readonly #started: KronProcess[] = [];

  constructor(name: string, store: string) {
    this.#environment = { KRON_HOST_NAME: name, KRON_STORE: store, XDG_CONFIG_HOME: this.directory };
    mkdirSync(join(this.directory, "node_modules"));
    symlinkSync(repositoryPath(""), join(this.directory, "node_modules/kron-scheduler"), "dir");
    this.write("package.json", '{ "type": "module" }');
  }

  write(name: string, text: string): void {
    writeFileSync(join(this.directory, name), text);
  }

  start(args: readonly string[], env: Readonly<Record<string, string>> = {}): KronProcess {
    const started = new KronProcess(args, { cwd: this.directory, env: { ...this.#environment, ...env } });
    this.#started.push(started);
    return started;
  }

  async run(args: readonly string[], env: Readonly<Record<string, string>> = {}) {
    const started = this.start(args, env);
    const { exitCode } = await started.exited();
    return { exitCode, stdout: started.stdout, stderr: started.stderr };
  }

  async [Symbol.asyncDispose](): Promise<void> {
    for (const { child } of this.#started) child.kill("SIGTERM");
    await Promise.all(this.#started.map((started) => started.exited()));
  }
}

export async function untilReady(address: string, server: KronProcess): Promise<void> {
  const isReady = async () => (await fetch(`http://${address}/readyz`).catch(() => undefined))?.ok === true;
  await until(isReady, () => `the server is ready. It said:\n${server.stderr}`);
}
