import { rmSync, writeFileSync } from "node:fs";
import { fileURLToPath } from "node:url";

export type DiskFault = "full" | "stalled" | "slow";

const preload = fileURLToPath(new URL("./disk-switch-preload.js", import.meta.url));

/** Turns disk faults on and off in other processes, in all of their threads. A fault is on while its file exists. */
export class DiskSwitch {
  /** Add this to the environment of each process that shares the disk. */
  readonly env: NodeJS.ProcessEnv;
  readonly #dataDir: string;

  constructor(dataDir: string) {
    this.#dataDir = dataDir;
    this.env = { NODE_OPTIONS: `--require ${JSON.stringify(preload)}`, SWITCHED_DISK: dataDir };
  }

  inject(fault: DiskFault): void {
    writeFileSync(`${this.#dataDir}.${fault}`, "");
  }

  heal(fault: DiskFault): void {
    rmSync(`${this.#dataDir}.${fault}`);
  }
}
