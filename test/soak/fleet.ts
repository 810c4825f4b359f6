/** Three app processes under load in one deployment mode, and a ledger outside of Kron that checks what they report. */

import { type ChildProcess, fork } from "node:child_process";
import { once } from "node:events";
import { readdirSync, statSync } from "node:fs";
import { join } from "node:path";
import { createInterface } from "node:readline";
import type { Readable } from "node:stream";
import { until } from "../../scripts/harness/deadline.ts";
import { PostgresServer } from "../../scripts/harness/postgres-server.ts";
import type { KronOptions } from "../../src/index.ts";
import { clusterSecret } from "../cluster/node-network.ts";
import { libraryPath } from "../support/library-path.ts";
import { allocatePeers } from "../support/modes.ts";
import { PayloadFileWatch } from "../support/payload-load.ts";
import { freshDirectory } from "../support/runtimes.ts";
import { ReplicaChecker } from "../torture/replica-checker.ts";
import { WorkflowChecker } from "../torture/workflow-checker.ts";
import type { AppFact, AppMethods, AppPlan } from "./app.ts";

/** `files` is a shared data directory. */
export type FleetMode = "files" | "postgres" | "cluster";

const slotNames = ["a", "b", "c"];
/** The number of handler calls that shows progress. */
const minProgress = 20;
/** Audits overlap by this much, because a row's time is set before it's committed. */
const auditOverlapMs = 15_000;
/** Set `TEST_BUN` to the path of a Bun executable to run the apps on it. */
const runtime = process.env.TEST_BUN
  ? { execPath: process.env.TEST_BUN, execArgv: ["--preload", join(import.meta.dirname, "bun-preload.cjs")] }
  : { execArgv: ["--expose-gc"] };

/** One app, across restarts of its process. */
export class App {
  readonly options: KronOptions;
  /** Identifies the current process. */
  name = "";
  /** The current process's log. */
  stderr = "";
  readonly #slot: string;
  readonly #fleet: Fleet;
  #startCount = 0;
  #child: ChildProcess | undefined;
  #closed: Promise<unknown[]> = Promise.resolve([0]);

  constructor(slot: string, options: KronOptions, fleet: Fleet) {
    this.#slot = slot;
    this.options = options;
    this.#fleet = fleet;
  }

  /** Starts a process on the build at `library`. Rejects with its log if it exits instead. */
  async start(library = libraryPath): Promise<void> {
    this.name = `${this.#slot}${++this.#startCount}`;
    this.stderr = "";
    const seed = this.#fleet.seed + this.#startCount * 256 + this.#slot.charCodeAt(0);
    const { hasWorkflows } = this.#fleet;
    const plan: AppPlan = { name: this.name, seed, library, options: this.options, hasWorkflows };
    const child = fork(new URL("./app.js", import.meta.url), [JSON.stringify(plan)], {
      ...runtime,
      env: { ...process.env, KRON_LOG_LEVEL: "info" },
      stdio: ["ignore", "ignore", "pipe", "pipe", "ipc"],
    });
    child.stderr?.on("data", (chunk) => (this.stderr += chunk));
    createInterface({ input: child.stdio[3] as Readable }).on("line", (line) => this.#fleet.record(JSON.parse(line)));
    this.#child = child;
    // `close` fires only after all output has been read.
    this.#closed = once(child, "close");
    await this.#response();
    if (this.#fleet.hasPayloads) await this.call("churnPayloads");
  }

  /** Only one call can be in flight. Rejects if the process has exited. */
  call<Name extends keyof AppMethods>(name: Name, ...args: Parameters<AppMethods[Name]>): ReturnType<AppMethods[Name]> {
    this.#child?.send([name, ...args], () => undefined);
    return this.#response() as ReturnType<AppMethods[Name]>;
  }

  /** Rejects if the process had already crashed, or doesn't shut down cleanly on SIGTERM. */
  async stop(signal: "SIGTERM" | "SIGKILL"): Promise<void> {
    if (signal === "SIGKILL") this.#fleet.ledger.allowRepeats(this.name);
    this.#child?.kill(signal);
    const [code] = await this.#closed;
    if (code !== (signal === "SIGTERM" ? 0 : null)) throw this.#exitError(code);
  }

  #response(): Promise<unknown> {
    return new Promise((resolve, reject) => {
      this.#child?.once("message", resolve);
      this.#closed.then(([code]) => reject(this.#exitError(code)), reject);
    });
  }

  #exitError(code: unknown): Error {
    return new Error(`${this.name} exited with ${code}:\n${this.stderr.slice(-4_000)}`);
  }
}

export class Fleet {
  readonly ledger = new ReplicaChecker();
  readonly seed: number;
  readonly apps: App[] = [];
  /** The start delays since the caller last emptied this array. */
  readonly delaysMs: number[] = [];
  readonly payloadFiles = new PayloadFileWatch();
  readonly workflows = new WorkflowChecker();
  /** Whether new processes run jobs with steps. */
  hasWorkflows = false;
  hasPayloads = false;
  #server: PostgresServer | undefined;
  readonly #auditedRows = new Set<string>();
  #auditedAtMs = 0;

  private constructor(seed: number) {
    this.seed = seed;
  }

  /** Passes a fleet that hasn't started yet to `use`, and then kills whatever is still running. */
  static async run<Result>(
    mode: FleetMode,
    seed: number,
    options: KronOptions,
    use: (fleet: Fleet) => Promise<Result>,
  ): Promise<Result> {
    const fleet = new Fleet(seed);
    const server = mode === "postgres" ? await PostgresServer.start() : undefined;
    fleet.#server = server;
    try {
      const sharedDirectory = freshDirectory();
      const peers = await allocatePeers(...slotNames);
      const storageOf = (id: string): KronOptions => {
        if (mode === "cluster") return { dataDir: freshDirectory(), cluster: { id, peers, secret: clusterSecret } };
        return server === undefined ? { dataDir: sharedDirectory } : { store: server.url };
      };
      fleet.apps.push(...slotNames.map((slot) => new App(slot, { ...options, ...storageOf(slot) }, fleet)));
      return await use(fleet);
    } finally {
      await Promise.allSettled(fleet.apps.map((app) => app.stop("SIGKILL")));
      await server?.remove();
    }
  }

  /** Starts every app on this build, with a backlog in payload files. */
  async start(): Promise<void> {
    this.#auditedAtMs = Date.now();
    await Promise.all(this.apps.map((app) => app.start()));

    await this.#countPayloadFiles();
    await (await this.leader()).call("addPayloads");
    this.hasPayloads = true;
    for (const app of this.apps) await app.call("churnPayloads");
    await this.waitForProgress();
  }

  /** The CLI flags for each copy of the data. */
  get locations(): readonly (readonly ["--data-dir" | "--store", string])[] {
    if (this.#server !== undefined) return [["--store", this.#server.url]];
    return [...new Set(this.apps.map(({ options }) => options.dataDir as string))].map((path) => ["--data-dir", path]);
  }

  record(fact: AppFact): void {
    if (fact.kind === "latency") this.delaysMs.push(fact.delayMs);
    else if (fact.kind === "workflow") this.workflows.record(fact);
    else this.ledger.record(fact);
  }

  leader(): Promise<App> {
    return until(async () => {
      const roles = await Promise.all(this.apps.map((app) => app.call("isLeader")));
      return this.apps[roles.indexOf(true)];
    }, "there is a leader");
  }

  async waitForProgress(calls = minProgress): Promise<void> {
    const before = this.ledger.startCount;
    await until(() => this.ledger.startCount > before + calls, "runs continue");
  }

  /** Copies new history into the ledger. Call it often enough that nothing is pruned first. */
  async audit(): Promise<void> {
    const nowMs = Date.now();
    const seen = new Set<string>();
    for (const row of await (await this.leader()).call("rows", this.#auditedAtMs - auditOverlapMs)) {
      const occurrence = `${row.timer} at ${row.firstMs}`;
      if (seen.has(occurrence)) this.ledger.problems.push(`${occurrence} has two outcomes`);
      seen.add(occurrence);
      const key = JSON.stringify(row);
      if (!this.#auditedRows.has(key)) this.ledger.record(row);
      this.#auditedRows.add(key);
    }
    this.#auditedAtMs = nowMs;
    await this.#countPayloadFiles();
  }

  async #countPayloadFiles(): Promise<void> {
    await this.payloadFiles.look(this.#server ?? this.locations.map(([, directory]) => directory));
  }

  /** The size of Kron's tables, or of one data directory. */
  async diskBytes(): Promise<number> {
    const query = "select sum(pg_total_relation_size(relid)) from pg_stat_user_tables";
    if (this.#server !== undefined) return Number(await this.#server.sql(query));
    const directory = this.apps[0]?.options.dataDir as string;
    // A checkpoint may delete a file while we list them.
    const sizeOf = (name: string): number => statSync(join(directory, name), { throwIfNoEntry: false })?.size ?? 0;
    return readdirSync(directory, { recursive: true, encoding: "utf8" }).reduce((sum, name) => sum + sizeOf(name), 0);
  }

  /** Lets all work finish, checks the ledger against the history, and shuts the apps down. Returns the problems. */
  async finish(): Promise<string[]> {
    for (const app of this.apps) await app.call("stopLoad");
    const leader = await this.leader();
    await until(() => leader.call("isIdle"), "all runs finish");
    await this.audit();
    await leader.call("checkPayloads");
    for (const app of [...this.apps.filter((app) => app !== leader), leader]) await app.stop("SIGTERM");
    this.ledger.finish();
    return [...this.ledger.problems, ...this.workflows.finish()];
  }
}
