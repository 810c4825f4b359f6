/**
 * Follows the process that holds a data directory's lock. When that process exits, this one may take the lock and open
 * an engine, which its app then attaches to like any other.
 */

import type { AppAttempts } from "../../attach/app-attempts.ts";
import type { DialedLeader } from "../../attach/app-connection.ts";
import { spoolResults } from "../../attach/app-processes.ts";
import { startDirectoryHeartbeat } from "../../attach/directory-heartbeat.ts";
import { nodeDisk } from "../../disk/node-disk.ts";
import { FromApp } from "../../engine/apps/app-protocol.ts";
import type { IpcClient } from "../../ipc/client.ts";
import { readJournalInfo } from "../../journal/inspect.ts";
import { KronError } from "../../primitives/errors.ts";
import { randomId, systemRandom } from "../../system/system.ts";
import type { LocalRuntime, LocalRuntimeDeps } from "../runtimes/local-runtime.ts";
import type { Election } from "./election.ts";

/** Opens an engine. `isOwn` recognizes the key of this process's app. */
type OpenEngine = (isOwn: (key: string) => boolean) => Promise<LocalRuntime>;

export class DirectoryElection implements Election {
  readonly location: string;
  readonly callTimeoutMs = 10_000;
  readonly #deps: LocalRuntimeDeps;
  readonly #openEngine: OpenEngine | undefined;
  readonly #key = randomId(systemRandom(), 16);
  #isAttached = false;
  #engine: LocalRuntime | undefined;
  #takingOver: Promise<void> | undefined;
  #lastLeader: IpcClient["server"] | undefined;
  #phase: "starting" | "ready" | "draining" | "closed" = "starting";
  #stopHeartbeat: (() => void) | undefined;
  #onFailed: () => void = () => undefined;

  /** Without `openEngine`, this process never leads. It rejects with `KRON_DIR_LOCKED` while another one does. */
  constructor(dataDir: string, deps: LocalRuntimeDeps, openEngine?: OpenEngine) {
    this.location = dataDir;
    this.#deps = deps;
    this.#openEngine = openEngine;
  }

  get isLeading(): boolean {
    return this.#engine !== undefined;
  }

  get sharesEventLoop(): boolean {
    return this.isLeading;
  }

  get isFailed(): boolean {
    return this.#engine?.isFailed === true;
  }

  get unreachable(): KronError {
    const problem = this.#lastLeader === undefined ? "Cannot reach" : "Lost the connection to";
    return new KronError("KRON_UNREACHABLE", `${problem} the leader of ${this.location}`, {
      hint: "Kron reconnects automatically. Try again in a moment",
    });
  }

  /** This process's own engine emits its events directly. */
  forwardsEvent(): boolean {
    return !this.isLeading;
  }

  readonly dial = async (): Promise<DialedLeader> => ({
    endpoint: this.location,
    startHeartbeat: this.isLeading ? undefined : (_, attempts) => this.#startHeartbeat(attempts),
    key: this.isLeading ? this.#key : undefined,
    onAttached: async (client) => {
      this.#lastLeader = client.server;
      this.#isAttached = true;
      client.onClose(() => {
        this.#isAttached = false;
      });

      // An engine that shares the app's event loop doesn't count the time that it's blocked.
      if (this.isLeading) this.#stopHeartbeat?.();
    },
  });

  /** The heartbeat outlives the connection, because reconnecting takes many turns of an event loop that may be busy. */
  #startHeartbeat(attempts: AppAttempts): () => void {
    const isCutOff = (): boolean => !this.#isAttached && attempts.tokens.length > 0;
    this.#stopHeartbeat ??= startDirectoryHeartbeat(this.location, attempts, this.#deps.settings.logger, isCutOff);
    return () => undefined;
  }

  async takeOver(): Promise<boolean> {
    // A supervisor or a server is expected to come back.
    if (this.#openEngine === undefined || this.#lastLeader?.mode !== "embedded") return false;
    if (this.isLeading || this.#phase === "closed") return false;

    this.#requireJournal(this.#lastLeader.uuid);
    this.#takingOver = this.#lead(this.#openEngine);
    await this.#takingOver;
    return true;
  }

  async #lead(openEngine: OpenEngine): Promise<void> {
    const { settings, events } = this.#deps;
    const engine = await openEngine((key) => key === this.#key);

    // An engine that its own app can't reach would only keep the lock from other processes.
    await engine.requireServing().catch(async (error: unknown) => {
      await engine.closeNow();
      throw error;
    });

    this.#engine = engine;
    settings.logger.warn({}, `This process is now the leader of ${this.location}`);
    events.subscribe(new Set(["error"]), () => this.#onFailed());

    if (this.#phase === "ready") await engine.ready();
    else if (this.#phase === "draining") void engine.drain();
  }

  /** Throws if the journal is missing, since becoming the leader would create an empty one. */
  #requireJournal(expected: string): void {
    const { disk = nodeDisk } = this.#deps.settings;
    const uuid = disk.exists(this.location) ? readJournalInfo(this.location, disk).uuid : undefined;
    const actual = Buffer.from(uuid ?? []).toString("hex");
    if (actual === expected) return;

    const problem = actual === "" ? "the journal is missing from" : "there's a different journal in";
    throw new KronError("KRON_DIR_LOST", `Kron has stopped because ${problem} ${this.location}`, {
      hint: "Put the original journal back and this process will resume automatically. To start over without its data, restart the process",
    });
  }

  onFailed(listener: () => void): void {
    this.#onFailed = listener;
  }

  async onReady(): Promise<void> {
    if (this.#phase !== "starting") return;
    this.#phase = "ready";
    await this.#engine?.ready();
  }

  async onDrain(appDrained: Promise<void>): Promise<boolean> {
    this.#phase = "draining";
    await Promise.all([appDrained, this.#engine?.drain()]);
    return this.#engine?.isDrained === true;
  }

  async close(timeoutMs: number, attempts?: AppAttempts): Promise<void> {
    this.#phase = "closed";
    this.#stopHeartbeat?.();

    // The next leader reads these, so the work isn't repeated.
    if (attempts !== undefined && this.#deps.settings.role !== "producer")
      spoolResults(this.location, attempts.id, [...attempts.results, [FromApp.LEAVE]]);

    await this.#takingOver?.catch(() => undefined);
    await this.#engine?.close(timeoutMs);
  }
}
