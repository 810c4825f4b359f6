/**
 * Parents and dependents find other jobs' outcomes by history row. Those numbers differ in every log, so an export has
 * to bring the rows along, and an import has to renumber the references.
 */

import type { EncodedValue } from "../../values/encoded-value.ts";
import {
  type DependencyFields,
  dependencyFields,
  dependentFields,
  encodeDependency,
  type StoredDependent,
} from "../items/dependent.ts";
import {
  type Children,
  childrenOf,
  decodeLiveChildren,
  encodeChildren,
  encodeLiveChildren,
  packOutcome,
  unpackOutcome,
} from "./children.ts";
import { decodeLedger, encodeLedger } from "./ledger.ts";
import type { StoredMetadata } from "./stored-metadata.ts";

/** What can refer to a row: a run's metadata, a row's detail, or an item's imported state. */
export type RowReferrer = Pick<StoredMetadata, "ledger" | "dependencies" | "children">;

export interface RowReference {
  /** The child's or dependency's ID, with its tenant. */
  readonly id: string;
  /** 0 if it has yet to finish. */
  readonly row: number;
}

/** Returns the referrer's children and dependencies. A job can be listed more than once. */
export function referencesOf(referrer: RowReferrer): RowReference[] {
  const references: RowReference[] = [];
  withRows(referrer, (row, id) => {
    references.push({ id, row });
    return row;
  });
  return references;
}

/** Returns a copy in which every reference has the row that `rowOf` gives it. */
export function withRows<Referrer extends RowReferrer>(
  referrer: Referrer,
  rowOf: (row: number, id: string) => number,
): Referrer {
  const renumber = <Call extends Pick<Children, "prefix" | "outcomes">>(call: Call): Call => ({
    ...call,
    outcomes: call.outcomes
      .map(unpackOutcome)
      .map(({ status, row }, index) => packOutcome(status, rowOf(row, call.prefix + index))),
  });

  const { ledger, dependencies, children } = referrer;
  return {
    ...referrer,
    ...(ledger && { ledger: mapCalls(ledger, renumber) }),
    ...(children && { children: encodeLiveChildren(renumber(decodeLiveChildren(children))) }),
    ...(dependencies && {
      dependencies: mapDependencies(dependencies, (each) => ({ ...each, row: rowOf(each.row, each.id) })),
    }),
  };
}

/** Returns `ledger` with each call's children replaced. */
export function mapCalls(ledger: EncodedValue, map: (children: Children) => Children): EncodedValue {
  const { cursor, entries } = decodeLedger(ledger);
  const mapped = entries.map((entry) => {
    const children = childrenOf(entry);
    return children === undefined ? entry : { ...entry, value: encodeChildren(map(children)) };
  });
  return mapped.some((entry, at) => entry !== entries[at]) ? encodeLedger({ cursor, entries: mapped }) : ledger;
}

export function mapDependencies(
  dependent: StoredDependent,
  map: (dependency: DependencyFields) => DependencyFields,
): StoredDependent {
  const { phase, on, dueMs, dependencies } = dependentFields(dependent);
  return [phase, on, dueMs, dependencies.map((stored) => encodeDependency(map(dependencyFields(stored))))];
}
