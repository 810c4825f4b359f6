/**
 * The Failures screen: dead runs from the last 24 hours, plus recurring timers that are still failing, grouped by
 * error.
 */

import { Fragment, type VNode } from "preact";
import { useState } from "preact/hooks";
import type { FailureGroup, FailureList } from "../../src/contract/results/dashboard-views.ts";
import { fingerprintTerm } from "../../src/core/model/runs/error-fingerprint.ts";
import { formatCount, pluralize } from "../../src/text/format.ts";
import { sentences } from "../../src/text/prose.ts";
import { ActionButton } from "../actions.tsx";
import { describeAfterStart, formatNames } from "../causes.ts";
import { Icon, type ScreenView, StableList, Title } from "../components.tsx";
import { callApi } from "../connection.ts";
import { usePageState } from "../live.ts";
import { JobActionDialog, type JobSelection } from "../queues/job-actions.tsx";
import { jobHref, searchHref, timerGroupSearchTerm } from "../route.ts";
import { FailureCounts } from "../small-charts.tsx";
import type { TimeFormatter } from "../text.ts";

/** Route: `#/failures`. */
export async function failuresScreen(): Promise<ScreenView> {
  const list = await callApi("failure.list", {});
  return { title: "Failures", isComplete: list.isComplete, content: <Failures list={list} /> };
}

function Failures({ list }: { readonly list: FailureList }): VNode {
  const { fromMs, count, groupCount, groups, isComplete } = list;
  // Earlier errors are only listed while they're unresolved, and `count` excludes their runs. Some may be among the
  // omitted groups.
  const earlierCount = groups.filter((group) => group.lastAtMs < fromMs).length;
  const recentCount = Math.min(count, groupCount - earlierCount);
  const openCount = groups.filter((group) => group.openCount > 0).length;

  const openText =
    recentCount === 1 ? "The error is unresolved." : `${pluralize(openCount - earlierCount, "is", "are")} unresolved.`;
  const atLeast = isComplete ? "" : "At least ";
  const description = sentences(
    count === 0
      ? isComplete && "No runs failed in the last 24 hours."
      : `${atLeast}${pluralize(count, "run")} failed in the last 24 hours (${pluralize(recentCount, "distinct error")}).`,
    count > 0 && isComplete && openCount === 0 && "Nothing is left to retry.",
    isComplete && openCount > earlierCount && openText,
    isComplete &&
      earlierCount > 0 &&
      `${pluralize(earlierCount, "earlier error is", "earlier errors are")} still unresolved.`,
    !isComplete && "Still checking…",
  );

  return (
    <>
      <Title name="Failures" description={description} />
      <StableList rows={groups} keyOf={({ key }) => key}>
        {(shown) =>
          shown.length > 0 && (
            <>
              <p class="above-failures medium" aria-hidden="true">
                Last 24 hours
              </p>
              <ul class="items failures">
                {shown.map((group) => (
                  <FailureRow key={group.key} group={group} isComplete={isComplete} />
                ))}
              </ul>
            </>
          )
        }
      </StableList>
      <p class="faint below">
        {groupCount > groups.length &&
          `${pluralize(groupCount - groups.length, "other error isn't", "other errors aren't")} shown. `}
        Shows runs that failed permanently. <a href={searchHref("is:dead")}>Search all dead runs</a>
      </p>
    </>
  );
}

function FailureRow({ group, isComplete }: { readonly group: FailureGroup; readonly isComplete: boolean }): VNode {
  const { times } = usePageState();
  const [result, setResult] = useState("");
  const { parts, errorName, count, counts, timerGroups, timerGroupCount, openIds, openCount } = group;
  const isQuiet = openCount === 0;
  const [latest] = timerGroups
    .flatMap(({ last, lastOpen }) => (openCount === 0 ? last : (lastOpen ?? [])))
    .sort((a, b) => b.atMs - a.atMs);

  const first = openCount > openIds.length ? `the first ${formatCount(openIds.length)} of ` : "";
  // The dialog keeps the jobs that the button counted, however many more die while it's open.
  const [selection, setSelection] = useState<JobSelection>();

  return (
    <li class={isQuiet ? "quiet" : undefined}>
      <Icon name={isQuiet ? "none" : "failed"} />
      <div>
        <h2 class="clamped" dir="auto">
          <a href={latest ? jobHref(latest.jobId) : groupHref(group)}>
            {parts.join("") === ""
              ? errorName
              : parts.map((part, index) => (
                  <Fragment key={part + String(index)}>{index % 2 === 0 ? part : <mark>{part}</mark>}</Fragment>
                ))}
          </a>
        </h2>
        <p class="description">
          {pluralize(count, "run")} of <a href={groupHref(group)}>{formatNames(timerGroups, timerGroupCount)}</a>.{" "}
          {describeCause(group, times)}{" "}
          <span class="live" role="status">
            {result}
          </span>
        </p>
      </div>
      <FailureCounts counts={counts} isQuiet={isQuiet} />
      <div class="actions">
        {openIds.length > 0 && (
          <ActionButton
            isBusy={!isComplete}
            onClick={() => setSelection({ queue: undefined, state: "dead", ids: openIds })}
          >
            {isComplete ? `Retry ${first}${pluralize(openCount, "job")}…` : "Counting…"}
          </ActionButton>
        )}
        {selection !== undefined && (
          <JobActionDialog
            action="retry"
            selection={selection}
            onResult={setResult}
            close={() => setSelection(undefined)}
          />
        )}
      </div>
    </li>
  );
}

/** Links to a search for the group's runs. */
export function groupHref({ key, timerGroups, timerGroupCount, firstAtMs, untilMs }: FailureGroup): string {
  const [only] = timerGroupCount === 1 ? timerGroups : [];
  return searchHref(
    "is:dead",
    only ? timerGroupSearchTerm(only) : "",
    key === "others" ? "" : fingerprintTerm(key),
    `since:${new Date(firstAtMs).toISOString()}`,
    untilMs === undefined ? "" : `until:${new Date(untilMs).toISOString()}`,
  );
}

function describeCause(group: FailureGroup, times: TimeFormatter): string {
  const { timerGroups, openCount, lastAtMs } = group;
  const unresolved = timerGroups.filter(({ openCount, recoveredAtMs }) => openCount > 0 && recoveredAtMs === undefined);
  const recovered = timerGroups.filter(({ recoveredAtMs }) => recoveredAtMs !== undefined);
  const verb = (count: number): string => (count === 1 ? "has" : "have");
  const others = unresolved.length === 0 ? "" : `, but ${formatNames(unresolved)} ${verb(unresolved.length)}n't`;

  return sentences(
    describeAfterStart(group, times),
    `${group.count === 1 ? "Failed" : "Last failed"} ${times.at(lastAtMs)}.`,
    openCount === 0 && "Nothing left to retry.",
    openCount > 0 &&
      recovered.length > 0 &&
      `${formatNames(recovered)} ${verb(recovered.length)} since recovered${others}.`,
  );
}
