import type { NodeIdentity } from "../journal/vote-file.ts";
import type { Logger } from "../ports.ts";
import type { Timing } from "../raft/log/node.ts";
import type { Credentials, NodeTls } from "../raft/transport/handshake.ts";

/** How a node takes part in a cluster. */
export interface ClusterSettings {
  /** `host:port` on which this node listens for the others. */
  readonly listen: string;
  /** Its address for the others, if that is different. */
  readonly address?: string | undefined;
  /** The address of its HTTP interface, to which other nodes redirect clients; empty if it has none. */
  readonly http: string;
  /** The secret that all nodes know, at least 32 bytes. */
  readonly key: Uint8Array;
  /** Nodes of the cluster to join, for a directory that belongs to none yet. Empty to found a cluster. */
  readonly join: readonly string[];
  /** Undefined: no encryption between nodes. */
  readonly tls: NodeTls | undefined;
  readonly timing: Timing;
  /** Logs problems between the nodes. */
  readonly logger: Logger;
}

/** The identity that a node sends to the others; without an `identity`, that of a node which has not joined yet. */
export function credentialsOf(
  { key, tls }: Pick<ClusterSettings, "key" | "tls">,
  identity?: NodeIdentity,
): Credentials {
  if (identity === undefined) return { cluster: "", id: 0, incarnation: "", key, tls };
  return { cluster: hex(identity.uuid), id: identity.id, incarnation: hex(identity.incarnation), key, tls };
}

/** Hexadecimal digits. */
export function hex(bytes: Uint8Array): string {
  return Buffer.from(bytes).toString("hex");
}
