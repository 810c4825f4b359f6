/** Group membership and membership changes. The voter and learner lists are sorted and disjoint. */

import { assert, unreachable } from "../../primitives/assert.ts";
import { KronError } from "../../primitives/errors.ts";
import type { ConfState } from "./entry.ts";
import { NO_BYTES } from "./message.ts";

/** The membership before a group is bootstrapped. */
export const NO_MEMBERS: ConfState = { voters: [], learners: [] };

/** Returns all voters and learners, sorted. */
export function memberIds({ voters, learners }: ConfState): readonly number[] {
  return sorted([...voters, ...learners]);
}

/** Returns the sorted union of these memberships' voters. */
export function votersOf(states: readonly ConfState[]): readonly number[] {
  return sorted(states.flatMap(({ voters }) => voters));
}

/** Returns the membership after a change. Throws `KRON_CONFLICT` if it would leave no voters. */
export function nextConfState(state: ConfState, { type, nodeId }: ConfChange): ConfState {
  const voters = state.voters.filter((id) => id !== nodeId);
  const learners = state.learners.filter((id) => id !== nodeId);
  switch (type) {
    case "ConfChangeUpdateNode":
      return state;
    case "ConfChangeAddNode":
      return { voters: sorted([...voters, nodeId]), learners };
    case "ConfChangeRemoveNode":
    case "ConfChangeAddLearnerNode":
      if (voters.length === 0) throw new KronError("KRON_CONFLICT", "Cannot remove the last voter");
      return { voters, learners: type === "ConfChangeRemoveNode" ? learners : sorted([...learners, nodeId]) };
    default:
      return unreachable(type);
  }
}

/** Returns a sorted copy of a membership, and asserts that no node is both a voter and a learner. */
export function normalizeConfState({ voters, learners }: ConfState): ConfState {
  for (const id of learners) assert(!voters.includes(id), `Node ${id} is both a voter and a learner`);
  return { voters: sorted(voters), learners: sorted(learners) };
}

function sorted(ids: readonly number[]): readonly number[] {
  return [...new Set(ids)].sort((a, b) => a - b);
}

/**
 * The kind of change. `ConfChangeUpdateNode` doesn't affect the membership, but its `context` can carry a new address.
 */
export type ConfChangeType =
  "ConfChangeAddNode" | "ConfChangeRemoveNode" | "ConfChangeUpdateNode" | "ConfChangeAddLearnerNode";

/** A membership change. It affects a single node, so any majority before the change overlaps any majority after it. */
export interface ConfChange {
  readonly type: ConfChangeType;
  readonly nodeId: number;
  /** Application data, such as addresses. Opaque to the core. */
  readonly context?: Uint8Array;
}

const changeTypes: readonly ConfChangeType[] = [
  "ConfChangeAddNode",
  "ConfChangeRemoveNode",
  "ConfChangeUpdateNode",
  "ConfChangeAddLearnerNode",
];
const headerBytes = 10;
/** A node ID has up to 53 bits, encoded as 21 high bits and 32 low bits. */
const lowIdRange = 2 ** 32;

/**
 * Encodes a change as the data of an `EntryConfChange`.
 *
 *   0  always 0   1  always 1   2  type (u8)   3..5  high bits of the ID   6..9  low bits   10  context
 */
export function encodeConfChange({ type, nodeId, context = NO_BYTES }: ConfChange): Uint8Array {
  if (!Number.isSafeInteger(nodeId) || nodeId <= 0)
    throw invalidChangeError(`Expected a node ID to be a positive integer, got ${nodeId}`);

  const bytes = new Uint8Array(headerBytes + context.length);
  const view = new DataView(bytes.buffer);
  view.setUint8(1, 1);
  view.setUint32(2, Math.floor(nodeId / lowIdRange));
  view.setUint8(2, changeTypes.indexOf(type));
  view.setUint32(6, nodeId % lowIdRange);
  bytes.set(context, headerBytes);
  return bytes;
}

/** Decodes the data of an `EntryConfChange`. Throws `KRON_FRAME_INVALID`. */
export function decodeConfChange(data: Uint8Array): Required<ConfChange> {
  const view = new DataView(data.buffer, data.byteOffset, data.byteLength);
  const hasValidHeader = data.length >= headerBytes && data[0] === 0 && data[1] === 1;
  const type = hasValidHeader ? changeTypes[view.getUint8(2)] : undefined;
  const nodeId = hasValidHeader ? (view.getUint32(2) % 2 ** 24) * lowIdRange + view.getUint32(6) : 0;

  if (type === undefined || nodeId === 0) throw invalidChangeError("Invalid membership change data");
  return { type, nodeId, context: data.subarray(headerBytes) };
}

function invalidChangeError(message: string): KronError {
  return new KronError("KRON_FRAME_INVALID", message);
}
