/** Finds changes of membership in a node's log that are not applied yet. */

import type { ConfState, Entry } from "./entry.ts";
import type { RaftLog } from "./log.ts";
import { changedMembers, decodeConfChange, votersOf } from "./membership.ts";
import type { Raft } from "./raft.ts";

const pageBytes = 1024 * 1024;

/** The first change of membership from entry `from` to `last`, if there is one. */
export function nextConfChange(log: RaftLog, from: number, last: number): Entry | undefined {
  for (let next = from; next <= last; ) {
    const entries = log.slice(next, last + 1, pageBytes);
    const found = entries.find(({ type }) => type === "EntryConfChange");
    if (found !== undefined) return found;
    next += entries.length;
  }
  return undefined;
}

/**
 * The applied members, and the members after each later change in the log. After a crash, a node may not know that
 * these changes are committed. It must then win an election in all of these memberships. Otherwise it could lead while
 * another leader, elected by the new members, exists.
 */
export function membersAhead({ log, applying, membersIndex, group }: Raft): readonly ConfState[] {
  const all = [group.members];
  let members = group.members;
  for (let from = Math.max(applying.applied, membersIndex) + 1; ; ) {
    const entry = nextConfChange(log, from, log.lastIndex);
    if (entry === undefined) return all;
    members = changedMembers(members, decodeConfChange(entry.data));
    all.push(members);
    from = entry.index + 1;
  }
}

/**
 * Whether this node may campaign and lead: it has a vote in the applied membership or in a later one in its log, and no
 * snapshot is being written.
 *
 * The later one counts because it may be committed without this node knowing. Its vote can then be needed for a
 * majority, while it refuses candidates with shorter logs. So only this node can win.
 */
export function mayLead(raft: Raft): boolean {
  const { group, id, log } = raft;
  if (log.unstable.snapshot !== undefined) return false;
  return group.isVoter(id) || votersOf(membersAhead(raft)).includes(id);
}

/** Whether a committed change of membership is not applied yet. */
export function isChangeDecided({ log, applying }: Raft): boolean {
  return nextConfChange(log, applying.applied + 1, log.committed) !== undefined;
}
