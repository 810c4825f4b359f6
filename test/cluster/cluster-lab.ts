/**
 * A cluster under load, for fault injection tests. Workers execute a steady stream of runs while clients create, update
 * and read other timers. `stopAndVerify` stops the load and checks the same invariants after any fault: no acknowledged
 * change is lost, every occurrence has one outcome, and all nodes have the same state.
 */

import { equal, is, ok } from "uvu/assert";
import { until } from "../../scripts/harness/deadline.ts";
import { Client, isKronError, type KronErrorCode, type ScheduleOptions, Worker } from "../../src/client.ts";
import { activeJobs, cancelHeldOccurrences } from "../support/inspect.ts";
import { addPayloads, checkPayloads, churnPayloads } from "../support/payload-load.ts";
import type { Seeded } from "../support/seeded.ts";
import { type BurstCounts, BurstLoad } from "./burst-load.ts";
import { ClaimLoad, findDoubleHold } from "./claim-load.ts";
import { checkJob, checkOccurrences, checkRecurringTimer, Executions } from "./history-checks.ts";
import type { Call } from "./linearizability.ts";
import type { NodeNetwork } from "./node-network.ts";
import { ProxyNetwork } from "./proxy-network.ts";
import { leaderOf, type ServerProcess, slowDisk, startCluster, token, waitMs } from "./server-cluster.ts";
import { findRegisterViolation, RegisterLoad } from "./timer-register.ts";

const everyMs = 250;
const recurringIds = ["recurring-1", "recurring-2", "recurring-3"];
const claimedTimerId = "claimed";
const workerCount = 3;
/**
 * If a leader dies before responding to a claim, the run is retried when its lease expires. Allow that any number of
 * times.
 */
const retry = { maxAttempts: 1_000, maxInterruptions: 1_000, base: 10, backoff: "fixed" } as const;
const recurringOptions = {
  every: everyMs,
  retry,
  overlap: "allow",
  history: { count: 10_000 },
  misfire: "all",
} as const;
/**
 * Errors after which an idempotent change is retried: no node is reachable, the response was lost, or the leader's disk
 * is full.
 */
const transientCodes: readonly KronErrorCode[] = ["KRON_UNREACHABLE", "KRON_OUTCOME_UNKNOWN", "KRON_DISK_FULL"];
const maxLogLines = 20;
const maxLogLineChars = 500;
const changePauseMs = 50;

/** Workload counts, for the test output. */
export interface WorkloadCounts extends BurstCounts {
  readonly timers: number;
  readonly occurrences: number;
  readonly calls: number;
  readonly claims: number;
}

/** A cluster and the workload running against it. */
export class ClusterLab {
  readonly network: NodeNetwork;
  readonly random: Seeded;
  readonly client: Client;
  /** The current members. Update this when you add or remove a node. */
  nodes: readonly ServerProcess[];
  readonly #executions = new Executions();
  readonly #workers: readonly Worker[];
  readonly #workersDone: Promise<unknown>;
  readonly #acknowledged: string[] = [];
  readonly #timerCreation: Promise<void>;
  readonly #registers: RegisterLoad;
  readonly #claims: ClaimLoad;
  readonly #bursts: BurstLoad;
  #churn: Promise<void> | undefined;
  #isStopping = false;

  private constructor(network: NodeNetwork, nodes: readonly ServerProcess[], client: Client, random: Seeded) {
    this.network = network;
    this.nodes = nodes;
    this.client = client;
    this.random = random;
    const urls = nodes.map(({ url }) => url);
    this.#workers = urls.slice(0, workerCount).map((_, index) => {
      const addresses = [...urls.slice(index), ...urls.slice(0, index)];
      return new Worker(addresses, { token, lease: "5s", logger: silent }).task("note", this.#executions.handler);
    });
    this.#workersDone = Promise.all(this.#workers.map((worker) => worker.run()));
    this.#timerCreation = this.#createTimers();
    this.#registers = new RegisterLoad(urls, token, random);
    this.#claims = new ClaimLoad(urls, token, "claim", random);
    this.#bursts = new BurstLoad(urls, token, { retry });
    // `stopAndVerify` rethrows any error.
    Promise.all([this.#timerCreation, this.#workersDone]).catch(noop);
  }

  /** Starts `count` nodes and the workload. On every node but the first, each sync takes an extra `syncMs`. */
  static async start(
    count: number,
    random: Seeded,
    syncMs = 0,
    network: NodeNetwork = new ProxyNetwork(),
  ): Promise<ClusterLab> {
    const nodes = await startCluster(network, count, syncMs === 0 ? {} : slowDisk(syncMs));
    return ClusterLab.forCluster(network, nodes, random);
  }

  /** Starts the workload on an existing cluster. */
  static async forCluster(network: NodeNetwork, nodes: readonly ServerProcess[], random: Seeded): Promise<ClusterLab> {
    const urls = nodes.map(({ url }) => url);
    const client = new Client(urls, { token, deadline: "60s" });
    for (const id of recurringIds) await client.schedule(id, { ...recurringOptions, task: "note" });
    await client.schedule(claimedTimerId, { ...recurringOptions, task: "claim" });
    return new ClusterLab(network, nodes, client, random);
  }

  /** Adds a backlog of large payloads to the workload. */
  async startPayloadLoad(): Promise<void> {
    await addPayloads(this.client);
    this.#churn = churnPayloads(this.client, { pauseMs: 100, isRemoving: true }, () => !this.#isStopping);
    // `stopAndVerify` rethrows any error.
    this.#churn.catch(noop);
  }

  /** Waits for a leader, and returns it along with the other nodes. */
  async roles(): Promise<{ readonly leader: ServerProcess; readonly others: readonly ServerProcess[] }> {
    const leader = await leaderOf(this.nodes);
    return { leader, others: this.nodes.filter((node) => node !== leader) };
  }

  /** Checks that the cluster is making progress by scheduling a job and waiting for it to finish. */
  async checkProgress(): Promise<void> {
    const id = `probe-${this.random.int(0, 2 ** 31)}`;
    await this.schedule(id, { after: 1, task: "note", retry });
    this.#acknowledged.push(id);
    await until(async () => (await this.client.timers.history(id))[0], `${id} has run`);
  }

  /** Schedules a timer, retrying until a leader acknowledges it. */
  async schedule(id: string, options: ScheduleOptions): Promise<void> {
    await until(async () => {
      try {
        return await this.client.schedule(id, options);
      } catch (error) {
        if (isKronError(error) && transientCodes.includes(error.code)) return undefined;
        throw error;
      }
    }, `${id} is acknowledged`);
  }

  /**
   * Stops the workload, verifies the invariants, and shuts the nodes down. Every node must be running and reachable.
   */
  async stopAndVerify(): Promise<WorkloadCounts> {
    const { client, nodes } = this;
    this.#isStopping = true;
    await this.#timerCreation;
    const bursts = await this.#bursts.verify();
    await this.#churn?.then(() => checkPayloads(client));
    for (const id of [...recurringIds, claimedTimerId]) await client.timers.pause(id);
    await until(async () => {
      // A claim that's released after the pause is held too.
      await cancelHeldOccurrences(client);
      return (await activeJobs(client)).length === 0;
    }, "all runs have finished");
    const registers = await this.#registers.end();
    for (const calls of registers) throwIfViolated(findRegisterViolation(calls), calls);
    const claims = await this.#claims.end();
    for (const calls of claims) throwIfViolated(findDoubleHold(calls), calls);
    await this.#stopWorkers();

    let occurrences = (await checkOccurrences(client, claimedTimerId, everyMs)).length;
    for (const id of recurringIds)
      occurrences += (await checkRecurringTimer(client, id, everyMs, this.#executions)).length;
    ok(occurrences > recurringIds.length);
    await Promise.all(this.#acknowledged.map((id) => checkJob(client, id, this.#executions)));

    const digests = await until(async () => {
      // This makes every node write a snapshot.
      await nodes[0]?.command("journal", "compact");
      const nodeDigests = await Promise.all(nodes.map(digestOf));
      return new Set(nodeDigests.map(({ appliedIndex }) => appliedIndex)).size === 1 ? nodeDigests : undefined;
    }, "all nodes have applied the same index");
    equal(new Set(digests.map(({ digest }) => digest)).size, 1, "all nodes have the same state");
    for (const { process } of nodes) process.child.kill("SIGTERM");
    for (const { process } of nodes) is((await process.exited()).exitCode, 0, process.stderr);
    return {
      timers: this.#acknowledged.length,
      occurrences,
      claims: claims.length,
      calls: registers.flat().length,
      ...bursts,
    };
  }

  /** Runs `action`. If it throws, prints the tail of each node's log, leaving out event lines. */
  async withLogsOnFailure<Result>(action: () => Promise<Result>): Promise<Result> {
    try {
      return await action();
    } catch (error) {
      for (const { url, process } of this.nodes) {
        const lines = process.stderr.split("\n").filter((line) => !/"msg":"[A-Z]+_/.test(line));
        console.log([url, ...lines.slice(-maxLogLines).map((line) => line.slice(0, maxLogLineChars))].join("\n"));
      }
      throw error;
    }
  }

  /** Stops the workload and kills any remaining nodes. */
  async close(): Promise<void> {
    this.#isStopping = true;
    this.network.heal();
    await Promise.allSettled([this.#stopWorkers(), this.#timerCreation, this.#registers.end(), this.#claims.end()]);
    for (const { client } of [this, ...this.nodes]) client.close();
    await Promise.all(this.nodes.map((node) => node.kill()));
  }

  async #stopWorkers(): Promise<void> {
    await Promise.all([...this.#workers.map((worker) => worker.shutdown()), this.#bursts.close()]);
    await this.#workersDone;
  }

  /** Keeps scheduling jobs that are due immediately. */
  async #createTimers(): Promise<void> {
    for (let number = 0; !this.#isStopping; number += 1) {
      const id = `once-${number}`;
      await this.schedule(id, { at: Date.now(), task: "note", retry });
      this.#acknowledged.push(id);
      await waitMs(changePauseMs);
    }
  }
}

function throwIfViolated(
  violation: Call<unknown, unknown> | undefined,
  calls: readonly Call<unknown, unknown>[],
): void {
  if (violation === undefined) return;
  const trace = calls.toSorted((a, b) => a.startedAt - b.startedAt).map((call) => JSON.stringify(call));
  throw new Error(`Not linearizable at ${JSON.stringify(violation)}:\n${trace.join("\n")}`);
}

/** Returns the snapshot's index and digest as reported by `kron doctor`. */
async function digestOf(node: ServerProcess): Promise<{ readonly appliedIndex: number; readonly digest: string }> {
  const { problems, snapshots } = (await node.command("doctor")) as {
    readonly problems: readonly unknown[];
    readonly snapshots: readonly { readonly appliedIndex: number; readonly digest: string }[];
  };
  equal(problems, []);
  const [snapshot] = snapshots;
  ok(snapshot?.digest, "kron doctor reports a snapshot with a digest");
  return snapshot;
}

const noop = (): void => undefined;
const silent = { debug: noop, info: noop, warn: noop, error: noop };
