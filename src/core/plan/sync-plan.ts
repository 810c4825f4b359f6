/**
 * Plans the changes that make the stored timers match a config file.
 *
 * A timer is only pruned if this config declared it earlier (it has a mark) and it hasn't changed since (its
 * fingerprint matches the mark).
 *
 * Every view redacts secrets, so `kron sync` can't compare them against a running Kron. `schedule()` does that instead.
 */

import { isPlainObject } from "../../primitives/guards.ts";
import { stableHash } from "../../primitives/hash.ts";
import { definitionKey, encodeDefinition, ownDefinition } from "../model/items/definition-codec.ts";
import type { ItemDefinition } from "../model/items/item-definition.ts";
import { isSameTags, noTags } from "../model/tags.ts";
import { scheduleOptionsOf } from "../options/definition-options.ts";
import type { ParsedScheduleOptions } from "../options/options.ts";
import type { State } from "../state/state.ts";
import { type LoggedMark, markFields } from "../state/sync-marks.ts";
import { isEqualData } from "../values/plain-data.ts";
import { type RedactOptions, redactDefinition, redactedOptions } from "../views/redact.ts";
import { isOneShot, isSameRecurrence } from "./recurrence.ts";

/** A timer declared in a config file. */
export interface DeclaredTimer extends Omit<ParsedScheduleOptions, "payload"> {
  readonly payload: unknown;
}

export interface StoredTimer extends Omit<DeclaredTimer, "atMs"> {
  readonly anchorMs: number;
  /** Whether the definition's secrets have been replaced with `[redacted]`. */
  readonly hasRedactedSecrets?: boolean;
  readonly isCancelled?: boolean;
  readonly isPaused?: boolean;
}

/**
 * Evidence that a config declared a timer: the fingerprints of the timer it last wrote (`settled`) and of the one it
 * was about to write (`pending`).
 */
export interface Mark {
  readonly settled?: string;
  readonly pending?: string;
}

/** An option that an update changes. `before` or `after` is undefined if the option is unset. */
export interface OptionChange {
  /** The option's full path, such as `retry.maxAttempts`. */
  readonly option: string;
  readonly before: unknown;
  readonly after: unknown;
}

/** What a sync does with one timer. */
export type SyncStep =
  | { readonly kind: "create"; readonly id: string; readonly declared: DeclaredTimer }
  | {
      readonly kind: "update";
      readonly id: string;
      readonly declared: DeclaredTimer;
      readonly changes: readonly OptionChange[];
      /** Whether the timer was created or changed by something other than this config. */
      readonly adopts: boolean;
    }
  | {
      readonly kind: "unchanged";
      readonly id: string;
      readonly declared: DeclaredTimer;
      readonly adopts: boolean;
      /** Whether the timer has redacted secrets, which may differ. */
      readonly isUncertain: boolean;
    }
  /**
   * A one-time timer that was already created, and that has since been evicted, cancelled, or removed. It isn't created
   * again.
   */
  | { readonly kind: "finished"; readonly id: string; readonly declared: DeclaredTimer }
  | { readonly kind: "prune"; readonly id: string }
  /** No longer declared, but kept because pruning wasn't requested or the timer has since changed. */
  | { readonly kind: "keep"; readonly id: string; readonly reason: "prune-disabled" | "changed-since" }
  /** No longer declared, and already gone. */
  | { readonly kind: "untrack"; readonly id: string }
  /** Rejected, because another config declares it or an app runs it with a callback. */
  | {
      readonly kind: "reject";
      readonly id: string;
      readonly reason: "callback" | "other-source";
      readonly source: string;
    };

export interface SyncInput {
  readonly declared: readonly DeclaredTimer[];
  /** Stored timers, including cancelled ones, by ID. Only the declared and marked ones are needed. */
  readonly recorded: ReadonlyMap<string, StoredTimer>;
  /** The timers that this config declared earlier. */
  readonly marks: ReadonlyMap<string, Mark>;
  /** Maps the IDs of timers declared by other configs to those configs' names. */
  readonly otherMarks: ReadonlyMap<string, string>;
  readonly prune: boolean;
  /** Whether to adopt timers that belong to other configs. */
  readonly adopt: boolean;
}

/** Returns one step for each declared or marked timer, sorted by ID. */
export function planSync(input: SyncInput): SyncStep[] {
  const declared = new Map(input.declared.map((timer) => [timer.id, timer]));
  const undeclared = [...input.marks.keys()].filter((id) => !declared.has(id));
  const steps = [
    ...[...declared.values()].map((timer) => stepFor(timer, input)),
    ...undeclared.map((id) => stepForUndeclared(id, input)),
  ];
  return steps.sort((a, b) => (a.id < b.id ? -1 : 1));
}

/**
 * Hashes a definition, minus its secrets, together with the value of `at`. It's stable across Kron versions, but isn't
 * cryptographic.
 */
export function fingerprint(definition: ItemDefinition, anchorMs: number | undefined, options?: RedactOptions): string {
  const { inheritedOptions: _, ...stripped } = ownDefinition(definition);
  const text = JSON.stringify([
    encodeDefinition(redactDefinition(stripped, options)),
    definition.schedule.kind === "at" ? anchorMs : 0,
  ]);
  return [stableHash(text), stableHash(text, 1)].map((half) => half.toString(16).padStart(8, "0")).join("");
}

/**
 * Returns the marks as a sync compares them. Up to format 7, a fingerprint covered the tokens in a URL's path, which a sync
 * no longer sees, so it would take those timers for ones that have changed.
 */
export function currentMarks(state: State): LoggedMark[] {
  return state.syncMarks.all.map((mark): LoggedMark => {
    const { id, source, settled, pending } = markFields(mark);
    const itemIndex = state.items.indexOf(id);
    if (itemIndex === undefined) return mark;

    const definition = state.delayedDefinitionOf(itemIndex);
    if (definition.target.kind !== "http" && definition.target.kind !== "command") return mark;

    const anchorMs = state.items.anchorMs.get(itemIndex);
    const former = fingerprint(definition, anchorMs, { showsPaths: true });
    const convert = (stored: string): string => (stored === former ? fingerprint(definition, anchorMs) : stored);
    return [id, source, convert(settled), convert(pending)];
  });
}

function stepFor(declared: DeclaredTimer, { recorded, marks, otherMarks, adopt }: SyncInput): SyncStep {
  const { id } = declared;
  const source = otherMarks.get(id);
  if (source !== undefined && !adopt) return { kind: "reject", id, reason: "other-source", source };

  const stored = recorded.get(id);
  const mark = marks.get(id);
  if (stored === undefined || stored.isCancelled) {
    const isFinished = hasFinished(declared, mark) || (stored !== undefined && staysCancelled(declared, stored));
    return { kind: isFinished ? "finished" : "create", id, declared };
  }
  if (stored.definition.target.kind === "callback") return { kind: "reject", id, reason: "callback", source: "" };

  const adopts = !isMarked(mark, stored);
  const isRedacted = stored.hasRedactedSecrets === true;
  const comparable = isRedacted ? { ...declared, definition: redactDefinition(declared.definition) } : declared;
  if (!isUpToDate(comparable, stored))
    return { kind: "update", id, declared, changes: optionChanges(stored, comparable), adopts };

  const isUncertain =
    isRedacted && redactedOptions(comparable.definition.target, comparable.definition.heartbeat).length > 0;
  return { kind: "unchanged", id, declared, adopts, isUncertain };
}

function stepForUndeclared(id: string, { recorded, marks, prune }: SyncInput): SyncStep {
  const stored = recorded.get(id);
  if (stored === undefined || stored.isCancelled) return { kind: "untrack", id };
  if (!isMarked(marks.get(id), stored)) return { kind: "keep", id, reason: "changed-since" };
  return prune ? { kind: "prune", id } : { kind: "keep", id, reason: "prune-disabled" };
}

/** Finished timers eventually get evicted, so we rely on the mark to know that this one was created. */
function hasFinished({ definition, atMs }: DeclaredTimer, mark: Mark | undefined): boolean {
  return isOneShot(definition) && mark?.settled === fingerprint(definition, atMs);
}

/** A declaration only revives a cancelled one-time timer if it changes its time. See `isEdit` in schedule-plan.ts. */
function staysCancelled({ definition, atMs }: DeclaredTimer, stored: StoredTimer): boolean {
  return (
    isOneShot(definition) &&
    isSameRecurrence(stored.definition, definition) &&
    (atMs === undefined || atMs === stored.anchorMs)
  );
}

function isMarked(mark: Mark | undefined, { definition, anchorMs }: StoredTimer): boolean {
  if (mark === undefined) return false;
  const current = fingerprint(definition, anchorMs);
  return mark.settled === current || mark.pending === current;
}

/** Whether `schedule` would be a no-op. */
function isUpToDate(declared: DeclaredTimer, recorded: StoredTimer): boolean {
  const keys = [declared, recorded].map(({ definition }) => definitionKey(ownDefinition(definition)));
  if (keys[0] !== keys[1]) return false;
  if (declared.atMs !== undefined && declared.atMs !== recorded.anchorMs) return false;
  if (declared.group !== recorded.group) return false;
  return isEqualData(declared.payload, recorded.payload) && isSameTags(declared.tags, recorded.tags);
}

/**
 * The options that differ between a stored timer and its declaration. Compares the real values, but reports redacted
 * ones.
 */
export function optionChanges(recorded: StoredTimer, declared: DeclaredTimer): OptionChange[] {
  const before = flattenOptions(recorded, recorded.anchorMs);
  const after = flattenOptions(declared, declared.atMs ?? 0);
  const shownBefore = flattenOptions(
    { ...recorded, definition: redactDefinition(recorded.definition) },
    recorded.anchorMs,
  );
  const shownAfter = flattenOptions(
    { ...declared, definition: redactDefinition(declared.definition) },
    declared.atMs ?? 0,
  );
  return [...new Set([...before.keys(), ...after.keys()])]
    .filter((option) => !isEqualData(before.get(option), after.get(option)))
    .map((option) => ({ option, before: shownBefore.get(option), after: shownAfter.get(option) }));
}

function flattenOptions(
  { definition, payload, tags = noTags, group }: DeclaredTimer | StoredTimer,
  anchorMs: number,
): ReadonlyMap<string, unknown> {
  const options = new Map<string, unknown>();
  const add = (prefix: string, properties: object): void => {
    for (const [name, value] of Object.entries(properties)) {
      // Bodies and payloads are user data, so they're shown whole.
      if (isPlainObject(value) && `${prefix}${name}` !== "http.body") add(`${prefix}${name}.`, value);
      else options.set(`${prefix}${name}`, value);
    }
  };

  add("", scheduleOptionsOf(definition, anchorMs));
  if (tags.length > 0) options.set("tags", tags);
  if (group !== undefined) options.set("group", group);
  if (payload !== undefined) options.set("payload", payload);
  return options;
}
