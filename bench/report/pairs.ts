/**
 * Compares two rows round by round. A shared machine's speed drifts far more between rounds than within one, so the median
 * of each round's ratio is steadier than the ratio of two medians.
 */

import { type Column, isHigherBetter } from "../workload.ts";
import { formatValue, type RowResult, type Summary, singleSampleMark, summaryOf } from "./results.ts";

/** Returns how many times better `own` is, or undefined unless both rows have the column. Below 1, it loses. */
export function pairedMultiple(
  own: RowResult | undefined,
  rival: RowResult | undefined,
  [id, column]: readonly [string, Column],
): Summary | undefined {
  if (own === undefined || rival === undefined || (own.error ?? rival.error) !== undefined) return undefined;

  const multiples = own.samples.flatMap((sample, round) => {
    const [value, rivalValue] = [sample[id], rival.samples[round]?.[id]];
    if (value === undefined || rivalValue === undefined) return [];
    if (value === rivalValue) return 1;
    return isHigherBetter(column) ? value / rivalValue : rivalValue / value;
  });
  return summaryOf(multiples);
}

/**
 * Formats a multiple with its range. It's level if that includes 1 as it's shown, and bold if it always loses. One round
 * has no range, so it gets no verdict.
 */
export function formatMultiple({ median, min, max, count }: Summary): string {
  const multiple = `${formatValue(median)}×`;
  if (count === 1) return `${multiple} ${singleSampleMark}`;

  const range = ` (${formatValue(min)}–${formatValue(max)})`;
  const isRoundedToOne = [min, max].some((end) => formatValue(end) === "1");
  if ((min <= 1 && max >= 1) || isRoundedToOne) return `Level, ${multiple}${range}`;
  return max < 1 ? `**${multiple}**${range}` : multiple + range;
}
