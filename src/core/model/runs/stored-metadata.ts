/** A run's metadata as snapshots, digests, exports, and the history have it: the same map, with three of its fields as tuples. */

import { decodeLiveChildren, encodeLiveChildren, type StoredLiveChildren } from "./children.ts";
import { decodeWaitKey, encodeWaitKey, type StoredWaitKey } from "./ledger.ts";
import type { ResumePoint, RunMetadata } from "./run-details.ts";

/** The fields that are stored as they are. Both a live run and a history row have these. */
export type PlainMetadata = Omit<RunMetadata, "waitKey" | "children" | "resumedFrom">;

export interface StoredMetadata extends PlainMetadata {
  readonly waitKey?: StoredWaitKey;
  readonly children?: StoredLiveChildren;
  readonly resumedFrom?: StoredResumePoint;
}

type StoredResumePoint = readonly [
  cursorHash: number | null,
  excusedCount: number,
  excusedFailureCount: number,
  progressAtMs: number,
];

/** Keeps the fields' order, which a snapshot's bytes depend on. */
export function encodeMetadata(metadata: RunMetadata): StoredMetadata {
  const plain: PlainMetadata = metadata;
  const { waitKey, children, resumedFrom } = metadata;
  if ((waitKey ?? children ?? resumedFrom) === undefined) return plain;

  return {
    ...plain,
    ...(waitKey && { waitKey: encodeWaitKey(waitKey) }),
    ...(children && { children: encodeLiveChildren(children) }),
    ...(resumedFrom && { resumedFrom: encodeResumePoint(resumedFrom) }),
  };
}

export function decodeMetadata(stored: StoredMetadata): RunMetadata {
  const plain: PlainMetadata = stored;
  const { waitKey, children, resumedFrom } = stored;
  if ((waitKey ?? children ?? resumedFrom) === undefined) return plain;

  return {
    ...plain,
    ...(waitKey && { waitKey: decodeWaitKey(waitKey) }),
    ...(children && { children: decodeLiveChildren(children) }),
    ...(resumedFrom && { resumedFrom: decodeResumePoint(resumedFrom) }),
  };
}

function encodeResumePoint({
  cursorHash,
  excusedCount,
  excusedFailureCount,
  progressAtMs,
}: ResumePoint): StoredResumePoint {
  return [cursorHash, excusedCount, excusedFailureCount, progressAtMs];
}

function decodeResumePoint([
  cursorHash,
  excusedCount,
  excusedFailureCount,
  progressAtMs,
]: StoredResumePoint): ResumePoint {
  return { cursorHash, excusedCount, excusedFailureCount, progressAtMs };
}
