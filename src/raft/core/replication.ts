/** What a leader appends to its log, and sends to its followers: entries, snapshots and heartbeats (5.3, 7). */

import { bytesOf, type Entry } from "./entry.ts";
import type { Progress } from "./progress.ts";
import type { Raft } from "./raft.ts";

/** Sends each member its next entries, or the commit index. */
export function broadcastAppend(raft: Raft): void {
  for (const id of raft.group.ids) if (id !== raft.id && sendAppend(raft, id, true)) sendAllowed(raft, id);
}

/** Sends `to` as much as its window allows. */
export function sendAllowed(raft: Raft, to: number): void {
  while (sendAppend(raft, to, false)) {
    // Each call sends one message, until there is nothing left to send or the window is full.
  }
}

/**
 * Sends `to` its next entries, or a snapshot if they were compacted. If there are none, a message with only the commit
 * index is sent if `evenEmpty`. Returns whether anything was sent.
 */
export function sendAppend(raft: Raft, to: number, evenEmpty: boolean): boolean {
  const progress = raft.group.progressOf(to);
  if (progress === undefined || progress.isPaused) return false;
  const { log, config } = raft;
  const index = progress.next - 1;
  const logTerm = log.term(index);
  if (logTerm === undefined) return sendSnapshot(raft, to, progress);
  const mayCarry = progress.state !== "replicate" || !progress.inflights.isFull;
  const entries = mayCarry ? log.entriesFrom(progress.next, config.maxSizePerMsg) : [];
  if (entries === undefined) return sendSnapshot(raft, to, progress);
  if (entries.length === 0 && !evenEmpty) return false;
  raft.send({ type: "MsgApp", to, index, logTerm, entries, commit: log.committed });
  progress.sent(entries.length, bytesOf(entries), log.committed);
  return true;
}

/** Begins a round of heartbeats, by which the leader shows that it still leads, and learns who follows. */
export function broadcastHeartbeat(raft: Raft): void {
  const round = raft.reads.beginRound();
  for (const id of raft.group.ids) {
    const progress = raft.group.progressOf(id);
    if (id === raft.id || progress === undefined) continue;
    // Only up to `match` are the follower's entries known to equal the leader's (bug 34).
    const commit = Math.min(progress.match, raft.log.committed);
    raft.send({ type: "MsgHeartbeat", to: id, index: round, commit });
    progress.sentCommit = Math.max(progress.sentCommit, commit);
  }
}

function sendSnapshot(raft: Raft, to: number, progress: Progress): boolean {
  // A member that does not answer would not receive the snapshot, and nothing else could be sent to it meanwhile.
  if (!progress.recentActive) return false;
  const snapshot = raft.log.snapshot();
  if (snapshot === undefined || snapshot.metadata.index === 0) return false;
  raft.send({ type: "MsgSnap", to, snapshot });
  progress.becomeSnapshot(snapshot.metadata.index);
  return true;
}

/** A proposal without an index in the log. */
export type Proposal = Pick<Entry, "type" | "data">;

/**
 * Appends proposals to a leader's log. Returns false, and appends nothing, if they would exceed
 * `maxUncommittedEntriesSize`. A proposal always fits if nothing is uncommitted.
 */
export function appendOwn(raft: Raft, proposals: readonly Proposal[]): boolean {
  const { log, term, id } = raft;
  let bytes = 0;
  for (const { data } of proposals) bytes += data.length;
  const sum = raft.uncommittedBytes + bytes;
  if (raft.uncommittedBytes > 0 && bytes > 0 && sum > raft.config.maxUncommittedEntriesSize) return false;
  raft.uncommittedBytes = sum;
  let index = log.lastIndex;
  const entries = proposals.map(({ type, data }): Entry => {
    index += 1;
    return { term, index, type, data };
  });
  log.append(entries);
  // The leader counts itself only when its own disk has the entries (dissertation, 10.2.1).
  raft.promise({ type: "MsgAppResp", to: id, index });
  return true;
}

/** Subtracts applied entries from the size of uncommitted data. */
export function releaseOwn(raft: Raft, entries: readonly Entry[]): void {
  if (raft.state !== "leader") return;
  for (const { term, data } of entries) if (term === raft.term) raft.uncommittedBytes -= data.length;
}
