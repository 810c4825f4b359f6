/** A job's facts, in the sidebar of its page. */

import type { VNode } from "preact";
import type { JobDetails } from "../../src/contract/results/job-views.ts";
import { waitReasons } from "../../src/core/model/runs/run-details.ts";
import type { HistoryEntry, RunView } from "../../src/core/views/views.ts";
import { formatCount, pluralize } from "../../src/text/format.ts";
import { bidiIsolate, shortId } from "../../src/text/prose.ts";
import { DescriptionList, Section, Time } from "../components.tsx";
import { usePageState } from "../live.ts";
import { jobHref, queueHref, searchTerm, timerHref } from "../route.ts";

export function Details(props: {
  readonly details: JobDetails;
  readonly view: HistoryEntry | RunView | undefined;
  readonly hasSteps: boolean;
}): VNode {
  const { job, tags, snoozeCount } = props.details;
  const { view, hasSteps } = props;
  const { times } = usePageState();
  const { timerId, parentId, queue, state, task, group, priority, cost, createdAtMs } = job;
  const filterLink = (name: string, value: string | undefined): VNode | string | undefined =>
    value && queue ? <a href={queueHref(queue, { state, q: searchTerm(name, value) })}>{value}</a> : value;

  return (
    <Section name="Details">
      <DescriptionList
        items={[
          ["ID", shortId(job.id) !== job.id && job.id],
          ["Parent", parentId && <a href={jobHref(parentId)}>{shortId(parentId)}</a>],
          ["Timer", timerId && <a href={timerHref(timerId)}>{shortId(timerId)}</a>],
          ["Trigger", timerId && view && describeTrigger(view)],
          ["Task", filterLink("task", task)],
          ["Queue", queue && <a href={queueHref(queue)}>{queue}</a>],
          ["Group", filterLink("group", group)],
          ["Priority", `${priority} (lower runs first)`],
          ["Cost", cost === undefined ? undefined : formatCount(cost)],
          [
            timerId ? "Due" : "Enqueued",
            <Time atMs={createdAtMs}>{times.when(createdAtMs, { hasSeconds: true })}</Time>,
          ],
          ["Waited for", view?.waitedFor && waitReasons[view.waitedFor]],
          ["Retry policy", job.maxAttempts === 1 ? "No retries" : `Up to ${job.maxAttempts} attempts`],
          ["Snoozed", !hasSteps && snoozeCount > 0 && pluralize(snoozeCount, "time")],
          ["Progress", formatProgress(job.progress)],
          ["Tags", tags.join(", ")],
        ]}
      />
    </Section>
  );
}

/** Formats a run's progress. Workers written in other languages can report it in any shape. */
function formatProgress(progress: unknown): string {
  if (progress === undefined || progress === null) return "";
  const { fraction, note } = progress as { readonly fraction?: unknown; readonly note?: unknown };
  if (typeof fraction !== "number") return JSON.stringify(progress);
  return `${Math.floor(fraction * 100)}%${typeof note === "string" && note !== "" ? `, ${bidiIsolate(note)}` : ""}`;
}

/** Says what started a timer's job. */
function describeTrigger({ isManual, startedBy, missedCount }: HistoryEntry | RunView): string {
  if (isManual) return startedBy ? `manual, by ${bidiIsolate(startedBy)}` : "manual";
  return missedCount > 0 ? `schedule, also covering ${pluralize(missedCount, "earlier occurrence")}` : "schedule";
}
