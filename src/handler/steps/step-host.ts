import type { EncodedValue } from "../../core/values/encoded-value.ts";
import type { Clock, StepSpan } from "../../ports.ts";
import type { EngineCall } from "../engine-calls.ts";
import type { CodeIdentity } from "../identity/code-identity.ts";

/** How a handler, a step, or a wait ended. */
export type Outcome =
  { readonly kind: "returned"; readonly value: unknown } | { readonly kind: "failed"; readonly error: unknown };

/** A call that's under way. It ends in an outcome for the handler, or an error that halts the attempt. */
export interface Pending {
  then(give: (outcome: Outcome) => void, halt: (error: unknown) => void): unknown;
}

/** What steps need from the attempt that they run in. It's the same in every thread and process. */
export interface StepHost {
  /** The handler's own context. */
  readonly context: {
    readonly runId: string;
    readonly attempt: number;
    readonly maxAttempts: number;
    readonly isManual: boolean;
    readonly idempotencyKey: string;
    readonly signal: AbortSignal;
    readonly log: Record<"info" | "warn" | "error", (message: string) => void>;
  };
  /** The failures that stop counting toward `maxAttempts` once this attempt saves something. */
  readonly chargedFailures: number;
  readonly clock: Clock;
  /** Whether the task has `keepStepResults`. */
  keepsResults(): boolean;
  /** Identifies the code that's on the stack. */
  readonly identifyCode: () => CodeIdentity;
  /** Resolves once the save is durable. */
  readonly send: (save: EncodedValue) => Promise<void>;
  /** Waits out an outage. Resolves to undefined if the attempt isn't a task's. */
  readonly callEngine: (call: EngineCall) => Promise<unknown>;
  /** Asks `retry.when`. */
  allowsRetry(error: unknown): Promise<boolean>;
  startSpan(name: string): StepSpan | undefined;
  /** Stops waiting for the handler, which leads to `Steps.close`. */
  leave(outcome: Outcome): void;
}
