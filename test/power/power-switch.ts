/** Cuts a loop volume's power, with the ioctl that xfstests uses for the same purpose. */

import { execFileSync } from "node:child_process";
import { randomUUID } from "node:crypto";
import { lstatSync, mkdtempSync, readdirSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { type LoopVolume, withOwnFileSystem } from "../../scripts/harness/loop-volume.ts";
import { repositoryPath } from "../../scripts/harness/repository-path.ts";
import type { Seeded } from "../support/seeded.ts";

/** What reaches the disk without having been synced. Metadata is names and sizes, and comes with random pages too. */
export const survivals = ["nothing", "metadata", "random pages"] as const;
export type Survival = (typeof survivals)[number];

const pageBytes = 4096;

export class PowerSwitch {
  readonly #directory = mkdtempSync(join(tmpdir(), "kron-power-"));
  readonly #breaker = join(this.#directory, "breaker");
  /** The library that stops a process at the moment of the cut. See `tripwire.c`. */
  readonly tripwire = join(this.#directory, "tripwire.so");

  constructor() {
    process.once("exit", () => rmSync(this.#directory, { recursive: true }));
    execFileSync("cc", ["-o", this.#breaker, repositoryPath("test/power/breaker.c")]);
    execFileSync("cc", ["-shared", "-fPIC", "-o", this.tripwire, repositoryPath("test/power/tripwire.c"), "-ldl"]);
  }

  /** Drops the volume's unsynced changes, and mounts it again. Its writers must be dead. */
  async cycle(volume: LoopVolume, survival: Survival, random: Seeded): Promise<void> {
    if (survival === "random pages") this.#writeBackSomePages(volume, random);
    // Syncing any new file commits ext4's log, and with it every other file's metadata.
    if (survival !== "nothing") writeFileSync(join(volume.path, randomUUID()), Buffer.alloc(1), { flush: true });

    this.#runBreaker(volume, ["shut-down"]);
    await volume.unmount();
    volume.mount();
  }

  #writeBackSomePages(volume: LoopVolume, random: Seeded): void {
    for (const name of readdirSync(volume.path, { recursive: true, encoding: "utf8" })) {
      const path = join(volume.path, name);
      const stats = lstatSync(path);
      if (!stats.isFile()) continue;

      const pages = Array.from({ length: Math.ceil(stats.size / pageBytes) }, (_, page) => String(page));
      this.#runBreaker({ path, image: volume.image }, ["write-back", ...pages.filter(() => random.chance(0.5))]);
    }
  }

  #runBreaker(target: Pick<LoopVolume, "path" | "image">, args: readonly string[]): void {
    withOwnFileSystem(target, (descriptor) => {
      execFileSync(this.#breaker, args, { stdio: ["ignore", "ignore", "inherit", descriptor] });
    });
  }
}
