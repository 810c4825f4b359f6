/**
 * Decides how to make the timers on record equal to those of a configuration.
 *
 * A timer is only pruned if this configuration declared it before (it has a mark), and it is unchanged since: its
 * fingerprint must be one of the mark.
 */

import { stableHash } from "../../primitives/hash.ts";
import type { TimerDefinition } from "../model/definition.ts";
import { definitionKey, encodeDefinition, ownDefinition } from "../model/definition-codec.ts";
import { isEqualPayload } from "../model/payload.ts";
import { isSameTags, noTags } from "../model/tags.ts";
import { scheduleOptionsOf } from "../options/definition-options.ts";
import { isPlainObject } from "../options/option-parser.ts";
import { redactDefinition, redactedPlaces } from "../views/redact.ts";
import { isOneShot } from "./recurrence.ts";

/** A timer that a configuration declares. */
export interface DeclaredTimer {
  readonly id: string;
  readonly definition: TimerDefinition;
  /** The instant of `at`; undefined for other schedules. */
  readonly atMs: number | undefined;
  readonly payload: unknown;
  readonly tags?: readonly string[] | undefined;
}

/** A timer on record that is not cancelled. */
export interface RecordedTimer {
  readonly id: string;
  readonly definition: TimerDefinition;
  readonly anchorMs: number;
  readonly payload: unknown;
  readonly tags?: readonly string[] | undefined;
  /** Whether secrets are `[redacted]` in the definition. */
  readonly hidesSecrets?: boolean;
}

/**
 * Notes that a configuration declared a timer: fingerprints of the timer that it made, and of the one that it was about
 * to make.
 */
export interface Mark {
  readonly settled?: string;
  readonly pending?: string;
}

/** An option that an update changes; undefined where it has no value. */
export interface OptionChange {
  /** The name, with those above it: `retry.maxAttempts`. */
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
      /** Whether the timer was not made by this configuration. */
      readonly adopts: boolean;
    }
  | {
      readonly kind: "unchanged";
      readonly id: string;
      readonly declared: DeclaredTimer;
      readonly adopts: boolean;
      /** Whether secrets, which are not shown, may differ. */
      readonly isUnsure: boolean;
    }
  /** A one-shot that ran and was forgotten: it must not run again. */
  | { readonly kind: "finished"; readonly id: string; readonly declared: DeclaredTimer }
  | { readonly kind: "prune"; readonly id: string }
  /** No longer declared, but kept: pruning was not requested, or the timer has changed since. */
  | { readonly kind: "keep"; readonly id: string; readonly why: "not-asked" | "changed-since" }
  /** No longer declared, and no longer there. */
  | { readonly kind: "forget"; readonly id: string }
  /** Refused: another configuration declares it, or an application runs it by a callback. */
  | {
      readonly kind: "refuse";
      readonly id: string;
      readonly why: "callback" | "other-source";
      readonly source: string;
    };

/** The input of a plan. */
export interface SyncInput {
  readonly declared: readonly DeclaredTimer[];
  /** Timers on record that are not cancelled, by id; those declared or marked are enough. */
  readonly recorded: ReadonlyMap<string, RecordedTimer>;
  /** The timers that this configuration declared before. */
  readonly marks: ReadonlyMap<string, Mark>;
  /** The timers that other configurations declared, with the names of these. */
  readonly otherMarks: ReadonlyMap<string, string>;
  readonly prune: boolean;
  /** Whether timers of other configurations are taken over. */
  readonly adopt: boolean;
}

/** The steps, one for each timer that is declared or marked, sorted by id. */
export function planSync(input: SyncInput): SyncStep[] {
  const declared = new Map(input.declared.map((timer) => [timer.id, timer]));
  const gone = [...input.marks.keys()].filter((id) => !declared.has(id));
  const steps = [
    ...[...declared.values()].map((timer) => stepFor(timer, input)),
    ...gone.map((id) => stepForGone(id, input)),
  ];
  return steps.sort((a, b) => (a.id < b.id ? -1 : 1));
}

/**
 * Identifies a definition without its secrets, and the instant of `at`; the same in every version of Kron. Not for
 * security.
 */
export function fingerprint(definition: TimerDefinition, anchorMs: number | undefined): string {
  const { taskDecides: _, ...own } = ownDefinition(definition);
  const text = JSON.stringify([
    encodeDefinition(redactDefinition(own)),
    definition.schedule.kind === "at" ? anchorMs : 0,
  ]);
  return [stableHash(text), stableHash(text, 1)].map((half) => half.toString(16).padStart(8, "0")).join("");
}

function stepFor(declared: DeclaredTimer, { recorded, marks, otherMarks, adopt }: SyncInput): SyncStep {
  const { id } = declared;
  const source = otherMarks.get(id);
  if (source !== undefined && !adopt) return { kind: "refuse", id, why: "other-source", source };
  const there = recorded.get(id);
  const mark = marks.get(id);
  if (there === undefined) return { kind: hasFinished(declared, mark) ? "finished" : "create", id, declared };
  if (there.definition.target.kind === "callback") return { kind: "refuse", id, why: "callback", source: "" };
  const adopts = !isMarked(mark, there);
  const hides = there.hidesSecrets === true;
  const shown = hides ? { ...declared, definition: redactDefinition(declared.definition) } : declared;
  if (!isSame(shown, there)) return { kind: "update", id, declared, changes: optionChanges(there, shown), adopts };
  const isUnsure = hides && redactedPlaces(shown.definition.target, shown.definition.heartbeat).length > 0;
  return { kind: "unchanged", id, declared, adopts, isUnsure };
}

function stepForGone(id: string, { recorded, marks, prune }: SyncInput): SyncStep {
  const there = recorded.get(id);
  if (there === undefined) return { kind: "forget", id };
  if (!isMarked(marks.get(id), there)) return { kind: "keep", id, why: "changed-since" };
  return prune ? { kind: "prune", id } : { kind: "keep", id, why: "not-asked" };
}

/** If there are many timers, ended ones are forgotten; the mark remembers that this one was made. */
function hasFinished({ definition, atMs }: DeclaredTimer, mark: Mark | undefined): boolean {
  return isOneShot(definition) && mark?.settled === fingerprint(definition, atMs);
}

function isMarked(mark: Mark | undefined, { definition, anchorMs }: RecordedTimer): boolean {
  if (mark === undefined) return false;
  const found = fingerprint(definition, anchorMs);
  return mark.settled === found || mark.pending === found;
}

/** Whether `schedule` would change nothing. */
function isSame(declared: DeclaredTimer, recorded: RecordedTimer): boolean {
  const keys = [declared, recorded].map(({ definition }) => definitionKey(ownDefinition(definition)));
  if (keys[0] !== keys[1]) return false;
  if (declared.atMs !== undefined && declared.atMs !== recorded.anchorMs) return false;
  return isEqualPayload(declared.payload, recorded.payload) && isSameTags(declared.tags, recorded.tags);
}

/** The options that differ between a stored timer and its declaration. Compares the real values, but reports redacted ones. */
export function optionChanges(recorded: RecordedTimer, declared: DeclaredTimer): OptionChange[] {
  const before = flattened(recorded, recorded.anchorMs);
  const after = flattened(declared, declared.atMs ?? 0);
  const shownBefore = flattened({ ...recorded, definition: redactDefinition(recorded.definition) }, recorded.anchorMs);
  const shownAfter = flattened({ ...declared, definition: redactDefinition(declared.definition) }, declared.atMs ?? 0);
  return [...new Set([...before.keys(), ...after.keys()])]
    .filter((option) => !isEqualPayload(before.get(option), after.get(option)))
    .map((option) => ({ option, before: shownBefore.get(option), after: shownAfter.get(option) }));
}

function flattened(
  { definition, payload, tags = noTags }: DeclaredTimer | RecordedTimer,
  anchorMs: number,
): ReadonlyMap<string, unknown> {
  const options = new Map<string, unknown>();
  const add = (prefix: string, members: object): void => {
    for (const [name, value] of Object.entries(members)) {
      // Bodies and payloads are data of the user, and shown as a whole.
      if (isPlainObject(value) && `${prefix}${name}` !== "http.body") add(`${prefix}${name}.`, value);
      else options.set(`${prefix}${name}`, value);
    }
  };
  add("", scheduleOptionsOf(definition, anchorMs));
  if (tags.length > 0) options.set("tags", tags);
  if (payload !== undefined) options.set("payload", payload);
  return options;
}
