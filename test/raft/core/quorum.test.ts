import * as assert from "uvu/assert";
import { isQuorum, quorumValue, type VoteResult, voteResult } from "../../../src/raft/core/group.ts";
import { suite } from "../../support/suite.ts";
import { bytes, Cluster } from "./cluster.ts";

const test = suite("raft quorums");

/** The quorum size, indexed by the number of voters. */
const majorities = [0, 1, 2, 2, 3, 3, 4, 4];
const idsUpTo = (count: number): number[] => Array.from({ length: count }, (_, position) => position + 1);

for (const [size, majority] of majorities.entries()) {
  if (size === 0) continue;
  test(`bug 8: the quorum of ${size} nodes is ${majority}`, () => {
    const voters = idsUpTo(size);
    for (let agreeing = 0; agreeing <= size; agreeing++) {
      assert.is(
        isQuorum(voters, (id) => id <= agreeing),
        agreeing >= majority,
        `${agreeing} are active`,
      );
      assert.is(
        quorumValue(voters, (id) => (id <= agreeing ? 7 : 3)),
        agreeing >= majority ? 7 : 3,
      );
      for (let rejecting = 0; rejecting <= size - agreeing; rejecting++) {
        const votes = new Map(idsUpTo(agreeing + rejecting).map((id) => [id, id <= agreeing]));
        let expected: VoteResult = agreeing >= majority ? "won" : "pending";
        if (size - rejecting < majority) expected = "lost";
        assert.is(voteResult(voters, votes), expected, `${agreeing} for, ${rejecting} against`);
      }
    }
  });
}

test("bug 35: learners don't count toward a quorum", () => {
  const cluster = new Cluster({ voters: [1, 2, 3], learners: [4, 5] });
  cluster.elect(1);
  const { node } = cluster.get(1);
  const { commit } = node.status();
  cluster.isLost = ({ from, to }) => [2, 3].includes(from) || [2, 3].includes(to);
  node.propose(bytes("a"));
  cluster.run();
  const { progress, lastIndex, commit: after } = node.status();
  assert.equal([progress.get(4)?.match, progress.get(5)?.match, after], [lastIndex, lastIndex, commit]);
});

test("an empty voter set doesn't limit the commit index and wins every vote", () => {
  assert.is(
    quorumValue([], () => 0),
    Number.POSITIVE_INFINITY,
  );
  assert.is(voteResult([], new Map()), "won");
});

test.run();
