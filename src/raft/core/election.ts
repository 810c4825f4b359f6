/** Elections: campaigns, votes and their count (5.2, 5.4.1; dissertation, 9.6). */

import { assert } from "../../primitives/assert.ts";
import { votersOf } from "./membership.ts";
import { type Message, NO_BYTES } from "./message.ts";
import { isChangeDecided, mayLead, membersAhead, type Raft } from "./raft.ts";
import { appendOwn, broadcastAppend } from "./replication.ts";

/** Marks a vote request for an election that the leader asked for. Voters then do not protect the leader. */
export const TRANSFER_CONTEXT: Uint8Array = Uint8Array.from("CampaignTransfer", (letter) => letter.charCodeAt(0));

/** Begins an election, if this node may lead. `isTransfer`: the leader asked for it. */
export function campaign(raft: Raft, isTransfer: boolean): void {
  if (raft.state === "leader" || !mayLead(raft) || isChangeDecided(raft)) return;
  if (raft.config.preVote && !isTransfer) becomePreCandidate(raft);
  else becomeCandidate(raft);
  requestVotes(raft, isTransfer ? TRANSFER_CONTEXT : NO_BYTES);
}

/**
 * Whether this node must not help to depose a leader: it has heard from one within an election timeout (dissertation,
 * 4.2.3).
 */
export function isLeaderProtected({ config, lead, electionElapsed }: Raft): boolean {
  return config.checkQuorum && lead !== 0 && electionElapsed < config.electionTick;
}

/** Answers `MsgVote` and `MsgPreVote` of this term, or a `MsgPreVote` for a later one. */
export function answerVoteRequest(raft: Raft, message: Message): void {
  const { type, from, term, index, logTerm } = message;
  const isPreVote = type === "MsgPreVote";
  const mayVote = raft.vote === from || (raft.vote === 0 && raft.lead === 0) || (isPreVote && term > raft.term);
  const isGranted = mayVote && raft.log.isUpToDate(index, logTerm);
  const response = isPreVote ? "MsgPreVoteResp" : "MsgVoteResp";
  // A grant has the requested term. A refusal has this node's term, which may be news for the candidate (bug 11).
  if (isGranted) raft.promise({ type: response, to: from, term });
  else raft.promise({ type: response, to: from, reject: true, ...committedOf(raft) });
  if (isGranted && !isPreVote) {
    raft.vote = from;
    raft.electionElapsed = 0;
  }
}

/**
 * Learns the commit index from a candidate, or from a node that refuses its vote; it is valid in any term. After a
 * leader was removed, other nodes may not know this yet, and could elect nobody while they count it as a voter.
 */
export function learnCommitted({ log }: Raft, { commit, commitTerm }: Message): void {
  if (commitTerm > 0 && log.matches(commit, commitTerm)) log.commitTo(commit);
}

/**
 * Sends the commit index to the voters, if this node may not lead and has no leader. It may be the only node that knows
 * of a removal, without which the others need votes that no longer exist. The message asks for no vote: nodes with a
 * leader ignore it, and answers are not counted.
 */
export function tellCommitted(raft: Raft): void {
  const { log, group, id, term } = raft;
  const question = { type: "MsgPreVote", term: term + 1, index: log.lastIndex, logTerm: log.lastTerm } as const;
  for (const to of group.ids) if (to !== id && group.isVoter(to)) raft.send({ ...question, to, ...committedOf(raft) });
}

/** Counts an answer to this node's campaign. */
export function countVote(raft: Raft, { from, reject }: Message): void {
  const result = raft.group.vote(from, !reject);
  // The node may have learned meanwhile that it was removed, and that the members have changed.
  const isVoid = result === "won" && (isChangeDecided(raft) || !mayLead(raft));
  switch (isVoid ? "lost" : result) {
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
  const electorates = membersAhead(raft);
  raft.group.callElection(electorates);
  const known = { index: raft.log.lastIndex, logTerm: raft.log.lastTerm, ...committedOf(raft) };
  for (const id of votersOf(electorates)) {
    // Its own vote counts only when it is on disk, like all votes (bug 2).
    if (id === raft.id) raft.promise({ type: isPreVote ? "MsgPreVoteResp" : "MsgVoteResp", to: id, term });
    else raft.send({ type: isPreVote ? "MsgPreVote" : "MsgVote", to: id, term, ...known, context });
  }
}

function committedOf({ log }: Raft): Pick<Message, "commit" | "commitTerm"> {
  return { commit: log.committed, commitTerm: log.term(log.committed) ?? 0 };
}

// How a node changes from one role to another (figure 4).

/** Follows `lead` in `term`, or no known leader (0). */
export function becomeFollower(raft: Raft, term: number, lead: number): void {
  raft.reset(term);
  raft.state = "follower";
  raft.lead = lead;
}

/** Begins a pre-vote, which changes neither term nor vote (dissertation, 9.6). */
function becomePreCandidate(raft: Raft): void {
  assert(raft.state !== "leader", "A leader has no reason to campaign");
  raft.state = "preCandidate";
  raft.lead = 0;
}

/** Begins the next term with a vote for itself (5.2). */
function becomeCandidate(raft: Raft): void {
  assert(raft.state !== "leader", "A leader has no reason to campaign");
  raft.reset(raft.term + 1);
  raft.vote = raft.id;
  raft.state = "candidate";
}

/**
 * Becomes leader, and begins the term with an empty entry. Entries of earlier terms are committed with it, and never by
 * counting who has them (5.4.2).
 */
function becomeLeader(raft: Raft): void {
  assert(raft.state === "candidate", "Only a candidate is elected");
  raft.reset(raft.term);
  raft.state = "leader";
  raft.lead = raft.id;
  raft.group.progressOf(raft.id)?.becomeReplicate();
  const isAppended = appendOwn(raft, [{ type: "EntryNormal", data: new Uint8Array(0) }]);
  assert(isAppended, "An empty entry always fits");
  // A change of membership by an earlier leader is decided when this entry is applied. No other may begin before.
  raft.pendingConfIndex = raft.log.lastIndex;
}
