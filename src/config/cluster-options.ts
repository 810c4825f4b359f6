/** The `cluster` option, and its validation. */

import { hostname } from "node:os";
import {
  formatAddress,
  optionError,
  parseAddress,
  parseNonEmptyString,
  validateOptions,
} from "../core/options/option-parser.ts";
import { describe } from "../primitives/describe.ts";
import { isPlainObject } from "../primitives/guards.ts";
import { requireClusterSupport } from "../system/process/bun.ts";

/** Makes this process one node of a Raft cluster. Pass the same options on every node, apart from `id`. */
export interface ClusterOptions {
  /** This node's key in `peers`. Default: the machine's hostname. */
  readonly id?: string | undefined;
  /** Every node's `host:port`, including this one's, keyed by ID. Use three or five nodes. */
  readonly peers: Readonly<Record<string, string>>;
  /**
   * The secret that authenticates and encrypts traffic between nodes, at least 32 characters long. Anyone who has it
   * controls the cluster. Generate one with `openssl rand -hex 32`.
   */
  readonly secret: string | undefined;
  /**
   * The address to listen on, such as `"0.0.0.0:7380"`. Default: this node's address in `peers`. If that's the
   * machine's name and it resolves to a loopback address, as on Debian, the node listens on every interface.
   */
  readonly listen?: string | undefined;
}

/** A validated peer list, and this node's place in it. */
export interface PeerList {
  readonly name: string;
  /** This node's entry in `peers`. */
  readonly address: string;
  readonly peers: Readonly<Record<string, string>>;
}

/** A validated `cluster` option. */
export interface EmbeddedNodeSettings extends PeerList {
  readonly secret: string;
  readonly listen: string;
}

const names: ReadonlySet<string> = new Set(["id", "peers", "secret", "listen"]);
const minSecretLength = 32;
const addressHint = "For example: 10.0.0.1:7380, node-1.internal:7380 or [fd00::1]:7380";

/** Parses the `cluster` option. Throws `KRON_OPTION_INVALID` or `KRON_PLATFORM_UNSUPPORTED`. */
export function parseCluster(value: unknown): EmbeddedNodeSettings {
  requireClusterSupport();

  const { id, peers, secret, listen } = validateOptions(value, "cluster", "cluster.", names);
  const list = parsePeerList(id, "cluster.id", peers, "cluster.peers");

  if (typeof secret !== "string" || secret.length < minSecretLength) {
    // Don't echo the value.
    const message = `cluster.secret must be a string of at least ${minSecretLength} characters`;
    throw optionError("cluster.secret", message, "Generate one with `openssl rand -hex 32`, and use it on every node");
  }

  const listenText = parseNonEmptyString(listen ?? list.address, "cluster.listen");
  return { ...list, secret, listen: formatAddress(parseAddress(listenText, "cluster.listen", addressHint)) };
}

/**
 * Parses a node's ID, which defaults to the hostname, and the addresses of all nodes by ID. Throws
 * `KRON_OPTION_INVALID`.
 */
export function parsePeerList(id: unknown, idOption: string, list: unknown, option: string): PeerList {
  if (!isPlainObject(list)) {
    const hint = 'For example, { n1: "10.0.0.1:7380", n2: "10.0.0.2:7380", n3: "10.0.0.3:7380" }';
    throw optionError(
      option,
      `Expected ${option} to be an object of addresses by node ID, got ${describe(list)}`,
      hint,
    );
  }

  const peers = new Map(Object.entries(list).map(([name, address]) => [name, parsePeer(name, address, option)]));
  if (new Set(peers.values()).size < peers.size)
    throw optionError(option, `Two nodes in ${option} have the same address`);

  const name = parseNonEmptyString(id ?? hostname(), idOption);
  const address = peers.get(name);
  if (address !== undefined) return { name, address, peers: Object.fromEntries(peers) };

  const subject = id === undefined ? `${idOption} isn't set, and the hostname "${name}"` : `${idOption} "${name}"`;
  throw optionError(idOption, `${subject} isn't in ${option}`, `Use one of: ${[...peers.keys()].join(", ")}`);
}

function parsePeer(name: string, value: unknown, option: string): string {
  if (!/^[\w.-]{1,64}$/.test(name))
    throw optionError(option, `Expected a node ID of up to 64 letters, digits, _, . and -, got ${describe(name)}`);
  const label = `the address of ${name} in ${option}`;
  const address = parseAddress(parseNonEmptyString(value, label), label, addressHint);
  if (address.port !== 0 && address.host !== "0.0.0.0" && address.host !== "::") return formatAddress(address);
  throw optionError(option, `Other nodes can't connect to ${name} at ${formatAddress(address)}`, addressHint);
}
