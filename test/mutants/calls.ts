import type { Mutant } from "./mutant.ts";

/** Bugs that reorder or lose calls, or hold up a shutdown. */
export const calls: readonly Mutant[] = [
  {
    bug: "an earlier change clears a later one's hold",
    file: "src/host/outbox/outbox-barrier.ts",
    from: "this.#held.get(peerId) === flushed",
    to: "true",
    killedBy: ["host/outbox/outbox-barrier", "an enqueue waits for its caller's latest change, even once an earlier"],
  },
  {
    bug: "a full backlog rejects committed rows for good",
    file: "src/host/outbox/take-page.ts",
    from: "permanentErrorCodes.has(error.code) || exceedsMaxBacklog(error)",
    to: "true",
    killedBy: ["postgres/outbox.integration", "jobs wait in the table, in order, while the backlog is full"],
  },
  {
    bug: "a shutdown can take twice its drain time",
    file: "src/app/lifecycle.ts",
    from: "this.requireRuntime().close(remainingMs)",
    to: "this.requireRuntime().close(drainMs)",
    killedBy: ["app/lifecycle", "a shutdown gives a stuck handler its drain time only once"],
  },
  {
    bug: "an unstarted producer's shutdown doesn't wait for its enqueues",
    file: "src/app/lifecycle.ts",
    after: "async shutdown(drainMs",
    from: "await this.admission.settled()",
    killedBy: ["postgres/producers.integration", "a script's shutdown waits for the enqueues"],
  },
];
