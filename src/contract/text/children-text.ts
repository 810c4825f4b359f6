/** The wording for parents and children, shared by the dashboard, the terminal UI, and the CLI. It's pure. */

import type { ChildrenView, TimelineEntry } from "../../core/views/views.ts";
import { formatCount, pluralize } from "../../text/format.ts";
import type { Tone } from "../../text/palette.ts";
import { bidiIsolate, sentences, shortId } from "../../text/prose.ts";
import type { FailedCall } from "../results/job-views.ts";
import { searchTerm } from "./search-term.ts";

/** Returns text like `12 of 40 children finished`, and `2 failed` if any did. They're apart so that each can be a link. */
export function describeChildren({ count, finishedCount, failedCount }: ChildrenView): readonly [string, string?] {
  if (count === 0) return ["No children"];
  if (count === 1)
    return [finishedCount === 0 ? "Child hasn't finished" : `Child ${failedCount ? "failed" : "completed"}`];
  if (finishedCount === count && failedCount === 0) return [`${pluralize(count, "child", "children")} completed`];

  const finished = `${formatCount(finishedCount)} of ${formatCount(count)} children finished`;
  return failedCount === 0 ? [finished] : [finished, `${formatCount(failedCount)} failed`];
}

export function toneOfChildren({ count, finishedCount, failedCount }: ChildrenView): Tone {
  if (failedCount > 0) return "bad";
  return finishedCount === count ? "good" : "plain";
}

/** Returns the call to look at first: the latest one that's unfinished or has failures, or else the latest. */
export function notableCallOf(timeline: readonly TimelineEntry[] = []): ChildrenView | undefined {
  const calls = timeline.flatMap(({ children }) => (children?.count ? [children] : []));
  return calls.findLast((call) => toneOfChildren(call) !== "good") ?? calls.at(-1);
}

/** Returns the ID of a call's child, if it has only one. */
export function onlyChildOf({ prefix, count }: ChildrenView): string | undefined {
  return count === 1 ? `${prefix}0` : undefined;
}

/** Returns the search term for a call's children and their descendants. */
export function childrenTerm({ prefix }: ChildrenView): string {
  return searchTerm("id", `${prefix}*`);
}

/** Says why a plain retry of a child is refused. */
export function describeUnwantedChild(parentId: string): string {
  return `Its parent, ${shortId(parentId)}, isn't waiting for it, and may have already acted on its failure. For the parent to see another result, retry it from the call that started this job.`;
}

/** The choice that retries such a child with `keepProgress`. */
export const retryAnyway = {
  label: "Retry anyway",
  description: "Runs this job by itself. Nothing that its parent did is undone.",
} as const;

/** Says which failed children a parent's resume retries. */
export function describeRetriedChildren(calls: readonly FailedCall[] = []): string {
  const retried = calls.filter(isRetried);
  return sentences(
    ...retried.map(({ name, retriedCount }) => `Retries ${countFailed(retriedCount)} of "${bidiIsolate(name)}".`),
  );
}

/** Returns the latest call whose failed children a parent's resume retries. */
export function retriedCallOf({
  failedCalls = [],
  timeline = [],
}: {
  readonly failedCalls?: readonly FailedCall[] | undefined;
  readonly timeline?: readonly TimelineEntry[] | undefined;
} = {}): { readonly name: string; readonly children: ChildrenView } | undefined {
  const call = failedCalls.findLast(isRetried);
  const children = timeline.findLast(({ name, children }) => name === call?.name && children)?.children;
  return call && children && { name: call.name, children };
}

function isRetried({ isSettled, retriedCount }: FailedCall): boolean {
  return !isSettled && retriedCount > 0;
}

/** Warns that editing a parent doesn't reach the children that it has already started. */
export function warnOfOldPayloads(callName: string): string {
  const name = `"${bidiIsolate(callName)}"`;
  return `The children of ${name} keep their old payloads, so resuming won't give them your change. Edit the failed ones first, or retry from ${name} to start them all again.`;
}

/** Warns that a parent's resume would see the same failed children. It's empty if it wouldn't. */
export function warnOfFailedChildren(calls: readonly FailedCall[] = []): string {
  const call = calls.findLast(({ isSettled, stuckCount }) => isSettled || stuckCount > 0);
  if (call === undefined) return "";

  const name = `"${bidiIsolate(call.name)}"`;
  const problem = call.isSettled
    ? `The job has already acted on the failed children of ${name}. Resuming won't run them again, and sees the same failures even if they've completed since.`
    : `Resuming won't run ${countFailed(call.stuckCount)} of ${name} again, so the job sees the same failures. They were dismissed or removed, or can't be retried.`;
  return `${problem} To start new children, retry from ${name}.`;
}

function countFailed(count: number): string {
  return pluralize(count, "failed child", "failed children");
}
