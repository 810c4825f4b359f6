import { equal } from "uvu/assert";
import { clusterView } from "../../src/cluster/cluster-view.ts";
import type { ProgressStatus, Status } from "../../src/raft/core/raw-node.ts";
import type { Members } from "../../src/raft/log/members.ts";
import { suite } from "../support/suite.ts";

const test = suite("cluster view");

const confState = { voters: [1, 2, 3], learners: [] };
const members: Members = { nodes: new Map(), lastId: 3, confState };

function progressAt(match: number): ProgressStatus {
  const idle = { pendingSnapshot: 0, recentActive: true, inflights: 0 };
  return { ...idle, state: "replicate", match, next: match + 1 };
}

test("a new leader reports unknown lag for a node that it hasn't heard from", () => {
  const status: Status = {
    id: 1,
    term: 7,
    vote: 1,
    commit: 100,
    applied: 100,
    lastIndex: 100,
    lead: 1,
    state: "leader",
    leadTransferee: 0,
    config: confState,
    progress: new Map([1, 2, 3].map((id) => [id, progressAt(id === 1 ? 100 : 0)])),
  };
  // Node 2 has just joined, so its log really is empty.
  const view = clusterView(status, members, {
    isUp: () => false,
    isResponsive: (id) => id === 2,
    clockOffsetOf: () => undefined,
  });
  equal(
    view.nodes.map(({ health, match, lag }) => [health, match, lag]),
    [
      ["ok", 100, 0],
      ["ok", 0, 100],
      ["unresponsive", null, null],
    ],
  );
});

test.run();
