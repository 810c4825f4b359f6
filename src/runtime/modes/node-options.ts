/** Reads the flags of a server node. */

import { existsSync, readFileSync } from "node:fs";
import { join } from "node:path";
import type { AllowedTarget } from "../../api/handlers/engine-api.ts";
import { parseTimerId } from "../../core/model/ids.ts";
import {
  addressText,
  type NetworkAddress,
  numberIn,
  optionError,
  parseAddress,
  readChoice,
  readCount,
  readSize,
  readText,
  readWorkerLease,
} from "../../core/options/option-parser.ts";
import { readPrivateFile, writePrivateFile } from "../../ipc/endpoint.ts";
import type { Random } from "../../ports.ts";
import { KronError } from "../../primitives/errors.ts";
import { tokenFileName } from "../../server/auth/token-entries.ts";
import { type CredentialFiles, httpLimits, isLoopback } from "../../server/http/node-server.ts";
import { randomId } from "../../system/system.ts";
import { clusterTokenName } from "../storage/service-files.ts";

/** The flags of `kron server start` and `join`, as commander returns them. */
export interface NodeFlags {
  readonly nodeId?: string;
  readonly http?: string;
  readonly raft?: string;
  readonly advertiseHttp?: string;
  readonly advertiseRaft?: string;
  readonly join?: readonly string[];
  readonly raftCert?: string;
  readonly raftKey?: string;
  readonly raftCa?: string;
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

/** The settings of a server node. */
export interface NodeSettings {
  /** Its name; undefined: its number in the cluster. */
  readonly nodeId: string | undefined;
  readonly http: NetworkAddress;
  /** Where it listens for other nodes. */
  readonly raft: NetworkAddress;
  /** Its address for others, if it differs from where it listens. */
  readonly advertised: { readonly http: NetworkAddress | undefined; readonly raft: NetworkAddress | undefined };
  /** Whether it belongs to a cluster. */
  readonly isClustered: boolean;
  /** Nodes of the cluster to join, for a directory that belongs to none. */
  readonly join: readonly string[];
  /** Certificates for the connections between nodes; undefined: no encryption there. */
  readonly raftFiles: CredentialFiles | undefined;
  /** Undefined: the recorded one, or a new one. */
  readonly clusterToken: string | undefined;
  /** Undefined: no encryption. */
  readonly credentialFiles: CredentialFiles | undefined;
  readonly isInsecure: boolean;
  /** In lower case. */
  readonly hostNames: readonly string[];
  readonly targets: readonly AllowedTarget[];
  readonly leaseMs: number;
  /** Maximum number of HTTP connections from one address of another machine. */
  readonly connectionsPerAddressMax: number;
  /** The maximum size of the audit log, beyond which the oldest files are removed. */
  readonly auditBytesMax: number;
}

const onServer = ["http", "command", "module"] as const;
const tokenLengthMin = 16;
const raftHint = "Write 10.0.0.1:7380, node-1.internal:7380 or [fd00::1]:7380";

/** Reads the flags; `environment` may hold `KRON_CLUSTER_TOKEN` and `KRON_WORKER_LEASE_SECONDS`. Throws `KRON_OPTION_INVALID`. */
export function readNodeFlags(
  flags: NodeFlags,
  environment: Readonly<Record<string, string | undefined>>,
): NodeSettings {
  const { KRON_CLUSTER_TOKEN: variable = "", KRON_WORKER_LEASE_SECONDS: seconds = "" } = environment;
  const token = givenToken(flags) ?? (variable === "" ? undefined : variable);
  const [lease, leaseName] =
    flags.lease === undefined && seconds !== ""
      ? [`${seconds}s`, "KRON_WORKER_LEASE_SECONDS"]
      : [flags.lease, "--lease"];
  const connections = numberIn(flags.connectionsPerAddress) ?? httpLimits.connectionsPerAddressMax;
  const { advertiseHttp: http, advertiseRaft: raft } = flags;
  const isClustered = flags.raft !== undefined || flags.join !== undefined;
  if (isClustered) checkIsReached(flags);
  return {
    nodeId: flags.nodeId === undefined ? undefined : parseTimerId(flags.nodeId),
    http: parseAddress(flags.http ?? "127.0.0.1:7379", "--http"),
    raft: parseAddress(flags.raft ?? "127.0.0.1:7380", "--raft", raftHint),
    advertised: {
      http: http === undefined ? undefined : parseAddress(http, "--advertise-http"),
      raft: raft === undefined ? undefined : parseAddress(raft, "--advertise-raft", raftHint),
    },
    isClustered,
    join: readJoin(flags),
    raftFiles: readRaftFiles(flags),
    clusterToken: token === undefined ? undefined : readToken(token),
    credentialFiles: readFiles(flags),
    isInsecure: flags.insecure === true,
    hostNames: (flags.hostName ?? []).map((name) => readText(name, "--host-name").toLowerCase()),
    targets: ["task", ...(flags.allow ?? []).map((name) => readChoice(name, "--allow", onServer))],
    leaseMs: readWorkerLease(lease, leaseName),
    connectionsPerAddressMax: readCount(connections, "--connections-per-address", 1, httpLimits.connectionsMax),
    auditBytesMax: readSize(flags.auditSize ?? "1GB", "--audit-size"),
  };
}

/** A node that joins needs an explicit address, which the others use. */
function readJoin({ join = [], raft }: NodeFlags): readonly string[] {
  const addresses = join.map((address) => addressText(parseAddress(address, "the node to join", raftHint)));
  if (addresses.length === 0 || raft !== undefined) return addresses;
  const expected = "Expected --raft with the address of this node for the others";
  throw optionError("--raft", expected, "Give an address of this machine, such as --raft 10.0.0.2:7380");
}

/** An address that means "all addresses" cannot be reached. */
function checkIsReached({ raft, advertiseRaft, http, advertiseHttp }: NodeFlags): void {
  const listeners = [
    ["raft", raft, advertiseRaft],
    ["http", http, advertiseHttp],
  ] as const;
  for (const [name, listen = "", advertised] of listeners) {
    if (advertised !== undefined || !/^(0\.0\.0\.0|\[::\]):/.test(listen)) continue;
    const expected = `Expected --advertise-${name} beside --${name} ${listen}, as the other nodes need one address`;
    throw optionError(
      `--advertise-${name}`,
      expected,
      `Give an address of this machine, such as --advertise-${name} 10.0.0.2:${listen.split(":").at(-1)}`,
    );
  }
}

function givenToken({ clusterToken, clusterTokenFile }: NodeFlags): string | undefined {
  if (clusterTokenFile === undefined) return clusterToken;
  if (clusterToken === undefined) return readTokenFile(clusterTokenFile);
  throw optionError("--cluster-token", "Expected --cluster-token-file or --cluster-token, got both");
}

function readToken(token: string): string {
  if (/^[\x21-\x7e]+$/.test(token)) return token;
  throw tokenError();
}

/**
 * Whether the cluster token can be guessed. Throws `KRON_OPTION_INVALID` unless the server listens on loopback
 * `addresses` only.
 */
export function hasWeakToken({ clusterToken }: NodeSettings, addresses: readonly string[]): boolean {
  if (clusterToken === undefined || clusterToken.length >= tokenLengthMin) return false;
  if (addresses.every(isLoopback)) return true;
  throw tokenError();
}

function tokenError(): KronError {
  const expected = `Expected the cluster token to be ${tokenLengthMin} or more letters, digits and signs without spaces`;
  return optionError("--cluster-token", expected, "Leave it out, and the server makes one of 64 random digits");
}

function readFiles({ tlsCert, tlsKey, tlsCa, requireClientCert = false }: NodeFlags): CredentialFiles | undefined {
  if (tlsCert === undefined && tlsKey === undefined) {
    const alone = tlsCa === undefined ? (requireClientCert ? "--require-client-cert" : undefined) : "--tls-ca";
    if (alone === undefined) return undefined;
    throw optionError(alone, `Expected ${alone} to come with --tls-cert and --tls-key`);
  }
  if (tlsCert === undefined || tlsKey === undefined)
    throw optionError("--tls-cert", "Expected --tls-cert and --tls-key together");
  if (requireClientCert && tlsCa === undefined)
    throw optionError("--require-client-cert", "Expected --tls-ca with the authority of the clients' certificates");
  return { certPath: tlsCert, keyPath: tlsKey, caPath: tlsCa, requiresClient: requireClientCert };
}

/** Nodes accept certificates of their own authority, so all three files are needed. */
function readRaftFiles({ raftCert, raftKey, raftCa }: NodeFlags): CredentialFiles | undefined {
  if (raftCert === undefined && raftKey === undefined && raftCa === undefined) return undefined;
  if (raftCert !== undefined && raftKey !== undefined && raftCa !== undefined)
    return { certPath: raftCert, keyPath: raftKey, caPath: raftCa, requiresClient: true };
  throw optionError("--raft-cert", "Expected --raft-cert, --raft-key and --raft-ca together");
}

// The token of a server's admin, until there are tokens with roles (`kron token create`): given at the start, or created once in
// `kron.cluster-token`. It is sent with requests, so it is not `kron.token`, which never leaves the machine.

const bytesMax = 1_024;

/** The token, and its file if it has one. */
export interface ClusterToken {
  readonly token: string | undefined;
  readonly path: string | undefined;
}

/**
 * The token in the file at `path`, or in standard input for `-`. Throws `KRON_OPTION_INVALID` if there is none, or
 * others may read the file.
 */
function readTokenFile(path: string): string {
  const refuse = (why: string): KronError =>
    optionError(
      "--cluster-token-file",
      `Expected a private file with the cluster token at ${path}: ${why}`,
      `If it is yours: chmod 600 ${path}`,
    );
  const bytes = path === "-" ? readFileSync(0) : readPrivateFile(path, bytesMax, refuse);
  const token = bytes?.toString("utf8").trim() ?? "";
  if (token !== "") return token;
  throw refuse(bytes === undefined ? "nothing is there" : "it is empty");
}

/**
 * `given`, or the recorded token, or a new one; undefined if there are tokens with roles. The caller holds the lock of the directory.
 * Throws `KRON_TOKEN_INVALID`.
 */
export function clusterToken(directory: string, given: string | undefined, random: Random): ClusterToken {
  if (given !== undefined) return { token: given, path: undefined };
  if (existsSync(join(directory, tokenFileName))) return { token: undefined, path: undefined };
  const path = join(directory, clusterTokenName);
  const refuse = (why: string): KronError =>
    new KronError("KRON_TOKEN_INVALID", `Expected a private token at ${path}: ${why}`, {
      hint: "Remove the file, and the next start makes a new one",
    });
  const found = readPrivateFile(path, bytesMax, refuse)?.toString("latin1").trim();
  if (found !== undefined) {
    if (/^[\x21-\x7e]{16,}$/.test(found)) return { token: found, path };
    throw refuse("it holds none");
  }
  const token = randomId(random, 32);
  writePrivateFile(path, Buffer.from(`${token}\n`));
  return { token, path };
}
