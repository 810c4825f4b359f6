/**
 * Plans one pruning. `pruning.ts` chooses the segments, and this allows for their inputs (see `retry-inputs.ts`): a
 * segment without any is deleted, a whole one is thinned, and any other has to wait until its jobs have been forgotten.
 */

import type { Archive, ThinnedBlock } from "./archive.ts";
import type { History } from "./history.ts";
import { bytesOf, chooseSegmentsToDrop, type DropReason, expiryOf, findNeededSegments } from "./pruning.ts";
import type { InputRows, RetryInputs } from "./retry-inputs.ts";
import { isThinned, mergeSummaries, type Series, type Summary } from "./summary.ts";
import { thinBlocks } from "./thinning.ts";

export interface PruningContext {
  readonly history: History;
  readonly archive: Archive;
  readonly retryInputs: RetryInputs;
  /** Within a series, oldest first. */
  readonly segments: readonly Summary[];
  readonly nowMs: number;
}

/** What happens to one segment. It's deleted, unless it has `blocks` left. */
export interface Cut {
  readonly segment: Summary;
  readonly reason: DropReason;
  /** The last row of the previous segment that isn't deleted, or 0. */
  readonly above: number;
  readonly blocks: readonly ThinnedBlock[];
  /** The rows in `blocks` whose jobs stay. The others count as pruned, and their jobs are forgotten with the rest. */
  readonly spared: readonly number[];
}

export interface PruningPlan extends Choice {
  readonly cuts: readonly Cut[];
  /** These have to go too, but only after the jobs that have inputs in them. */
  readonly overflowing: readonly Summary[];
}

interface Choice {
  /** The segments that are over a limit. */
  readonly wanted: ReadonlyMap<Summary, DropReason>;
  /** See `findNeededSegments`. */
  readonly needed: ReadonlySet<Summary>;
  /** See `RetryInputs.find`. */
  readonly inputs: ReadonlyMap<Summary, boolean>;
}

/** `storedThroughRow` is as in `RetryInputs.find`. Changes nothing, and propagates the archive's errors. */
export async function planPruning(context: PruningContext, storedThroughRow: number): Promise<PruningPlan> {
  const { retryInputs, segments, nowMs } = context;
  // Finding the inputs reads the history, and usually nothing has to go.
  const plain = choose(context, new Map());
  if (plain.wanted.size === 0) return { ...plain, cuts: [], overflowing: [] };

  const choice = choose(context, await retryInputs.find(segments, nowMs, storedThroughRow));
  const { wanted, inputs } = choice;
  const thinnable = findThinnable(segments);
  // Only a dead job outlasts the size limit.
  const shouldThin = (segment: Summary): boolean =>
    thinnable.has(segment) && !isThinned(segment) && (inputs.get(segment) === true || wanted.get(segment) === "age");
  const held = [...wanted.keys()].filter((segment) => inputs.has(segment));
  const overflowing = held.filter((segment) => !shouldThin(segment));

  // Before any dead job goes, take back the inputs of those that have since been retried or removed.
  const losses = [...wanted.keys()].filter((segment) =>
    segment.series === "dead" ? wanted.get(segment) === "size" : inputs.get(segment) && !shouldThin(segment),
  );
  const stale = losses.length === 0 ? [] : [...thinnable].filter((each) => isThinned(each) && inputs.has(each));
  const candidates = new Set([...held.filter(shouldThin), ...stale]);
  const cuts = await planCuts(context, choice, candidates);

  const regained = cuts.filter(({ segment }) => isThinned(segment) && inputs.has(segment));
  const regainedBytes = regained.reduce((sum, cut) => sum + freedBytesOf(cut), 0);
  if (regained.length > 0 && regainedBytes >= excessBytesOf(context, choice, losses))
    return { ...choice, cuts: cuts.filter(({ segment }) => segment.series !== "dead"), overflowing: [] };
  return { ...choice, cuts, overflowing };
}

/** Summarizes what's left of a thinned segment, apart from its index. */
export function summaryAfter({ blocks }: Cut): Summary {
  return blocks.map(({ block }): Summary => block.header).reduce(mergeSummaries);
}

export function freedBytesOf({ segment, blocks }: Cut): number {
  return Math.max(0, segment.bytes - bytesOf(blocks.map(({ block }) => block.header)));
}

function choose({ history, segments, nowMs }: PruningContext, inputs: Choice["inputs"]): Choice {
  const { recent, retention } = history;
  const needed = findNeededSegments(segments, recent.state);
  const thinnable = findThinnable(segments);
  const canExpire = (segment: Summary): boolean =>
    !inputs.has(segment) || (thinnable.has(segment) && !isThinned(segment));

  const wanted = chooseSegmentsToDrop(
    segments.filter((segment) => !needed.has(segment)),
    retention,
    (segment) => canExpire(segment) && expiryOf(segment, recent.state, retention) < nowMs,
    (segment) => inputs.get(segment) === true,
  );
  return { wanted: new Map(wanted), needed, inputs };
}

/** A dead child is worth as much as its parent, so only `jobs` is thinned. Its newest segment may still grow. */
function findThinnable(segments: readonly Summary[]): ReadonlySet<Summary> {
  return new Set(segments.filter(({ series }) => series === "jobs").slice(0, -1));
}

/** Returns how far the history would be over its size if it kept the segments in `losses`. */
function excessBytesOf({ history, segments }: PruningContext, choice: Choice, losses: readonly Summary[]): number {
  const retained = segments.filter((segment) => !choice.wanted.has(segment) && !choice.needed.has(segment));
  return bytesOf(retained) + bytesOf(losses) - history.retention.bytes;
}

/** Deletes the wanted segments that have no inputs, and thins the `candidates`. */
async function planCuts(
  { archive, retryInputs, segments, nowMs }: PruningContext,
  { wanted, inputs }: Choice,
  candidates: ReadonlySet<Summary>,
): Promise<Cut[]> {
  const ordered = segments.filter((segment) => candidates.has(segment));
  const inputRows = ordered.length === 0 ? undefined : await retryInputs.findRows(ordered, nowMs);

  const cuts: Cut[] = [];
  const lastSeqs = new Map<Series, number>();
  for (const segment of segments) {
    const above = lastSeqs.get(segment.series) ?? 0;
    const deletion: Cut = { segment, reason: wanted.get(segment) ?? "size", above, blocks: [], spared: [] };
    if (wanted.has(segment) && !inputs.has(segment)) {
      cuts.push(deletion);
      continue;
    }

    lastSeqs.set(segment.series, segment.lastSeq);
    const rows = inputRows?.get(segment);
    const thinning = rows && (await planThinning(archive, deletion, rows));
    if (thinning !== undefined) cuts.push(thinning);
  }
  return cuts;
}

/** Returns undefined if the segment can't be read, or is already as thin as it gets. */
async function planThinning(archive: Archive, deletion: Cut, rows: InputRows): Promise<Cut | undefined> {
  const { segment, above } = deletion;
  if (isThinned(segment) && rows.size >= segment.rows) return undefined;

  const thinned = await thinBlocks(archive, segment, above, [...rows.keys()]);
  return thinned && { ...deletion, blocks: thinned.blocks, spared: thinned.rows.filter((seq) => rows.get(seq)) };
}
