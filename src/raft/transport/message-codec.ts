/**
 * Encodes Raft messages in the fixed layout described in docs/internals/raft-protocol.md. The sender and recipient are
 * implied by the connection, so they're omitted.
 */

import { packCopy, unpackValue } from "../../journal/format/codec.ts";
import { KronError } from "../../primitives/errors.ts";
import type { Entry, Snapshot } from "../core/entry.ts";
import { createMessage, type Message, type MessageType, NO_BYTES } from "../core/message.ts";
import { confStateFromFields, confStateToFields } from "../log/members.ts";

/** Message types, indexed by their wire number. Other types are never sent. */
const types: readonly MessageType[] = [
  ...(["MsgApp", "MsgAppResp", "MsgVote", "MsgVoteResp", "MsgPreVote", "MsgPreVoteResp", "MsgSnap"] as const),
  ...(["MsgHeartbeat", "MsgHeartbeatResp", "MsgTransferLeader", "MsgTimeoutNow", "MsgReadIndex"] as const),
  ...(["MsgReadIndexResp", "MsgProp"] as const),
];
const numbers = new Map(types.map((type, number) => [type, number]));

const headerBytes = 56;
const entryHeaderBytes = 12;
const rejectFlag = 1;
const snapshotFlag = 2;
const confChangeFlag = 0x8000_0000;

export function encodedBytes({ context, entries, snapshot }: Message): number {
  let bytes = headerBytes + context.length;
  for (const { data } of entries) bytes += entryHeaderBytes + data.length;
  return bytes + (snapshot === undefined ? 0 : 4 + packSnapshot(snapshot).length);
}

/** Writes `message` at `at`, which must have room for `encodedBytes`. Returns the position after it. */
export function encodeMessage(message: Message, bytes: Uint8Array, at: number): number {
  const view = new DataView(bytes.buffer, bytes.byteOffset, bytes.byteLength);
  const { type, reject, snapshot, context, entries } = message;

  bytes[at] = numbers.get(type) ?? 0xff;
  bytes[at + 1] = (reject ? rejectFlag : 0) | (snapshot === undefined ? 0 : snapshotFlag);
  view.setUint16(at + 2, 0, true);
  view.setUint32(at + 4, context.length, true);
  view.setUint32(at + 8, entries.length, true);
  view.setUint32(at + 12, message.commitTerm, true);
  view.setFloat64(at + 16, message.term, true);
  view.setFloat64(at + 24, message.logTerm, true);
  view.setFloat64(at + 32, message.index, true);
  view.setFloat64(at + 40, message.commit, true);
  view.setFloat64(at + 48, message.rejectHint, true);

  let end = at + headerBytes;
  bytes.set(context, end);
  end += context.length;
  for (const { term: entryTerm, type: entryType, data } of entries) {
    view.setUint32(end, (data.length | (entryType === "EntryConfChange" ? confChangeFlag : 0)) >>> 0, true);
    view.setFloat64(end + 4, entryTerm, true);
    bytes.set(data, end + entryHeaderBytes);
    end += entryHeaderBytes + data.length;
  }

  if (snapshot === undefined) return end;
  const packed = packSnapshot(snapshot);
  view.setUint32(end, packed.length, true);
  bytes.set(packed, end + 4);
  return end + 4 + packed.length;
}

/**
 * Decodes the messages that node `from` sent to node `to`. Their data are views into `bytes`, which must not be
 * modified afterward. Throws `KRON_FRAME_INVALID`.
 */
export function decodeMessages(bytes: Uint8Array, from: number, to: number): Message[] {
  const reader = new MessageReader(bytes);
  const messages: Message[] = [];
  while (!reader.isAtEnd) messages.push(reader.next(from, to));
  return messages;
}

class MessageReader {
  readonly #bytes: Uint8Array;
  readonly #view: DataView;
  #at = 0;

  constructor(bytes: Uint8Array) {
    this.#bytes = bytes;
    this.#view = new DataView(bytes.buffer, bytes.byteOffset, bytes.byteLength);
  }

  get isAtEnd(): boolean {
    return this.#at === this.#bytes.length;
  }

  next(from: number, to: number): Message {
    const at = this.#take(headerBytes);
    const type = types[this.#bytes[at] ?? 0xff];
    if (type === undefined) throw invalidMessageError(`unknown type ${this.#bytes[at]}`);

    const flags = this.#bytes[at + 1] ?? 0;
    const contextBytes = this.#view.getUint32(at + 4, true);
    const count = this.#view.getUint32(at + 8, true);
    const index = this.#number(at + 32);

    const context = contextBytes === 0 ? NO_BYTES : this.#slice(contextBytes);
    const entries: Entry[] = [];
    for (let position = 1; position <= count; position += 1) entries.push(this.#entry(index + position));
    const snapshot = (flags & snapshotFlag) === 0 ? undefined : unpackSnapshot(this.#slice(this.#length()));

    return createMessage({
      type,
      from,
      to,
      term: this.#number(at + 16),
      logTerm: this.#number(at + 24),
      index,
      entries,
      commit: this.#number(at + 40),
      commitTerm: this.#view.getUint32(at + 12, true),
      snapshot,
      reject: (flags & rejectFlag) !== 0,
      rejectHint: this.#number(at + 48),
      context,
    });
  }

  #entry(index: number): Entry {
    const at = this.#take(entryHeaderBytes);
    const head = this.#view.getUint32(at, true);
    const term = this.#number(at + 4);
    const data = this.#slice(head & 0x7fff_ffff);
    return { index, term, type: head >= confChangeFlag ? "EntryConfChange" : "EntryNormal", data };
  }

  #length(): number {
    return this.#view.getUint32(this.#take(4), true);
  }

  #number(at: number): number {
    const value = this.#view.getFloat64(at, true);
    if (!Number.isSafeInteger(value) || value < 0) throw invalidMessageError("negative or non-integer field");
    return value;
  }

  #slice(length: number): Uint8Array {
    const at = this.#take(length);
    return this.#bytes.subarray(at, at + length);
  }

  #take(length: number): number {
    const at = this.#at;
    if (at + length > this.#bytes.length) throw invalidMessageError("truncated data");
    this.#at = at + length;
    return at;
  }
}

function packSnapshot({ data, metadata }: Snapshot): Uint8Array {
  const { index, term, confState } = metadata;
  return packCopy([data, index, term, ...confStateToFields(confState)]);
}

function unpackSnapshot(bytes: Uint8Array): Snapshot {
  const fields = unpackValue(bytes, 0, bytes.length);
  if (!Array.isArray(fields)) throw invalidMessageError("malformed snapshot");

  const [data, index, term] = fields as unknown[];
  const confState = confStateFromFields(fields.slice(3));
  const isValid = data instanceof Uint8Array && Number.isSafeInteger(index) && Number.isSafeInteger(term);
  if (!isValid || confState === undefined) throw invalidMessageError("malformed snapshot");
  return { data, metadata: { index: index as number, term: term as number, confState } };
}

function invalidMessageError(what: string): KronError {
  return new KronError("KRON_FRAME_INVALID", `Invalid Raft message: ${what}`);
}
