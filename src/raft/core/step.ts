/** Dispatches every incoming message, first by term (5.1) and then by role. */

import { assert } from "../../primitives/assert.ts";
import { isKronError } from "../../primitives/errors.ts";
import {
  becomeFollower,
  campaign,
  countVote,
  handleVoteRequest,
  isInLease,
  learnCommitIndex,
  TRANSFER_CONTEXT,
} from "./election.ts";
import type { Entry } from "./entry.ts";
import { decodeConfChange, nextConfState, normalizeConfState } from "./membership.ts";
import type { Message } from "./message.ts";
import { isPromotable, type Raft } from "./raft.ts";
import {
  appendEntries,
  broadcastAppend,
  broadcastHeartbeat,
  handleAppendResponse,
  handleHeartbeatResponse,
  handleReadIndex,
  maybeCommit,
  type Proposal,
  reduceUncommittedSize,
  sendAppend,
} from "./replication.ts";

/** Handles a message. Returns true if it was a proposal that was dropped. */
export function step(raft: Raft, message: Message): boolean {
  if (message.commitTerm > 0) learnCommitIndex(raft, message);
  if (message.term > raft.term && !handleHigherTerm(raft, message)) return false;
  if (message.term !== 0 && message.term < raft.term) {
    handleStaleMessage(raft, message);
    return false;
  }

  switch (message.type) {
    case "MsgHup":
      campaign(raft);
      return false;
    case "MsgVote":
    case "MsgPreVote":
      handleVoteRequest(raft, message);
      return false;
    case "MsgStorageAppendResp":
      if (message.index !== 0) raft.log.unstable.stableTo(message.index, message.logTerm);
      onSnapshotStable(raft, message);
      return false;
    case "MsgStorageApplyResp":
      raft.applying.markApplied(message.entries);
      reduceUncommittedSize(raft, message.entries);
      // Entries after a membership change couldn't commit until it was applied.
      if (raft.state === "leader" && maybeCommit(raft)) broadcastAppend(raft);
      return false;
    default:
      return stepRole(raft, message);
  }
}

function stepRole(raft: Raft, message: Message): boolean {
  const { type, from, term } = message;
  if (type === "MsgApp" || type === "MsgHeartbeat" || type === "MsgSnap") {
    assert(raft.lead === 0 || raft.lead === from, `Nodes ${raft.lead} and ${from} are both leaders in term ${term}`);
  }

  if (raft.state === "leader") return stepLeader(raft, message);
  return raft.state === "follower" ? stepFollower(raft, message) : stepCandidate(raft, message);
}

/**
 * Handles a message from a later term, usually by moving to that term. Returns false if the message must be ignored.
 */
function handleHigherTerm(raft: Raft, message: Message): boolean {
  const { type, from, term, reject, context } = message;
  switch (type) {
    case "MsgPreVote":
      // A pre-vote is for a term that no node has entered yet, so it never changes ours.
      return !isInLease(raft);
    case "MsgVote":
      if (isInLease(raft) && !isTransfer(context)) return false;
      break;
    case "MsgPreVoteResp":
      // A granted pre-vote carries the term we'd enter if we won.
      if (!reject) return term === raft.term + 1;
      break;
    default:
      break;
  }

  const isFromLeader = type === "MsgApp" || type === "MsgHeartbeat" || type === "MsgSnap";
  becomeFollower(raft, term, isFromLeader ? from : 0);
  return true;
}

/** A message from an earlier term changes nothing, but its sender may need to learn the current term (bug 12). */
function handleStaleMessage(raft: Raft, message: Message): void {
  const { type, from } = message;
  const { checkQuorum, preVote } = raft.config;
  if ((type === "MsgApp" || type === "MsgHeartbeat") && (checkQuorum || preVote || !isPromotable(raft))) {
    // We can't follow a leader from an earlier term, and with pre-vote or as a learner we can't depose it by
    // campaigning either. Responding with our term makes it step down.
    raft.sendAfterAppend({ type: "MsgAppResp", to: from });
  } else if (type === "MsgPreVote") {
    raft.sendAfterAppend({ type: "MsgPreVoteResp", to: from, reject: true });
  } else if (type === "MsgStorageAppendResp") {
    // The entries may have been replaced since then, but a snapshot is still valid.
    onSnapshotStable(raft, message);
  }
}

/**
 * Handles a snapshot becoming stable. Its membership takes effect only now, because earlier membership changes may have
 * been about to be applied when it arrived (bug 39).
 */
function onSnapshotStable(raft: Raft, { snapshot }: Message): void {
  if (snapshot === undefined) return;

  const { index, confState } = snapshot.metadata;
  raft.log.unstable.snapshotStableTo(index);
  raft.applying.markRestored(index);
  raft.group.change(normalizeConfState(confState), raft.log.lastIndex + 1);
}

function isTransfer(context: Uint8Array): boolean {
  return context.length === TRANSFER_CONTEXT.length && context.every((byte, index) => byte === TRANSFER_CONTEXT[index]);
}

// How the leader handles messages from the current term.

/** Returns true if a proposal was dropped. */
function stepLeader(raft: Raft, message: Message): boolean {
  const progress = raft.group.progressOf(message.from);
  switch (message.type) {
    case "MsgBeat":
      broadcastHeartbeat(raft);
      return false;
    case "MsgCheckQuorum":
      if (!raft.group.checkActive(raft.id)) becomeFollower(raft, raft.term, 0);
      return false;
    case "MsgProp":
      return !propose(raft, message);
    case "MsgReadIndex":
      handleReadIndex(raft, message);
      return false;
    case "MsgAppResp":
      if (progress !== undefined) handleAppendResponse(raft, progress, message);
      return false;
    case "MsgHeartbeatResp":
      if (progress !== undefined) handleHeartbeatResponse(raft, progress, message);
      return false;
    case "MsgSnapStatus":
      if (progress?.state === "snapshot") {
        if (message.reject) progress.pendingSnapshot = 0;
        progress.becomeProbe();
        // On success, wait for the follower's `MsgAppResp`. On failure, wait for a heartbeat before retrying.
        progress.pause();
      }
      return false;
    case "MsgUnreachable":
      if (progress?.state === "replicate") progress.becomeProbe();
      return false;
    case "MsgTransferLeader":
      beginTransfer(raft, message.from);
      return false;
    default:
      return false;
  }
}

/**
 * Starts a leadership transfer (dissertation, 3.10). It's abandoned if `to` isn't elected within an election timeout.
 */
function beginTransfer(raft: Raft, to: number): void {
  const progress = raft.group.progressOf(to);
  if (progress === undefined || !raft.group.isVoter(to) || raft.transferee === to) return;

  raft.transferee = 0;
  if (to === raft.id) return;

  raft.transferee = to;
  raft.electionElapsed = 0;
  if (progress.match === raft.log.lastIndex) raft.send({ type: "MsgTimeoutNow", to });
  else sendAppend(raft, to);
}

function propose(raft: Raft, message: Message): boolean {
  if (message.entries.length === 0) return false;
  // A leader that has been removed or is transferring leadership drops proposals (bug 36).
  if (raft.group.progressOf(raft.id) === undefined || raft.transferee !== 0) return false;

  const { pendingConfIndex } = raft;
  if (!appendEntries(raft, filterProposals(raft, message.entries))) {
    // The proposal was dropped, so any membership change in it isn't pending after all.
    raft.pendingConfIndex = pendingConfIndex;
    return false;
  }

  broadcastAppend(raft);
  return true;
}

const emptyProposal: Proposal = { type: "EntryNormal", data: new Uint8Array(0) };

/**
 * Returns the proposals to append for `entries`. A membership change that isn't allowed right now becomes an empty
 * entry, so the rest of the message is still appended together.
 */
function filterProposals(raft: Raft, entries: readonly Entry[]): readonly Proposal[] {
  const first = raft.log.lastIndex + 1;
  let areAllNormal = true;
  for (const { type } of entries) if (type !== "EntryNormal") areAllNormal = false;
  if (areAllNormal) return entries;

  return entries.map((entry, position) => {
    if (entry.type !== "EntryConfChange") return entry;
    if (!canChangeMembers(raft, entry.data)) return emptyProposal;
    raft.pendingConfIndex = first + position;
    return entry;
  });
}

/**
 * Allows only one change at a time, and none until an entry from this term has been applied. Otherwise two leaders
 * could each have a majority of the membership they know about (Ongaro's single-server change bug; bugs 47 and 48).
 */
function canChangeMembers(raft: Raft, data: Uint8Array): boolean {
  if (raft.applying.applied < raft.pendingConfIndex) return false;

  try {
    nextConfState(raft.group.members, decodeConfChange(data));
    return true;
  } catch (error) {
    if (isKronError(error)) return false;
    throw error;
  }
}

// How followers and candidates handle messages from the current term.

/** Returns true if a proposal was dropped. */
function stepFollower(raft: Raft, message: Message): boolean {
  switch (message.type) {
    case "MsgProp":
      return true;
    case "MsgReadIndex":
    case "MsgTransferLeader":
      forwardToLeader(raft, message);
      return false;
    case "MsgReadIndexResp":
      raft.readStates.push({ index: message.index, requestCtx: message.context });
      return false;
    case "MsgForgetLeader":
      raft.lead = 0;
      return false;
    case "MsgTimeoutNow":
      campaign(raft, { isTransfer: true });
      return false;
    default:
      handleLeaderMessage(raft, message);
      return false;
  }
}

/** Returns true if a proposal was dropped because there's no leader. */
function stepCandidate(raft: Raft, message: Message): boolean {
  if (message.type === "MsgProp") return true;
  if (isVoteResponse(raft, message)) countVote(raft, message);
  else handleLeaderMessage(raft, message);
  return false;
}

/** Whether `message` responds to the candidate's current campaign rather than an earlier one (bug 5). */
function isVoteResponse({ state, term }: Raft, message: Message): boolean {
  if (state === "candidate") return message.type === "MsgVoteResp";
  return message.type === "MsgPreVoteResp" && message.term === (message.reject ? term : term + 1);
}

function handleLeaderMessage(raft: Raft, message: Message): void {
  const { type, from } = message;
  if (type !== "MsgApp" && type !== "MsgHeartbeat" && type !== "MsgSnap") return;

  if (raft.state !== "follower") becomeFollower(raft, raft.term, from);
  raft.lead = from;
  raft.electionElapsed = 0;

  if (type === "MsgApp") handleAppendEntries(raft, message);
  else if (type === "MsgHeartbeat") handleHeartbeat(raft, message);
  else handleSnapshot(raft, message);
}

/** Forwards a request to the leader, if there is one, preserving the original sender. */
function forwardToLeader(raft: Raft, message: Message): void {
  if (raft.lead !== 0) raft.send({ ...message, to: raft.lead, term: 0 });
}

/** Appends the leader's entries, or rejects them with a hint about where the logs might match. */
function handleAppendEntries(raft: Raft, message: Message): void {
  const { log } = raft;
  const { from, index, logTerm, entries, commit } = message;
  if (index < log.committed) {
    raft.sendAfterAppend({ type: "MsgAppResp", to: from, index: log.committed });
    return;
  }

  // A `Ready` never has both a snapshot and entries. We can drop the message, since the leader will resend it.
  if (log.unstable.nextSnapshot !== undefined) return;

  const last = log.maybeAppend(index, logTerm, entries);
  if (last === undefined) {
    const hint = log.findConflictByTerm(Math.min(index, log.lastIndex), logTerm);
    raft.sendAfterAppend({
      type: "MsgAppResp",
      to: from,
      index,
      reject: true,
      rejectHint: hint.index,
      logTerm: hint.term,
    });
    return;
  }

  // Entries after `last` may be from a different leader, so don't commit past it (bug 30).
  log.commitTo(Math.min(commit, last));
  raft.sendAfterAppend({ type: "MsgAppResp", to: from, index: last });
}

function handleHeartbeat(raft: Raft, { from, index, commit }: Message): void {
  raft.log.commitTo(commit);
  raft.send({ type: "MsgHeartbeatResp", to: from, index });
}

/** Restores a snapshot, unless our log already has its last entry. */
function handleSnapshot(raft: Raft, { from, snapshot }: Message): void {
  const { log } = raft;
  if (snapshot !== undefined && snapshot.metadata.index > log.committed) {
    const { index, term } = snapshot.metadata;
    if (log.matches(index, term)) log.commitTo(index);
    else log.restore(snapshot);
  }

  raft.sendAfterAppend({ type: "MsgAppResp", to: from, index: log.committed });
}
