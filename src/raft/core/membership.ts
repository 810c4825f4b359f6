/** The members of a group, and changes of them. Lists of members are sorted. No id is in both. */

import { assert, unreachable } from "../../primitives/assert.ts";
import { KronError } from "../../primitives/errors.ts";
import type { ConfState } from "./entry.ts";
import { NO_BYTES } from "./message.ts";

/** The members of a group before its foundation. */
export const NO_MEMBERS: ConfState = { voters: [], learners: [] };

/** All members, sorted. */
export function memberIds({ voters, learners }: ConfState): readonly number[] {
  return sorted([...voters, ...learners]);
}

/** All voters in any of these memberships, sorted. */
export function votersOf(states: readonly ConfState[]): readonly number[] {
  return sorted(states.flatMap(({ voters }) => voters));
}

/** The members after `change`. Throws `KRON_CONFLICT` if no voter would be left. */
export function changedMembers(state: ConfState, { type, nodeId }: ConfChange): ConfState {
  const voters = state.voters.filter((id) => id !== nodeId);
  const learners = state.learners.filter((id) => id !== nodeId);
  switch (type) {
    case "ConfChangeUpdateNode":
      return state;
    case "ConfChangeAddNode":
      return { voters: sorted([...voters, nodeId]), learners };
    case "ConfChangeRemoveNode":
    case "ConfChangeAddLearnerNode":
      if (voters.length === 0) throw new KronError("KRON_CONFLICT", "The last voter cannot be removed");
      return { voters, learners: type === "ConfChangeRemoveNode" ? learners : sorted([...learners, nodeId]) };
    default:
      return unreachable(type);
  }
}

/** `state` with sorted lists. Throws if it cannot be the membership of a group. */
export function checkedMembers({ voters, learners }: ConfState): ConfState {
  for (const id of learners) assert(!voters.includes(id), `Node ${id} both votes and learns`);
  return { voters: sorted(voters), learners: sorted(learners) };
}

function sorted(ids: readonly number[]): readonly number[] {
  return [...new Set(ids)].sort((a, b) => a - b);
}

/**
 * What happens to one node. `ConfChangeUpdateNode` leaves the members as they are; its `context` may bring a new address.
 */
export type ConfChangeType =
  | "ConfChangeAddNode"
  | "ConfChangeRemoveNode"
  | "ConfChangeUpdateNode"
  | "ConfChangeAddLearnerNode";

/** A change of membership: one node at a time, so that any majority before it meets any majority after it. */
export interface ConfChange {
  readonly type: ConfChangeType;
  readonly nodeId: number;
  /** Data that the members need, such as addresses. The core does not read it. */
  readonly context?: Uint8Array;
}

const changeTypes: readonly ConfChangeType[] = [
  "ConfChangeAddNode",
  "ConfChangeRemoveNode",
  "ConfChangeUpdateNode",
  "ConfChangeAddLearnerNode",
];
const headerBytes = 10;
/** Node ids take 53 bits at most: 32 low ones, then 21 high ones. */
const lowIds = 2 ** 32;

/**
 * A change as the data of an `EntryConfChange`.
 *
 * ```
 * 0  always 0   1  always 1   2  type (u8)   3..5  high bits of the id   6..9  low bits   10  context
 * ```
 */
export function encodeConfChange({ type, nodeId, context = NO_BYTES }: ConfChange): Uint8Array {
  if (!Number.isSafeInteger(nodeId) || nodeId <= 0)
    throw invalid(`A node's id is a whole number from 1, not ${nodeId}`);
  const bytes = new Uint8Array(headerBytes + context.length);
  const view = new DataView(bytes.buffer);
  view.setUint8(1, 1);
  view.setUint32(2, Math.floor(nodeId / lowIds));
  view.setUint8(2, changeTypes.indexOf(type));
  view.setUint32(6, nodeId % lowIds);
  bytes.set(context, headerBytes);
  return bytes;
}

/** Decodes the change in an `EntryConfChange`. Throws `KRON_FRAME_INVALID`. */
export function decodeConfChange(data: Uint8Array): Required<ConfChange> {
  const view = new DataView(data.buffer, data.byteOffset, data.byteLength);
  const isOne = data.length >= headerBytes && data[0] === 0 && data[1] === 1;
  const type = isOne ? changeTypes[view.getUint8(2)] : undefined;
  const nodeId = isOne ? (view.getUint32(2) % 2 ** 24) * lowIds + view.getUint32(6) : 0;
  if (type === undefined || nodeId === 0) throw invalid("These bytes hold no change of membership");
  return { type, nodeId, context: data.subarray(headerBytes) };
}

function invalid(message: string): KronError {
  return new KronError("KRON_FRAME_INVALID", message);
}
