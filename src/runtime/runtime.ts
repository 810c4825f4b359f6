/** The runtime behind a `Kron`: an engine in this process, or a connection to one. */

import type { FinishedOptions, RunResult } from "../api/contract/finished.ts";
import type { AnswerOf, InputOf } from "../api/contract/operations.ts";
import type { RuntimeView } from "../api/contract/results.ts";
import type { ImplementedName } from "../api/handlers/handlers.ts";
import type { RawOptions } from "../core/options/option-parser.ts";
import type { TaskLimit } from "../core/policy/task-limit.ts";
import type { ScheduleResult } from "../engine/commands/commands.ts";
import type { Registration } from "../engine/commands/registration.ts";
import type { Callback } from "../runners/callback-context.ts";

/** The figures of `kron.runtime()`. */
export type RuntimeFigures = Omit<RuntimeView, "state" | "dataDir">;

/** The function of a task. */
export interface NamedFunction {
  readonly callback: Callback;
  /** Undefined for none. */
  readonly limit: TaskLimit | undefined;
  /** The checked options for runs whose timer or job does not set them. */
  readonly attempts: RawOptions;
}

/** The calls that are also possible before the start. */
export type TimerCalls = Pick<Runtime, "schedule" | "ask">;

/** A started runtime. `Kron` documents the methods of the same names. */
export interface Runtime {
  /** Whether a sync failed, so that nothing more is acknowledged. */
  readonly isFailed: boolean;
  /** Whether the engine is in this process. */
  readonly hasEngine: boolean;
  /** Schedules a timer, with a callback if that is its target. */
  schedule(registration: Registration, callback: Callback | undefined): Promise<ScheduleResult>;
  /** Registers callbacks for recorded timers, and drops all others. */
  register(byTimer: ReadonlyMap<string, Callback>): Promise<void>;
  /** Carries out an operation of `src/api/handlers/handlers.ts`. Ids include their tenant. */
  ask<Name extends ImplementedName>(name: Name, input: InputOf<Name>): Promise<AnswerOf<Name>>;
  /** Executes runs of timers with this task with a function. */
  task(name: string, task: NamedFunction): void;
  /**
   * Makes jobs as one change. `areIdsNew`: Kron has just made their ids, and no runtime has seen them. That saves a search among the
   * ended ids.
   */
  enqueue(jobs: readonly Registration[], areIdsNew?: boolean): Promise<readonly ScheduleResult[]>;
  /** Resolves with the end of a run of the timer, once it has ended. */
  finished(timerId: string, options: FinishedOptions): Promise<RunResult>;
  checkpoint(): Promise<void>;
  figures(): Promise<RuntimeFigures>;
  /** Resolves when everything that was scheduled before the start is durable. */
  ready(): Promise<void>;
  /** Call it when listeners of events have changed. */
  noteListeners(): void;
  /** Begins no more runs in this process, and resolves when its runs have ended. All calls still work. Never rejects. */
  drain(): Promise<void>;
  /** Gives runs `timeoutMs`, stops them, and closes everything. Rejects as `kron.shutdown()` does. */
  close(timeoutMs: number): Promise<void>;
  /** Closes everything without waiting for runs, after a failed start. */
  closeNow(): Promise<void>;
}
