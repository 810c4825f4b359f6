/** One program, as it's deployed: its releases, its process, its data directory, and the services that it calls. */

import { randomBytes } from "node:crypto";
import { mkdirSync, renameSync, rmSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { pathToFileURL } from "node:url";
import { ok } from "uvu/assert";
import { quiet } from "../../scripts/harness/quiet.ts";
import type { InternalOptions } from "../../src/config/kron-options.ts";
import { nodeDisk } from "../../src/disk/node-disk.ts";
import { isKronError, Kron, type Notification, type RunContext } from "../../src/index.ts";
import type { Disk } from "../../src/ports.ts";
import { VirtualClock } from "../../src/testing.ts";
import { copyDirectory } from "../support/copy-directory.ts";
import { HookServer } from "../support/hook-server.ts";
import type { Edit, Imports, Program } from "./program.ts";
import { Services } from "./services.ts";
import { session } from "./session.ts";

const start = "2027-03-01T02:00:00Z";
const webhooks = await HookServer.start();

/** A killed process loses nothing that it has written, so syncs would only take time. */
const disk: Disk = {
  ...nodeDisk,
  syncData: (_file, done) => void setImmediate(done, null),
  syncDataNow: () => undefined,
  syncDirectory: () => undefined,
};

/** Handlers only wait for virtual time, so this clock doesn't wait for them. */
class ImpatientClock extends VirtualClock {
  constructor() {
    super(start, { workTimeout: 0, idleTurns: 4 });
  }

  override watch(startHandler: () => void): () => boolean {
    startHandler();
    return () => true;
  }
}

/** Stops the clock at the moment of the event. */
class Strike extends Error {}

interface AppProcess {
  readonly kron: Kron;
  routes?: unknown;
  isKilled?: boolean;
}

export class Production {
  readonly program: Program;
  readonly clock: VirtualClock;
  readonly services: Services;
  readonly directory: string;
  readonly dataDir: string;
  readonly alerts: string[] = [];
  /** The warnings that the current process has logged. */
  warnings: string[] = [];
  /** What has happened so far, for a failure's message. */
  readonly story: string[] = [];
  /** Added to the options of every later boot. */
  options: InternalOptions = {};
  /** The current release. */
  source: string;
  readonly #db: unknown;
  #releaseCount = 0;
  #releaseUrl = "";
  #process: AppProcess | undefined;

  constructor(program: Program, directory: string) {
    this.program = program;
    this.directory = directory;
    this.dataDir = join(directory, "data");
    this.clock = program.hasHttpTimers ? new VirtualClock(start) : new ImpatientClock();
    this.#db = structuredClone(program.db);
    this.source = `export const code = {\n${[program.app, program.seed].filter(Boolean).join(",\n")}\n};\n`;

    let hasStruck = false;
    this.services = new Services(program, this.clock, (effect) => {
      this.note(effect);
      if (effect !== program.during || hasStruck) return;
      hasStruck = true;
      this.clock.wakeAfter(500, () => {
        throw new Strike();
      });
    });
    webhooks.respond = (response) => {
      const key = String(response.req.headers["idempotency-key"]);
      const effect = `webhook on March ${new Date(this.clock.nowMs()).getUTCDate()}`;
      response.writeHead(this.services.receive(effect, key) ? 200 : 503).end();
    };
  }

  get kron(): Kron {
    ok(this.#process, "The app isn't running");
    return this.#process.kron;
  }

  get elapsedMs(): number {
    return this.clock.nowMs() - Date.parse(start);
  }

  /** Returns the line of the current release that has this text. */
  lineWith(text: string): string {
    const line = this.source.split("\n").find((each) => each.includes(text));
    ok(line, `The program has no line with ${text}`);
    return line;
  }

  note(text: string): void {
    this.story.push(`${new Date(this.clock.nowMs()).toISOString().slice(5, 19)} ${text}`);
  }

  /** Lets time pass until `elapsedMs`. Resolves to false if it stopped early, because it's time for the event. */
  async runUntil(elapsedMs: number): Promise<boolean> {
    try {
      await this.clock.advance(Math.max(0, elapsedMs - this.elapsedMs));
      return true;
    } catch (error) {
      if (error instanceof Strike) return false;
      throw error;
    }
  }

  async serve(request: (routes: unknown, db: unknown) => unknown): Promise<void> {
    await session.run("a visitor", request, this.#process?.routes, this.#db);
  }

  async install(): Promise<void> {
    this.#release([]);
    await this.seed();
    await this.boot();
  }

  async deploy(edits: readonly Edit[]): Promise<void> {
    await this.stop();
    this.#release(edits);
    await this.boot();
  }

  async seed(): Promise<void> {
    if (this.program.seed === undefined) return;
    await this.#run("seed");
    await this.stop();
  }

  boot(): Promise<void> {
    return this.#run("app");
  }

  /** Shuts down as a SIGTERM would. */
  async stop(): Promise<void> {
    const process = this.#process;
    if (process === undefined) return;
    this.#process = undefined;

    let isStopped = false;
    const stopped = process.kron.shutdown(process.isKilled ? { drain: 0 } : {}).catch((error: unknown) => {
      if (!process.isKilled || !isKronError(error, "KRON_SHUTDOWN_TIMEOUT")) throw error;
    });
    const onStopped = (): boolean => (isStopped = true);
    stopped.then(onStopped, onStopped);

    await this.clock.settle();
    for (let seconds = 0; seconds < 15 && !isStopped; seconds++) await this.clock.advance("1s");
    await stopped;
  }

  /** Stops at once, and leaves the calls in progress unanswered. */
  abandon(): Promise<void> {
    if (this.#process !== undefined) this.#process.isKilled = true;
    return this.stop();
  }

  /** Like `abandon`, but Kron writes nothing more. */
  async kill(): Promise<void> {
    const remains = join(this.directory, "remains");
    copyDirectory(this.dataDir, remains);
    await this.abandon();
    rmSync(this.dataDir, { recursive: true });
    renameSync(remains, this.dataDir);
  }

  createKron(options: InternalOptions): Kron {
    return new Kron({ logger: quiet, snapshot: "file", segmentSize: "64KiB", ...options } as InternalOptions);
  }

  /** Each release has its own directory, as on most hosts. */
  #release(edits: readonly Edit[]): void {
    for (const [from, to] of edits) {
      ok(this.source.includes(from), `The program has no ${from}`);
      this.source = this.source.replaceAll(from, to);
    }

    const directory = join(this.directory, `release-${++this.#releaseCount}`);
    mkdirSync(directory, { recursive: true });
    writeFileSync(join(directory, "app.mjs"), this.source);
    this.#releaseUrl = pathToFileURL(join(directory, "app.mjs")).href;
  }

  async #run(script: "app" | "seed"): Promise<void> {
    const { dataDir, clock } = this;
    const warnings: string[] = [];
    const logger = { ...quiet, warn: (_fields: object, message: string) => void warnings.push(message) };
    const kron = this.createKron({ dataDir, clock, disk, logger, notify: [{ task: "page" }], ...this.options });
    kron.task("page", ({ payload }: RunContext<Notification>) => void this.alerts.push(payload.text));
    kron.task("filler", () => randomBytes(8_000));

    const process: AppProcess = { kron };
    const call: Imports<unknown>["call"] = async (effect, key) => {
      const response = this.services.call(effect, key);
      await response.catch(() => undefined);
      return process.isKilled ? new Promise(() => undefined) : response;
    };

    this.#process = process;
    this.warnings = warnings;
    const now = (): Date => new Date(clock.nowMs());
    const { code } = (await import(this.#releaseUrl)) as { code: Required<Program> };
    process.routes = await code[script]({ kron, db: this.#db, call, now, webhookUrl: webhooks.url, session });
  }
}
