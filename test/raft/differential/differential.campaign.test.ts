/**
 * Runs our core and a reference implementation through the same elections, proposals, partitions, restarts, and
 * transfers. After each step, both must have the same terms, votes, leaders, and logs. `KRON_SEED=n` replays one
 * history, and `KRON_ROUNDS=n` sets how many to run.
 */

import * as assert from "uvu/assert";
import { isKronError } from "../../../src/primitives/errors.ts";
import type { RaftState } from "../../../src/raft/core/message.ts";
import { roundsOf, Seeded, seedFromEnvironment } from "../../support/seeded.ts";
import { suite } from "../../support/suite.ts";
import { bytes, Cluster } from "../core/cluster.ts";
import { ReferenceCluster } from "./reference-cluster.ts";
import { loadReferenceCore, type ReferenceCore } from "./reference-core.ts";

const test = suite("differential");
const core = loadReferenceCore();
const title = "matches the reference implementation on random histories";
const rounds = process.env.KRON_SEED === undefined ? Number(process.env.KRON_ROUNDS ?? roundsOf(250)) : 1;
const maxSteps = 40;
const referenceStates = ["follower", "candidate", "leader", "preCandidate"] as const;

if (core === undefined) test.skip(title, "couldn't download the reference implementation");
else {
  test(title, () => {
    const first = seedFromEnvironment();
    for (let seed = first; seed < first + rounds; seed += 1) new ClusterPair(core, new Seeded(seed)).run();
  });
}

test.run();

/** The same cluster, running on both implementations. */
class ClusterPair {
  readonly #seeded: Seeded;
  readonly #ids: readonly number[];
  readonly #ours: Cluster;
  readonly #theirs: ReferenceCluster;
  readonly #actions: string[] = [];

  constructor(referenceCore: ReferenceCore, seeded: Seeded) {
    this.#seeded = seeded;
    this.#ids = seeded.pick([[1], [1, 2], [1, 2, 3], [1, 2, 3], [1, 2, 3, 4, 5]]);
    const preVote = seeded.chance(0.5);
    this.#ours = new Cluster({ voters: this.#ids }, { electionTick: 1_000, preVote, checkQuorum: false });
    this.#theirs = new ReferenceCluster(referenceCore, this.#ids, preVote);
    this.#actions.push(`${this.#ids.length} nodes, preVote ${preVote}`);
  }

  run(): void {
    const steps = this.#seeded.int(5, maxSteps);
    for (let step = 0; step < steps; step += 1) {
      this.#act();
      this.#ours.run();
      this.#theirs.run();
      this.#compare();
    }
  }

  #act(): void {
    const id = this.#seeded.pick(this.#ids);
    const ours = this.#ours.get(id).node;
    const theirs = this.#theirs.get(id).node;
    const action = this.#seeded.pick([
      "campaign",
      "propose",
      "propose",
      "propose",
      "tick",
      "cut",
      "heal",
      "restart",
      "transfer",
    ]);
    const to = this.#seeded.pick(this.#ids);
    this.#actions.push(`${action} ${id}${action === "transfer" ? ` to ${to}` : ""}`);
    switch (action) {
      case "campaign":
        ours.campaign();
        theirs.campaign();
        break;
      case "propose":
        this.#propose(id);
        break;
      case "tick":
        ours.tick();
        theirs.tick();
        break;
      case "cut":
        this.#cut();
        break;
      case "heal":
        this.#ours.isLost = () => false;
        this.#theirs.isLost = () => false;
        break;
      case "restart":
        this.#ours.start(id, this.#ours.get(id).storage);
        this.#theirs.restart(id);
        break;
      case "transfer":
        // On a follower with a stale term, the reference implementation loses the request.
        if (ours.status().state !== "leader") break;
        ours.transferLeader(to);
        theirs.transferLeader(String(to));
    }
  }

  #propose(id: number): void {
    const { node } = this.#ours.get(id);
    // On a follower, the reference implementation forwards a proposal, while ours rejects it.
    if (node.status().state !== "leader") return;
    const text = `e${this.#actions.length}`;
    try {
      node.propose(bytes(text));
    } catch (error) {
      if (!isKronError(error, "KRON_PROPOSAL_DROPPED")) throw error;
    }
    this.#theirs.get(id).node.propose(text);
  }

  #cut(): void {
    const links = new Set<string>();
    for (const from of this.#ids) {
      for (const to of this.#ids) if (this.#seeded.chance(0.3)) links.add(`${from} ${to}`);
    }
    this.#actions.push(`  links: ${[...links].join(", ")}`);
    this.#ours.isLost = ({ from, to }) => links.has(`${from} ${to}`);
    this.#theirs.isLost = (from, to) => links.has(`${from} ${to}`);
  }

  #compare(): void {
    const ours = this.#ids.map((id) => this.#ourView(id)).join("\n");
    const theirs = this.#ids.map((id) => this.#theirView(id)).join("\n");
    if (ours !== theirs) assert.is(ours, theirs, this.#formatHistory());
    for (const id of this.#ids) {
      // Ours also learns the commit index from vote requests. The etcd version that the reference was ported from
      // doesn't.
      const { committed } = this.#theirs.get(id).node.raft.raftLog;
      const { commit } = this.#ours.get(id).node.status();
      if (commit < committed)
        assert.unreachable(
          `Node ${id} has commit index ${commit}, expected at least ${committed}; ${this.#formatHistory()}`,
        );
    }
  }

  #formatHistory(): string {
    return `KRON_SEED=${this.#seeded.seed}: ${this.#actions.join("; ")}`;
  }

  #ourView(id: number): string {
    const { node, storage } = this.#ours.get(id);
    const { term, vote, lead, state } = node.status();
    const last = storage.lastIndex();
    const entries = last === 0 ? [] : storage.entries(1, last + 1, Number.POSITIVE_INFINITY);
    const log = entries.map((entry) => `${entry.term}:${new TextDecoder().decode(entry.data)}`);
    return formatView({ id, term, vote, lead, state, log });
  }

  #theirView(id: number): string {
    const { node, storage } = this.#theirs.get(id);
    const { term, vote, lead, state } = node.raft;
    const log = storage.ents.slice(1).map((entry) => `${entry.term}:${entry.data ?? ""}`);
    const [votedFor, leaderId] = [Number(vote), Number(lead)];
    return formatView({ id, term, vote: votedFor, lead: leaderId, state: referenceStates[state], log });
  }
}

interface View {
  readonly id: number;
  readonly term: number;
  readonly vote: number;
  readonly lead: number;
  readonly state: RaftState | undefined;
  readonly log: readonly string[];
}

function formatView({ id, term, vote, lead, state, log }: View): string {
  return `${id}: ${state} in term ${term}, voted ${vote}, led by ${lead}, log ${log.join(" ")}`;
}
