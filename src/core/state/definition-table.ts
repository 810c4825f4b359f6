/**
 * The definitions that timers share. Each is stored once, numbered in the order of the log, and dropped with its last
 * user. A definition with one user costs 1 to 2 KB; docs/guide/targets.md says so.
 */

import { assert } from "../../primitives/assert.ts";
import type { TimerDefinition } from "../model/definition.ts";
import { decodeDefinition, definitionKey } from "../model/definition-codec.ts";

interface Shared {
  readonly number: number;
  readonly definition: TimerDefinition;
  readonly key: string;
  users: number;
}

/** The definitions that a checkpoint has to write. */
export interface DefinitionChanges {
  readonly fresh: readonly (readonly [number: number, definition: TimerDefinition])[];
  /** Numbers that are no longer kept and had been written. */
  readonly gone: readonly number[];
}

/** Interned definitions by number and by canonical key. Numbers only grow and are never given twice. */
export class DefinitionTable {
  readonly #byNumber = new Map<number, Shared>();
  readonly #byKey = new Map<string, Shared>();
  /** By the object that is shared, which most records lead to by its number. */
  readonly #byDefinition = new Map<TimerDefinition, Shared>();
  /** Numbers given out, and numbers dropped that had been written, since the last checkpoint. */
  #fresh = new Set<number>();
  #gone: number[] = [];
  /** The one that was asked for last: neighbouring timers mostly have the same. */
  #latest: Shared | undefined;
  #lastNumber = 0;
  #rebootCount = 0;
  #taskCount = 0;
  #alertCount = 0;

  /** The number under which an equal definition is kept, or 0. */
  numberOf(key: string): number {
    return this.#byKey.get(key)?.number ?? 0;
  }

  get(number: number): TimerDefinition {
    const shared = this.#sharedOf(number);
    assert(shared !== undefined, "the definition is kept");
    return shared.definition;
  }

  keyOf(number: number): string {
    const shared = this.#sharedOf(number);
    assert(shared !== undefined, "the definition is kept");
    return shared.key;
  }

  #sharedOf(number: number): Shared | undefined {
    if (this.#latest?.number !== number) this.#latest = this.#byNumber.get(number);
    return this.#latest;
  }

  /**
   * The definition of a record, encoded or by number; undefined if the number is no longer kept. Throws like
   * `decodeDefinition`.
   */
  read(field: unknown): TimerDefinition | undefined {
    return typeof field === "number" ? this.#byNumber.get(field)?.definition : decodeDefinition(field);
  }

  /** Counts one more user of a definition, keeping it if none equal is kept; returns its number. */
  addUser(definition: TimerDefinition): number {
    const shared = this.#byDefinition.get(definition) ?? this.#share(definition);
    shared.users += 1;
    return shared.number;
  }

  #share(definition: TimerDefinition): Shared {
    const key = definitionKey(definition);
    const known = this.#byKey.get(key);
    if (known !== undefined) return known;
    this.#lastNumber += 1;
    this.#fresh.add(this.#lastNumber);
    return this.#hold({ number: this.#lastNumber, definition, key, users: 0 });
  }

  #hold(shared: Shared): Shared {
    this.#byNumber.set(shared.number, shared);
    this.#byKey.set(shared.key, shared);
    this.#byDefinition.set(shared.definition, shared);
    if (isReboot(shared.definition)) this.#rebootCount += 1;
    if (shared.definition.target.kind === "task") this.#taskCount += 1;
    if (asksForAlerts(shared.definition)) this.#alertCount += 1;
    return shared;
  }

  dropUser(number: number): void {
    const shared = this.#sharedOf(number);
    assert(shared !== undefined && shared.users > 0, "the definition has a user");
    shared.users -= 1;
    if (shared.users > 0) return;
    this.#latest = undefined;
    this.#byNumber.delete(number);
    this.#byKey.delete(shared.key);
    this.#byDefinition.delete(shared.definition);
    if (isReboot(shared.definition)) this.#rebootCount -= 1;
    if (shared.definition.target.kind === "task") this.#taskCount -= 1;
    if (asksForAlerts(shared.definition)) this.#alertCount -= 1;
    if (!this.#fresh.delete(number)) this.#gone.push(number);
  }

  /** The changes since the last call. */
  takeChanges(): DefinitionChanges {
    const fresh = [...this.#fresh].map((number) => [number, this.get(number)] as const);
    const taken: DefinitionChanges = { fresh, gone: this.#gone };
    this.#fresh = new Set();
    this.#gone = [];
    return taken;
  }

  /** Gives back what `takeChanges` returned, after a failed write. */
  returnChanges({ fresh, gone }: DefinitionChanges): void {
    for (const [number] of fresh) if (this.#byNumber.has(number)) this.#fresh.add(number);
    for (const number of gone) this.#gone.push(number);
  }

  /** Puts back a definition that has no users yet. */
  restore(number: number, definition: TimerDefinition): void {
    this.#hold({ number, definition, key: definitionKey(definition), users: 0 });
  }

  /** Counts one more user of a definition that was put back; false when it is not kept. */
  restoreUser(number: number): boolean {
    const shared = this.#sharedOf(number);
    if (shared === undefined) return false;
    shared.users += 1;
    return true;
  }

  /** Puts back the latest number given out. */
  restoreLastNumber(number: number): void {
    this.#lastNumber = number;
  }

  /** Whether any definition waits for the runtime to start. */
  get hasReboot(): boolean {
    return this.#rebootCount > 0;
  }

  /** Whether any definition is for workers. */
  get hasTasks(): boolean {
    return this.#taskCount > 0;
  }

  /** Whether any definition has `expect`, `heartbeat` or `onDead`. */
  get hasAlerts(): boolean {
    return this.#alertCount > 0;
  }

  /** How many timers share a definition; 0 when it is not kept. */
  usersOf(number: number): number {
    return this.#byNumber.get(number)?.users ?? 0;
  }

  /** The numbers of all definitions kept, in growing order. */
  numbers(): number[] {
    return [...this.#byNumber.keys()].sort((a, b) => a - b);
  }

  /** The latest number given out. */
  get lastNumber(): number {
    return this.#lastNumber;
  }

  get size(): number {
    return this.#byNumber.size;
  }
}

function asksForAlerts({ expectMs, heartbeat, onDead }: TimerDefinition): boolean {
  return (expectMs ?? heartbeat ?? onDead) !== undefined;
}

/** Whether the schedule is `@reboot`: due once at each start of the runtime. */
export function isReboot(definition: TimerDefinition): boolean {
  return definition.schedule.kind === "cron" && definition.schedule.expression === "@reboot";
}
