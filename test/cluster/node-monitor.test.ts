/** How three nodes' monitors date an outage, on a virtual clock. */

import * as assert from "uvu/assert";
import { quiet } from "../../scripts/harness/quiet.ts";
import { NodeMonitor } from "../../src/cluster/node-monitor.ts";
import { Kind } from "../../src/core/model/record.ts";
import type { ClusterView, NodeView } from "../../src/core/views/cluster-view.ts";
import type { RequestHandler } from "../../src/engine/cluster-control.ts";
import { VirtualClock } from "../../src/testing.ts";
import { suite } from "../support/suite.ts";

const test = suite("the node monitor");
const ids = [1, 2, 3];

class Rig {
  readonly clock = new VirtualClock(0);
  readonly lostNodes = new Map<string, number>();
  cutOffId: number | undefined;
  readonly #monitors = new Map<number, NodeMonitor>();
  readonly #handlers = new Map<number, RequestHandler>();
  #leaderId = 1;
  #term = 1;

  constructor() {
    for (const id of ids) this.start(id);
  }

  start(id: number): void {
    const rig = this;
    const monitor = new NodeMonitor({
      cluster: {
        get isLeading() {
          return rig.#viewOf(id).leaderId === id;
        },
        view: () => this.#viewOf(id),
        handleRequests: (_, handler) => this.#handlers.set(id, handler),
        broadcast: async (_, params) => {
          const ask = async (to: number) => [to, await this.#handlers.get(to)?.(params, AbortSignal.abort())] as const;
          return new Map(await Promise.all(ids.filter((to) => this.#canReach(id, to)).map(ask)));
        },
      },
      lostNodes: this.lostNodes,
      logTimeMs: () => 0,
      propose: ([kind, name]) =>
        kind === Kind.NODE_LOST ? this.lostNodes.set(name, this.clock.nowMs()) : this.lostNodes.delete(name),
      onChange: () => undefined,
      notifier: { update: () => undefined },
      clock: this.clock,
      logger: quiet,
    });
    this.#monitors.set(id, monitor);
  }

  kill(id: number): void {
    this.#monitors.get(id)?.close();
    this.#monitors.delete(id);
  }

  async elect(id: number): Promise<void> {
    this.#leaderId = id;
    this.#term += 1;
    await this.#monitors.get(id)?.onLeading();
  }

  outagesOf(id: number) {
    return this.#monitors.get(id)?.outages();
  }

  #canReach(from: number, to: number): boolean {
    return from === to || (this.#monitors.has(to) && from !== this.cutOffId && to !== this.cutOffId);
  }

  #viewOf(nodeId: number): ClusterView {
    const hasLeader =
      this.#canReach(nodeId, this.#leaderId) && ids.filter((id) => this.#canReach(nodeId, id)).length > 1;
    const nodes = ids.map((id) => {
      const isUp = this.#canReach(nodeId, id);
      return { id, name: `n${id}`, role: "voter", isUp, health: isUp ? "ok" : "unresponsive" } as NodeView;
    });
    const leaderId = hasLeader ? this.#leaderId : null;
    return { nodeId, leaderId, term: this.#term, commitIndex: 0, appliedIndex: 0, nodes };
  }
}

test("a node is in doubt at once, and down after ten seconds, since it was last seen", async () => {
  const rig = new Rig();
  await rig.clock.advance("1m");
  rig.kill(3);
  await rig.clock.advance("9s");
  assert.equal(rig.outagesOf(1)?.unreachable, [{ name: "n3", sinceMs: 60_000, isConfirmed: false }]);
  assert.is(rig.lostNodes.size, 0);

  await rig.clock.advance("1s");
  assert.equal(rig.outagesOf(1)?.unreachable, [{ name: "n3", sinceMs: 60_000, isConfirmed: true }]);
  assert.equal([...rig.lostNodes.keys()], ["n3"]);
});

test("a leader that has just started learns from the survivor when the outages began", async () => {
  const rig = new Rig();
  await rig.clock.advance("1m");
  rig.kill(3);
  await rig.clock.advance("5s");
  rig.kill(1);
  await rig.clock.advance("55s");
  assert.is(rig.outagesOf(2)?.leaderSeenAtMs, 65_000);

  rig.start(1);
  await rig.elect(1);
  await rig.clock.advance("3s");
  assert.equal(rig.outagesOf(1)?.unreachable, [{ name: "n3", sinceMs: 60_000, isConfirmed: true }]);
  assert.equal(rig.outagesOf(1)?.vacancy, { sinceMs: 65_000, untilMs: 120_000 });
});

test("the time that one node was cut off isn't the cluster's time without a leader", async () => {
  const rig = new Rig();
  await rig.clock.advance("1m");
  rig.cutOffId = 3;
  await rig.clock.advance("1m");
  rig.kill(1);
  rig.cutOffId = undefined;
  await rig.clock.advance("2s");
  await rig.elect(3);
  assert.is(rig.outagesOf(3)?.vacancy, undefined);
});

test("a node doesn't count as down before its loss has been proposed", async () => {
  const rig = new Rig();
  await rig.clock.advance("5s");
  rig.kill(3);
  await rig.clock.advance("1s");
  rig.kill(1);
  // This puts the leader's checks out of step with the time that the node was last seen.
  await rig.clock.advance(1_500);
  rig.start(1);
  await rig.elect(1);

  for (let step = 0; step < 120; step++) {
    await rig.clock.advance(100);
    assert.is(rig.outagesOf(1)?.unreachable[0]?.isConfirmed, rig.lostNodes.size === 1);
  }
  assert.is(rig.lostNodes.size, 1);
});

test.run();
