/**
 * The options that configure the process that schedules. Under `kron supervise`, that isn't the app, so the app reports
 * the ones that it was given, and the supervisor names those that differ from its own.
 *
 * The other options apply in the app (`concurrency`, `metrics`), are sent to the scheduler (`notify`), or are rejected
 * (`store`, `cluster`). `threads` and `baseDir` apply to the app's tasks, but not to its timers' modules and commands.
 */

import { realpathSync } from "node:fs";
import { ignoreErrors } from "../primitives/errors.ts";
import type { RawOptions } from "../primitives/guards.ts";
import type { KronSettings } from "./kron-options.ts";

const readers: Readonly<Record<string, (settings: KronSettings) => unknown>> = {
  durability: ({ durability }) => durability,
  profile: ({ profile }) => profile,
  maxBacklog: ({ maxBacklogBytes }) => maxBacklogBytes,
  snapshot: ({ snapshot }) => snapshot,
  checkpoint: ({ checkpoint }) => checkpoint,
  "history.count": ({ retention }) => retention.count,
  "history.age": ({ retention }) => retention.ageMs,
  "history.size": ({ retention }) => retention.bytes,
  "output.runSize": ({ outputLimits }) => outputLimits.runBytes,
  "output.runs": ({ outputLimits }) => outputLimits.runs,
  "output.age": ({ outputLimits }) => outputLimits.ageMs,
  "output.size": ({ outputLimits }) => outputLimits.bytes,
  threads: ({ threads }) => threads,
  // The supervisor leaves symlinks unresolved.
  baseDir: ({ baseDir }) => ignoreErrors(() => realpathSync(baseDir)) ?? baseDir,
  orphanAfter: ({ orphanAfterMs }) => orphanAfterMs,
  ipc: ({ ipc }) => ipc,
};

/** A config file doesn't accept these. */
const fixedNames = ["orphanAfter", "ipc"];

/** Returns the scheduler options that an app was given, with their parsed values as JSON. */
export function schedulerOptionsOf(settings: KronSettings): RawOptions {
  const given = Object.entries(readers).filter(([name]) => settings.givenNames.includes(name));
  return Object.fromEntries(given.map(([name, read]) => [name, JSON.stringify(read(settings))]));
}

/** Returns a warning about the app's options that aren't in force, if there are any. */
export function describeIgnoredOptions(options: RawOptions, inForce: KronSettings): string | undefined {
  const names = Object.entries(readers)
    .filter(([name, read]) => name in options && options[name] !== JSON.stringify(read(inForce)))
    .map(([name]) => name);
  if (names.length === 0) return undefined;

  const movable = names.filter((name) => !fixedNames.includes(name));
  const fixed = names.filter((name) => fixedNames.includes(name));
  const advice = [
    movable.length > 0 && `set ${movable.join(", ")} in its config file (kron.config.mjs), and restart it`,
    fixed.length > 0 && `it has no equivalent for ${fixed.join(", ")}`,
  ];
  return `some of the app's options don't apply to the supervisor's scheduler: ${advice.filter(Boolean).join("; ")}`;
}
