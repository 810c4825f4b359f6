/**
 * The network between a test's nodes. `proxy-network.ts` implements it with loopback proxies and works everywhere.
 * `machine-network.ts` uses network namespaces where they're available.
 */

/** The secret that all test clusters use. */
export const clusterSecret = "shared-by-all-nodes-in-the-cluster";

/** A node's addresses, and how to launch it. */
export interface NodeEndpoints {
  /** The `host:port` to listen on for clients. `raft` is the one for other nodes. */
  readonly http: string;
  readonly raft: string;
  /** The address that the node advertises to its peers. */
  readonly address: string;
  /** The command prefix that launches a process in the node's network. */
  readonly launcher: readonly string[];
}

/** A network whose links can be cut. */
export interface NodeNetwork {
  /** Allocates addresses for a new node. */
  allocate(): Promise<NodeEndpoints>;
  /** Blocks traffic from `from` to `to` without closing any connections. */
  cut(from: NodeEndpoints, to: NodeEndpoints): void;
  /** Adds latency to traffic from `from` to `to`. Does nothing if the network doesn't support it. */
  delay(from: NodeEndpoints, to: NodeEndpoints, ms: number): void;
  /** Restores all links. */
  heal(): void;
}
