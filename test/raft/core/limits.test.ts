/** Tests the limits on in-flight messages, committed entries per `Ready`, and uncommitted bytes. */

import * as assert from "uvu/assert";
import { isKronError } from "../../../src/primitives/errors.ts";
import { ENTRY_HEADER_BYTES } from "../../../src/raft/core/entry.ts";
import { Inflights } from "../../../src/raft/core/progress.ts";
import { suite } from "../../support/suite.ts";
import { bytes, Cluster, texts } from "./cluster.ts";

const test = suite("raft limits");

test("limits in-flight messages by count and by bytes", () => {
  const inflights = new Inflights(20, 1_000);
  for (let index = 1; index <= 6; index++) inflights.add(index, 10);
  inflights.freeTo(4);
  for (let index = 7; index <= 24; index++) inflights.add(index, 10);
  assert.equal([inflights.count, inflights.isFull], [20, true]);
  inflights.freeTo(5);
  assert.equal([inflights.count, inflights.isFull], [19, false]);
  inflights.add(25, 900);
  assert.is(inflights.isFull, true);
  inflights.freeTo(25);
  inflights.add(26, 999);
  assert.is(inflights.isFull, false);
  inflights.add(27, 1);
  assert.is(inflights.isFull, true, "by bytes");
  inflights.clear();
  assert.is(inflights.count, 0);
});

for (const [name, config] of [
  ["count", { maxInflightMsgs: 2 }],
  ["bytes", { maxInflightBytes: 2 * (ENTRY_HEADER_BYTES + 1) }],
] as const) {
  test(`10.2.1: limits a follower's in-flight window by ${name}`, () => {
    const cluster = new Cluster({ voters: [1, 2] }, { maxSizePerMsg: 1, ...config });
    cluster.elect(1);
    cluster.get(1).node.propose(["a", "b", "c", "d", "e"].map(bytes));
    cluster.settle();
    assert.is(cluster.queue.length, 2);
    assert.equal(cluster.get(1).node.status().progress.get(2)?.inflights, 2);
    cluster.run();
    assert.equal(texts(cluster.get(2).applied), ["a", "b", "c", "d", "e"]);
  });
}

test("the next heartbeat reopens a window whose messages were all lost", () => {
  const cluster = new Cluster({ voters: [1, 2] }, { maxInflightMsgs: 1 });
  cluster.elect(1);
  cluster.get(1).node.propose(bytes("a"));
  cluster.settle();
  cluster.queue = [];
  cluster.get(1).node.propose(bytes("b"));
  cluster.tick(2);
  assert.equal(texts(cluster.get(2).applied), ["a", "b"]);
});

test("bug 37: paginates committed entries without gaps or duplicates", () => {
  for (const maxCommittedSizePerReady of [1, 2 * (ENTRY_HEADER_BYTES + 1), 1e6]) {
    const cluster = new Cluster({ voters: [1] }, { maxCommittedSizePerReady });
    cluster.elect(1);
    const letters = [..."abcdefg"];
    cluster.get(1).node.propose(letters.map(bytes));
    const pages: number[] = [];
    while (cluster.get(1).node.hasReady()) {
      const count = cluster.handle(1).committedEntries.length;
      if (count > 0) pages.push(count);
    }
    assert.equal(texts(cluster.get(1).applied), letters);
    assert.equal(pages, { 1: [1, 1, 1, 1, 1, 1, 1], 50: [2, 2, 2, 1], 1000000: [7] }[maxCommittedSizePerReady]);
  }
});

test("bug 38: limits uncommitted bytes and frees them once applied", () => {
  const cluster = new Cluster({ voters: [1, 2] }, { maxUncommittedEntriesSize: 10 });
  cluster.elect(1);
  const { node } = cluster.get(1);
  for (let round = 0; round < 50; round++) {
    node.propose(bytes("12345"));
    node.propose(bytes("12345"));
    assert.throws(
      () => node.propose(bytes("6")),
      (error: unknown) => isKronError(error, "KRON_PROPOSAL_DROPPED"),
    );
    cluster.run();
  }
  node.propose(bytes("far more than the limit, but nothing else is pending"));
  assert.throws(() => node.propose(bytes("6")));
  cluster.run();
  assert.is(texts(cluster.get(2).applied).length, 101);
});

test("rejects an invalid configuration", () => {
  for (const [config, message] of [
    [{ electionTick: 1 }, /electionTick is greater/],
    [{ heartbeatTick: 0 }, /electionTick is greater/],
    [{ maxInflightMsgs: 0 }, /at least one message/],
    [{ maxInflightBytes: 5, maxSizePerMsg: 6 }, /at least one message/],
  ] as const) {
    assert.throws(() => new Cluster({ voters: [1] }, config), message);
  }
  assert.throws(() => new Cluster({ voters: [0] }), /node ID/);
});

test.run();
