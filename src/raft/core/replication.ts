/** What a leader appends to its log, and sends to its followers: entries, snapshots and heartbeats (5.3, 7). */

import { bytesOf, type Entry } from "./entry.ts";
import type { Message } from "./message.ts";
import type { Progress } from "./progress.ts";
import { nextConfChange, type Raft } from "./raft.ts";
import type { Read } from "./reads.ts";

/** Sends each member its next entries, or the commit index. */
export function broadcastAppend(raft: Raft): void {
  for (const id of raft.group.ids) if (id !== raft.id && sendAppend(raft, id, true)) sendAllowed(raft, id);
}

/** Sends `to` as much as its window allows. */
function sendAllowed(raft: Raft, to: number): void {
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

// How a leader handles the answers of its followers and of its own disk, and requests to read (6.4 of the dissertation).

/** A member has entries on disk, or refuses some. */
export function hearAppendResponse(raft: Raft, progress: Progress, message: Message): void {
  progress.recentActive = true;
  if (message.reject) hearRejection(raft, progress, message);
  else hearAcceptance(raft, progress, message);
}

/** A follower has answered a heartbeat. Earlier messages to it may be lost. */
export function hearHeartbeatResponse(raft: Raft, progress: Progress, { from, index }: Message): void {
  progress.recentActive = true;
  progress.round = Math.max(progress.round, index);
  progress.resume();
  if (progress.match < raft.log.lastIndex || progress.state === "probe") sendAppend(raft, from, true);
  answerConfirmedReads(raft);
}

/**
 * Commits what a quorum has, if it is of this term (5.3, 5.4.2; figure 8). Returns whether the commit index has
 * changed.
 */
export function commitByQuorum(raft: Raft): boolean {
  const { log } = raft;
  const index = raft.group.committed();
  if (index <= log.committed || log.term(index) !== raft.term) return false;
  const allowed = decidedByMembers(raft, index);
  if (allowed <= log.committed) return false;
  log.commitTo(allowed);
  // If a change of membership is pending, earlier leaders may have committed more than this one knows.
  if (raft.hasCommittedInTerm) askEarlyReads(raft);
  return true;
}

/**
 * The highest index up to `index` that the current members may commit: that of the first change of membership that is
 * not applied. Its new voters count for everything after it.
 */
function decidedByMembers({ log, applying, pendingConfIndex }: Raft, index: number): number {
  const last = Math.min(index, pendingConfIndex);
  return nextConfChange(log, applying.applied + 1, last)?.index ?? index;
}

function hearRejection(raft: Raft, progress: Progress, { from, index, rejectHint, logTerm }: Message): void {
  // The follower reports where the logs may agree, and its term there. The leader skips its entries of later terms.
  const hint = logTerm > 0 ? raft.log.lastNotAbove(rejectHint, logTerm).index : rejectHint;
  if (!progress.retreat(index, hint)) return;
  if (progress.state === "replicate") progress.becomeProbe();
  sendAppend(raft, from, true);
}

function hearAcceptance(raft: Raft, progress: Progress, { from, index }: Message): void {
  const isNews = progress.advanceTo(index);
  // An answered probe ends the search, even if it brought nothing new.
  if (!isNews && !(progress.state === "probe" && progress.match === index)) return;
  if (progress.state === "replicate") progress.inflights.freeTo(index);
  else if (progress.state === "probe" || progress.match + 1 >= raft.log.firstIndex) progress.becomeReplicate();
  if (commitByQuorum(raft)) broadcastAppend(raft);
  else if (from !== raft.id && isBehindOnCommit(raft, progress)) sendAppend(raft, from, true);
  if (from === raft.id) return;
  sendAllowed(raft, from);
  if (from === raft.transferee && progress.match === raft.log.lastIndex) raft.send({ type: "MsgTimeoutNow", to: from });
}

/** Whether a follower could commit more than it has been told, with what has been sent to it. */
function isBehindOnCommit(raft: Raft, { next, sentCommit }: Progress): boolean {
  return raft.log.committed > sentCommit && sentCommit < next - 1;
}

/** Handles a read request of this node or a follower. */
export function askRead(raft: Raft, { from, context }: Message): void {
  // The commit index is unknown before an entry of this term is committed, even in a group of one (bug 45).
  if (raft.hasCommittedInTerm) confirmLater(raft, [{ from, context }]);
  else raft.reads.keepEarly({ from, context });
}

/** Handles the reads that came before an entry of the term was committed. */
function askEarlyReads(raft: Raft): void {
  const reads = raft.reads.takeEarly();
  if (reads.length > 0) confirmLater(raft, reads);
}

/** Answers the reads that a quorum has confirmed. */
function answerConfirmedReads(raft: Raft): void {
  for (const { from, context, index } of raft.reads.confirm(raft.group.confirmedRound(raft.id))) {
    if (from === raft.id) raft.readStates.push({ index, requestCtx: context });
    else raft.send({ type: "MsgReadIndexResp", to: from, index, context });
  }
}

function confirmLater(raft: Raft, reads: readonly Read[]): void {
  if (raft.reads.needsRound) broadcastHeartbeat(raft);
  for (const read of reads) raft.reads.await(read, raft.log.committed);
  answerConfirmedReads(raft);
}
