/**
 * The leader's side of replication: appending to its own log, and sending entries, snapshots, and heartbeats to
 * followers (5.3, 7).
 */

import { bytesOf, type Entry } from "./entry.ts";
import type { Message } from "./message.ts";
import type { Progress } from "./progress.ts";
import { nextConfChange, type Raft } from "./raft.ts";
import type { ReadRequest } from "./reads.ts";

/** Sends every peer its next entries, or just the commit index if it's up to date. */
export function broadcastAppend(raft: Raft): void {
  for (const id of raft.group.ids) if (id !== raft.id && sendAppend(raft, id)) fillInflights(raft, id);
}

/** Sends `to` as many entries as its inflight window allows. */
function fillInflights(raft: Raft, to: number): void {
  while (sendAppend(raft, to, { sendIfEmpty: false })) {
    // Each call sends one message, until the follower is up to date or the window is full.
  }
}

/**
 * Sends `to` its next entries, or a snapshot if they've been compacted. If there are no entries to send and
 * `sendIfEmpty` is set, sends just the commit index. Returns whether it sent anything.
 */
export function sendAppend(raft: Raft, to: number, { sendIfEmpty = true } = {}): boolean {
  const progress = raft.group.progressOf(to);
  if (progress === undefined || progress.isPaused) return false;

  const { log, config } = raft;
  const index = progress.next - 1;
  const logTerm = log.term(index);
  if (logTerm === undefined) return sendSnapshot(raft, to, progress);

  const canSendEntries = progress.state !== "replicate" || !progress.inflights.isFull;
  const entries = canSendEntries ? log.entriesFrom(progress.next, config.maxSizePerMsg) : [];
  if (entries === undefined) return sendSnapshot(raft, to, progress);
  if (entries.length === 0 && !sendIfEmpty) return false;

  raft.send({ type: "MsgApp", to, index, logTerm, entries, commit: log.committed });
  progress.recordSent(entries.length, bytesOf(entries), log.committed);
  return true;
}

/** Starts a heartbeat round, which both asserts our leadership and tells us who's still following. */
export function broadcastHeartbeat(raft: Raft): void {
  const round = raft.reads.beginRound();
  for (const id of raft.group.ids) {
    const progress = raft.group.progressOf(id);
    if (id === raft.id || progress === undefined) continue;

    // Don't let a follower commit past `match`, since its later entries may differ from ours (bug 34).
    const commit = Math.min(progress.match, raft.log.committed);
    raft.send({ type: "MsgHeartbeat", to: id, index: round, commit });
    progress.sentCommit = Math.max(progress.sentCommit, commit);
  }
}

function sendSnapshot(raft: Raft, to: number, progress: Progress): boolean {
  // Don't send a snapshot to an inactive member. It wouldn't arrive, and replication would be paused in the meantime.
  if (!progress.recentActive) return false;

  const snapshot = raft.log.snapshot();
  if (snapshot === undefined || snapshot.metadata.index === 0) return false;

  raft.send({ type: "MsgSnap", to, snapshot });
  progress.becomeSnapshot(snapshot.metadata.index);
  return true;
}

/** An entry that hasn't been assigned a term or index yet. */
export type Proposal = Pick<Entry, "type" | "data">;

/**
 * Appends proposals to the leader's log. Returns false, appending nothing, if they would exceed
 * `maxUncommittedEntriesSize`. Proposals always fit if nothing is uncommitted.
 */
export function appendEntries(raft: Raft, proposals: readonly Proposal[]): boolean {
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

  // The leader counts toward the quorum only once the entries are on its own disk (dissertation, 10.2.1).
  raft.sendAfterAppend({ type: "MsgAppResp", to: id, index });
  return true;
}

/** Subtracts applied entries from the leader's uncommitted size. */
export function reduceUncommittedSize(raft: Raft, entries: readonly Entry[]): void {
  if (raft.state !== "leader") return;
  for (const { term, data } of entries) if (term === raft.term) raft.uncommittedBytes -= data.length;
}

// How the leader handles responses from its followers and its own disk, and read requests (dissertation, 6.4).

/** Handles a member's acknowledgment or rejection of entries. */
export function handleAppendResponse(raft: Raft, progress: Progress, message: Message): void {
  progress.recentActive = true;
  if (message.reject) handleAppendRejected(raft, progress, message);
  else handleAppendAccepted(raft, progress, message);
}

/** Handles a heartbeat response. Resumes replication, in case earlier messages to the follower were lost. */
export function handleHeartbeatResponse(raft: Raft, progress: Progress, { from, index }: Message): void {
  progress.recentActive = true;
  progress.round = Math.max(progress.round, index);
  progress.resume();
  if (progress.match < raft.log.lastIndex || progress.state === "probe") sendAppend(raft, from);
  respondToConfirmedReads(raft);
}

/**
 * Commits the highest index that a quorum has, provided it's from the current term (5.3, 5.4.2; figure 8). Returns
 * whether the commit index advanced.
 */
export function maybeCommit(raft: Raft): boolean {
  const { log } = raft;
  const index = raft.group.committed();
  if (index <= log.committed || log.term(index) !== raft.term) return false;

  const allowed = capAtConfChange(raft, index);
  if (allowed <= log.committed) return false;

  log.commitTo(allowed);
  // With a membership change pending, the commit may have stopped short of this term, so earlier leaders may have
  // committed more than we know.
  if (raft.hasCommittedInTerm) releaseDeferredReads(raft);
  return true;
}

/** Caps `index` at the first unapplied membership change, because later entries need a quorum of the new voters. */
function capAtConfChange({ log, applying, pendingConfIndex }: Raft, index: number): number {
  const last = Math.min(index, pendingConfIndex);
  return nextConfChange(log, applying.applied + 1, last)?.index ?? index;
}

function handleAppendRejected(raft: Raft, progress: Progress, { from, index, rejectHint, logTerm }: Message): void {
  // The follower reports where the logs might match, and its term at that index. We skip back over our entries from
  // later terms.
  const hint = logTerm > 0 ? raft.log.findConflictByTerm(rejectHint, logTerm).index : rejectHint;
  if (!progress.maybeDecrTo(index, hint)) return;

  if (progress.state === "replicate") progress.becomeProbe();
  sendAppend(raft, from);
}

function handleAppendAccepted(raft: Raft, progress: Progress, { from, index }: Message): void {
  const hasAdvanced = progress.maybeUpdate(index);
  // A successful probe ends probing, even if it didn't advance `match`.
  if (!hasAdvanced && !(progress.state === "probe" && progress.match === index)) return;

  if (progress.state === "replicate") progress.inflights.freeTo(index);
  else if (progress.state === "probe" || progress.match + 1 >= raft.log.firstIndex) progress.becomeReplicate();

  if (maybeCommit(raft)) broadcastAppend(raft);
  else if (from !== raft.id && isBehindOnCommit(raft, progress)) sendAppend(raft, from);

  if (from === raft.id) return;
  fillInflights(raft, from);
  if (from === raft.transferee && progress.match === raft.log.lastIndex) raft.send({ type: "MsgTimeoutNow", to: from });
}

/** Whether a newer commit index would let the follower commit more of the entries it has been sent. */
function isBehindOnCommit(raft: Raft, { next, sentCommit }: Progress): boolean {
  return raft.log.committed > sentCommit && sentCommit < next - 1;
}

/** Handles a read request from this node or a follower. */
export function handleReadIndex(raft: Raft, { from, context }: Message): void {
  // The commit index is unknown until an entry from this term commits, even in a single-node group (bug 45).
  if (raft.hasCommittedInTerm) confirmReads(raft, [{ from, context }]);
  else raft.reads.defer({ from, context });
}

/** Handles the reads that arrived before an entry from this term had committed. */
function releaseDeferredReads(raft: Raft): void {
  const reads = raft.reads.takeDeferred();
  if (reads.length > 0) confirmReads(raft, reads);
}

/** Responds to the reads that a quorum has confirmed. */
function respondToConfirmedReads(raft: Raft): void {
  for (const { from, context, index } of raft.reads.confirm(raft.group.confirmedRound(raft.id))) {
    if (from === raft.id) raft.readStates.push({ index, requestCtx: context });
    else raft.send({ type: "MsgReadIndexResp", to: from, index, context });
  }
}

function confirmReads(raft: Raft, reads: readonly ReadRequest[]): void {
  if (raft.reads.needsRound) broadcastHeartbeat(raft);
  for (const read of reads) raft.reads.add(read, raft.log.committed);
  respondToConfirmedReads(raft);
}
