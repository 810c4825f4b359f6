/** A deliberate one-line bug in the Raft core. If the tests miss it, they'd miss the real mistake too. */
export interface Mutant {
  /** Describes the bug. */
  readonly description: string;
  /** The file in `src/raft/core`. */
  readonly file: string;
  /** The source text to replace, which must occur exactly once. */
  readonly from: string;
  readonly to: string;
}

const mutant = (description: string, file: string, from: string, to: string): Mutant => ({
  description,
  file,
  from,
  to,
});

/** Bugs seen in other implementations, plus some that would be easy to introduce here. */
export const mutants: readonly Mutant[] = [
  mutant(
    "an earlier term's entry is committed by counting replicas",
    "replication.ts",
    "index <= log.committed || log.term(index) !== raft.term",
    "index <= log.committed",
  ),
  mutant("a vote is cleared within its term", "raft.ts", "if (term !== this.term) {", "{"),
  mutant(
    "a vote is granted without checking the log",
    "election.ts",
    "canVote && raft.log.isUpToDate(index, logTerm)",
    "canVote",
  ),
  mutant(
    "the longer log wins over the later term",
    "log.ts",
    "lastTerm > ownTerm || (lastTerm === ownTerm && lastIndex >= this.lastIndex)",
    "lastIndex > this.lastIndex || (lastIndex === this.lastIndex && lastTerm >= ownTerm)",
  ),
  mutant(
    "an earlier vote in the same term is ignored",
    "election.ts",
    "(raft.vote === 0 && raft.lead === 0)",
    "raft.lead === 0",
  ),
  mutant(
    "a follower commits entries left by a previous leader",
    "step.ts",
    "Math.min(commit, last)",
    "Math.min(commit, log.lastIndex)",
  ),
  mutant(
    "matching entries are truncated",
    "log.ts",
    "entries.findIndex((entry) => !this.matches(entry.index, entry.term))",
    "(index >= this.#committed && entries.length > 0 ? 0 : -1)",
  ),
  mutant(
    "a vote is granted while the leader is still active",
    "step.ts",
    "if (isInLease(raft) && !isTransfer(context)) return false;",
    "",
  ),
  mutant(
    "a pre-candidate raises its term",
    "election.ts",
    `raft.state = "preCandidate";`,
    `raft.state = "preCandidate"; raft.term += 1;`,
  ),
  mutant(
    "a second membership change is accepted before the first is applied",
    "step.ts",
    "if (raft.applying.applied < raft.pendingConfIndex) return false;",
    "",
  ),
  mutant(
    "a read is served before the leader commits an entry in its term",
    "replication.ts",
    "if (raft.hasCommittedInTerm) confirm",
    "if (true) confirm",
  ),
  mutant(
    "messages from earlier terms are processed",
    "step.ts",
    "message.term !== 0 && message.term < raft.term",
    "false",
  ),
  mutant(
    "a heartbeat commits what the follower may not have",
    "replication.ts",
    "Math.min(progress.match, raft.log.committed)",
    "raft.log.committed",
  ),
  mutant(
    "a snapshot older than the log is restored",
    "step.ts",
    "snapshot !== undefined && snapshot.metadata.index > log.committed",
    "snapshot !== undefined",
  ),
  mutant(
    "a learner campaigns",
    "raft.ts",
    "group.isVoter(id) || votersOf(pendingMemberships(raft)).includes(id)",
    "group.progressOf(id) !== undefined",
  ),
  mutant(
    "a vote is sent before it's persisted",
    "election.ts",
    "if (isGranted) raft.sendAfterAppend(",
    "if (isGranted) raft.send(",
  ),
  mutant(
    "entries are acknowledged before they're persisted",
    "step.ts",
    `raft.sendAfterAppend({ type: "MsgAppResp", to: from, index: last });`,
    `raft.send({ type: "MsgAppResp", to: from, index: last });`,
  ),
  mutant(
    "a leader counts itself before persisting the entries",
    "replication.ts",
    `raft.sendAfterAppend({ type: "MsgAppResp", to: id, index });`,
    "raft.group.progressOf(id)?.maybeUpdate(index);",
  ),
  mutant(
    "entries are applied before they're persisted",
    "raft.ts",
    "this.#log.unstable.snapshot === undefined ? this.#log.committedStable : 0",
    "this.#log.unstable.snapshot === undefined ? this.#log.committed : 0",
  ),
  mutant(
    "half of the voters count as a quorum",
    "group.ts",
    "descending[voters.length >> 1]",
    "descending[(voters.length - 1) >> 1]",
  ),
  mutant("a stale rejection rewinds a follower", "progress.ts", "if (rejected <= this.match) return false;", ""),
  mutant(
    "an acknowledgment of overwritten entries counts for their replacements",
    "log.ts",
    "|| this.term(index) !== term",
    "|| index >= this.#offset + this.#entries.length",
  ),
  mutant(
    "a term recovered from the log is used before it's persisted",
    "raw-node.ts",
    "config.storage.initialState().hardState",
    "this.#raft.hardState",
  ),
  mutant(
    "uncommitted bytes are never freed",
    "replication.ts",
    "raft.uncommittedBytes -= data.length",
    "raft.uncommittedBytes -= 0",
  ),
  mutant(
    "a read is confirmed by earlier heartbeat responses",
    "reads.ts",
    "return this.#isRoundSent;",
    "return this.#round === 0;",
  ),
  mutant("a leader without a quorum stays leader", "step.ts", "!raft.group.checkActive(raft.id)", "false"),
  mutant(
    "a snapshot's membership is adopted before it's restored",
    "step.ts",
    "else log.restore(snapshot);",
    "else { log.restore(snapshot); raft.group.change(snapshot.metadata.confState, 1); }",
  ),
  mutant(
    "a new leader changes the membership before applying earlier changes",
    "election.ts",
    "raft.pendingConfIndex = raft.log.lastIndex;",
    "",
  ),
  mutant("writes are accepted during a leadership transfer", "step.ts", " || raft.transferee !== 0", ""),
  mutant(
    "a candidate's commit index is trusted without checking the term",
    "election.ts",
    "log.matches(commit, commitTerm)",
    "commit <= log.lastIndex",
  ),
  mutant(
    "a rejection doesn't skip terms",
    "replication.ts",
    "logTerm > 0 ? raft.log.findConflictByTerm(rejectHint, logTerm).index : rejectHint",
    "index - 1",
  ),
  mutant(
    "the hard state refers to unpersisted entries",
    "log.ts",
    "return Math.min(this.#committed, this.unstable.offset - 1);",
    "return this.#committed;",
  ),
  mutant("a stale pre-vote response counts", "step.ts", "message.term === (message.reject ? term : term + 1)", "true"),
  mutant(
    "reads are served as soon as anything is committed",
    "replication.ts",
    "if (raft.hasCommittedInTerm) releaseDeferredReads(raft);",
    "releaseDeferredReads(raft);",
  ),
  mutant("failed elections don't back off", "raw-node.ts", " * timeoutFactor(raft)", ""),
  mutant("a node that can't campaign never forgets a dead leader", "raw-node.ts", "raft.lead = 0;", ""),
  mutant("a removed leader stays leader", "raw-node.ts", "becomeFollower(raft, raft.term, 0);", ""),
  mutant(
    "a node that can't lead doesn't share its commit index",
    "raw-node.ts",
    "else broadcastCommitIndex(raft);",
    "",
  ),
  mutant(
    "the old configuration commits entries after a membership change",
    "replication.ts",
    "nextConfChange(log, applying.applied + 1, last)?.index ?? index",
    "last * 0 + index",
  ),
  mutant(
    "an election is won under a superseded configuration",
    "election.ts",
    "pendingMemberships(raft)",
    "[raft.group.members]",
  ),
  mutant(
    "a learner with a pending promotion can't lead",
    "raft.ts",
    "group.isVoter(id) || votersOf(pendingMemberships(raft)).includes(id)",
    "group.isVoter(id)",
  ),
  mutant(
    "a candidate removed mid-election becomes leader",
    "election.ts",
    "hasUnappliedConfChange(raft) || !isPromotable(raft))",
    "false)",
  ),
];
