/**
 * Plans one pruning. `pruning.ts` chooses the segments that are over a limit, and this allows for the rows in them that a
 * job will read: an unfinished job's **needed** rows, and a failed job's **inputs** (see `retry-inputs.ts`).
 *
 *     a chosen segment has              if it can be thinned       otherwise
 *     neither                           delete it                  delete it
 *     a needed row                      thin it                    it's exempt, and never chosen
 *     a dead job's input                thin it                    it overflows
 *     only other jobs' inputs           thin it if it's old        it overflows
 *
 * A segment that overflows is deleted by a later pruning, once the leader has forgotten the jobs that it has inputs for.
 */

import { increment } from "../primitives/maps.ts";
import type { Archive, ThinnedBlock } from "./archive.ts";
import type { History } from "./history.ts";
import {
  bytesOf,
  chooseSegmentsToDrop,
  createSegmentFinder,
  type DropReason,
  expiryOf,
  findNeededRows,
  findNeededSegments,
} from "./pruning.ts";
import type { InputRows, InputSegments, RetryInputs } from "./retry-inputs.ts";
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

export interface PruningPlan {
  readonly cuts: readonly Cut[];
  readonly overflowing: readonly Summary[];
  /** Whether a dead job has to be forgotten to make room. */
  readonly losesDeadJobs: boolean;
  /** The segments that no limit applies to. */
  readonly exempt: ReadonlySet<Summary>;
  /** The segments that have a row that a job will read, so they may outlast their expiry. */
  readonly referenced: ReadonlySet<Summary>;
}

interface Choice {
  /** The segments that are over a limit. */
  readonly chosen: ReadonlyMap<Summary, DropReason>;
  readonly needed: ReadonlySet<Summary>;
  readonly inputs: InputSegments;
  readonly thinnable: ReadonlySet<Summary>;
  readonly exempt: ReadonlySet<Summary>;
}

const noInputs: InputSegments = { ofAnyJob: new Set(), ofDeadJobs: new Set() };

/** `storedThroughRow` is as in `RetryInputs.find`. Changes nothing, and propagates the archive's errors. */
export async function planPruning(context: PruningContext, storedThroughRow: number): Promise<PruningPlan> {
  const { retryInputs, segments, nowMs } = context;
  // Finding the inputs reads the history, and usually nothing has to go.
  const quick = choose(context, noInputs);
  if (quick.chosen.size === 0) return toPlan(quick, [], []);

  const choice = choose(context, await retryInputs.find(segments, nowMs, storedThroughRow));
  const withFate = (fate: Fate): Summary[] => [...choice.chosen.keys()].filter((each) => fateOf(choice, each) === fate);
  const overflowing = withFate("overflow");

  // Before any dead job goes, take back the inputs of those that have since been retried or removed.
  const deadLosses = [...choice.chosen.keys()].filter((segment) => costsDeadJobs(choice, segment));
  const reclaimable = deadLosses.length === 0 ? [] : findThinnedInputs(context, choice);
  const thinning = [...withFate("thin"), ...reclaimable, ...findMostlyUnneeded(context, choice)];
  const cuts = await planCuts(context, choice, new Set(thinning));

  const reclaimed = cuts.filter(({ segment }) => reclaimable.includes(segment));
  const reclaimedBytes = reclaimed.reduce((sum, cut) => sum + freedBytesOf(cut), 0);
  const sparesDeadJobs = reclaimed.length > 0 && reclaimedBytes >= excessBytesOf(context, choice, deadLosses);
  if (!sparesDeadJobs) return toPlan(choice, cuts, overflowing);

  const otherCuts = cuts.filter(({ segment }) => segment.series !== "dead");
  return toPlan(choice, otherCuts, []);
}

/** Summarizes what's left of a thinned segment, apart from its index. */
export function summaryAfter({ blocks }: Cut): Summary {
  return blocks.map(({ block }): Summary => block.header).reduce(mergeSummaries);
}

export function freedBytesOf({ segment, blocks }: Cut): number {
  return Math.max(0, segment.bytes - bytesOf(blocks.map(({ block }) => block.header)));
}

function choose({ history, segments, nowMs }: PruningContext, inputs: InputSegments): Choice {
  const { recent, retention } = history;
  const needed = findNeededSegments(segments, recent.state);
  const thinnable = new Set(closedJobSegmentsOf(segments).filter((segment) => !isThinned(segment)));
  const exempt = needed.difference(thinnable);

  // An input doesn't expire before its job.
  const isOld = (segment: Summary): boolean =>
    expiryOf(segment, recent.state, retention) < nowMs && (thinnable.has(segment) || !inputs.ofAnyJob.has(segment));
  const limited = segments.filter((segment) => !exempt.has(segment));
  const chosen = chooseSegmentsToDrop(limited, retention, isOld, (segment) => inputs.ofDeadJobs.has(segment));
  return { chosen: new Map(chosen), needed, inputs, thinnable, exempt };
}

/** A dead child is worth as much as its parent, so only `jobs` is thinned. Its newest segment may still grow. */
function closedJobSegmentsOf(segments: readonly Summary[]): Summary[] {
  return segments.filter(({ series }) => series === "jobs").slice(0, -1);
}

type Fate = "keep" | "delete" | "thin" | "overflow";

/** The table at the top of this file. */
function fateOf({ chosen, needed, inputs, thinnable }: Choice, segment: Summary): Fate {
  if (!chosen.has(segment)) return "keep";
  if (needed.has(segment)) return "thin";
  if (!inputs.ofAnyJob.has(segment)) return "delete";

  // Only a dead job outlasts the size limit.
  const keepsInputs = inputs.ofDeadJobs.has(segment) || chosen.get(segment) === "age";
  return keepsInputs && thinnable.has(segment) ? "thin" : "overflow";
}

function costsDeadJobs(choice: Choice, segment: Summary): boolean {
  if (segment.series === "dead") return choice.chosen.get(segment) === "size";
  return choice.inputs.ofDeadJobs.has(segment) && fateOf(choice, segment) === "overflow";
}

/** Returns the segments that an earlier pruning thinned to their inputs. */
function findThinnedInputs({ segments }: PruningContext, { inputs, exempt }: Choice): Summary[] {
  return closedJobSegmentsOf(segments).filter(
    (each) => isThinned(each) && inputs.ofAnyJob.has(each) && !exempt.has(each),
  );
}

/** Returns the thinned segments that are exempt for a few rows, since most of the jobs that needed them have finished. */
function findMostlyUnneeded({ history, segments }: PruningContext, { inputs, exempt }: Choice): Summary[] {
  const thinned = closedJobSegmentsOf(segments).filter((each) => exempt.has(each) && !inputs.ofAnyJob.has(each));
  if (thinned.length === 0) return [];

  const findSegments = createSegmentFinder(thinned);
  const neededCounts = new Map<Summary, number>();
  for (const rows of findNeededRows(history.recent.state))
    for (const segment of rows.flatMap(findSegments)) increment(neededCounts, segment, 1);
  return thinned.filter((segment) => (neededCounts.get(segment) ?? 0) <= segment.rows / 2);
}

/** Returns how far the history would be over its size if it kept the segments in `losses`. */
function excessBytesOf({ history, segments }: PruningContext, choice: Choice, losses: readonly Summary[]): number {
  const retained = segments.filter((segment) => !choice.chosen.has(segment) && !choice.exempt.has(segment));
  return bytesOf(retained) + bytesOf(losses) - history.retention.bytes;
}

function toPlan(
  { needed, inputs, exempt }: Choice,
  cuts: readonly Cut[],
  overflowing: readonly Summary[],
): PruningPlan {
  const losesDeadJobs = overflowing.some((segment) => inputs.ofDeadJobs.has(segment));
  return { cuts, overflowing, losesDeadJobs, exempt, referenced: needed.union(inputs.ofAnyJob) };
}

/** Returns the deletions, and what's left of each segment in `thinning`, in the order of the segments. */
async function planCuts(
  { archive, retryInputs, segments, nowMs }: PruningContext,
  choice: Choice,
  thinning: ReadonlySet<Summary>,
): Promise<Cut[]> {
  const ordered = segments.filter((segment) => thinning.has(segment));
  const keptRows = ordered.length === 0 ? undefined : await retryInputs.findRows(ordered, nowMs);

  const cuts: Cut[] = [];
  const lastSeqs = new Map<Series, number>();
  for (const segment of segments) {
    const above = lastSeqs.get(segment.series) ?? 0;
    const deletion: Cut = { segment, reason: choice.chosen.get(segment) ?? "size", above, blocks: [], spared: [] };
    if (fateOf(choice, segment) === "delete") {
      cuts.push(deletion);
      continue;
    }

    lastSeqs.set(segment.series, segment.lastSeq);
    const rows = keptRows?.get(segment);
    const cut = rows && (await planThinning(archive, deletion, rows));
    if (cut !== undefined) cuts.push(cut);
  }
  return cuts;
}

/** Returns undefined if the segment can't be read, or is already as thin as it gets. */
async function planThinning(archive: Archive, deletion: Cut, rows: InputRows): Promise<Cut | undefined> {
  const { segment, above } = deletion;
  if (isThinned(segment) && rows.all.size >= segment.rows) return undefined;

  const thinned = await thinBlocks(archive, segment, above, [...rows.all]);
  return (
    thinned && { ...deletion, blocks: thinned.blocks, spared: thinned.rows.filter((seq) => rows.withJob.has(seq)) }
  );
}
