/** Puts every ordinary program through every ordinary event. See "Ordinary programs" in test/README.md. */

import childProcess from "node:child_process";
import fs from "node:fs";
import { syncBuiltinESMExports } from "node:module";
import { suite } from "../support/suite.ts";
import { guessPrograms } from "./programs/guesses.ts";
import { jobPrograms } from "./programs/jobs.ts";
import { stepPrograms } from "./programs/steps.ts";
import { timerPrograms } from "./programs/timers.ts";
import { session } from "./session.ts";

const { spawnSync } = childProcess;
const { statSync } = fs;
Object.assign(childProcess, {
  // Spawning `flock` twice for each boot would take a third of the time, and no other process wants these directories.
  spawnSync: (...args: Parameters<typeof spawnSync>) => (args[0] === "flock" ? { status: 0 } : spawnSync(...args)),
});
Object.assign(fs, {
  // Each boot stands for a new process. Kron doesn't trust a source file that's newer than its process.
  statSync(...args: Parameters<typeof statSync>) {
    const stats = statSync(...args);
    return String(args[0]).endsWith("app.mjs") ? Object.assign(stats ?? {}, { ctimeMs: 0 }) : stats;
  },
});
syncBuiltinESMExports();

// Those changes also give this file its own process, so a request can be what first loads Kron.
const [{ events }, { tellStory }] = await session.run("the first visitor", () =>
  Promise.all([import("./events.ts"), import("./story.ts")]),
);

const test = suite("ordinary programs");

for (const program of [...jobPrograms, ...timerPrograms, ...stepPrograms, ...guessPrograms])
  for (const event of events) test(`${program.name}, through ${event.name}`, () => tellStory(program, event));

test.run();
