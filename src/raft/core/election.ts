/** Elections: campaigning, voting, and tallying (5.2, 5.4.1; dissertation, 9.6). */

import { assert } from "../../primitives/assert.ts";
import { votersOf } from "./membership.ts";
import { type Message, NO_BYTES } from "./message.ts";
import { hasUnappliedConfChange, isPromotable, pendingMemberships, type Raft } from "./raft.ts";
import { appendEntries, broadcastAppend } from "./replication.ts";

/** Marks a vote request as part of a leadership transfer, so voters grant it even though they have a live leader. */
export const TRANSFER_CONTEXT: Uint8Array = Uint8Array.from("CampaignTransfer", (letter) => letter.charCodeAt(0));

/** Starts an election, if this node is eligible to lead. `isTransfer` means that the leader requested it. */
export function campaign(raft: Raft, { isTransfer = false } = {}): void {
  if (raft.state === "leader" || !isPromotable(raft) || hasUnappliedConfChange(raft)) return;

  if (raft.config.preVote && !isTransfer) becomePreCandidate(raft);
  else becomeCandidate(raft);
  requestVotes(raft, isTransfer ? TRANSFER_CONTEXT : NO_BYTES);
}

/**
 * Whether we've heard from a leader within the election timeout, in which case we must not help depose it
 * (dissertation, 4.2.3).
 */
export function isInLease({ config, lead, electionElapsed }: Raft): boolean {
  return config.checkQuorum && lead !== 0 && electionElapsed < config.electionTick;
}

/** Responds to a `MsgVote` or `MsgPreVote` for the current term, or a `MsgPreVote` for a later one. */
export function handleVoteRequest(raft: Raft, message: Message): void {
  const { type, from, term, index, logTerm } = message;
  const isPreVote = type === "MsgPreVote";
  const canVote = raft.vote === from || (raft.vote === 0 && raft.lead === 0) || (isPreVote && term > raft.term);
  const isGranted = canVote && raft.log.isUpToDate(index, logTerm);

  const response = isPreVote ? "MsgPreVoteResp" : "MsgVoteResp";
  // A grant echoes the requested term. A rejection carries our own term, which the candidate may not know about (bug
  // 11).
  if (isGranted) raft.sendAfterAppend({ type: response, to: from, term });
  else raft.sendAfterAppend({ type: response, to: from, reject: true, ...commitPosition(raft) });

  if (isGranted && !isPreVote) {
    raft.vote = from;
    raft.electionElapsed = 0;
  }
}

/**
 * Learns the commit index from a vote request or rejection, whatever its term. Without this, nodes that missed the
 * commit of a leader's removal would keep counting it as a voter, and might never elect a new one.
 */
export function learnCommitIndex({ log }: Raft, { commit, commitTerm }: Message): void {
  if (commitTerm > 0 && log.matches(commit, commitTerm)) log.commitTo(commit);
}

/**
 * Sends our commit index to the voters when there's no leader and we can't campaign. We may be the only node that knows
 * a removal has committed, and without it the others would wait for votes from nodes that are gone. The message is a
 * pre-vote in form only: nodes with a leader ignore it, and we don't count the responses.
 */
export function broadcastCommitIndex(raft: Raft): void {
  const { log, group, id, term } = raft;
  const request = { type: "MsgPreVote", term: term + 1, index: log.lastIndex, logTerm: log.lastTerm } as const;
  for (const to of group.ids)
    if (to !== id && group.isVoter(to)) raft.send({ ...request, to, ...commitPosition(raft) });
}

/** Tallies a response to our campaign. */
export function countVote(raft: Raft, { from, reject }: Message): void {
  const result = raft.group.vote(from, !reject);
  // During the campaign, we may have learned that the membership changed or that we were removed.
  const isIneligible = result === "won" && (hasUnappliedConfChange(raft) || !isPromotable(raft));
  switch (isIneligible ? "lost" : result) {
    case "won":
      if (raft.state === "preCandidate") {
        becomeCandidate(raft);
        requestVotes(raft, NO_BYTES);
      } else {
        becomeLeader(raft);
        broadcastAppend(raft);
      }
      return;
    case "lost":
      becomeFollower(raft, raft.term, 0);
      return;
    case "pending":
      return;
  }
}

function requestVotes(raft: Raft, context: Uint8Array): void {
  const isPreVote = raft.state === "preCandidate";
  const term = isPreVote ? raft.term + 1 : raft.term;
  const electorates = pendingMemberships(raft);
  raft.group.startElection(electorates);

  const logPosition = { index: raft.log.lastIndex, logTerm: raft.log.lastTerm, ...commitPosition(raft) };
  for (const id of votersOf(electorates)) {
    // Like any other vote, our own counts only once it's on disk (bug 2).
    if (id === raft.id) raft.sendAfterAppend({ type: isPreVote ? "MsgPreVoteResp" : "MsgVoteResp", to: id, term });
    else raft.send({ type: isPreVote ? "MsgPreVote" : "MsgVote", to: id, term, ...logPosition, context });
  }
}

function commitPosition({ log }: Raft): Pick<Message, "commit" | "commitTerm"> {
  return { commit: log.committed, commitTerm: log.term(log.committed) ?? 0 };
}

// Role transitions (figure 4).

/** Becomes a follower in `term`. `lead` is 0 if the leader is unknown. */
export function becomeFollower(raft: Raft, term: number, lead: number): void {
  raft.reset(term);
  raft.state = "follower";
  raft.lead = lead;
}

/** Starts a pre-vote, which leaves the term and vote unchanged (dissertation, 9.6). */
function becomePreCandidate(raft: Raft): void {
  assert(raft.state !== "leader", "A leader never becomes a pre-candidate");
  raft.state = "preCandidate";
  raft.lead = 0;
}

/** Starts the next term and votes for this node (5.2). */
function becomeCandidate(raft: Raft): void {
  assert(raft.state !== "leader", "A leader never becomes a candidate");
  raft.reset(raft.term + 1);
  raft.vote = raft.id;
  raft.state = "candidate";
}

/**
 * Becomes the leader and appends an empty entry. Entries from earlier terms commit along with that entry, never by
 * counting their replicas (5.4.2).
 */
function becomeLeader(raft: Raft): void {
  assert(raft.state === "candidate", "Only a candidate becomes the leader");
  raft.reset(raft.term);
  raft.state = "leader";
  raft.lead = raft.id;

  raft.group.progressOf(raft.id)?.becomeReplicate();
  const isAppended = appendEntries(raft, [{ type: "EntryNormal", data: new Uint8Array(0) }]);
  assert(isAppended, "An empty entry is never dropped");

  // An earlier leader's membership change may still be pending. Block new ones until this entry is applied.
  raft.pendingConfIndex = raft.log.lastIndex;
}
