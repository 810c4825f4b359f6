/** Runs module files that a test writes to a temp directory on a real thread pool. */

import { existsSync, mkdirSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { dirname, join } from "node:path";
import type { ModuleTarget } from "../../src/core/model/definition.ts";
import { toLoggedError } from "../../src/core/model/logged-error.ts";
import { markByte } from "../../src/logs/run-log-format.ts";
import type { AttemptEnd, AttemptHandle, AttemptOrder, TargetRunner } from "../../src/ports.ts";
import { KronError } from "../../src/primitives/errors.ts";
import { ModulePool, type PoolParts } from "../../src/runners/module/module-pool.ts";
import { ModuleRunner, type RunnerParts } from "../../src/runners/module/module-runner.ts";
import { systemClock, toDate } from "../../src/system/system.ts";

/** A call to `log()`, `progress()` or the pool's logger. */
export type Said = readonly [what: string, ...fields: unknown[]];

/** An attempt in progress. */
export interface Started {
  readonly end: Promise<AttemptEnd>;
  readonly handle: AttemptHandle;
  readonly runId: string;
}

type RigParts = PoolParts & RunnerParts;

/** A module runner backed by threads in this process. */
export type RigPool = ModuleRunner & { threadCount(): number };

/** The abort reason for a timeout. */
export const timeout = new KronError("KRON_RUN_TIMEOUT", "Took too long");

/** A directory of modules, and everything their runners have logged. */
export class ModuleFiles {
  readonly directory = mkdtempSync(join(tmpdir(), "kron-module-"));
  readonly said: Said[] = [];
  readonly #listeners = new Set<() => void>();
  readonly #pools: RigPool[] = [];
  #count = 0;

  /** Writes a file and returns its name. */
  write(name: string, text: string): string {
    const path = join(this.directory, name);
    mkdirSync(dirname(path), { recursive: true });
    writeFileSync(path, text);
    return name;
  }

  /**
   * Writes a module that returns "charged", then runs `afterwards` from a leftover timer. The returned function blocks this thread until
   * that's about to happen, like an app that's too busy to read the result in time. Call it once the module has logged "charging".
   */
  writeLateCrash(name: string, afterwards: string): () => void {
    const [gate, mark] = [join(this.directory, `${name}.gate`), join(this.directory, `${name}.mark`)];
    this.write(
      name,
      `import { existsSync, writeFileSync } from "node:fs";
       export default ({ log }) => {
         log.info("charging");
         while (!existsSync(${JSON.stringify(gate)}));
         setTimeout(() => { writeFileSync(${JSON.stringify(mark)}, ""); ${afterwards}; }, 0);
         for (const end = performance.now() + 2; performance.now() < end; );
         return "charged";
       };`,
    );
    return () => {
      writeFileSync(gate, "");
      while (!existsSync(mark));
    };
  }

  /** Returns the run's output so far. */
  outputOf(runId: string): string {
    const path = this.#outputPath(runId);
    if (!existsSync(path)) return "";
    // Leave out Kron's marker lines.
    const lines = readFileSync(path, "utf8").split("\n");
    return lines.filter((line) => line.charCodeAt(0) !== markByte).join("\n");
  }

  parts(options: Partial<RigParts> = {}): RigParts {
    const log =
      (level: string) =>
      (fields: object, message: string): void =>
        this.say("log", level, message, fields);
    return {
      clock: systemClock(),
      logger: { debug: log("debug"), info: log("info"), warn: log("warn"), error: log("error") },
      output: {
        toDate,
        line: ({ runId }, level, message, fields) => this.say("line", runId, level, message, fields),
        progress: ({ runId }, fraction, note) => this.say("progress", runId, fraction, note),
      },
      baseDir: this.directory,
      // A busy machine may take longer than the default to start a thread.
      loadTimeoutMs: 600_000,
      threads: 1,
      outputOf: ({ runId }) => ({ path: this.#outputPath(runId), bytesMax: 100_000 }),
      ...options,
    };
  }

  pool(options: Partial<RigParts> = {}): RigPool {
    const parts = this.parts(options);
    const threads = new ModulePool(parts, (message, read) => {
      read?.();
      pool.receive(message);
    });
    const pool = Object.assign(new ModuleRunner(parts, threads), { threadCount: () => threads.threadCount });
    this.#pools.push(pool);
    return pool;
  }

  async closePools(): Promise<void> {
    await Promise.all(this.#pools.splice(0).map((pool) => pool.close()));
  }

  order(path: string, options: Partial<ModuleTarget & { readonly payload: unknown }> = {}): AttemptOrder {
    this.#count += 1;
    const { payload, ...target } = options;
    return {
      slot: 1,
      timerId: "job",
      runId: `run_${this.#count}`,
      attempt: 1,
      maxAttempts: 3,
      isManual: false,
      scheduledAtMs: 1_000,
      dueAtMs: 1_001,
      startedAtMs: 1_002,
      timeoutMs: 0,
      missedCount: 0,
      payload,
      idempotencyKey: "job:1970-01-01T00:00:01.000Z",
      fencingToken: this.#count,
      target: {
        kind: "module",
        path,
        export: "default",
        isolate: "thread",
        maxHeapMb: 0,
        maxRunsPerThread: 0,
        maxMemoryBytes: 0,
        ...target,
      },
    };
  }

  say(...said: Said): void {
    this.said.push(said);
    for (const listen of this.#listeners) listen();
  }

  /** Resolves once a logged entry contains `text`. Relies on the test's timeout. */
  heard(text: string): Promise<void> {
    return new Promise((resolve) => {
      const listen = (): void => {
        if (!JSON.stringify(this.said).includes(text)) return;
        this.#listeners.delete(listen);
        resolve();
      };
      this.#listeners.add(listen);
      listen();
    });
  }

  remove(): void {
    rmSync(this.directory, { recursive: true, force: true });
  }

  #outputPath(runId: string): string {
    return join(this.directory, "logs", `${runId}.log`);
  }
}

/** Starts an attempt, and returns its handle and a promise for its result. */
export function begin(runner: TargetRunner, order: AttemptOrder): Started {
  let handle: AttemptHandle | undefined;
  const end = new Promise<AttemptEnd>((resolve, reject) => {
    let count = 0;
    handle = runner.start(order, (it) => {
      count += 1;
      if (count > 1) reject(new Error("The attempt finished twice"));
      resolve(it);
    });
  });
  return { end, handle: handle as AttemptHandle, runId: order.runId };
}

/** Formats a result as one line, such as `failed KRON_X: message`. */
export function show(end: AttemptEnd): string {
  if (end.kind === "succeeded") return `succeeded ${JSON.stringify(end.result ?? null)} ${end.note ?? ""}`.trimEnd();
  const [name, message, , code] = toLoggedError(end.error);
  return `${end.kind} ${end.ending ?? ""}${end.ending === undefined ? "" : " "}${code ?? name}: ${message}`;
}
