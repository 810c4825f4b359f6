/** What happens to every app, sooner or later. */

import { chmodSync, readdirSync, rmSync } from "node:fs";
import { join } from "node:path";
import { equal } from "uvu/assert";
import { backUpDirectory, openBackup } from "../../src/admin/backup.ts";
import { restoreDirectory } from "../../src/admin/restore.ts";
import type { Kron } from "../../src/index.ts";
import type { Progress } from "../../src/ports.ts";
import { VirtualClock } from "../../src/testing.ts";
import type { Production } from "./production.ts";
import type { Program } from "./program.ts";

export interface Event {
  readonly name: string;
  /** Set if nobody meant it to happen, so that an alert is fair. */
  readonly isAccident?: boolean;
  happen(production: Production): Promise<void>;
  /** What should happen, if that's no longer the program's `effects`. */
  effectsOf?(program: Program): readonly string[];
}

export const events: readonly Event[] = [
  {
    name: "a restart",
    async happen(production) {
      await production.stop();
      await production.boot();
    },
  },
  {
    name: "a kill",
    isAccident: true,
    async happen(production) {
      await production.kill();
      await production.boot();
    },
  },
  {
    name: "an outage of its machine",
    isAccident: true,
    async happen(production) {
      await production.kill();
      await production.clock.advance("90m");
      await production.boot();
    },
  },
  {
    name: "an outage of its services",
    isAccident: true,
    async happen({ services, clock }) {
      services.downUntilMs = clock.nowMs() + 70 * 60_000;
    },
  },
  {
    name: "a deploy that changes nothing",
    happen: (production) => production.deploy([]),
  },
  {
    name: "a maintenance script",
    async happen(production) {
      const { dataDir, clock } = production;
      const timersOf = async (kron: Kron) =>
        (await kron.timers.list()).items.flatMap(({ id, options, nextRunAtMs }) =>
          options.task && nextRunAtMs ? [id] : [],
        );

      const upcoming = await timersOf(production.kron);
      await production.stop();
      {
        await using script = production.createKron({ dataDir, clock });
        await script.start();
        const seen = await timersOf(script);
        equal(new Set(upcoming).difference(new Set(seen)), new Set(), "The script saw no next runs");
      }
      await production.boot();
    },
  },
  {
    name: "a rename",
    effectsOf: ({ effects, renamedEffects }) => effects.map((effect) => new Map(renamedEffects).get(effect) ?? effect),
    happen: (production) => production.deploy(production.program.rename),
  },
  {
    name: "a deletion",
    effectsOf: ({ effects, deletion }) => effects.filter((effect) => !deletion.effects.includes(effect)),
    happen: (production) => production.deploy([[production.lineWith(production.program.deletion.line), ""]]),
  },
  {
    name: "a full history",
    async happen(production) {
      production.options = { history: { size: "64KB" } };
      await production.deploy([]);

      const { kron, clock } = production;
      for (let round = 0; round < 4; round++) {
        await kron.enqueueMany(Array.from({ length: 6 }, () => ({ task: "filler" })));
        await clock.advance("2s");
        await kron.checkpoint();
      }
    },
  },
  {
    // The directory then looks both shared and copied, and it's neither.
    name: "a chmod",
    async happen(production) {
      const { dataDir } = production;
      await production.stop();
      for (const name of ["", ...readdirSync(dataDir)]) chmodSync(join(dataDir, name), 0o755);
      await production.boot();
    },
  },
  {
    name: "a restore",
    isAccident: true,
    async happen(production) {
      const backup = await backUp(production);
      await production.clock.advance("1s");
      await production.abandon();

      rmSync(production.dataDir, { recursive: true });
      await restore(backup, production.dataDir, { isOriginal: true });
      // Kron only recognizes a copy on its own disk.
      production.options = { disk: undefined };
      await production.boot();
    },
  },
  {
    name: "a copy on a laptop",
    async happen(production) {
      const dataDir = join(production.directory, "laptop");
      await restore(await backUp(production), dataDir);

      const { callCount } = production.services;
      const clock = new VirtualClock(production.clock.nowMs());
      await using laptop = production.createKron({ dataDir, clock });
      await laptop.start();
      clock.suspend("1d");
      await clock.advance("1m");
      equal(production.services.callCount, callCount, "The copy called production");
    },
  },
];

const progress: Progress = { begin: () => undefined, add: () => undefined };

async function backUp({ directory, dataDir }: Production): Promise<string> {
  const path = join(directory, "backup");
  await backUpDirectory(dataDir, path, { progress, withUncommitted: false });
  return path;
}

async function restore(path: string, dataDir: string, options = { isOriginal: false }): Promise<void> {
  const backup = await openBackup(path, progress);
  await restoreDirectory(backup, dataDir, progress, options).finally(() => backup.close());
}
