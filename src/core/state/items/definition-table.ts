/**
 * Interns the definitions that items share. Each is stored once, numbered in log order, and dropped once no item uses
 * it. An unshared definition costs 1 to 2 KB, as documented in docs/operations/backlog.md.
 */

import { assert } from "../../../primitives/assert.ts";
import { decodeDefinition, definitionKey } from "../../model/items/definition-codec.ts";
import { type ItemDefinition, isTimer } from "../../model/items/item-definition.ts";

/** The memory that a definition takes, besides its text. */
const definitionBytes = 1_024;
/** A task's lanes, counts, and health checks. */
export const taskBytes = 8_192;

/** The approximate memory that the definition with this key takes. */
export function definitionBytesOf(key: string): number {
  return definitionBytes + 2 * key.length;
}

interface InternedDefinition {
  readonly number: number;
  readonly definition: ItemDefinition;
  readonly key: string;
  referenceCount: number;
}

/** The definitions that a checkpoint has to write. */
export interface DefinitionChanges {
  readonly added: readonly (readonly [number: number, definition: ItemDefinition])[];
  /** The numbers of dropped definitions that an earlier checkpoint may have written. */
  readonly removed: readonly number[];
}

/** Reference-counted definitions, indexed by number and by canonical key. Numbers are never reused. */
export class DefinitionTable {
  readonly #byNumber = new Map<number, InternedDefinition>();
  readonly #byKey = new Map<string, InternedDefinition>();
  /** Keyed by object identity, which avoids building a key for records that refer to a definition by number. */
  readonly #byDefinition = new Map<ItemDefinition, InternedDefinition>();
  /** Since the last checkpoint: the numbers assigned, and the previously written numbers that were dropped. */
  #added = new Set<number>();
  #removed: number[] = [];
  /**
   * `#lastNumber` as of the last `takeChanges`. Even a failed checkpoint may have committed the definitions up to here.
   */
  #lastTakenNumber = 0;
  /** Caches the last lookup, since adjacent items usually share a definition. */
  #latest: InternedDefinition | undefined;
  #lastNumber = 0;
  #rebootCount = 0;
  /** How many definitions each task has. */
  readonly #countsByTask = new Map<string, number>();
  #alertCount = 0;
  #externalCount = 0;
  #timerCount = 0;
  #keyChars = 0;

  /** Returns the number of the definition with this key, or 0 if there's none. */
  numberOf(key: string): number {
    return this.#byKey.get(key)?.number ?? 0;
  }

  get(number: number): ItemDefinition {
    const entry = this.#entryOf(number);
    assert(entry !== undefined, "the definition exists");
    return entry.definition;
  }

  keyOf(number: number): string {
    const entry = this.#entryOf(number);
    assert(entry !== undefined, "the definition exists");
    return entry.key;
  }

  #entryOf(number: number): InternedDefinition | undefined {
    if (this.#latest?.number !== number) this.#latest = this.#byNumber.get(number);
    return this.#latest;
  }

  /**
   * Resolves a record's definition field, which is either encoded or a number. Returns undefined if that number has
   * been dropped. Throws as `decodeDefinition` does.
   */
  read(field: unknown): ItemDefinition | undefined {
    return typeof field === "number" ? this.#byNumber.get(field)?.definition : decodeDefinition(field);
  }

  /** Increments a definition's reference count, interning it if it's new, and returns its number. */
  retain(definition: ItemDefinition): number {
    const entry = this.#byDefinition.get(definition) ?? this.#intern(definition);
    this.#addReferences(entry, 1);
    return entry.number;
  }

  #addReferences(entry: InternedDefinition, count: number): void {
    entry.referenceCount += count;
    if (isTimer(entry.definition)) this.#timerCount += count;
  }

  #intern(definition: ItemDefinition): InternedDefinition {
    const key = definitionKey(definition);
    const existing = this.#byKey.get(key);
    if (existing !== undefined) return existing;

    this.#lastNumber += 1;
    this.#added.add(this.#lastNumber);
    return this.#insert({ number: this.#lastNumber, definition, key, referenceCount: 0 });
  }

  #insert(entry: InternedDefinition): InternedDefinition {
    this.#byNumber.set(entry.number, entry);
    this.#byKey.set(entry.key, entry);
    this.#keyChars += entry.key.length;
    this.#byDefinition.set(entry.definition, entry);

    if (isReboot(entry.definition)) this.#rebootCount += 1;
    if (entry.definition.target.kind === "task") this.#countTask(entry.definition.target.task, 1);
    if (usesAlerts(entry.definition)) this.#alertCount += 1;
    if (hasExternalTarget(entry.definition)) this.#externalCount += 1;
    return entry;
  }

  release(number: number): void {
    const entry = this.#entryOf(number);
    assert(entry !== undefined && entry.referenceCount > 0, "the definition is referenced");
    this.#addReferences(entry, -1);
    if (entry.referenceCount > 0) return;

    this.#latest = undefined;
    this.#byNumber.delete(number);
    this.#byKey.delete(entry.key);
    this.#keyChars -= entry.key.length;
    this.#byDefinition.delete(entry.definition);

    if (isReboot(entry.definition)) this.#rebootCount -= 1;
    if (entry.definition.target.kind === "task") this.#countTask(entry.definition.target.task, -1);
    if (usesAlerts(entry.definition)) this.#alertCount -= 1;
    if (hasExternalTarget(entry.definition)) this.#externalCount -= 1;
    if (!this.#added.delete(number) || number <= this.#lastTakenNumber) this.#removed.push(number);
  }

  #countTask(task: string, change: 1 | -1): void {
    const count = (this.#countsByTask.get(task) ?? 0) + change;
    if (count === 0) this.#countsByTask.delete(task);
    else this.#countsByTask.set(task, count);
  }

  /** Returns and resets the changes since the last call. */
  takeChanges(): DefinitionChanges {
    const added = [...this.#added].map((number) => [number, this.get(number)] as const);
    const changes: DefinitionChanges = { added, removed: this.#removed };

    this.#added = new Set();
    this.#removed = [];
    this.#lastTakenNumber = this.#lastNumber;
    return changes;
  }

  /** Undoes `takeChanges` after a failed write. */
  returnChanges({ added, removed }: DefinitionChanges): void {
    for (const [number] of added) if (this.#byNumber.has(number)) this.#added.add(number);
    for (const number of removed) this.#removed.push(number);
  }

  /** Restores a definition from a snapshot, with no references yet. */
  restore(number: number, definition: ItemDefinition): void {
    this.#insert({ number, definition, key: definitionKey(definition), referenceCount: 0 });
  }

  /** Increments a restored definition's reference count. Returns false if it doesn't exist. */
  restoreReference(number: number): boolean {
    const entry = this.#entryOf(number);
    if (entry === undefined) return false;
    this.#addReferences(entry, 1);
    return true;
  }

  /** Restores the most recently assigned number. */
  restoreLastNumber(number: number): void {
    this.#lastNumber = number;
  }

  /** How many timers are in memory, not counting enqueued jobs and notifications. */
  get timerCount(): number {
    return this.#timerCount;
  }

  /** Whether any definition uses `@reboot`. */
  get hasReboot(): boolean {
    return this.#rebootCount > 0;
  }

  /** Whether any definition has a task as its target. */
  get hasTasks(): boolean {
    return this.#countsByTask.size > 0;
  }

  hasTask(task: string): boolean {
    return this.#countsByTask.has(task);
  }

  /** Whether any timer runs a command or sends a request. */
  get hasExternalTargets(): boolean {
    return this.#externalCount > 0;
  }

  /** Whether any definition has `expect`, `heartbeat` or `onDead`. */
  get hasAlerts(): boolean {
    return this.#alertCount > 0;
  }

  /** Returns how many items share a definition, or 0 if it doesn't exist. */
  referenceCountOf(number: number): number {
    return this.#byNumber.get(number)?.referenceCount ?? 0;
  }

  /** Returns every definition's number, in ascending order. */
  numbers(): number[] {
    return [...this.#byNumber.keys()].sort((a, b) => a - b);
  }

  /** The most recently assigned number. */
  get lastNumber(): number {
    return this.#lastNumber;
  }

  /** The approximate memory that the definitions and their tasks take. A key repeats its definition's text. */
  get bytes(): number {
    return this.size * definitionBytes + 2 * this.#keyChars + this.#countsByTask.size * taskBytes;
  }

  /** Their approximate size in a snapshot. */
  get storedBytes(): number {
    return this.#keyChars;
  }

  get size(): number {
    return this.#byNumber.size;
  }
}

/** Whether it's a timer that can reach other systems without any of the app's code. */
export function hasExternalTarget({ target, notification }: ItemDefinition): boolean {
  return (target.kind === "command" || target.kind === "http") && notification === undefined;
}

function usesAlerts({ expectMs, heartbeat, onDead }: ItemDefinition): boolean {
  return (expectMs ?? heartbeat ?? onDead) !== undefined;
}

/** Whether the schedule is `@reboot`, which is due each time the runtime starts. */
export function isReboot(definition: ItemDefinition): boolean {
  return definition.schedule.kind === "cron" && definition.schedule.expression === "@reboot";
}
