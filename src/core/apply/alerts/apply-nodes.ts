/**
 * The part of `apply` that tracks which cluster nodes the leader has lost contact with, and sends notifications about
 * them.
 */

import { fieldsOf, Kind, type NodeChanged } from "../../model/record.ts";
import { type Accepted, type Rejection, rejected } from "../applied.ts";
import { type ApplyContext, closeIncidents, markRecovering, report } from "./apply-notifications.ts";

/**
 * Applies one node record. A record that changes nothing is rejected, so each loss is reported once, whichever leaders
 * notice it.
 */
export function applyNode(context: ApplyContext, record: NodeChanged): Accepted | Rejection {
  const [kind] = record;
  const { node } = fieldsOf(record);
  const { state, atMs } = context;
  const { lostNodes } = state;
  if (lostNodes.has(node) === (kind === Kind.NODE_LOST))
    return rejected("KRON_CONFLICT", "the node's status has already been recorded");

  const subject = { timer: { timerId: node, isNode: true, sinceMs: atMs }, isOneOff: false } as const;
  if (kind === Kind.NODE_LOST) {
    lostNodes.set(node, atMs);
    report(context, { event: "node-lost", ...subject });
  } else {
    lostNodes.delete(node);
    if (kind === Kind.NODE_RECOVERED) markRecovering(context, subject, state.recordCount);
    else closeIncidents(context, subject.timer);
  }
  return { kind: "accepted" };
}
