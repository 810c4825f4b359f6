import type { Message } from "../../src/raft/core/message.ts";
import { decodeMessages, encodedBytes, encodeMessage } from "../../src/raft/transport/message-codec.ts";

/**
 * Round-trips `message` through the wire codec, so the receiver gets only what's encoded. Entry data keeps its object
 * identity, which tests rely on.
 */
export function roundTrip(message: Message): Message {
  const bytes = new Uint8Array(encodedBytes(message));
  encodeMessage(message, bytes, 0);
  const [decoded = message] = decodeMessages(bytes, message.from, message.to);
  const entries = decoded.entries.map((entry, at) => ({ ...entry, data: message.entries[at]?.data ?? entry.data }));
  return { ...decoded, entries };
}
