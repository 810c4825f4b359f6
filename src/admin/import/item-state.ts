/** Reads the `state` of an item's line. */

import { apply } from "../../core/apply/apply.ts";
import { checkState } from "../../core/checks/invariants.ts";
import { maxFormat } from "../../core/model/format.ts";
import { splitScopedId } from "../../core/model/ids.ts";
import { encodeDefinition } from "../../core/model/items/definition-codec.ts";
import { dependencyFields, dependentFields } from "../../core/model/items/dependent.ts";
import {
  findInvalidState,
  type ImportedRun,
  type ImportedState,
  maxStateBytes,
} from "../../core/model/items/imported-state.ts";
import type { ItemDefinition } from "../../core/model/items/item-definition.ts";
import { Kind, previousItem } from "../../core/model/record.ts";
import { Status } from "../../core/model/runs/outcome.ts";
import { mapDependencies, withRows } from "../../core/model/runs/row-references.ts";
import type { ParsedDependsOn } from "../../core/options/depends-on.ts";
import { optionError } from "../../core/options/option-parser.ts";
import { isFixedDelay, isOneShot } from "../../core/plan/recurrence.ts";
import { State } from "../../core/state/state.ts";
import { encodeTrusted, encodeValue } from "../../core/values/encoded-value.ts";
import { fromTaggedJson } from "../../core/values/json.ts";
import type { RawOptions } from "../../primitives/guards.ts";
import { statusNames } from "../export/export-format.ts";
import { importedIdOf, importedNameOf } from "./imported-id.ts";

const hint = "Don't edit it. To import the timer as a new one, delete that field";

/** Returns a line's state, with its status and the IDs that it will have here. The line must have passed `validateState`. */
export function stateOfLine(line: RawOptions, definition: ItemDefinition): ImportedState {
  const state = fromTaggedJson(line.state) as ImportedState;
  const { dependencies, parentId, runs = [] } = state;
  const [status = Status.ACTIVE] = statusNames.find(([, name]) => name === line.status) ?? [];
  const awaitsRun = isOneShot(definition) || (isFixedDelay(definition) && runs.some(({ isManual }) => !isManual));

  return {
    ...state,
    ...(status >= Status.COMPLETED && { status }),
    ...(line.nextAtMs === null && runs.length > 0 && awaitsRun && { isIdle: true }),
    ...(parentId !== undefined && { parentId: importedNameOf(parentId) }),
    ...(dependencies && {
      dependencies: mapDependencies(dependencies, (each) => ({ ...each, id: importedIdOf(each.id) })),
    }),
  };
}

/** Returns a line's state. Throws `KRON_OPTION_INVALID` unless it's well formed, and agrees with the rest of its line. */
export function validateState(line: RawOptions, definition: ItemDefinition): ImportedState {
  const stored = fromTaggedJson(line.state);
  const invalid = findInvalidState(stored);
  if (invalid !== undefined) throw optionError("state", `The timer's state has an invalid "${invalid}"`, hint);

  const state = stateOfLine(line, definition);
  if (state.runs === undefined && state.status === undefined && state.dependencies === undefined) return state;

  encodeValue(stored, "state", maxStateBytes);
  const [problem] = findProblems(state, definition);
  if (problem !== undefined) throw optionError("state", `The timer's state doesn't fit its line: ${problem}`, hint);
  return state;
}

/** Imports the item into a scratch state, so that it has to pass the same checks as any other. */
function findProblems(imported: ImportedState, definition: ItemDefinition): string[] {
  const state = new State();
  const dueMs = Math.max(
    1,
    definition.startsMs ?? 0,
    Math.min(definition.endsMs ?? Infinity, (imported.numbers.lastScheduledAtMs ?? 0) + 1),
  );
  apply(state, 1, 0, [
    0,
    [Kind.FORMAT_RAISED, maxFormat],
    [Kind.TIMER_CREATED, "x", encodeDefinition(definition), 0, dueMs, null],
    [Kind.TIMER_STATE_IMPORTED, previousItem, encodeTrusted(imported)],
  ]);
  return checkState(state);
}

/** Gives the rows that a state refers to their numbers in the destination. */
export function withImportedRows(state: ImportedState, rowOf: (sourceRow: number) => number): ImportedState {
  const runs = state.runs?.map((run) => ({ ...run, metadata: withRows(run.metadata, rowOf) }));
  return { ...withRows(state, rowOf), ...(runs && { runs }) };
}

/** The part of a state that `schedule` can give to an item that already exists. */
export interface Replacement {
  readonly waitingAtMs?: readonly number[];
  readonly dependsOn?: ParsedDependsOn;
}

/** Returns undefined if the state has progress that replacing an item would lose. */
export function replacementOf(state: ImportedState, definition: ItemDefinition): Replacement | undefined {
  const { runs = [], dependencies: dependent } = state;
  const isJob = isOneShot(definition);
  const hasSignalsOrParent = isJob && (state.ledger ?? state.parentId) !== undefined;
  if (hasSignalsOrParent || runs.some((run) => isJob || !isWaitingOccurrence(run))) return undefined;
  if (dependent === undefined) return runs.length === 0 ? {} : { waitingAtMs: runs.map((run) => run.scheduledAtMs) };

  const { phase, on, dependencies } = dependentFields(dependent);
  if (phase !== "blocked" || dependencies.some((dependency) => dependencyFields(dependency).status !== Status.ACTIVE))
    return undefined;
  return {
    dependsOn: { on, jobs: dependencies.map((dependency) => splitScopedId(dependencyFields(dependency).id).name) },
  };
}

function isWaitingOccurrence({ state, isManual, metadata }: ImportedRun): boolean {
  return state === "waiting" && !isManual && (metadata.snoozeCount ?? metadata.ledger) === undefined;
}
