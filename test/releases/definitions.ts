/** Two releases of one app, with every kind of change to a task's queue between them. */

import { existsSync } from "node:fs";
import { until } from "../../scripts/harness/deadline.ts";
import type { Kron, RunContext } from "../support/shipped.ts";

/** Which version of the app a process runs. */
export type Release = "old" | "new";

/**
 * Each task's queue in each release. Null is the task's own queue, and a release that's missing doesn't have the task.
 */
export const changes: Readonly<Record<string, Partial<Record<Release, string | null>>>> = {
  joins: { old: null, new: "joined" },
  leaves: { old: "left", new: null },
  renamed: { old: "before", new: "after" },
  splitA: { old: "whole", new: "whole" },
  splitB: { old: "whole", new: "half" },
  mergedA: { old: "small", new: "large" },
  mergedB: { old: "large", new: "large" },
  swappedA: { old: "east", new: "west" },
  swappedB: { old: "west", new: "east" },
  oldName: { old: "constant" },
  newName: { new: "constant" },
  removed: { old: null },
};

/** Every change is made once for each way of holding jobs back, which prefixes its task and queue names. */
export const limitsByKind = {
  concurrency: { concurrency: 1 },
  rate: { rate: "1/1h" },
  overridden: { concurrency: 3 },
  paused: {},
} as const;

/** Returns a schema that only accepts these payloads. */
export function oneOf(...allowed: readonly unknown[]) {
  const validate = (value: unknown) => (allowed.includes(value) ? { value } : { issues: [{ message: "Unknown" }] });
  return { "~standard": { version: 1, vendor: "test", validate } } as const;
}

/** Defines a release. Most of its jobs run until the file in their payload exists. */
export function define(app: Pick<Kron, "queue" | "task">, release: Release): void {
  const hold = ({ payload }: RunContext) => until(() => existsSync(String(payload)), "the job may finish");

  for (const [kind, limits] of Object.entries(limitsByKind)) {
    for (const queue of new Set(Object.values(changes).map((change) => change[release]))) {
      if (queue) app.queue(`${kind}-${queue}`, limits);
    }
    for (const [task, { [release]: queue }] of Object.entries(changes)) {
      if (queue !== undefined)
        app.task(`${kind}-${task}`, queue === null ? limits : { queue: `${kind}-${queue}` }, hold);
    }
  }

  app.task("mail", { schema: oneOf(release) }, ({ attempt }) => [release, attempt]);
  app.task(`only-${release}`, { concurrency: 1 }, () => undefined);
}
