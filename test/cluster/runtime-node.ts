import { mkdtempSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { until } from "../../scripts/harness/deadline.ts";
import { freePort } from "../../scripts/harness/free-port.ts";
import { ClusteredJournal } from "../../src/cluster/clustered-journal.ts";
import type { ClusterSettings } from "../../src/cluster/membership.ts";
import { prepareNode } from "../../src/cluster/open-node.ts";
import { parseKronOptions } from "../../src/config/kron-options.ts";
import type { ScheduleOptions } from "../../src/core/options/timer-options.ts";
import { digest } from "../../src/core/state/digest.ts";
import { nodeDisk } from "../../src/disk/node-disk.ts";
import { parseRegistration } from "../../src/engine/commands/registration.ts";
import { Recurrences } from "../../src/engine/scheduling/recurrences.ts";
import type { Callback } from "../../src/handler/run-context.ts";
import { EngineHost } from "../../src/host/engine-host.ts";
import { systemClock, systemRandom, toDate } from "../../src/system/system.ts";
import { systemZones } from "../../src/system/zone-source.ts";
import { readAll } from "../history/history-lab.ts";
import { steppableClock } from "../support/next-version.ts";
import { silent, testKey } from "./tcp-rig.ts";

export const context = { disk: nodeDisk, clock: systemClock(), random: systemRandom() };

/** The modules that a node loads. A test can swap them to run another version of Kron. */
export const thisVersion = { prepareNode, EngineHost, ClusteredJournal };
export const { clock: engineClock, stepClock } = steppableClock();

/** The `info` lines from all nodes, each prefixed with its node ID. */
export const infoLines: string[] = [];
export const logger = {
  ...silent,
  info: ({ node }: { node?: number }, message: string) => void infoLines.push(`${node}: ${message}`),
};

/** A full runtime as a cluster node, in this process. */
export class Node {
  version = thisVersion;
  readonly directory: string;
  readonly settings: ClusterSettings;
  readonly failures: unknown[] = [];
  host!: EngineHost;
  journal!: ClusteredJournal;

  constructor(directory: string, settings: ClusterSettings) {
    this.directory = directory;
    this.settings = settings;
  }

  static async create(others: readonly Node[] = [], directory?: string, version = thisVersion): Promise<Node> {
    const address = `127.0.0.1:${await freePort()}`;
    // A long election timeout keeps a busy machine from deposing a healthy leader.
    const timing = { heartbeatMs: 50, electionMs: 3_000 };
    const contacts = others.map((node) => node.settings.listen);
    const settings = {
      listen: address,
      address,
      http: "",
      key: testKey,
      join: contacts,
      timing,
      logger,
    };
    const node = new Node(directory ?? mkdtempSync(join(tmpdir(), "kron-clustered-")), settings);
    node.version = version;
    await node.start();
    return node;
  }

  async start(): Promise<void> {
    const { prepareNode, EngineHost, ClusteredJournal } = this.version;
    await prepareNode(this.directory, this.settings, context);
    this.host = await EngineHost.open(this.directory, {
      settings: parseKronOptions({ orphanAfter: "1h", snapshot: "file", logger, clock: engineClock }),
      recurrences: new Recurrences(systemZones()),
      events: { has: () => true, emit: (name, event) => void (name === "error" && this.failures.push(event)) },
      output: { toDate, line: () => undefined, progress: () => undefined },
      lockJournal: (options) => {
        const locked = ClusteredJournal.lock(this.settings, options);
        const recover: typeof locked.recover = async (base, replay) => {
          this.journal = await locked.recover(base, replay);
          return this.journal;
        };
        return { ...locked, recover };
      },
    });
  }

  schedule(id: string, options: ScheduleOptions, callback: Callback = () => undefined): Promise<unknown> {
    const { recurrences } = this.host.engine;
    return this.host.schedule(parseRegistration(id, options, recurrences, engineClock.nowMs()), callback);
  }

  /** Schedules a job and waits for it to finish. */
  async run(id: string): Promise<void> {
    const { count } = this.host.history;
    await this.schedule(id, { after: 0 });
    await until(() => this.host.history.count > count, `${id} has run`);
  }

  /** Returns the sequence number and timer ID of each history row. */
  async rows(): Promise<string[]> {
    return (await readAll(this.host.history)).map(({ seq, timerId }) => `${seq} ${timerId}`);
  }

  get isLeading(): boolean {
    return this.host.engine.phase === "running";
  }

  get digest(): string {
    return digest(this.host.engine.state);
  }
}
