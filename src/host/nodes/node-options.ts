/** Parses a server node's command-line flags. */

import { existsSync, readFileSync } from "node:fs";
import { join } from "node:path";
import type { AllowedTarget } from "../../api/engine-api.ts";
import { type PeerList, parsePeerList } from "../../config/cluster-options.ts";
import { parseName } from "../../core/model/ids.ts";
import {
  formatAddress,
  type NetworkAddress,
  optionError,
  parseAddress,
  parseChoice,
  parseInteger,
  parseNonEmptyString,
  parseSize,
  parseWorkerLease,
  toNumberIfNumeric,
} from "../../core/options/option-parser.ts";
import { builtInTargets } from "../../core/options/target-options.ts";
import { readPrivateFile, writePrivateFile } from "../../ipc/endpoint.ts";
import type { Random } from "../../ports.ts";
import { KronError } from "../../primitives/errors.ts";
import { tokenFileName } from "../../server/auth/token-file.ts";
import { isLoopback } from "../../server/http/addresses.ts";
import { httpLimits } from "../../server/http/http-limits.ts";
import type { CredentialFiles } from "../../server/http/tls-credentials.ts";
import { decodeText, undecodable } from "../../system/decode-text.ts";
import { randomId } from "../../system/system.ts";
import { clusterTokenName } from "../storage/service-files.ts";

/** The flags for `kron server start` and `join`, as commander returns them. */
export interface NodeFlags {
  readonly nodeId?: string;
  readonly http?: string;
  readonly raft?: string;
  readonly advertiseHttp?: string;
  readonly advertiseRaft?: string;
  readonly join?: readonly string[];
  readonly peers?: string;
  readonly bootstrap?: boolean;
  readonly clusterToken?: string;
  readonly clusterTokenFile?: string;
  readonly tlsCert?: string;
  readonly tlsKey?: string;
  readonly tlsCa?: string;
  readonly requireClientCert?: boolean;
  readonly insecure?: boolean;
  readonly hostName?: readonly string[];
  readonly allow?: readonly string[];
  readonly lease?: string;
  readonly connectionsPerAddress?: string;
  readonly auditSize?: string;
}

/** A server node's validated settings. */
export interface NodeSettings {
  /** The node's name. If undefined, its number in the cluster is used. */
  readonly nodeId: string | undefined;
  readonly http: NetworkAddress;
  /** The address to listen on for other nodes. */
  readonly raft: NetworkAddress;
  /** The addresses that others should use, if they differ from the listen addresses. */
  readonly advertised: { readonly http: NetworkAddress | undefined; readonly raft: NetworkAddress | undefined };
  /** Whether the flags specify a cluster. A node whose directory already belongs to one is clustered either way. */
  readonly isClustered: boolean;
  /** Nodes to contact if the directory isn't part of a cluster yet. */
  readonly join: readonly string[];
  /** Whether an empty directory may become a new cluster when there's neither `join` nor `peers`. */
  readonly canBootstrap: boolean;
  /** Every node's address by ID, as an alternative to `join`. */
  readonly peers: PeerList["peers"] | undefined;
  /** Required in a cluster. A standalone server falls back to `resolveClusterToken`. */
  readonly clusterToken: string | undefined;
  /** Certificates for HTTPS. If undefined, the node serves plain HTTP. */
  readonly credentialFiles: CredentialFiles | undefined;
  readonly isInsecure: boolean;
  /** Lowercase. */
  readonly hostNames: readonly string[];
  readonly targets: readonly AllowedTarget[];
  readonly leaseMs: number;
  /** The maximum number of HTTP connections from a single remote address. */
  readonly maxConnectionsPerAddress: number;
  /** The audit log's size limit, beyond which its oldest files are deleted. */
  readonly maxAuditBytes: number | undefined;
}

const wildcardPattern = /^(0\.0\.0\.0|\[::\]):/;
const minTokenLength = 16;
const raftHint = "For example: 10.0.0.1:7380, node-1.internal:7380 or [fd00::1]:7380";

/**
 * Parses the flags, falling back to `KRON_CLUSTER_TOKEN` and `KRON_WORKER_LEASE_SECONDS` in `environment`. Throws
 * `KRON_OPTION_INVALID`, or `KRON_ID_INVALID` for the node ID, or `KRON_DURATION_INVALID` for the lease.
 */
export function parseNodeFlags(
  rawFlags: NodeFlags,
  environment: Readonly<Record<string, string | undefined>>,
): NodeSettings {
  const list = parsePeers(rawFlags);
  const flags = list === undefined ? rawFlags : withPeerDefaults(rawFlags, list);

  const { KRON_CLUSTER_TOKEN: envToken = "", KRON_WORKER_LEASE_SECONDS: seconds = "" } = environment;
  const token = tokenFromFlags(flags) ?? (envToken === "" ? undefined : envToken);
  const hasEnvLease = flags.lease === undefined && seconds !== "";
  const lease = hasEnvLease ? `${seconds}s` : flags.lease;
  const leaseName = hasEnvLease ? "KRON_WORKER_LEASE_SECONDS" : "--lease";
  const connections = toNumberIfNumeric(flags.connectionsPerAddress) ?? httpLimits.maxConnectionsPerAddress;

  const { advertiseHttp: http, advertiseRaft: raft } = flags;
  const isClustered = flags.raft !== undefined || flags.join !== undefined;
  if (isClustered) checkIsReachable(flags);

  return {
    nodeId: flags.nodeId === undefined ? undefined : parseName(flags.nodeId),
    http: parseAddress(flags.http ?? "127.0.0.1:7379", "--http"),
    raft: parseAddress(flags.raft ?? "127.0.0.1:7380", "--raft", raftHint),
    advertised: {
      http: http === undefined ? undefined : parseAddress(http, "--advertise-http"),
      raft: raft === undefined ? undefined : parseAddress(raft, "--advertise-raft", raftHint),
    },
    isClustered,
    join: parseJoin(flags),
    canBootstrap: parseBootstrap(flags),
    peers: list?.peers,
    clusterToken: token === undefined ? undefined : validateToken(token),
    credentialFiles: parseTlsFiles(flags),
    isInsecure: flags.insecure === true,
    hostNames: (flags.hostName ?? []).map((name) => parseNonEmptyString(name, "--host-name").toLowerCase()),
    targets: ["task", ...(flags.allow ?? []).map((name) => parseChoice(name, "--allow", builtInTargets))],
    leaseMs: parseWorkerLease(lease, leaseName),
    maxConnectionsPerAddress: parseInteger(connections, "--connections-per-address", 1, httpLimits.maxConnections),
    maxAuditBytes: flags.auditSize === undefined ? undefined : parseSize(flags.auditSize, "--audit-size"),
  };
}

function parsePeers({ peers, nodeId, join, advertiseRaft }: NodeFlags): PeerList | undefined {
  if (peers === undefined) return undefined;
  if (join !== undefined || advertiseRaft !== undefined)
    throw optionError(
      "--peers",
      `Pass either --peers or ${join === undefined ? "--advertise-raft" : "a node to join"}, not both`,
    );

  const entries = peers.split(",").map((entry) => entry.trim().split("="));
  const byName = Object.fromEntries(entries);
  if (entries.every(({ length }) => length === 2) && Object.keys(byName).length === entries.length)
    return parsePeerList(nodeId, "--node-id", byName, "--peers");

  const hint = "For example: --peers n1=10.0.0.1:7380,n2=10.0.0.2:7380,n3=10.0.0.3:7380";
  throw optionError("--peers", `Expected --peers to list each node once as id=host:port, got "${peers}"`, hint);
}

/** Fills in this node's ID and addresses from the peer list, so that every node can run the same command. */
function withPeerDefaults(flags: NodeFlags, { name, address }: PeerList): NodeFlags {
  const { http = "" } = flags;
  const advertiseHttp = wildcardPattern.test(http) && {
    advertiseHttp: formatAddress({
      host: parseAddress(address, "--peers").host,
      port: parseAddress(http, "--http").port,
    }),
  };
  return { raft: address, ...advertiseHttp, ...flags, nodeId: name, advertiseRaft: address };
}

/**
 * A cluster on a loopback address is confined to this machine, so it needs no flag. That's also how Kron for Python
 * starts one.
 */
function parseBootstrap({ bootstrap, raft, advertiseRaft = raft, peers, join }: NodeFlags): boolean {
  if (bootstrap !== true) {
    const host = advertiseRaft === undefined ? "localhost" : parseAddress(advertiseRaft, "--raft", raftHint).host;
    return host === "localhost" || isLoopback(host);
  }

  if (raft !== undefined && peers === undefined && join === undefined) return true;
  throw optionError("--bootstrap", "--bootstrap requires --raft, and can't be used with --peers or --join");
}

/** A joining node needs an explicit address at which the others can reach it. */
function parseJoin({ join = [], raft }: NodeFlags): readonly string[] {
  const addresses = join.map((address) => formatAddress(parseAddress(address, "the node to join", raftHint)));
  if (addresses.length === 0 || raft !== undefined) return addresses;
  const message = "Joining a cluster requires --raft with an address that the other nodes can reach";
  throw optionError("--raft", message, "Use one of this machine's addresses, such as --raft 10.0.0.2:7380");
}

/** Other nodes can't connect to a wildcard address, so listening on one requires an advertised address. */
function checkIsReachable({ raft, advertiseRaft, http, advertiseHttp }: NodeFlags): void {
  const listeners = [
    ["raft", raft, advertiseRaft],
    ["http", http, advertiseHttp],
  ] as const;
  for (const [name, listen = "", advertised] of listeners) {
    if (advertised !== undefined || !wildcardPattern.test(listen)) continue;
    const message = `--${name} ${listen} is a wildcard address, so --advertise-${name} is required`;
    throw optionError(
      `--advertise-${name}`,
      message,
      `Use one of this machine's addresses, such as --advertise-${name} 10.0.0.2:${listen.split(":").at(-1)}`,
    );
  }
}

function tokenFromFlags({ clusterToken, clusterTokenFile }: NodeFlags): string | undefined {
  if (clusterTokenFile === undefined) return clusterToken;
  if (clusterToken === undefined) return readTokenFile(clusterTokenFile);
  throw optionError("--cluster-token", "Pass either --cluster-token-file or --cluster-token, not both");
}

function validateToken(token: string): string {
  if (/^[\x21-\x7e]+$/.test(token)) return token;
  throw tokenError();
}

/**
 * Whether the cluster token is short enough to guess. If it is, throws `KRON_OPTION_INVALID` unless all of `addresses`
 * are loopback.
 */
export function hasWeakToken({ clusterToken }: NodeSettings, addresses: readonly string[]): boolean {
  if (clusterToken === undefined || clusterToken.length >= minTokenLength) return false;
  if (addresses.every(isLoopback)) return true;
  throw tokenError();
}

function tokenError(): KronError {
  const message = `The cluster token must be at least ${minTokenLength} printable ASCII characters, with no spaces`;
  return optionError("--cluster-token", message, "Outside a cluster, you can omit it to have one generated");
}

function parseTlsFiles({ tlsCert, tlsKey, tlsCa, requireClientCert = false }: NodeFlags): CredentialFiles | undefined {
  if (tlsCert === undefined && tlsKey === undefined) {
    if (tlsCa === undefined && !requireClientCert) return undefined;
    const strayFlag = tlsCa === undefined ? "--require-client-cert" : "--tls-ca";
    throw optionError(strayFlag, `${strayFlag} requires --tls-cert and --tls-key`);
  }

  if (tlsCert === undefined || tlsKey === undefined)
    throw optionError("--tls-cert", "--tls-cert and --tls-key must be used together");
  if (requireClientCert && tlsCa === undefined)
    throw optionError(
      "--require-client-cert",
      "--require-client-cert requires --tls-ca with the CA that signs client certificates",
    );

  return { certPath: tlsCert, keyPath: tlsKey, caPath: tlsCa, requiresClientCert: requireClientCert };
}

// The cluster token is a server's admin credential until role-based tokens exist (`kron token create`). It's either
// passed at startup or generated once and stored in `kron.cluster-token`. It's sent with requests, unlike `kron.token`,
// which never leaves the machine.

const maxTokenFileBytes = 1_024;

/** The cluster token, and its file if it's stored in one. */
export interface ClusterToken {
  readonly token: string | undefined;
  readonly path: string | undefined;
}

/**
 * Reads the token from `path`, or from stdin if `path` is `-`. Throws `KRON_OPTION_INVALID` if it's missing or other
 * users can read the file.
 */
function readTokenFile(path: string): string {
  const fileError = (reason: string): KronError =>
    optionError(
      "--cluster-token-file",
      `Cannot use the cluster token file ${path}: ${reason}`,
      `If the file is yours, run chmod 600 ${path}`,
    );

  const bytes = path === "-" ? readFileSync(0) : readPrivateFile(path, maxTokenFileBytes, fileError);
  if (bytes === undefined) throw fileError("it doesn't exist");

  const token = decodeText(bytes)?.trim();
  if (token === undefined) throw fileError(`it ${undecodable}`);
  if (token === "") throw fileError("it's empty");
  return token;
}

/**
 * Returns `explicitToken`, the stored token or a new one, in that order. Without `explicitToken`, there's no token once
 * role-based tokens exist, in the log (`hasTokens`) or in a file. The caller must hold the directory's lock. Throws
 * `KRON_TOKEN_INVALID`.
 */
export function resolveClusterToken(
  directory: string,
  explicitToken: string | undefined,
  hasTokens: boolean,
  random: Random,
): ClusterToken {
  if (explicitToken !== undefined) return { token: explicitToken, path: undefined };
  if (hasTokens || existsSync(join(directory, tokenFileName))) return { token: undefined, path: undefined };

  const path = join(directory, clusterTokenName);
  const fileError = (reason: string): KronError =>
    new KronError("KRON_TOKEN_INVALID", `Cannot use the token file ${path}: ${reason}`, {
      hint: "Delete the file, and the next start will generate a new one",
    });
  const bytes = readPrivateFile(path, maxTokenFileBytes, fileError);
  if (bytes !== undefined) {
    const stored = decodeText(bytes)?.trim() ?? "";
    if (/^[\x21-\x7e]{16,}$/.test(stored)) return { token: stored, path };
    throw fileError("it doesn't contain a valid token");
  }

  const token = randomId(random, 32);
  writePrivateFile(path, Buffer.from(`${token}\n`));
  return { token, path };
}
