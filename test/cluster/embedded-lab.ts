/**
 * Three apps with `new Kron({ cluster })`, each in its own process, and a checker that compares their ledger with
 * Kron's history.
 */

import assert from "node:assert/strict";
import { type ChildProcess, fork } from "node:child_process";
import { once } from "node:events";
import { readFileSync } from "node:fs";
import { Deadline, until } from "../../scripts/harness/deadline.ts";
import type { ClusterView } from "../../src/core/views/cluster-view.ts";
import { IpcClient } from "../../src/ipc/client.ts";
import { maxClockSkewMs } from "../../src/raft/log/peers.ts";
import { systemClock } from "../../src/system/system.ts";
import { kronAsync } from "../bin/kron-process.ts";
import { checkRaces } from "../races/check-races.ts";
import { Ledger } from "../races/ledger.ts";
import { DiskSwitch } from "../support/disk-switch.ts";
import { freshDirectory } from "../support/runtimes.ts";
import { Seeded } from "../support/seeded.ts";
import type { KronOptions } from "../support/shipped.ts";
import { WorkflowChecker } from "../torture/workflow-checker.ts";
import type { AppMethods, LedgerLine } from "./embedded-app.ts";
import { clusterSecret, type NodeEndpoints, type NodeNetwork } from "./node-network.ts";
import { allocateEndpoints } from "./proxy-network.ts";

const everyMs = 500;
const batchSize = 10;
const laterId = "in-three-hours";
const callTimeoutMs = 120_000;

/** The racing workload's ledger, and the source of its seeds. */
interface Races {
  readonly ledger: Ledger;
  readonly random: Seeded;
}

/** One app and its data directory, across restarts of its process. */
export class AppProcess {
  readonly name: string;
  readonly dataDir = freshDirectory();
  /** Only works in a lab with the racing workload. */
  readonly disk = new DiskSwitch(this.dataDir);
  readonly endpoints: NodeEndpoints;
  child: ChildProcess | undefined;
  stderr = "";
  readonly #args: readonly string[];
  readonly #races: Races | undefined;
  readonly #pending = new Map<number, (result: unknown) => void>();
  #callCount = 0;
  #exited: Promise<unknown[]> = Promise.resolve([]);

  constructor(
    name: string,
    endpoints: NodeEndpoints,
    peers: Record<string, string>,
    ledger: string,
    options: KronOptions,
    races?: Races,
  ) {
    this.#races = races;
    this.name = name;
    this.endpoints = endpoints;
    const cluster = { id: name, peers, secret: clusterSecret, listen: endpoints.raft };
    this.#args = [ledger, JSON.stringify({ ...options, dataDir: this.dataDir, cluster })];
  }

  spawn(env: NodeJS.ProcessEnv = {}): void {
    const raceArgs = this.#races ? [this.#races.ledger.path, String(this.#races.random.int(0, 2 ** 30))] : [];
    const child = fork(new URL("./embedded-app.js", import.meta.url), [...this.#args, ...raceArgs], {
      env: { ...process.env, KRON_LOG_LEVEL: "info", ...(this.#races && this.disk.env), ...env },
      stdio: ["ignore", "ignore", "pipe", "ipc"],
    });
    child.stderr?.on("data", (chunk) => (this.stderr += chunk));
    child.on("message", ([callId, result]: [number, unknown]) => this.#pending.get(callId)?.(result ?? undefined));
    this.#exited = once(child, "exit");
    this.child = child;
  }

  /** Calls a method once the app has started. Rejects if the app exits first or the call times out. */
  call<Name extends keyof AppMethods>(name: Name, ...args: Parameters<AppMethods[Name]>): ReturnType<AppMethods[Name]> {
    const callId = ++this.#callCount;
    const response = new Promise<unknown>((resolve, reject) => {
      this.#pending.set(callId, resolve);
      this.#exited.then(() => reject(new Error(`${this.name} exited during ${name}()`)), reject);
      this.child?.send([callId, name, ...args], () => undefined);
    });
    return withTimeout(response, `${name}(${args.join().slice(0, 50)}) on ${this.name}`) as ReturnType<
      AppMethods[Name]
    >;
  }

  /** Sends a signal, and resolves to the exit code. Rejects if the app had crashed, or doesn't exit. */
  async stop(signal: NodeJS.Signals = "SIGKILL"): Promise<unknown> {
    const { child } = this;
    this.child = undefined;
    if (signal === "SIGKILL") this.#races?.ledger.record({ kind: "killed" }, child?.pid);
    assert.ok(child?.kill(signal) !== false, `${this.name} has crashed`);
    return (await withTimeout(this.#exited, `The shutdown of ${this.name}`).finally(() => child?.kill("SIGKILL")))[0];
  }

  /** Returns the cluster as this app's node sees it, or undefined if it doesn't respond. */
  async view(): Promise<ClusterView | undefined> {
    const client = await IpcClient.connect(this.dataDir, { clock: systemClock(), deadlineMs: 5_000 }).catch(
      () => undefined,
    );
    const view = await client?.call("cluster.status").catch(() => undefined);
    await client?.close();
    return view as ClusterView | undefined;
  }
}

/** An embedded cluster under test. */
export class EmbeddedLab {
  readonly apps: readonly AppProcess[];
  readonly #ledger: string;
  readonly #raceLedger: Ledger | undefined;
  #isLoaded = false;

  private constructor(apps: readonly AppProcess[], ledger: string, raceLedger: Ledger | undefined) {
    this.apps = apps;
    this.#raceLedger = raceLedger;
    this.#ledger = ledger;
  }

  /**
   * Starts three apps, and waits until all of their nodes are voters. Without `network`, they connect directly. With
   * `raceSeed`, the load includes the racing workload, workflows, and a backlog of large payloads.
   */
  static async start(options: KronOptions = {}, network?: NodeNetwork, raceSeed?: number): Promise<EmbeddedLab> {
    const allocate = async (name: string) => [name, await (network?.allocate() ?? allocateEndpoints())] as const;
    const nodes = await Promise.all(["n1", "n2", "n3"].map(allocate));
    const peers = Object.fromEntries(nodes.map(([name, { address }]) => [name, address]));
    const ledger = `${freshDirectory()}.jsonl`;
    const races =
      raceSeed === undefined
        ? undefined
        : { ledger: new Ledger(`${freshDirectory()}-races.log`), random: new Seeded(raceSeed) };
    const lab = new EmbeddedLab(
      nodes.map(([name, endpoints]) => new AppProcess(name, endpoints, peers, ledger, options, races)),
      ledger,
      races?.ledger,
    );
    // Don't poll until the apps have started, because under emulation, that competes with them for the CPU.
    await lab.withLogsOnFailure(() => lab.restart(lab.apps).then(() => lab.waitUntilHealthy()));
    return lab;
  }

  /** Makes every app enqueue jobs and run a recurring timer, until `stopAndVerify`. */
  async startLoad(): Promise<void> {
    this.#isLoaded = true;
    await this.apps[0]?.call("scheduleLater", laterId);
    if (this.#raceLedger !== undefined) await this.apps[0]?.call("addPayloads");
    for (const app of this.apps) await app.call("startLoad", everyMs);
  }

  /** Starts apps that have exited, and resolves once they have a leader. */
  async restart(apps: readonly AppProcess[], env: NodeJS.ProcessEnv = {}): Promise<void> {
    for (const app of apps) app.spawn(env);
    await this.resumeLoad(apps);
  }

  /** Restarts the load on any of `apps` that were respawned. Resolves once they have a leader. */
  async resumeLoad(apps = this.apps): Promise<void> {
    await Promise.all(apps.map((app) => (this.#isLoaded ? app.call("startLoad", everyMs) : app.call("runCount"))));
  }

  /** Waits until one of `apps` is the leader, and returns it along with the rest. */
  async roles(apps = this.apps): Promise<{ readonly leader: AppProcess; readonly others: readonly AppProcess[] }> {
    const leader = await until(async () => {
      const views = await Promise.all(apps.map((app) => app.view()));
      return apps[views.findIndex((view) => view !== undefined && view.leaderId === view.nodeId)];
    }, "there is a leader");
    return { leader, others: apps.filter((app) => app !== leader) };
  }

  /** Resolves once the leader reports exactly three nodes, all of them healthy voters. */
  async waitUntilHealthy(): Promise<void> {
    await until(async () => {
      const nodes = (await (await this.roles()).leader.view())?.nodes ?? [];
      return nodes.length === 3 && nodes.every(({ role, health }) => role !== "learner" && health === "ok");
    }, "all nodes are healthy");
    this.#raceLedger?.record({ kind: "healed" });
  }

  /** Tells the checker that a fault may cost `apps` their leases, until the cluster is healthy again. */
  allowLostLeases(apps: readonly AppProcess[]): void {
    for (const { child } of apps) this.#raceLedger?.record({ kind: "cut-off" }, child?.pid);
  }

  /** Checks that each of `apps` can enqueue a job and see it succeed, and that the recurring timer is keeping up. */
  async checkProgress(apps = this.apps): Promise<void> {
    const startMs = Date.now();
    const check = async (app: AppProcess): Promise<void> => {
      const id = await until(() => app.call("enqueue"), `${app.name} has enqueued a job`);
      assert.strictEqual(await app.call("finished", id), "completed");
    };
    await Promise.all(apps.map(check));
    const isNewTick = (line: LedgerLine): boolean =>
      line.kind === "executed" && line.timerId === "tick" && line.scheduledAtMs >= startMs;
    if (this.#isLoaded) await until(() => this.#readLedger().some(isNewTick), "the recurring timer has caught up");
  }

  #readLedger(): LedgerLine[] {
    // The last line is either empty or still being written.
    const lines = readFileSync(this.#ledger, "utf8").split("\n").slice(0, -1);
    return lines.map((line) => JSON.parse(line));
  }

  /** Stops the load, checks the ledger against the history, and shuts the apps down. Returns the workload's counts. */
  async stopAndVerify(): Promise<
    Record<"jobs" | "occurrences" | "racing calls" | "replayed steps" | "children", number>
  > {
    for (const app of this.apps) await app.call("stopLoad");
    const { leader } = await this.roles();
    await leader.call("drainRaces");
    if (this.#raceLedger !== undefined) await leader.call("checkPayloads");
    const races = checkRaces(this.#raceLedger?.read() ?? []);
    assert.deepEqual(races.problems, [], `${races.problems.join("\n")}\nSee ${this.#raceLedger?.path}`);

    await leader.call("drainWorkflows");
    const workflows = new WorkflowChecker();
    for (const line of this.#readLedger()) if (line.kind === "workflow") workflows.record(line);
    assert.deepEqual(workflows.finish(), []);

    const jobs = this.#readLedger().flatMap((line) => (line.kind === "acknowledged" ? [line.timerId] : []));
    await inBatches(jobs, (id) => leader.call("finished", id));
    await until(async () => (await leader.call("runCount")) === 0, "all runs have finished");
    const executions = this.#readLedger().filter((line) => line.kind === "executed");
    const [ticks = [], ...histories] = await inBatches(["tick", ...jobs], (id) => leader.call("history", id));

    assertUnique(
      executions.map(({ fencingToken }) => fencingToken),
      "a fencing token was used twice",
    );
    assertUnique(
      executions.map(({ runId, attempt }) => `${runId} ${attempt}`),
      "an attempt ran twice",
    );
    const runs = new Map(executions.map(({ runId, timerId, scheduledAtMs }) => [runId, `${timerId} ${scheduledAtMs}`]));
    assertUnique([...runs.values()], "an occurrence has two runs");
    const bootMs = Date.now() - Number(process.hrtime.bigint()) / 1e6;
    assert.deepEqual(
      executions.filter(
        ({ timerId, scheduledAtMs, monotonicMs }) =>
          timerId === laterId || scheduledAtMs > bootMs + monotonicMs + maxClockSkewMs,
      ),
      [],
      "a run started early",
    );
    for (const [index, history] of histories.entries())
      assert.deepEqual(
        history.map(({ outcome }) => outcome),
        ["SUCCEEDED"],
        `acknowledged job ${jobs[index]} succeeded exactly once`,
      );
    const lastTokens = new Map<string | undefined, number>();
    for (const { runId, fencingToken } of executions)
      lastTokens.set(runId, Math.max(fencingToken, lastTokens.get(runId) ?? 0));
    for (const { runId, result } of [...ticks, ...histories.flat()])
      assert.strictEqual(result, lastTokens.get(runId), `the result of ${runId} is from its last attempt`);
    let dueMs: number | undefined;
    for (const { scheduledAtMs, lastScheduledAtMs } of ticks.toSorted((a, b) => a.scheduledAtMs - b.scheduledAtMs)) {
      assert.strictEqual(scheduledAtMs, dueMs ?? scheduledAtMs, "each due time has exactly one outcome");
      dueMs = lastScheduledAtMs + everyMs;
    }

    for (const app of this.apps) assert.strictEqual(await app.stop("SIGTERM"), 0, `${app.name} shuts down cleanly`);
    for (const { dataDir } of this.apps) {
      const { exitCode, stdout } = await kronAsync(["doctor", "--data-dir", dataDir]);
      assert.strictEqual(exitCode, 0, stdout);
    }
    const { replayedSteps, childResults } = workflows.counts;
    return {
      jobs: jobs.length,
      occurrences: ticks.length,
      "racing calls": races.callCount,
      "replayed steps": replayedSteps,
      children: childResults,
    };
  }

  /** Runs `action`. If it throws, prints the tail of each app's log and kills the apps. */
  async withLogsOnFailure<Result>(action: () => Promise<Result>): Promise<Result> {
    try {
      return await action();
    } catch (error) {
      for (const { name, stderr } of this.apps) console.log(`${name}:\n${stderr.slice(-4_000)}`);
      await Promise.allSettled(this.apps.map((app) => app.stop()));
      throw error;
    }
  }

  /** Kills any remaining apps. */
  async close(): Promise<void> {
    await Promise.all(this.apps.map((app) => app.stop()));
  }
}

/** On an overloaded machine, sending a thousand calls together would starve the nodes of CPU, and cause elections. */
async function inBatches<Result>(ids: readonly string[], call: (id: string) => Promise<Result>): Promise<Result[]> {
  const results: Result[] = [];
  for (let from = 0; from < ids.length; from += batchSize)
    results.push(...(await Promise.all(ids.slice(from, from + batchSize).map(call))));
  return results;
}

function withTimeout<Result>(pending: Promise<Result>, description: string): Promise<Result> {
  return new Promise((resolve, reject) => {
    const deadline = new Deadline(callTimeoutMs, () => reject(new Error(`${description} timed out`)));
    void pending.then(resolve, reject).finally(() => deadline.clear());
  });
}

function assertUnique(values: readonly unknown[], message: string): void {
  const seen = new Set<unknown>();
  assert.deepEqual(
    values.filter((value) => seen.size === seen.add(value).size),
    [],
    message,
  );
}
