/** Linearizable reads (dissertation, 6.4). */

import * as assert from "uvu/assert";
import { encodeConfChange } from "../../../src/raft/core/membership.ts";
import { suite } from "../../support/suite.ts";
import { MemoryStorage } from "../memory-storage.ts";
import { bytes, Cluster } from "./cluster.ts";

const test = suite("raft reads");
const three = { voters: [1, 2, 3] };

for (const voters of [[1], [1, 2, 3]]) {
  test(`bug 45: a new leader of a ${voters.length}-node cluster serves reads only after committing an entry in its term`, () => {
    const cluster = new Cluster({ voters });
    const { node, reads } = cluster.get(1);
    node.campaign();
    while (node.status().state !== "leader") {
      if (node.hasReady()) {
        cluster.handle(1);
        continue;
      }
      for (const message of cluster.queue.splice(0)) cluster.get(message.to).node.step(message);
      for (const id of voters) if (id !== 1) while (cluster.get(id).node.hasReady()) cluster.handle(id);
    }
    node.readIndex(bytes("early"));
    assert.equal([node.status().commit, reads], [0, []]);
    cluster.run();
    assert.equal(reads, [{ index: 1, text: "early" }]);
  });
}

test("bug 45: committing a previous leader's membership change doesn't allow stale reads", () => {
  const storage = MemoryStorage.of({ voters: [1] });
  const change = encodeConfChange({ type: "ConfChangeUpdateNode", nodeId: 1 });
  storage.append([
    { index: 1, term: 1, type: "EntryConfChange", data: change },
    { index: 2, term: 1, type: "EntryNormal", data: bytes("may have been acknowledged") },
  ]);
  storage.setHardState({ term: 1, vote: 1, commit: 0 });
  const cluster = new Cluster({});
  const { node, reads } = cluster.start(1, storage);
  node.campaign();
  while (node.status().state !== "leader") cluster.handle(1);
  node.readIndex(bytes("early"));
  cluster.run();
  assert.equal(reads, [{ index: 3, text: "early" }]);
});

test("a deposed leader serves no reads", () => {
  const cluster = new Cluster(three);
  cluster.elect(1);
  cluster.cut(1);
  cluster.get(1).node.readIndex(bytes("stale"));
  cluster.tick(13, 2, 3);
  cluster.get(1).node.readIndex(bytes("stale too"));
  cluster.run();
  assert.equal(cluster.get(1).reads, []);
  cluster.isLost = () => false;
  cluster.tick(3);
  assert.equal(cluster.get(1).reads, []);
});

test("responses to earlier heartbeats don't confirm a read", () => {
  const cluster = new Cluster(three);
  cluster.elect(1);
  const { node, reads } = cluster.get(1);
  node.readIndex(bytes("first"));
  cluster.settle();
  const heartbeats = cluster.take("MsgHeartbeat");
  node.readIndex(bytes("second"));
  cluster.settle();
  cluster.queue = [];
  for (const message of heartbeats) cluster.get(message.to).node.step(message);
  cluster.run();
  assert.equal(
    reads.map(({ text }) => text),
    ["first"],
  );
});

test("concurrent reads share one round of heartbeats", () => {
  const cluster = new Cluster(three);
  cluster.elect(1);
  for (const text of ["a", "b", "c"]) cluster.get(1).node.readIndex(bytes(text));
  cluster.settle();
  assert.is(cluster.queue.length, 2);
  cluster.run();
  assert.equal(
    cluster.get(1).reads.map(({ text }) => text),
    ["a", "b", "c"],
  );
});

test("a follower forwards reads to the leader, and drops them if there isn't one", () => {
  const cluster = new Cluster(three);
  cluster.get(2).node.readIndex(bytes("no leader"));
  cluster.elect(1);
  cluster.get(2).node.readIndex(bytes("a"));
  cluster.run();
  assert.equal(cluster.get(2).reads, [{ index: 1, text: "a" }]);
});

test.run();
