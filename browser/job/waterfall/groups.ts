/** Folds a long list of steps into groups, so that one screen holds any job. */

import type { JobStep } from "../../../src/contract/results/job-steps.ts";
import { formatCount } from "../../../src/text/format.ts";

export interface StepGroup {
  /** Stays the same as the group grows. */
  readonly key: number;
  readonly label: string;
  readonly steps: readonly JobStep[];
  /** How many of its round's entries come before it. */
  readonly offset: number;
}

const maxRows = 40;
const sizes = [1, 5, 10, 25, 100, 250, 1_000, 10_000];
const maxGroups = 30;

/** Groups steps by round, or else by position. Returns undefined if they fit as they are. They must be in start order. */
export function groupSteps(steps: readonly JobStep[], offset: number): StepGroup[] | undefined {
  if (steps.length <= maxRows) return undefined;

  const roundCount = (steps.at(-1)?.round ?? 0) - (steps[0]?.round ?? 0) + 1;
  const isByRound = roundCount > 1;
  const count = isByRound ? roundCount : steps.length;
  const size = sizes.find((each) => count / each <= maxGroups && (isByRound || each >= 10)) ?? count / maxGroups;
  const numberOf = (step: JobStep, index: number): number => (isByRound ? step.round : offset + index + 1);

  const groups = new Map<number, { first: number; last: number; steps: JobStep[] }>();
  for (const [index, step] of steps.entries()) {
    const number = numberOf(step, index);
    const key = Math.floor((number - 1) / size);
    const group = groups.get(key) ?? { first: number, last: number, steps: [] };
    group.last = number;
    group.steps.push(step);
    groups.set(key, group);
  }

  return Array.from(groups.values(), ({ first, last, steps }) => {
    const range = first === last ? ` ${formatCount(first)}` : `s ${formatCount(first)}–${formatCount(last)}`;
    return { key: first, label: `${isByRound ? "Round" : "Step"}${range}`, steps, offset: isByRound ? 0 : first - 1 };
  });
}
