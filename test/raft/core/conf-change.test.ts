import * as assert from "uvu/assert";
import type { ConfState } from "../../../src/raft/core/entry.ts";
import {
  decodeConfChange,
  encodeConfChange,
  NO_MEMBERS,
  nextConfState,
  normalizeConfState,
} from "../../../src/raft/core/membership.ts";
import { Seeded, seedFromEnvironment } from "../../support/seeded.ts";
import { suite } from "../../support/suite.ts";
import { bytes } from "./cluster.ts";

const test = suite("raft conf changes");
const types = [
  "ConfChangeAddNode",
  "ConfChangeRemoveNode",
  "ConfChangeUpdateNode",
  "ConfChangeAddLearnerNode",
] as const;

test("round-trips a conf change", () => {
  for (const type of types) {
    for (const nodeId of [1, 2 ** 32 - 1, 2 ** 32, Number.MAX_SAFE_INTEGER]) {
      const change = { type, nodeId, context: bytes("http://a") };
      assert.equal(decodeConfChange(encodeConfChange(change)), change);
    }
  }
});

test("keeps the encoding stable across versions", () => {
  const data = encodeConfChange({ type: "ConfChangeAddLearnerNode", nodeId: 2 ** 32 + 5, context: bytes("a") });
  assert.equal([...data], [0, 1, 3, 0, 0, 1, 0, 0, 0, 5, 97]);
});

test("rejects malformed bytes and invalid node IDs", () => {
  for (const data of [
    [],
    [9, 0],
    [0, 1],
    [0, 2, 0, 0, 0, 0, 0, 0, 0, 1, 0, 0, 0, 0, 0, 0, 0, 2],
    [0, 1, 9, 0, 0, 0, 0, 0, 0, 1],
    [0, 1, 0, 0, 0, 0, 0, 0, 0, 0],
  ]) {
    assert.throws(() => decodeConfChange(Uint8Array.from(data)), /Invalid membership change/);
  }
  for (const nodeId of [0, -1, 1.5, Number.NaN]) {
    assert.throws(() => encodeConfChange({ type: "ConfChangeAddNode", nodeId }), /positive integer/);
  }
});

test("any sequence of changes leaves a valid configuration whose quorums overlap the previous one's", () => {
  const seeded = new Seeded(seedFromEnvironment());
  console.log(`seed ${seeded.seed}`);
  let state: ConfState = { ...NO_MEMBERS, voters: [1, 2, 3] };
  for (let round = 0; round < 3_000; round++) {
    let next = state;
    try {
      next = nextConfState(state, { type: seeded.pick(types), nodeId: seeded.int(1, 6) });
    } catch (error) {
      assert.is((error as { code?: string }).code, "KRON_CONFLICT");
    }
    assert.equal(normalizeConfState(next), next);
    // Majorities of two sets that differ by at most one voter always overlap.
    const [before, after] = [new Set(state.voters), new Set(next.voters)];
    const differing =
      [...before].filter((id) => !after.has(id)).length + [...after].filter((id) => !before.has(id)).length;
    assert.ok(differing <= 1, `${state.voters} to ${next.voters}`);
    state = next;
  }
});

test.run();
