/**
 * The members of a cluster and their addresses, as of an entry. Only committed entries change them, so all nodes agree,
 * and snapshots include them. There is no second list.
 */

import { packCopy, unpackValue } from "../../journal/format/codec.ts";
import type { ReplicaJournal } from "../../ports.ts";
import { KronError } from "../../primitives/errors.ts";
import type { ConfState } from "../core/entry.ts";
import { type ConfChange, changedMembers, decodeConfChange, memberIds } from "../core/membership.ts";

/** A node, as the others know it. */
export interface Member {
  readonly id: number;
  /** 32 random hexadecimal digits from the creation of its directory, so another disk is another node. */
  readonly incarnation: string;
  /** `host:port` for the other nodes; may differ from where it listens. */
  readonly address: string;
  /** The address of its HTTP interface; empty if it has none. */
  readonly http: string;
}

/** The cluster as of an entry. */
export interface Members {
  readonly confState: ConfState;
  /** By id. */
  readonly nodes: ReadonlyMap<number, Member>;
  /** The highest id that was ever given to a node. */
  readonly lastId: number;
}

/** The id of the founder. */
export const founderId = 1;

/** A cluster before its first change of membership, which adds the founder's address. */
export const genesis: Members = {
  confState: { voters: [founderId], learners: [] },
  nodes: new Map(),
  lastId: founderId,
};

/** The members as of `journal.state.commit`. `from` has those as of `index`; the journal has all later changes. */
export function membersOf(journal: ReplicaJournal, index = 0, members = genesis): Members {
  const changes = journal.membershipChanges.filter((at) => at > index && at <= journal.state.commit);
  return changes.reduce((before, at) => {
    const [entry] = journal.read(at, at + 1, 0);
    return entry === undefined ? before : membersAfter(before, decodeConfChange(entry.data));
  }, members);
}

/**
 * The cluster after a committed change. Throws `KRON_CONFLICT` if it is impossible; the log contains no such change.
 */
export function membersAfter(members: Members, change: Required<ConfChange>): Members {
  const confState = changedMembers(members.confState, change);
  const nodes = new Map(members.nodes);
  for (const member of unpackMembers(change.context)) nodes.set(member.id, member);
  const ids = memberIds(confState);
  for (const id of [...nodes.keys()]) if (!ids.includes(id)) nodes.delete(id);
  return { confState, nodes, lastId: Math.max(members.lastId, ...ids) };
}

/** The `context` of a change: data of the nodes that are added or have moved. */
export function packMembers(members: Iterable<Member>): Uint8Array {
  return packCopy([...members].map(({ id, incarnation, address, http }) => [id, incarnation, address, http]));
}

function unpackMembers(bytes: Uint8Array): Member[] {
  if (bytes.length === 0) return [];
  const list = unpackValue(bytes, 0, bytes.length);
  if (!Array.isArray(list)) throw invalid();
  return list.map(memberOf);
}

function memberOf(fields: unknown): Member {
  const [id, incarnation, address, http] = Array.isArray(fields) ? (fields as unknown[]) : [];
  if (!isId(id) || typeof incarnation !== "string" || typeof address !== "string" || typeof http !== "string") {
    throw invalid();
  }
  return { id, incarnation, address, http };
}

/** Encodes everything for snapshots: `[voters, learners, [], [], false, nodes, lastId]`. */
export function encodeMembers({ confState, nodes, lastId }: Members): Uint8Array {
  const list = [...nodes.values()].map(({ id, incarnation, address, http }) => [id, incarnation, address, http]);
  return packCopy([...fieldsOf(confState), list, lastId]);
}

/** Decodes it. Throws `KRON_FRAME_INVALID`. */
export function decodeMembers(bytes: Uint8Array): Members {
  const fields = unpackValue(bytes, 0, bytes.length);
  if (!Array.isArray(fields)) throw invalid();
  const confState = confStateOf(fields);
  const [list, lastId] = fields.slice(5) as unknown[];
  if (confState === undefined || !Array.isArray(list) || !Number.isSafeInteger(lastId)) throw invalid();
  const nodes = list.map(memberOf);
  return { confState, nodes: new Map(nodes.map((node) => [node.id, node])), lastId: lastId as number };
}

/** The numbers of the members, as snapshots and messages have them. The format has three more fields, which never change. */
export function fieldsOf({ voters, learners }: ConfState): readonly unknown[] {
  return [voters, learners, [], [], false];
}

/** Reads such fields; undefined if they are invalid. */
export function confStateOf(fields: readonly unknown[]): ConfState | undefined {
  const [voters, learners] = fields;
  return isIds(voters) && isIds(learners) ? { voters, learners } : undefined;
}

function isIds(value: unknown): value is number[] {
  return Array.isArray(value) && value.every(isId);
}

function isId(value: unknown): value is number {
  return Number.isSafeInteger(value) && (value as number) > 0;
}

function invalid(): KronError {
  return new KronError("KRON_FRAME_INVALID", "Expected the members of a cluster");
}
