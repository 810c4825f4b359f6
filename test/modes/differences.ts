/** Every way in which a trace may differ from embedded mode's. All of them are limited to routes with an outbox. */

import { isDeepStrictEqual } from "node:util";

type Fields = Readonly<Record<string, unknown>>;

export interface Difference {
  /** Its row in the table in docs/guide/web-and-workers.md. */
  readonly row: readonly [subject: string, direct: string, outbox: string];
  /** Whether it accounts for the whole difference between two notes. */
  explains(embedded: Fields, actual: Fields): boolean;
}

export const differences: readonly Difference[] = [
  {
    row: ["`isDuplicate`, from `enqueue`", "`true` or `false`", "`undefined`"],
    explains(embedded, actual) {
      const jobs = [embedded].flat();
      if (!jobs.every((job) => typeof job?.isDuplicate === "boolean")) return false;

      const undecided = jobs.map(({ isDuplicate: _, ...job }) => job);
      return isDeepStrictEqual(undecided, [actual].flat());
    },
  },
  {
    row: ["`action`, from `schedule`", "What changed, or `KRON_ID_TAKEN`", '`"queued"`'],
    explains(embedded, actual) {
      // The leader rejects the row instead, so the later notes still have to match.
      if (embedded.rejected === "KRON_ID_TAKEN") return actual.action === "queued";
      return isDeepStrictEqual({ ...embedded, action: "queued" }, actual);
    },
  },
  {
    row: ["A new payload for a job with a signal", "`KRON_JOB_STATE`", "As for an ID that's taken"],
    explains: ({ rejected }, { action, diedOf }) =>
      rejected === "KRON_JOB_STATE" && (action === "queued" || diedOf === rejected),
  },
  {
    row: ["Another task's ID, or an invalid dependency", "`enqueue` rejects", "It resolves, and its jobs are dead"],
    explains: ({ rejected }, actual) =>
      (rejected === "KRON_ID_TAKEN" || rejected === "KRON_DEPENDENCY_INVALID") &&
      isDeepStrictEqual(actual, { diedOf: rejected }),
  },
];
