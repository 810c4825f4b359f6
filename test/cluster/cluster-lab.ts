/**
 * A cluster under load, for tests that cause faults. Timers are always due, workers execute them, and clients create, change and read
 * others. `account` ends this, and compares all answers with the state of the cluster. This is the same for every fault: no confirmed
 * change is lost, every occurrence has one outcome, and all nodes have the same state.
 */

import { equal, is, ok } from "uvu/assert";
import { Client, isKronError, type KronErrorCode, type ScheduleOptions, Worker } from "../../src/client.ts";
import { until } from "../support/deadline.ts";
import type { Seeded } from "../support/seeded.ts";
import { ClaimLoad, findDoubleHold } from "./claim-load.ts";
import { GateNetwork } from "./gate-network.ts";
import type { Call } from "./linear-order.ts";
import type { NodeNetwork } from "./node-network.ts";
import { checkGrid, checkOccurrences, checkOnce, Executions } from "./occurrence-account.ts";
import { leaderOf, type ServerProcess, slowDisk, startCluster, token, waitMs } from "./server-cluster.ts";
import { findLie, RegisterLoad } from "./timer-register.ts";

const everyMs = 250;
const grids = ["grid-1", "grid-2", "grid-3"];
const claimed = "claimed";
const workersCount = 3;
/** A claim whose answer was lost with a leader comes back when its lease ends, as often as that happens. */
const retry = { maxAttempts: 1_000, base: 10, backoff: "fixed" } as const;
const steadily = { every: everyMs, retry, overlap: "allow", history: { count: 10_000 }, misfire: "all" } as const;
/**
 * Errors after which a change that may be repeated is asked for again: no node is there, the answer was lost with one, or the
 * leader's disk is full.
 */
const passing: readonly KronErrorCode[] = ["KRON_UNREACHABLE", "KRON_OUTCOME_UNKNOWN", "KRON_DISK_FULL"];
const linesTold = 20;
const lineCharsTold = 500;
const changePauseMs = 50;

/** How much was done, for people. */
export interface Tally {
  readonly timers: number;
  readonly occurrences: number;
  readonly calls: number;
  readonly claims: number;
}

/** A cluster with its load. */
export class ClusterLab {
  readonly network: NodeNetwork;
  readonly random: Seeded;
  readonly client: Client;
  /** The members. Code that adds or removes a node keeps this up to date. */
  nodes: readonly ServerProcess[];
  readonly #executions = new Executions();
  readonly #workers: readonly Worker[];
  readonly #working: Promise<unknown>;
  readonly #acknowledged: string[] = [];
  readonly #changes: Promise<void>;
  readonly #registers: RegisterLoad;
  readonly #claims: ClaimLoad;
  #isEnding = false;

  private constructor(network: NodeNetwork, nodes: readonly ServerProcess[], client: Client, random: Seeded) {
    this.network = network;
    this.nodes = nodes;
    this.client = client;
    this.random = random;
    const urls = nodes.map(({ url }) => url);
    this.#workers = urls.slice(0, workersCount).map((_, at) => {
      const addresses = [...urls.slice(at), ...urls.slice(0, at)];
      return new Worker(addresses, { token, lease: "5s", logger: silent }).task("note", this.#executions.callback);
    });
    this.#working = Promise.all(this.#workers.map((worker) => worker.run()));
    this.#changes = this.#makeTimers();
    this.#registers = new RegisterLoad(urls, token, random);
    this.#claims = new ClaimLoad(urls, token, "claim", random);
    // Whatever goes wrong there comes out at the account.
    Promise.all([this.#changes, this.#working]).catch(quiet);
  }

  /** Starts so many nodes, of which all but the first have disks that are slower by `syncMs`, and the load. */
  static async start(
    count: number,
    random: Seeded,
    syncMs = 0,
    network: NodeNetwork = new GateNetwork(),
  ): Promise<ClusterLab> {
    const nodes = await startCluster(network, count, syncMs === 0 ? {} : slowDisk(syncMs));
    return ClusterLab.over(network, nodes, random);
  }

  /** Puts the load on a cluster that is there. */
  static async over(network: NodeNetwork, nodes: readonly ServerProcess[], random: Seeded): Promise<ClusterLab> {
    const urls = nodes.map(({ url }) => url);
    const client = new Client(urls, { token, deadline: "60s" });
    for (const id of grids) await client.schedule(id, { ...steadily, task: "note" });
    await client.schedule(claimed, { ...steadily, task: "claim" });
    return new ClusterLab(network, nodes, client, random);
  }

  /** The node that leads, and the others. */
  async roles(): Promise<{ readonly leader: ServerProcess; readonly others: readonly ServerProcess[] }> {
    const leader = await leaderOf(this.nodes);
    return { leader, others: this.nodes.filter((node) => node !== leader) };
  }

  /** Resolves when a timer that is made now has run: the cluster is at work. */
  async works(): Promise<void> {
    const id = `proof-${this.random.int(0, 2 ** 31)}`;
    await this.schedule(id, { after: 1, task: "note", retry });
    this.#acknowledged.push(id);
    await until(async () => (await this.client.history(id))[0], `${id} has run`);
  }

  /** Makes a timer, as soon as there is a leader that can take it. */
  async schedule(id: string, options: ScheduleOptions): Promise<void> {
    await until(async () => {
      try {
        return await this.client.schedule(id, options);
      } catch (error) {
        if (isKronError(error) && passing.includes(error.code)) return undefined;
        throw error;
      }
    }, `${id} is made`);
  }

  /** Ends the load, and checks all answers. Every node must run and be reachable. */
  async account(): Promise<Tally> {
    const { client, nodes } = this;
    this.#isEnding = true;
    await this.#changes;
    for (const id of [...grids, claimed]) await client.pause(id);
    await until(async () => ((await client.runs()).length === 0 ? true : undefined), "no run is left");
    const registers = await this.#registers.end();
    for (const calls of registers) explain(findLie(calls), calls);
    const claims = await this.#claims.end();
    for (const calls of claims) explain(findDoubleHold(calls), calls);
    await this.#stopWorkers();

    let occurrences = (await checkOccurrences(client, claimed, everyMs)).length;
    for (const id of grids) occurrences += (await checkGrid(client, id, everyMs, this.#executions)).length;
    ok(occurrences > grids.length);
    await Promise.all(this.#acknowledged.map((id) => checkOnce(client, id, this.#executions)));

    const digests = await until(async () => {
      const found = await Promise.all(nodes.map(digestOf));
      return new Set(found.map(({ appliedIndex }) => appliedIndex)).size === 1 ? found : undefined;
    }, "all nodes are as far");
    equal(new Set(digests.map(({ digest }) => digest)).size, 1, "all have the same state");
    for (const { process } of nodes) process.child.kill("SIGTERM");
    for (const { process } of nodes) is((await process.ended()).exitCode, 0, process.stderr);
    return { timers: this.#acknowledged.length, occurrences, claims: claims.length, calls: registers.flat().length };
  }

  /** Does `act`; when that fails, prints what the nodes had to say besides events. */
  async telling<Result>(act: () => Promise<Result>): Promise<Result> {
    try {
      return await act();
    } catch (error) {
      for (const { url, process } of this.nodes) {
        const lines = process.stderr.split("\n").filter((line) => !/"msg":"[A-Z]+_/.test(line));
        console.log([url, ...lines.slice(-linesTold).map((line) => line.slice(0, lineCharsTold))].join("\n"));
      }
      throw error;
    }
  }

  /** Ends everything that still runs. */
  async close(): Promise<void> {
    this.#isEnding = true;
    this.network.mend();
    await Promise.allSettled([this.#stopWorkers(), this.#changes, this.#registers.end(), this.#claims.end()]);
    for (const { client } of [this, ...this.nodes]) client.close();
    await Promise.all(this.nodes.map((node) => node.kill()));
  }

  async #stopWorkers(): Promise<void> {
    await Promise.all(this.#workers.map((worker) => worker.shutdown()));
    await this.#working;
  }

  /** Makes timers that are due once, at once. */
  async #makeTimers(): Promise<void> {
    for (let number = 0; !this.#isEnding; number += 1) {
      const id = `once-${number}`;
      await this.schedule(id, { at: Date.now(), task: "note", retry });
      this.#acknowledged.push(id);
      await waitMs(changePauseMs);
    }
  }
}

function explain(lie: Call<unknown, unknown> | undefined, calls: readonly Call<unknown, unknown>[]): void {
  if (lie === undefined) return;
  const story = calls.toSorted((one, other) => one.beganAt - other.beganAt).map((call) => JSON.stringify(call));
  throw new Error(`No order of these calls explains ${JSON.stringify(lie)}:\n${story.join("\n")}`);
}

/** The state of a node as of a checkpoint that is made for it, as the doctor reads it. */
async function digestOf(node: ServerProcess): Promise<{ readonly appliedIndex: number; readonly digest: string }> {
  await node.command("journal", "compact");
  const { problems, snapshots } = (await node.command("doctor")) as {
    readonly problems: readonly unknown[];
    readonly snapshots: readonly { readonly appliedIndex: number; readonly digest: string }[];
  };
  equal(problems, []);
  const [{ appliedIndex = 0, digest = "" } = {}] = snapshots;
  return { appliedIndex, digest };
}

const quiet = (): void => undefined;
const silent = { debug: quiet, info: quiet, warn: quiet, error: quiet };
