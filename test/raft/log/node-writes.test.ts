/** Tests which events cause a node to write to its journal. */

import { equal } from "uvu/assert";
import type { ReplicaEntry, ReplicaJournal, ReplicaState } from "../../../src/ports.ts";
import { createMessage, type MessageFields } from "../../../src/raft/core/message.ts";
import { initialMembers } from "../../../src/raft/log/members.ts";
import { RaftNode, timings } from "../../../src/raft/log/node.ts";
import { VirtualClock } from "../../../src/testing.ts";
import { suite } from "../../support/suite.ts";

const test = suite("node writes");

test("bug 27: writes for a new term or entry, but not for the commit index alone", () => {
  const writes: [state: ReplicaState, entries: readonly ReplicaEntry[]][] = [];
  const journal: ReplicaJournal = {
    state: { term: 0, vote: 0, commit: 0 },
    firstIndex: 1,
    membershipChanges: [],
    isDiskFull: false,
    get lastIndex() {
      return writes.flatMap(([, entries]) => entries).length;
    },
    term: () => 0,
    read: () => [],
    write: (state, entries, done) => {
      writes.push([state, entries]);
      done();
    },
  };
  const ignore = (): void => undefined;
  const node = new RaftNode({
    id: 2,
    journal,
    clock: new VirtualClock(),
    random: () => 0,
    timing: timings.standard,
    members: { ...initialMembers, confState: { ...initialMembers.confState, voters: [1, 2, 3] } },
    send: ignore,
    listener: { appended: ignore, committed: ignore, leading: ignore, following: ignore, replaced: ignore },
    snapshot: () => undefined,
    logTimeMs: () => 0,
  });
  const countWrites = (fields: MessageFields): number => {
    const before = writes.length;
    node.receive([createMessage({ from: 1, to: 2, term: 1, ...fields })]);
    return writes.length - before;
  };
  const entries = [{ index: 1, term: 1, type: "EntryNormal", data: new Uint8Array(1) }] as const;
  equal(
    [
      countWrites({ type: "MsgHeartbeat" }),
      countWrites({ type: "MsgApp", entries }),
      countWrites({ type: "MsgHeartbeat", commit: 1 }),
      countWrites({ type: "MsgHeartbeat", commit: 1 }),
    ],
    [1, 1, 0, 0],
  );
});

test.run();
