/** One wrong line in the core of Raft. A suite that does not notice it would not notice the mistake either. */
export interface Mutant {
  /** What goes wrong, as a sentence. */
  readonly what: string;
  /** The file in `src/raft/core`. */
  readonly file: string;
  /** A text that stands there once, and what stands there instead. */
  readonly from: string;
  readonly to: string;
}

const mutant = (what: string, file: string, from: string, to: string): Mutant => ({ what, file, from, to });

/** Mistakes that others have made, and some that are easily made here. */
export const mutants: readonly Mutant[] = [
  mutant(
    "an entry of an earlier term is committed by counting",
    "replication.ts",
    "index <= log.committed || log.term(index) !== raft.term",
    "index <= log.committed",
  ),
  mutant("a vote is forgotten within its term", "raft.ts", "if (term !== this.term) {", "{"),
  mutant(
    "a vote is given without a look at the log",
    "election.ts",
    "mayVote && raft.log.isUpToDate(index, logTerm)",
    "mayVote",
  ),
  mutant(
    "the longer log wins over the later term",
    "log.ts",
    "lastTerm > ownTerm || (lastTerm === ownTerm && lastIndex >= this.lastIndex)",
    "lastIndex > this.lastIndex || (lastIndex === this.lastIndex && lastTerm >= ownTerm)",
  ),
  mutant(
    "an earlier vote of the term is ignored",
    "election.ts",
    "(raft.vote === 0 && raft.lead === 0)",
    "raft.lead === 0",
  ),
  mutant(
    "a follower commits entries that another leader left behind",
    "step.ts",
    "Math.min(commit, last)",
    "Math.min(commit, log.lastIndex)",
  ),
  mutant(
    "entries are cut off whether they differ or not",
    "log.ts",
    "entries.findIndex((entry) => !this.matches(entry.index, entry.term))",
    "(index >= this.#committed && entries.length > 0 ? 0 : -1)",
  ),
  mutant(
    "a vote helps to depose a leader that is heard",
    "step.ts",
    "if (isLeaderProtected(raft) && !isTransfer(context)) return false;",
    "",
  ),
  mutant(
    "a pre-candidate raises its term",
    "election.ts",
    `raft.state = "preCandidate";`,
    `raft.state = "preCandidate"; raft.term += 1;`,
  ),
  mutant(
    "a second change of membership is taken before the first is applied",
    "step.ts",
    "if (raft.applying.applied < raft.pendingConfIndex) return false;",
    "",
  ),
  mutant(
    "a read is answered before an entry of the term is committed",
    "replication.ts",
    "if (raft.hasCommittedInTerm) confirm",
    "if (true) confirm",
  ),
  mutant("messages of earlier terms are heard", "step.ts", "message.term !== 0 && message.term < raft.term", "false"),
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
    "group.isVoter(id) || votersOf(membersAhead(raft)).includes(id)",
    "group.progressOf(id) !== undefined",
  ),
  mutant(
    "a vote is told before it is stored",
    "election.ts",
    "if (isGranted) raft.promise(",
    "if (isGranted) raft.send(",
  ),
  mutant(
    "entries are confirmed before they are stored",
    "step.ts",
    `raft.promise({ type: "MsgAppResp", to: from, index: last });`,
    `raft.send({ type: "MsgAppResp", to: from, index: last });`,
  ),
  mutant(
    "a leader counts itself before its disk has the entries",
    "replication.ts",
    `raft.promise({ type: "MsgAppResp", to: id, index });`,
    "raft.group.progressOf(id)?.advanceTo(index);",
  ),
  mutant(
    "entries are applied that are not on the disk",
    "raft.ts",
    "this.#log.unstable.snapshot === undefined ? this.#log.committedStable : 0",
    "this.#log.unstable.snapshot === undefined ? this.#log.committed : 0",
  ),
  mutant(
    "half of a group is taken for its majority",
    "group.ts",
    "descending[voters.length >> 1]",
    "descending[(voters.length - 1) >> 1]",
  ),
  mutant("an old refusal moves a follower back", "progress.ts", "if (rejected <= this.match) return false;", ""),
  mutant(
    "the confirmation of replaced entries is taken for that of the new ones",
    "log.ts",
    "|| this.term(index) !== term",
    "|| index >= this.#offset + this.#entries.length",
  ),
  mutant(
    "a term known from entries alone is answered in before it is stored",
    "raw-node.ts",
    "config.storage.initialState().hardState",
    "this.#raft.hardState",
  ),
  mutant(
    "uncommitted bytes are never given back",
    "replication.ts",
    "raft.uncommittedBytes -= data.length",
    "raft.uncommittedBytes -= 0",
  ),
  mutant(
    "a read is confirmed by answers from before it",
    "reads.ts",
    "return this.#hasLeft;",
    "return this.#round === 0;",
  ),
  mutant("a leader without followers leads on", "step.ts", "!raft.group.checkActive(raft.id)", "false"),
  mutant(
    "a snapshot's members are taken over before it is restored",
    "step.ts",
    "else log.restore(snapshot);",
    "else { log.restore(snapshot); raft.group.change(snapshot.metadata.confState, 1); }",
  ),
  mutant(
    "a new leader changes the members before it knows them",
    "election.ts",
    "raft.pendingConfIndex = raft.log.lastIndex;",
    "",
  ),
  mutant("writes are taken while the leadership is handed over", "step.ts", " || raft.transferee !== 0", ""),
  mutant(
    "what a candidate knows to be committed is believed of other entries too",
    "election.ts",
    "log.matches(commit, commitTerm)",
    "commit <= log.lastIndex",
  ),
  mutant(
    "a refusal skips no term",
    "replication.ts",
    "logTerm > 0 ? raft.log.lastNotAbove(rejectHint, logTerm).index : rejectHint",
    "index - 1",
  ),
  mutant(
    "the hard state speaks of entries that are not on the disk",
    "log.ts",
    "return Math.min(this.#committed, this.unstable.offset - 1);",
    "return this.#committed;",
  ),
  mutant(
    "an answer to an earlier pre-vote counts",
    "step.ts",
    "message.term === (message.reject ? term : term + 1)",
    "true",
  ),
  mutant(
    "reads are answered as soon as anything is committed",
    "replication.ts",
    "if (raft.hasCommittedInTerm) askEarlyReads(raft);",
    "askEarlyReads(raft);",
  ),
  mutant("terms that nobody wins follow each other as fast as ever", "raw-node.ts", " * timeoutFactor(raft)", ""),
  mutant("who cannot campaign protects a leader that is gone", "raw-node.ts", "raft.lead = 0;", ""),
  mutant("a removed leader leads on", "raw-node.ts", "becomeFollower(raft, raft.term, 0);", ""),
  mutant("who cannot lead keeps to itself what is committed", "raw-node.ts", "else tellCommitted(raft);", ""),
  mutant(
    "those before a change of membership commit what follows it",
    "replication.ts",
    "nextConfChange(log, applying.applied + 1, last)?.index ?? index",
    "last * 0 + index",
  ),
  mutant(
    "an election is won by members that a change has replaced",
    "election.ts",
    "membersAhead(raft)",
    "[raft.group.members]",
  ),
  mutant(
    "who gets a vote by a change that is not known to be committed cannot lead",
    "raft.ts",
    "group.isVoter(id) || votersOf(membersAhead(raft)).includes(id)",
    "group.isVoter(id)",
  ),
  mutant(
    "who was removed while it campaigned leads",
    "election.ts",
    "isChangeDecided(raft) || !mayLead(raft))",
    "false)",
  ),
];
