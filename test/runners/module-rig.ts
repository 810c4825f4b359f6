/** Runs module files that a test writes to a temp directory on a real thread pool. */

import { existsSync, mkdirSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { dirname, join } from "node:path";
import type { ModuleTarget } from "../../src/core/model/items/definition.ts";
import { encodePayload } from "../../src/core/model/payload.ts";
import { toLoggedError } from "../../src/core/model/runs/logged-error.ts";
import { decodeValue } from "../../src/core/values/encoded-value.ts";
import { markerByte } from "../../src/output/run-log-format.ts";
import type { AttemptHandle, AttemptResult, AttemptSpec, TargetRunner } from "../../src/ports.ts";
import { KronError } from "../../src/primitives/errors.ts";
import { ModulePool, type PoolDeps } from "../../src/runners/module/module-pool.ts";
import { ModuleRunner, type RunnerDeps } from "../../src/runners/module/module-runner.ts";
import { systemClock, toDate } from "../../src/system/system.ts";

/** A call to `log()`, `progress()` or the pool's logger. */
export type LogEntry = readonly [kind: string, ...fields: unknown[]];

/** An attempt in progress. */
export interface StartedAttempt {
  readonly outcome: Promise<AttemptResult>;
  readonly handle: AttemptHandle;
  readonly runId: string;
}

type RigDeps = PoolDeps & RunnerDeps;

/** A module runner backed by threads in this process. */
export type RigPool = ModuleRunner & { threadCount(): number };

/** The abort reason for a timeout. */
export const timeout = new KronError("KRON_RUN_TIMEOUT", "Took too long");

/** A directory of modules, and everything their runners have logged. */
export class ModuleFiles {
  readonly directory = mkdtempSync(join(tmpdir(), "kron-module-"));
  readonly logged: LogEntry[] = [];
  readonly #listeners = new Set<() => void>();
  readonly #pools: RigPool[] = [];
  #count = 0;

  /** Writes a file and returns its name. */
  write(name: string, content: string): string {
    const path = join(this.directory, name);
    mkdirSync(dirname(path), { recursive: true });
    writeFileSync(path, content);
    return name;
  }

  /**
   * Writes a module that returns "charged", then runs `crashCode` from a leftover timer. The returned function blocks
   * this thread until that's about to happen, like an app that's too busy to read the result in time. Call it once the
   * module has logged "charging".
   */
  writeLateCrash(name: string, crashCode: string): () => void {
    const [gate, mark] = [join(this.directory, `${name}.gate`), join(this.directory, `${name}.mark`)];
    this.write(
      name,
      `import { existsSync, writeFileSync } from "node:fs";
       export default ({ log }) => {
         log.info("charging");
         while (!existsSync(${JSON.stringify(gate)}));
         setTimeout(() => { writeFileSync(${JSON.stringify(mark)}, ""); ${crashCode}; }, 0);
         for (const deadline = performance.now() + 2; performance.now() < deadline; );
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
    return lines.filter((line) => line.charCodeAt(0) !== markerByte).join("\n");
  }

  deps(options: Partial<RigDeps> = {}): RigDeps {
    const log =
      (level: string) =>
      (fields: object, message: string): void =>
        this.record("log", level, message, fields);
    return {
      clock: systemClock(),
      logger: { debug: log("debug"), info: log("info"), warn: log("warn"), error: log("error") },
      output: {
        toDate,
        line: ({ runId }, level, message, fields) => this.record("line", runId, level, message, fields),
        progress: ({ runId }, { fraction, note }: { fraction?: number; note?: string }) =>
          this.record("progress", runId, fraction, note),
      },
      baseDir: this.directory,
      // A busy machine may take longer than the default to start a thread.
      loadTimeoutMs: 600_000,
      threads: 1,
      outputOf: ({ runId }) => ({ path: this.#outputPath(runId), maxBytes: 100_000 }),
      ...options,
    };
  }

  pool(options: Partial<RigDeps> = {}): RigPool {
    const deps = this.deps(options);
    const threads = new ModulePool(deps, (message, read) => {
      read?.();
      pool.receive(message);
    });
    const pool = Object.assign(new ModuleRunner(deps, threads), { threadCount: () => threads.threadCount });
    this.#pools.push(pool);
    return pool;
  }

  async closePools(): Promise<void> {
    await Promise.all(this.#pools.splice(0).map((pool) => pool.close()));
  }

  spec(path: string, options: Partial<ModuleTarget & { readonly payload: unknown }> = {}): AttemptSpec {
    this.#count += 1;
    const { payload, ...target } = options;
    return {
      itemIndex: 1,
      timerId: "job",
      jobId: "job",
      runId: `run_${this.#count}`,
      attempt: 1,
      maxAttempts: 3,
      isManual: false,
      scheduledAtMs: 1_000,
      dueAtMs: 1_001,
      startedAtMs: 1_002,
      timeoutMs: 0,
      missedCount: 0,
      payload: encodePayload(payload),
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

  record(...logged: LogEntry): void {
    this.logged.push(logged);
    for (const listener of this.#listeners) listener();
  }

  /** Resolves once a logged entry contains `content`. Relies on the test's timeout. */
  waitForLog(content: string): Promise<void> {
    return new Promise((resolve) => {
      const listener = (): void => {
        if (!JSON.stringify(this.logged).includes(content)) return;
        this.#listeners.delete(listener);
        resolve();
      };
      this.#listeners.add(listener);
      listener();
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
export function startAttempt(runner: TargetRunner, spec: AttemptSpec): StartedAttempt {
  let handle: AttemptHandle | undefined;
  const outcome = new Promise<AttemptResult>((resolve) => {
    let count = 0;
    handle = runner.start(spec, (result) => {
      count += 1;
      if (count > 1) throw new Error("The attempt finished twice");
      resolve(result);
    });
  });
  return { outcome, handle: handle as AttemptHandle, runId: spec.runId };
}

/** Formats a result as one line, such as `failed KRON_X: message`. */
export function formatResult(outcome: AttemptResult): string {
  if (outcome.kind === "succeeded")
    return `succeeded ${JSON.stringify(decodeValue(outcome.result) ?? null)} ${outcome.note ?? ""}`.trimEnd();
  const [name, message, , code] = toLoggedError(outcome.error);
  return `${outcome.kind} ${outcome.termination ?? ""}${outcome.termination === undefined ? "" : " "}${code ?? name}: ${message}`;
}
