/** In-process Raft nodes that communicate over real sockets, each with its own directory and port. */

import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { freePort } from "../../scripts/harness/free-port.ts";
import { ClusterLog } from "../../src/cluster/cluster-log.ts";
import type { ClusterSettings } from "../../src/cluster/membership.ts";
import { prepareNode } from "../../src/cluster/open-node.ts";
import type { Entry } from "../../src/core/model/record.ts";
import { nodeDisk } from "../../src/disk/node-disk.ts";
import type { FileReplicaJournal } from "../../src/journal/replica/replica.ts";
import type { LogSink } from "../../src/ports.ts";
import type { KronError } from "../../src/primitives/errors.ts";
import { bootstrapNodeId, loadMembers } from "../../src/raft/log/members.ts";
import type { Timing } from "../../src/raft/log/node.ts";
import { systemClock, systemRandom } from "../../src/system/system.ts";
import { openReplica } from "../support/open-journal.ts";

const clock = systemClock();
const random = systemRandom();
const noop = (): void => undefined;
/** A logger that drops all lines. */
export const silent = { debug: noop, info: noop, warn: noop, error: noop };

/** The cluster key that nodes use by default. */
export const testKey = new Uint8Array(32).fill(42);

/** Options for `TcpNode.start`. */
export interface TcpNodeOptions {
  readonly name?: string;
  readonly join?: readonly string[];
  readonly key?: Uint8Array;
  readonly timing?: Timing;
  readonly logger?: ClusterSettings["logger"];
  readonly directory?: string;
  readonly address?: string;
}

/** A node that tracks its role, its failures and the entries it commits. */
export class TcpNode implements LogSink {
  readonly directory: string;
  journal!: FileReplicaJournal;
  log!: ClusterLog;
  committedCount = 0;
  /** The last entry that has records. Membership changes, which can be committed at any time, are ignored. */
  lastEntry: Entry | undefined;
  isLeading = false;
  replacedBy: KronError | undefined;
  failure: KronError | undefined;
  onCommitted: () => void = () => undefined;

  private constructor(directory: string) {
    this.directory = directory;
  }

  /** Starts a node, in a new directory by default. Without `join`, it bootstraps a new cluster. */
  static async start(options: TcpNodeOptions = {}): Promise<TcpNode> {
    const { join: contacts = [], key = testKey, timing = { heartbeatMs: 50, electionMs: 1_000 } } = options;
    const node = new TcpNode(options.directory ?? mkdtempSync(join(tmpdir(), "kron-tcp-")));
    const listenAddress = options.address ?? `127.0.0.1:${await freePort()}`;
    const settings = {
      name: options.name,
      listen: listenAddress,
      address: listenAddress,
      http: "",
      join: contacts,
      key,
      timing,
      logger: options.logger ?? silent,
    };
    const isNew = options.directory === undefined;
    if (isNew && contacts.length > 0) {
      await prepareNode(node.directory, settings, { disk: nodeDisk, clock, random });
    }
    const bootstrapNode = contacts.length > 0 ? undefined : { id: bootstrapNodeId, incarnation: random.bytes(16) };
    node.journal = await openReplica(
      {
        directory: node.directory,
        disk: nodeDisk,
        clock,
        random,
        bootstrapNode,
        profile: "standard",
        report: () => undefined,
        onFailed: (error) => {
          throw error;
        },
      },
      () => {
        node.committedCount += 1;
      },
    );
    node.log = await ClusterLog.open({
      settings,
      journal: node.journal,
      members: loadMembers(node.journal),
      clock,
      random,
      sink: node,
      roles: {
        leading: () => {
          node.isLeading = true;
        },
        following: () => {
          node.isLeading = false;
        },
        replaced: () => undefined,
      },
      format: () => 1,
      logTimeMs: () => 0,
      snapshots: undefined,
      onBehind: () => undefined,
      onMembers: () => undefined,
      onFatalRejection: (error) => {
        node.replacedBy = error;
      },
      onFailed: (error) => {
        node.failure = error;
      },
    });
    node.log.start();
    return node;
  }

  committed(_index: number, _term: number, entry: Entry): void {
    this.committedCount += 1;
    if (entry.length > 1) this.lastEntry = entry;
  }

  settled(): void {
    this.onCommitted();
  }

  rejected(): void {
    // Tests only check what was committed.
  }

  failed(error: KronError): void {
    throw error;
  }

  async stop(): Promise<void> {
    await this.log.close();
    await this.journal.close();
  }

  /** Stops the node and deletes its directory. */
  async remove(): Promise<void> {
    await this.stop();
    rmSync(this.directory, { recursive: true, force: true });
  }
}
