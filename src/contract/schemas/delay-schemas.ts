/** The HTTP schema for why something isn't running. */

import type { Delay } from "../../core/views/delay.ts";
import { array, boolean, instant, integer, object, oneOf, optional, schemaOf, string } from "./schema.ts";

const delay = schemaOf<Delay>()(
  object({
    kind: oneOf([
      ...(["pause", "concurrency", "rate", "dependencies", "noProcess", "undeclared", "order", "previousJob"] as const),
      ...(["batch", "prefetched", "workers", "payload", "payloadLimit", "retryLimit", "schema", "crashes"] as const),
      ...(["clock", "held"] as const),
    ]),
    scope: optional(
      oneOf(
        ["all", "tenant", "process", "global", "queue", "task", "group", "timer", "job"],
        "What a pause or a limit covers",
      ),
    ),
    name: optional(string("The name of that tenant, queue, task, or group")),
    limit: optional(integer()),
    withinMs: optional(integer("A rate's window")),
    setBy: optional(oneOf(["default", "code", "override"], "Where the limit comes from")),
    untilMs: optional(instant("When it ends, if that's known")),
    reason: optional(string()),
    by: optional(string("Who paused it")),
    cost: optional(integer("The cost that a group is paying off")),
    task: optional(string("The task that no process handles")),
    lostWorker: optional(string("The last worker that did")),
    isLeftOver: optional(boolean("Whether a worker is running, and yet doesn't declare the timer")),
    aheadId: optional(string("The job that has to finish first")),
    step: optional(string("The step or wait that the job is held at")),
    on: optional(oneOf(["completed", "finished"])),
    total: optional(integer("How many dependencies it has")),
    done: optional(integer()),
  }),
);

export const delays = optional(array(delay, "Each reason why its due work hasn't started. Omitted if there are none"));
