import { unreachable } from "../../primitives/assert.ts";
import { KronError } from "../../primitives/errors.ts";
import { pluralize } from "../../text/format.ts";
import type { Erasure, Leftover } from "../results/erasure-results.ts";

/** Says what's left and why, and what to do about it. Neither ends with a period. */
export function describeLeftover(left: Leftover): { readonly message: string; readonly hint: string } {
  switch (left.kind) {
    case "results":
      return {
        message: `other jobs may still read the results of ${pluralize(left.count, "removed job")}`,
        hint: "Let their dependents and parents complete, or remove those too",
      };
    case "notifications":
      return {
        message: `a removed job is mentioned in ${pluralize(left.count, "unsent notification")}`,
        hint: "Try again after Kron's next notification. `kron notify test` shows whether a channel is failing",
      };
    case "files": {
      const where = left.nodeId === undefined ? "" : ` on node ${left.nodeId}`;
      return {
        message: `${left.names.join(", ")}${where} couldn't be deleted`,
        hint: "Try again. If that fails too, run `kron doctor`, and check the disk's permissions and free space",
      };
    }
    case "tables":
      return { message: "old rows in PostgreSQL couldn't be deleted yet", hint: "Try again in a minute" };
    case "node":
      return {
        message: `node ${left.nodeId} at ${left.address} didn't confirm that it has erased its copy`,
        hint: "Start that node, or check its log. If it's gone for good, run `kron cluster remove`, and wipe its disk",
      };
    case "format":
      return {
        message: "the data hasn't been upgraded to a format that can be erased",
        hint: "Start this version in every process. That upgrades the data",
      };
    /* c8 ignore next 2 */
    default:
      return unreachable(left);
  }
}

/** Throws `KRON_ERASURE_INCOMPLETE` if anything is left. */
export function requireErased(erasure: Pick<Erasure, "left"> | undefined): void {
  const texts = erasure?.left.map(describeLeftover) ?? [];
  if (texts.length === 0) return;

  const message = `Some removed data hasn't been erased: ${texts.map((text) => text.message).join("; ")}`;
  const hint = [...new Set(texts.map((text) => text.hint))].join(". ");
  throw new KronError("KRON_ERASURE_INCOMPLETE", message, { hint, details: { left: erasure?.left } });
}
