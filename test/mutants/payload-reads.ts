import type { Mutant } from "./mutant.ts";

/** Bugs that let a passing fault cost a job or stop the engine, or let a job run without its payload. */
export const payloadReads: readonly Mutant[] = [
  {
    bug: "a start doesn't hold its payload",
    file: "src/engine/scheduling/payload-gate.ts",
    from: "this.#payloads.hold(",
    to: "this.#payloads.peek(",
    killedBy: ["engine/payload-faults", "an attempt finishes without the disk"],
  },
  {
    bug: "a finished attempt's payload stays in memory",
    file: "src/engine/scheduling/slots.ts",
    from: "this.releasePayload(run.timerIndex)",
    killedBy: ["engine/payload-faults", "an attempt finishes without the disk"],
  },
  {
    bug: "a triggered run skips the gate",
    file: "src/engine/scheduling/starter.ts",
    from: "this.#state.timers.payloads.large.locationOf(timerIndex) !== undefined",
    to: "false",
    killedBy: ["engine/payload-faults", "a triggered run waits"],
  },
  {
    bug: "an unreadable job expires",
    file: "src/engine/scheduling/expiry.ts",
    from: "this.#state.timers.payloads.large.isReadable(timerIndex)",
    to: "true",
    killedBy: ["engine/payload-faults", "a job that expires"],
  },
  {
    bug: "an unreadable dependent fails",
    file: "src/engine/scheduling/dependency-failures.ts",
    from: "state.timers.payloads.large.isReadable(dependent.timerIndex)",
    to: "true",
    killedBy: ["engine/payload-faults", "a dependent that fails"],
  },
  {
    bug: "cancelling an unreadable job stops the engine",
    file: "src/core/plan/change-plans.ts",
    from: "context.state.timers.payloads.large.peek(timerIndex)",
    killedBy: ["engine/payload-faults", "in order, without using an attempt"],
  },
  {
    bug: "an update drops a lost payload",
    file: "src/api/handlers/handlers.ts",
    from: "isLostValue(kept)",
    to: "false",
    killedBy: ["engine/payload-faults", "a lost job only runs"],
  },
  {
    bug: "a lost job's copy has no payload",
    file: "src/api/handlers/handlers.ts",
    from: "row.omittedPayloadBytes !== undefined",
    to: "false",
    killedBy: ["engine/payload-faults", "a lost job only runs"],
  },
  {
    bug: "many missing files are lost",
    file: "src/snapshot/payloads/disk-payload-files.ts",
    from: "missing.length <= maxDeletedFiles",
    to: "true",
    killedBy: ["engine/payload-faults", "many files that go missing"],
  },
  {
    bug: "a missing volume's files are lost",
    file: "src/snapshot/payloads/disk-payload-files.ts",
    from: "missing.length < named.length",
    to: "true",
    killedBy: ["engine/payload-faults", "a volume that goes missing"],
  },
  {
    bug: "a file is written in a missing volume's place",
    file: "src/snapshot/payloads/disk-payload-files.ts",
    from: "this.#requireVolume()",
    killedBy: ["engine/payload-faults", "a volume that goes missing"],
  },
  {
    bug: "a bad copy of a row loses its payload",
    file: "src/snapshot/payloads/disk-payload-files.ts",
    from: "isInDatabase ||",
    to: "",
    killedBy: ["engine/payload-faults", "a bad copy of a row"],
  },
  {
    bug: "a blocking fetch lets the lease expire",
    file: "src/postgres/payload-fetcher.ts",
    from: "this.#table.lease?.renewBlocking(this.#queryBlocking)",
    killedBy: ["postgres/payload-files.integration", "a blocking fetch renews the lease"],
  },
  {
    bug: "an older snapshot deletes a newer one's files",
    file: "src/postgres/tables/snapshots.ts",
    from: "number > $2",
    to: "false",
    killedBy: ["postgres/payload-files.integration", "only the leader's newest snapshot"],
  },
];
