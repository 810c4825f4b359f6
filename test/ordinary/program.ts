import type { AsyncLocalStorage } from "node:async_hooks";
import type { Kron } from "../../src/index.ts";

/** What a program's code is given in place of its imports. */
export interface Imports<Db> {
  /** Configured, but not started. */
  readonly kron: Kron;
  /** The app's own database, which outlives every event. */
  readonly db: Db;
  /** Calls another company's service. The effect happens at once, and the response takes a second. */
  call(effect: string, idempotencyKey: string): Promise<string>;
  /** A request to this URL has an effect such as `"webhook on March 1"`. */
  readonly webhookUrl: string;
  /** Stands in for `new Date()`. */
  now(): Date;
  /** The user whose request is being served. */
  readonly session: AsyncLocalStorage<string>;
}

/** Replaces the first text with the second, throughout a program's source. */
export type Edit = readonly [from: string, to: string];

/** A small app, what its users do, and what they expect of it. Its story starts at 02:00 UTC on March 1, 2027. */
export interface Program<Db = unknown, Routes = unknown> {
  readonly name: string;
  readonly db?: Db;
  /**
   * Runs on every boot, and returns what the requests can call. Each release is a file with this function's source, so it
   * can't use anything outside of itself.
   */
  app(imports: Imports<Db>): Promise<Routes>;
  /** A script that runs once, before the first boot. */
  seed?(imports: Imports<Db>): Promise<void>;
  /** What the users do, by the time since the start. A request that arrives during an event waits for the app. */
  readonly requests?: Readonly<Record<string, (routes: Routes, db: Db) => unknown>>;
  /** Everything that should have happened 30 hours later. */
  readonly effects: readonly string[];
  /** The event strikes while the program is waiting for this effect's response. */
  readonly during: string;
  readonly rename: readonly Edit[];
  /** The effects that the rename changes too. */
  readonly renamedEffects?: readonly Edit[];
  /** The line to delete, by a part of it, and the effects that go with it. */
  readonly deletion: { readonly line: string; readonly effects: readonly string[] };
  /** Effects whose first response is lost, and those that are refused until the operator fixes the cause. */
  readonly flaky?: readonly string[];
  readonly broken?: readonly string[];
  /** How its author would correct the program's mistake, once a message has pointed it out. */
  readonly correction?: readonly Edit[];
  /** Set if the program asks to be alerted about that mistake. */
  readonly mustAlert?: boolean;
  /** The events whose edit leaves a job that Kron can't match with its steps. It's held, so an alert is fair. */
  readonly heldBy?: readonly string[];
  /** The events whose edit drops a one-time timer before its time. It may be a user's, so an alert is fair. */
  readonly droppedBy?: readonly string[];
  /** Set if Kron sends requests for it, which take real time. Its handlers can't use `call`. */
  readonly hasHttpTimers?: boolean;
}

/** Infers the types of a program's database and routes. */
export function program<Db, Routes>(definition: Program<Db, Routes>): Program {
  return definition as Program;
}
