/**
 * Runs three processes that share a database or a data directory. While jobs are enqueued and timers run, the processes
 * and the database are randomly killed, suspended, partitioned, and restarted. The database is also dumped, held open
 * by long transactions, and rolled back by a restore or a failover. A directory's disk fills up and stalls. Finally, one
 * more process waits for all runs to finish, and the results must be consistent.
 */

import { type ChildProcess, spawn } from "node:child_process";
import { mkdirSync, readdirSync, rmSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { createInterface } from "node:readline";
import type { Readable } from "node:stream";
import { fileURLToPath } from "node:url";
import { until } from "../../scripts/harness/deadline.ts";
import { type OpenSnapshot, PostgresServer } from "../../scripts/harness/postgres-server.ts";
import { quiet } from "../../scripts/harness/quiet.ts";
import { lockName } from "../../src/disk/files.ts";
import { readHolder } from "../../src/disk/lock.ts";
import { Kron } from "../../src/index.ts";
import { Database } from "../../src/postgres/database.ts";
import { addBacklog, checkBacklog, isStandbyMessage } from "../postgres/backlog.ts";
import { checkRaces } from "../races/check-races.ts";
import { checkSequences } from "../races/check-sequences.ts";
import { Ledger } from "../races/ledger.ts";
import { DiskSwitch } from "../support/disk-switch.ts";
import { Relay } from "../support/link.ts";
import { listAll } from "../support/list-all.ts";
import { PayloadFileWatch, seedPayloads } from "../support/payload-load.ts";
import { type Pooler, startRequestedPooler } from "../support/pooler.ts";
import { Seeded } from "../support/seeded.ts";
import type { ChainResult } from "./chain.ts";
import { checkWithDoctor } from "./doctor-check.ts";
import { seedReminders } from "./reminders.ts";
import type { ReplicaPlan } from "./replica.ts";
import { ReplicaChecker, type ReplicaFact } from "./replica-checker.ts";
import { emptyStats } from "./stats.ts";
import { WorkflowChecker, type WorkflowFact } from "./workflow-checker.ts";

const program = fileURLToPath(new URL("./replica.js", import.meta.url));
const maxRestartWaitMs = 3_000;
const replicaCount = 3;
const maxPauseMs = 1_500;
const stallMs = 500;
const maxSuspensionMs = 10_000;
/** Outlasts an attached app's lease. */
const longSuspensionMs = 14_000;
/** The longer ones count as a stall, and the longest outlasts an attached app's lease. */
const diskFaultMs = [2_000, 7_000, 14_000] as const;
const maxReadOnlyMs = 4_000;
/** The number of handler calls that shows progress after a fault. */
const minProgress = 30;
/** Longer than the replicas' lease, so no leader from before a rollback is still serving. */
const rollbackMs = 4_000;
/** Added in each direction. */
const databaseDelayMs = process.env.KRON_DISTANT === "1" ? 1 : 0;

/** Injects `rounds` faults and checks the replicas' reports. */
export async function runReplicas(
  root: string,
  seed: number,
  rounds: number,
  keepFiles: boolean,
  hasStore: boolean,
): Promise<ChainResult> {
  const caseDirectory = join(root, `seed-${seed}`);
  mkdirSync(caseDirectory);
  const fleet = new Fleet(seed, join(caseDirectory, "data"), hasStore ? await PostgresServer.start() : undefined);
  const problems = await fleet.run(rounds);
  const { stats, trace } = fleet;
  if (problems.length === 0 && !keepFiles) rmSync(caseDirectory, { recursive: true });
  else writeFileSync(join(caseDirectory, "facts.jsonl"), trace.map((line) => `${JSON.stringify(line)}\n`).join(""));
  const failure = { seed, round: stats.rounds, directory: caseDirectory, problems };
  return { stats, failure: problems.length === 0 ? undefined : failure };
}

/** Database-mode faults that don't stop a process. */
const minorFaults = ["broken statements", "read-only", "temp directory wiped", "clock step", "CPU-bound"] as const;
type MinorFault = (typeof minorFaults)[number];

interface Replica {
  readonly child: ChildProcess;
  /** The proxy between the process and the database. */
  readonly relay: Relay | undefined;
}

class Fleet {
  readonly stats = emptyStats();
  readonly trace: object[] = [];
  readonly #directory: string;
  /** Undefined if the processes share a data directory. */
  #server: PostgresServer | undefined;
  #pooler: Pooler | undefined;
  /** An unrelated transaction that stays open across rounds. */
  #transaction: OpenSnapshot | undefined;
  readonly #random: Seeded;
  readonly #checker = new ReplicaChecker();
  readonly #payloadFiles = new PayloadFileWatch();
  readonly #workflows = new WorkflowChecker();
  readonly #disk: DiskSwitch;
  readonly #ledger: Ledger;
  readonly #replicas = new Map<string, Replica>();
  readonly #starting = new Set<string>();
  /** The processes that have started an attempt since the last rollback. */
  readonly #working = new Set<string>();
  #count = 0;
  #onRestartRequested: (() => void) | undefined;

  constructor(seed: number, directory: string, server: PostgresServer | undefined) {
    this.#random = new Seeded(seed);
    this.#directory = directory;
    this.#ledger = new Ledger(`${directory}-races.log`);
    this.#disk = new DiskSwitch(directory);
    this.#server = server;
  }

  async run(rounds: number): Promise<readonly string[]> {
    const { problems } = this.#checker;
    try {
      this.#pooler = this.#server && (await startRequestedPooler(this.#server));
      if (this.#server !== undefined) await addBacklog({ store: this.#server.url });
      if (this.#server !== undefined) await seedReminders({ store: this.#server.url });
      await seedPayloads(this.#server === undefined ? { dataDir: this.#directory } : { store: this.#server.url });
      await this.#countPayloadFiles();
      for (let n = 0; n < replicaCount; n += 1) await this.#start();
      await this.#waitForProgress("at the start");
      if (this.#server !== undefined) await until(() => this.stats.standbys > 0, "there is a standby");

      while (this.stats.rounds < rounds && problems.length === 0) await this.#round();
      // A short series may end before any file has been emptied, or anything erased.
      this.#heal();
      await until(async () => {
        await this.#countPayloadFiles();
        return problems.length > 0 || (this.#payloadFiles.hasSeenBoth && this.stats.erasures > 0);
      }, "payload files are written and deleted, and an erasure finishes");
      if (problems.length === 0) await this.#drain();
    } catch (error) {
      problems.push(error instanceof Error ? error.message : String(error));
    } finally {
      for (const name of this.#replicas.keys()) await this.#stop(name, "SIGKILL");
      await this.#transaction?.close();
      await this.#pooler?.stop();
      await this.#server?.remove();
    }
    Object.assign(this.stats, { facts: this.#checker.acknowledgedCount, runs: this.#checker.startCount });
    return problems;
  }

  /** Injects one fault, sometimes without waiting for recovery. */
  async #round(): Promise<void> {
    const random = this.#random;
    const randomReplica = random.pick([...this.#replicas.keys()]);
    const victim = (random.chance(0.5) ? await this.#findLeader() : undefined) ?? randomReplica;
    const storageFaults =
      this.#server === undefined
        ? (["full", "full", "stalled", "stalled"] as const)
        : ([
            "minor-fault",
            "minor-fault",
            "minor-fault",
            "disconnect",
            "crash",
            "dump",
            "restore",
            "failover",
            "transaction",
          ] as const);
    const fault = random.pick([
      "kill",
      "kill",
      "kill-in-restart",
      "suspend",
      "suspend",
      ...storageFaults,
      "stop",
      "stop-all",
      "long-suspend",
    ] as const);
    this.stats.rounds += 1;
    this.#addToTrace({ fault, victim });
    if (["suspend", "long-suspend", "disconnect", "stop-all"].includes(fault)) this.#heal();
    // A suspended leader loses its lease, along with its own unrecorded results. Other runs wait 10 s for their
    // process.
    if (
      fault === "kill" ||
      fault === "disconnect" ||
      fault === "long-suspend" ||
      (fault === "suspend" && this.#server !== undefined)
    )
      this.#allowRepeats(victim);
    if (fault === "crash") for (const name of this.#replicas.keys()) this.#allowRepeats(name);
    switch (fault) {
      case "kill":
        this.stats.kills += 1;
        // Suspend it first, so that other processes finish work whose results it never records.
        if (random.chance(0.7)) {
          // On a busy machine, they may still be starting. With a database, we can't wait, since one may be suspended
          // or partitioned.
          if (this.#server === undefined) await until(() => this.#starting.size === 0, "all processes have started");
          this.#replicas.get(victim)?.child.kill("SIGSTOP");
          await new Promise((resolve) => setTimeout(resolve, stallMs));
        }
        await this.#stop(victim, "SIGKILL");
        await this.#start();
        break;
      case "kill-in-restart":
        await this.#killLeaderInRestart(victim);
        break;
      case "stop":
        await this.#stop(victim, "SIGTERM");
        await this.#start();
        break;
      case "stop-all": {
        const signal = random.pick(["SIGTERM", "SIGKILL"] as const);
        await Promise.all([...this.#replicas.keys()].map((name) => this.#stop(name, signal)));
        while (this.#replicas.size < replicaCount) await this.#start();
        break;
      }
      case "long-suspend":
        this.stats.suspensions += 1;
        this.#replicas.get(victim)?.child.kill("SIGSTOP");
        await new Promise((resolve) => setTimeout(resolve, longSuspensionMs));
        this.#heal();
        break;
      case "suspend":
        this.stats.suspensions += 1;
        this.#replicas.get(victim)?.child.kill("SIGSTOP");
        if (this.#server !== undefined) break;
        // A suspended process keeps its directory lock, so there's no failover.
        await new Promise((resolve) => setTimeout(resolve, random.int(0, maxSuspensionMs)));
        this.#heal();
        break;
      case "full":
      case "stalled":
        this.stats[fault === "full" ? "fullDisks" : "stalledDisks"] += 1;
        await this.#injectDiskFault(fault, victim);
        break;
      case "disconnect":
        this.stats.disconnects += 1;
        this.#replicas.get(victim)?.relay?.link.cut();
        break;
      case "minor-fault":
        this.stats.minorFaults += 1;
        await this.#injectMinorFault(random.pick(minorFaults), victim);
        break;
      case "crash":
        this.stats.crashes += 1;
        await this.#server?.stop(random.pick(["SIGKILL", "SIGINT"] as const));
        await this.#server?.restart();
        break;
      case "transaction":
        this.stats.openTransactions += 1;
        await this.#transaction?.close();
        this.#transaction = await this.#server?.openSnapshot();
        break;
      case "dump":
        if (this.#server !== undefined) await this.#startFromDump(this.#server);
        break;
      case "restore":
      case "failover":
        if (this.#server !== undefined) await this.#rollBack(this.#server, fault);
        break;
    }
    if (random.chance(0.7)) await this.#waitForProgress(`after round ${this.stats.rounds} (${fault} ${victim})`);
    await new Promise((resolve) => setTimeout(resolve, random.int(0, maxPauseMs)));
    if (random.chance(0.5)) this.#heal();
    await this.#countPayloadFiles();
  }

  /** Kills the leader just after a workflow's restart is requested. Under an earlier fault, none may be. */
  async #killLeaderInRestart(fallback: string): Promise<void> {
    const leader = (await this.#findLeader()) ?? fallback;
    const delayMs = this.#random.int(0, 5);
    await new Promise<void>((resolve) => {
      this.#onRestartRequested = resolve;
      setTimeout(resolve, maxRestartWaitMs).unref();
    });
    await new Promise((resolve) => setTimeout(resolve, delayMs));

    this.stats.kills += 1;
    this.#allowRepeats(leader);
    await this.#stop(leader, "SIGKILL");
    await this.#start();
  }

  async #countPayloadFiles(): Promise<void> {
    Object.assign(this.stats, await this.#payloadFiles.look(this.#server ?? [this.#directory]));
  }

  /** Sometimes kills a process halfway, so that another has to take over on the bad disk. */
  async #injectDiskFault(fault: "full" | "stalled", victim: string): Promise<void> {
    const halfMs = this.#random.pick(diskFaultMs) / 2;
    await until(() => this.#starting.size === 0, "all processes have started");

    this.#disk.inject(fault);
    await new Promise((resolve) => setTimeout(resolve, halfMs));
    if (this.#random.chance(0.3)) {
      this.stats.kills += 1;
      await this.#stop(victim, "SIGKILL");
    }
    await new Promise((resolve) => setTimeout(resolve, halfMs));
    this.#disk.heal(fault);

    if (this.#replicas.size < replicaCount) await this.#start();
  }

  async #injectMinorFault(minorFault: MinorFault, victim: string): Promise<void> {
    const random = this.#random;
    const { child, relay } = this.#replicas.get(victim) ?? {};
    this.#addToTrace({ minorFault });
    switch (minorFault) {
      case "broken statements": {
        this.#allowRepeats(victim);
        // Use a separate generator, so that the timing-dependent number of statements doesn't affect later faults.
        const faultRandom = new Seeded(random.int(0, 2 ** 30));
        if (relay === undefined) return;
        relay.onRequest = (_chunk, clientSocket, serverSocket) =>
          void (faultRandom.chance(0.1) && faultRandom.pick([clientSocket, serverSocket]).destroy());
        return;
      }
      case "read-only":
        for (const name of this.#replicas.keys()) this.#allowRepeats(name);
        return this.#rejectWrites(random.int(0, maxReadOnlyMs));
      case "temp directory wiped":
        // A process may be writing a file concurrently.
        for (const name of readdirSync(this.#tempDirectory))
          rmSync(join(this.#tempDirectory, name), { recursive: true, force: true, maxRetries: 10 });
        return;
      // A process ignores these two signals until it adds listeners for them.
      case "clock step":
        return void child?.kill("SIGWINCH");
      case "CPU-bound":
        return void child?.kill("SIGURG");
    }
  }

  async #rejectWrites(ms: number): Promise<void> {
    const database = Database.open(`${this.#server?.url}?options=-c%20default_transaction_read_only%3Doff`);
    for (const value of ["on", "off"]) {
      await database.query(`alter system set default_transaction_read_only = ${value}`);
      await database.query("select pg_reload_conf()");
      if (value === "on") await new Promise((resolve) => setTimeout(resolve, ms));
    }
    await database.close();
  }

  /** The processes' temporary directory. */
  get #tempDirectory(): string {
    const directory = `${this.#directory}-temporary`;
    mkdirSync(directory, { recursive: true });
    return directory;
  }

  /**
   * Takes a dump that spans a checkpoint, restores it into another database, and checks that it has all the earlier
   * jobs.
   */
  async #startFromDump(server: PostgresServer): Promise<void> {
    this.stats.dumps += 1;
    this.#heal();
    const expected = this.#checker.jobTimerIds;
    const snapshot = await server.openSnapshot();
    const snapshotQuery = "select string_agg(concat(epoch, number), ' ') from kron.snapshot where part = -1";
    try {
      const snapshotsBefore = await server.sql(snapshotQuery);
      await until(async () => (await server.sql(snapshotQuery)) !== snapshotsBefore, "a snapshot is written");
      const store = server.url.replace(/[^/]*$/, "restored");
      await server.sql("drop database if exists restored; create database restored");
      await server.restore("kron", await server.dump("kron", snapshot), store);
      const kron = new Kron({ store, logger: quiet });
      await kron.start();
      const found = new Set<string>();
      for (const tenant of [null, "acme", "globex"]) {
        for (const { id } of await listAll(tenant === null ? kron : kron.tenant(tenant))) found.add(`${tenant}/${id}`);
      }
      await kron.shutdown();
      for (const timer of expected)
        if (!found.has(timer)) this.#checker.problems.push(`The dump is missing job ${timer}`);
    } finally {
      await snapshot.close();
    }
  }

  /** Makes the database lose its latest changes, sometimes also killing every process that knew about them. */
  async #rollBack(server: PostgresServer, method: "restore" | "failover"): Promise<void> {
    const checker = this.#checker;
    this.stats.rollbacks += 1;
    this.#heal();
    checker.mayLoseWrites = true;
    this.#ledger.record({ kind: "rollback-start" });
    const standbyRelay = await Relay.to(server.port);
    const earlier = await (method === "restore" ? server.dump("kron") : server.startStandby(standbyRelay.port));
    standbyRelay.close();
    await this.#waitForProgress("before a rollback");
    const { warned } = checker;
    for (const name of this.#replicas.keys()) this.#allowRepeats(name);
    if (this.#random.chance(0.5)) for (const name of [...this.#replicas.keys()]) await this.#stop(name, "SIGKILL");
    if (typeof earlier === "string") {
      // The restore can deadlock with a replica's statement that locks the tables in a different order.
      const restore = () =>
        server.restore("kron", earlier).then(
          () => true,
          (error) => (/deadlock/.test(String(error)) ? false : Promise.reject(error)),
        );
      await until(restore, "the dump is restored");
    } else {
      await server.remove();
      this.#server = earlier;
      await earlier.promote();
      await this.#pooler?.stop();
      this.#pooler = await startRequestedPooler(earlier);
      for (const { relay } of this.#replicas.values())
        if (relay !== undefined) relay.target = (this.#pooler ?? earlier).port;
    }
    while (this.#replicas.size < replicaCount) await this.#start();
    await until(() => checker.warned > warned, `the ${method} is reported`);
    // An attempt whose result was lost only runs again once its process has reconnected.
    this.#working.clear();
    await until(() => [...this.#replicas.keys()].every((name) => this.#working.has(name)), "all processes run jobs");
    await new Promise((resolve) => setTimeout(resolve, rollbackMs));
    checker.mayLoseWrites = false;
    this.#ledger.record({ kind: "rollback-end" });
  }

  /** Tells both checkers that a fault may cost a process its lease. */
  #allowRepeats(name: string): void {
    this.#checker.allowRepeats(name);
    this.#ledger.record({ kind: "cut-off" }, this.#replicas.get(name)?.child.pid);
  }

  /** Returns the process that holds the lease or the directory lock, if known. */
  async #findLeader(): Promise<string | undefined> {
    const pid =
      this.#server === undefined
        ? readHolder(join(this.#directory, lockName))
        : Number(await this.#server.sql("select address::json ->> 'pid' from kron.head"));
    return [...this.#replicas].find(([, { child }]) => child.pid === pid)?.[0];
  }

  /** Resumes all processes and restores their connections. */
  #heal(): void {
    this.#ledger.record({ kind: "healed" });
    for (const { child, relay } of this.#replicas.values()) {
      child.kill("SIGCONT");
      if (relay === undefined) continue;
      relay.link.restore();
      relay.link.delayMs = databaseDelayMs;
      relay.onRequest = undefined;
    }
  }

  #waitForProgress(when: string): Promise<true> {
    const before = this.#checker.startCount;
    const { problems } = this.#checker;
    return until(() => problems.length > 0 || this.#checker.startCount > before + minProgress, `runs continue ${when}`);
  }

  /** Shuts down all replicas gracefully, then starts a final one to report the end state. */
  async #drain(): Promise<void> {
    this.#heal();
    for (const name of this.#replicas.keys()) await this.#stop(name, "SIGTERM");
    const last = await this.#start(true);
    let hasExited = false;
    // `close` fires only after all output has been read.
    last.once("close", () => {
      hasExited = true;
    });
    const { problems } = this.#checker;
    // The report grows with the number of rounds, so the deadline applies to each row of it.
    while (problems.length === 0 && !hasExited) {
      const before = this.#checker.rowCount;
      await until(() => problems.length > 0 || hasExited || this.#checker.rowCount > before, "all runs finish");
    }
    if (problems.length > 0) return;
    this.#checker.finish();
    const lines = this.#ledger.read();
    const [races, sequences] = [checkRaces(lines), checkSequences(lines)];
    problems.push(...races.problems, ...sequences.problems, ...this.#workflows.finish());
    Object.assign(this.stats, this.#workflows.counts);
    this.stats.orderedSteps = sequences.stepCount;
    this.stats.racingCalls = races.callCount;

    const location =
      this.#server === undefined
        ? (["--data-dir", this.#directory] as const)
        : (["--store", this.#server.url] as const);
    const expected = { mayBeEmpty: false, mayHaveFailedSync: false, isSettled: true };
    problems.push(...(await checkWithDoctor(location, expected, false)));
    if (this.#server !== undefined) await checkBacklog({ store: this.#server.url });
  }

  #addToTrace(fact: object): void {
    this.trace.push({ atMs: Date.now(), ...fact });
  }

  /**
   * Returns an environment in which a process and its threads seem to have their own PID namespace, so nobody can ask
   * the OS about it.
   */
  #fakeContainer(): NodeJS.ProcessEnv {
    const preload = `${this.#directory}-container-${this.#count}.cjs`;
    writeFileSync(
      preload,
      `const fs = require("node:fs");
      const { readlinkSync } = fs;
      fs.readlinkSync = (path) => (path === "/proc/self/ns/pid" ? "pid:[${this.#count}]" : readlinkSync(path));`,
    );
    return { NODE_OPTIONS: `--require ${JSON.stringify(preload)}` };
  }

  async #start(shouldDrain = false): Promise<ChildProcess> {
    const server = this.#server;
    const relay = server && (await Relay.to((this.#pooler ?? server).port));
    if (relay !== undefined) relay.link.delayMs = databaseDelayMs;
    const url = server?.url.replace(`:${server.port}`, `:${relay?.port}`);
    this.#count += 1;
    const name = `r${this.#count}`;
    const plan: ReplicaPlan = {
      url,
      dataDir: this.#directory,
      ledger: this.#ledger.path,
      name,
      seed: this.#random.int(0, 2 ** 30),
      shouldDrain,
    };
    const isRemote = server !== undefined && plan.seed % 2 === 0;
    const child = spawn(process.execPath, [program, JSON.stringify(plan)], {
      stdio: ["ignore", "inherit", "inherit", "pipe"],
      env: {
        ...process.env,
        TMPDIR: this.#tempDirectory,
        ...(server === undefined && this.#disk.env),
        ...(isRemote && this.#fakeContainer()),
      },
    });
    this.#addToTrace({ name, pid: child.pid, isRemote });
    this.#replicas.set(name, { child, relay });
    let hasReported = false;
    this.#starting.add(name);
    createInterface({ input: child.stdio[3] as Readable }).on("line", (line) => {
      const fact = JSON.parse(line) as ReplicaFact | WorkflowFact | { readonly kind: "erased" };
      this.#addToTrace({ name, ...fact });
      if (fact.kind === "erased") {
        this.stats.erasures += 1;
        return;
      }
      if (fact.kind === "log") {
        if (isStandbyMessage(fact.message)) this.stats.standbys += 1;
        if (fact.wasStandby === true) this.stats.keptStates += 1;
        return;
      }

      hasReported = true;
      this.#starting.delete(name);
      if (fact.kind === "started") this.#working.add(name);
      if (fact.kind === "workflow" && fact.type === "restarting") this.#onRestartRequested?.();
      if (fact.kind === "workflow") this.#workflows.record(fact, this.#checker.mayLoseWrites);
      else this.#checker.record(fact);
    });
    child.once("exit", (code, signal) => {
      this.#addToTrace({ name, code, signal });
      this.#starting.delete(name);
      // A process that's stopped while it has no connection fails to start, and exits with an error.
      const isExpected = code === 0 || (!hasReported && !this.#replicas.has(name));
      if (signal === null && !isExpected) this.#checker.problems.push(`${name} exited unexpectedly with code ${code}`);
      if (signal !== null && this.#replicas.has(name)) this.#checker.problems.push(`${name} was killed by ${signal}`);
    });
    return child;
  }

  async #stop(name: string, signal: "SIGTERM" | "SIGKILL"): Promise<void> {
    const replica = this.#replicas.get(name);
    this.#replicas.delete(name);
    if (replica === undefined) return;
    const { child, relay } = replica;
    let hasExited = false;
    // `close` fires only after all output has been read.
    child.once("close", () => {
      hasExited = true;
    });
    if (signal === "SIGKILL") {
      this.#checker.allowRepeats(name);
      this.#ledger.record({ kind: "killed" }, child.pid);
    }
    child.kill(signal);
    child.kill("SIGCONT");
    relay?.link.restore();
    if (child.exitCode === null && child.signalCode === null)
      await until(() => hasExited, `${name} exits on ${signal}`);
    relay?.close();
  }
}
