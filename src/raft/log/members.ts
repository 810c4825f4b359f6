/**
 * Cluster membership and node addresses as of a log index. They change only through committed entries and are included
 * in snapshots, so every node agrees on them.
 */

import { packCopy, unpackValue } from "../../journal/format/codec.ts";
import type { ReplicaJournal } from "../../ports.ts";
import { KronError } from "../../primitives/errors.ts";
import type { ConfState } from "../core/entry.ts";
import { type ConfChange, decodeConfChange, memberIds, nextConfState } from "../core/membership.ts";

/** A cluster member's identity and addresses. */
export interface Member {
  readonly id: number;
  /** 32 random hex digits, generated with the data directory. A node with a new disk is a different node. */
  readonly incarnation: string;
  /** The `host:port` advertised to peers, which may differ from the listen address. */
  readonly address: string;
  /** The HTTP address, or an empty string if there is none. */
  readonly http: string;
  /** The ID that the operator gave it, such as `n1`. Unlike `id`, it stays the same when a disk is replaced. */
  readonly name?: string | undefined;
}

/** The cluster's membership as of a log index. */
export interface Members {
  readonly confState: ConfState;
  /** Keyed by node ID. */
  readonly nodes: ReadonlyMap<number, Member>;
  /** The highest node ID ever assigned. */
  readonly lastId: number;
}

export const bootstrapNodeId = 1;

/** The initial membership. The first membership change adds the bootstrap node's address. */
export const initialMembers: Members = {
  confState: { voters: [bootstrapNodeId], learners: [] },
  nodes: new Map(),
  lastId: bootstrapNodeId,
};

/**
 * Returns the membership as of `journal.state.commit`, by applying the journal's later changes to `members`, the
 * membership as of `index`.
 */
export function loadMembers(journal: ReplicaJournal, index = 0, members = initialMembers): Members {
  const changes = journal.membershipChanges.filter((at) => at > index && at <= journal.state.commit);
  return changes.reduce((before, at) => {
    const [entry] = journal.read(at, at + 1, 0);
    return entry === undefined ? before : applyMemberChange(before, decodeConfChange(entry.data));
  }, members);
}

/** Applies a committed change. Throws `KRON_CONFLICT` for an invalid one, which should never be in the log. */
export function applyMemberChange(members: Members, change: Required<ConfChange>): Members {
  const confState = nextConfState(members.confState, change);
  const nodes = new Map(members.nodes);
  for (const member of unpackMembers(change.context)) nodes.set(member.id, member);

  const ids = memberIds(confState);
  for (const id of [...nodes.keys()]) if (!ids.includes(id)) nodes.delete(id);
  return { confState, nodes, lastId: Math.max(members.lastId, ...ids) };
}

/** Encodes the nodes that are being added or updated, for use as a change's `context`. */
export function packMembers(members: Iterable<Member>): Uint8Array {
  return packCopy([...members].map(toFields));
}

function toFields({ id, incarnation, address, http, name }: Member): readonly unknown[] {
  return name === undefined ? [id, incarnation, address, http] : [id, incarnation, address, http, name];
}

function unpackMembers(bytes: Uint8Array): Member[] {
  if (bytes.length === 0) return [];
  const list = unpackValue(bytes, 0, bytes.length);
  if (!Array.isArray(list)) throw invalidMembersError();
  return list.map(parseMember);
}

function parseMember(fields: unknown): Member {
  const [id, incarnation, address, http, name] = Array.isArray(fields) ? (fields as unknown[]) : [];
  if (!isId(id) || typeof incarnation !== "string" || typeof address !== "string" || typeof http !== "string") {
    throw invalidMembersError();
  }
  return { id, incarnation, address, http, ...(typeof name === "string" && { name }) };
}

/** Encodes the membership for a snapshot, as `[voters, learners, [], [], false, nodes, lastId]`. */
export function encodeMembers({ confState, nodes, lastId }: Members): Uint8Array {
  const list = [...nodes.values()].map(toFields);
  return packCopy([...confStateToFields(confState), list, lastId]);
}

/** The inverse of `encodeMembers`. Throws `KRON_FRAME_INVALID`. */
export function decodeMembers(bytes: Uint8Array): Members {
  const fields = unpackValue(bytes, 0, bytes.length);
  if (!Array.isArray(fields)) throw invalidMembersError();

  const confState = confStateFromFields(fields);
  const [list, lastId] = fields.slice(5) as unknown[];
  if (confState === undefined || !Array.isArray(list) || !Number.isSafeInteger(lastId)) throw invalidMembersError();

  const nodes = list.map(parseMember);
  return { confState, nodes: new Map(nodes.map((node) => [node.id, node])), lastId: lastId as number };
}

/**
 * Returns the `ConfState` fields used in snapshots and messages. The format has three more fields, which are always
 * empty.
 */
export function confStateToFields({ voters, learners }: ConfState): readonly unknown[] {
  return [voters, learners, [], [], false];
}

/** The inverse of `confStateToFields`. Returns undefined if the fields are invalid. */
export function confStateFromFields(fields: readonly unknown[]): ConfState | undefined {
  const [voters, learners] = fields;
  return isIds(voters) && isIds(learners) ? { voters, learners } : undefined;
}

function isIds(value: unknown): value is number[] {
  return Array.isArray(value) && value.every(isId);
}

function isId(value: unknown): value is number {
  return Number.isSafeInteger(value) && (value as number) > 0;
}

function invalidMembersError(): KronError {
  return new KronError("KRON_FRAME_INVALID", "Invalid cluster membership data");
}
