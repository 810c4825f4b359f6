/** The Failures screen: dead runs from the last 24 hours, grouped by error. */

import { Fragment, type VNode } from "preact";
import { useState } from "preact/hooks";
import type { FailureGroup, FailureList } from "../../src/api/dashboard/responses.ts";
import { groupedNumber } from "../../src/text/format.ts";
import { afterStartWords, namesOf } from "../causes.ts";
import { Asks, Question } from "../changes.tsx";
import { type Shown, Sign, Steady, Title } from "../components.tsx";
import { ask, newRequestId } from "../connection.ts";
import { useViewing } from "../live.ts";
import { runHref, searchHref, searchWord, subjectWord } from "../route.ts";
import { FailureCounts } from "../small-charts.tsx";
import { mutedKeys, setMuted } from "../storage.ts";
import { counted, sentences, type Times } from "../text.ts";

/** Route: `#/failures`. */
export async function failuresScreen(): Promise<Shown> {
  const list = await ask("failure.list", {});
  return { title: "Failures", isWhole: list.isWhole, content: <Failures list={list} /> };
}

function Failures({ list: { count, groupCount, groups, isWhole } }: { readonly list: FailureList }): VNode {
  const muted = mutedKeys();
  const urgent = groups.filter(({ needsSomebody, key }) => needsSomebody && !muted.includes(key));
  const needs = groupCount === 1 ? "It needs attention." : `${counted(urgent.length, "needs", "need")} attention.`;
  const says = sentences(
    count === 0
      ? isWhole && "No runs failed in the last 24 hours."
      : `${isWhole ? "" : "At least "}${counted(count, "run")} failed in the last 24 hours (${counted(groupCount, "distinct error")}).`,
    count > 0 && isWhole && (urgent.length === 0 ? "Nothing needs attention." : needs),
    !isWhole && "Still checking…",
  );
  return (
    <>
      <Title name="Failures" says={says} />
      <Steady rows={[...urgent, ...groups.filter((group) => !urgent.includes(group))]} keyOf={({ key }) => key}>
        {(shown) =>
          shown.length > 0 && (
            <>
              <p class="above-failures medium" aria-hidden="true">
                Last 24 hours
              </p>
              <ul class="items failures">
                {shown.map((group) => (
                  <Group key={group.key} group={group} isMuted={muted.includes(group.key)} />
                ))}
              </ul>
            </>
          )
        }
      </Steady>
      <p class="faint below">
        {groupCount > groups.length &&
          `${counted(groupCount - groups.length, "less frequent error isn't", "less frequent errors aren't")} shown. `}
        Shows runs that are out of attempts. <a href={searchHref("is:failed")}>Search all failed runs</a>
      </p>
    </>
  );
}

function Group({ group, isMuted }: { readonly group: FailureGroup; readonly isMuted: boolean }): VNode {
  const { times } = useViewing();
  const [result, setResult] = useState("");
  const { key, parts, errorName, count, counts, subjects, subjectCount, openIds, openCount } = group;
  const isCalm = isMuted || !group.needsSomebody;
  const [latest] = subjects
    .flatMap(({ last, lastOpen }) => (openCount === 0 ? last : (lastOpen ?? [])))
    .sort((one, other) => other.atMs - one.atMs);
  const again = `Retry ${counted(openIds.length, "run")}`;
  const retry = async (requestId: string): Promise<void> => {
    const { changedCount, timers } = await ask("selection.change", { action: "retry", ids: [...openIds], requestId });
    const reason = timers.find(({ changed }) => !changed)?.reason;
    const left =
      changedCount < openIds.length &&
      `${groupedNumber(openIds.length - changedCount)} couldn't be retried${reason ? `: ${reason}` : ""}.`;
    setResult(sentences(`You retried ${counted(changedCount, "run")} ${times.at(times.nowMs)}.`, left));
  };
  const [requestId] = useState(newRequestId);
  return (
    <li class={isCalm ? "calm" : undefined}>
      <Sign name={isCalm ? "none" : "failed"} />
      <div>
        <h2 class="clamped" dir="auto">
          <a href={latest ? runHref(latest.timerId, latest.runId) : groupHref(group)}>
            {parts.join("") === ""
              ? errorName
              : parts.map((part, index) => (
                  <Fragment key={part + String(index)}>{index % 2 === 0 ? part : <mark>{part}</mark>}</Fragment>
                ))}
          </a>
        </h2>
        <p class="says">
          {counted(count, "run")} of <a href={groupHref(group)}>{namesOf(subjects, subjectCount)}</a>.{" "}
          {sentences(causeWords(group, times), isMuted && "Muted in this browser.")}{" "}
          <span class="live" role="status">
            {result}
          </span>
        </p>
      </div>
      <FailureCounts counts={counts} isCalm={isCalm} />
      <div class="actions">
        {openIds.length > 0 && (
          <Asks
            look={isCalm ? "bare" : undefined}
            question={(close) => (
              <Question
                title={`${again}?`}
                says={sentences(
                  `Retries ${namesOf(openIds.map((id) => ({ kind: "timer", id })))} with the same payload.`,
                  openCount > openIds.length &&
                    `You can retry the remaining ${groupedNumber(openCount - openIds.length)} afterward.`,
                )}
                yes={again}
                close={close}
                change={() => retry(`${requestId}-${group.lastAtMs}-${openCount}`)}
              />
            )}
          >
            {again}…
          </Asks>
        )}
        <button type="button" class="bare" onClick={() => setMuted(key, !isMuted)}>
          {isMuted ? "Unmute" : "Mute"}
        </button>
      </div>
    </li>
  );
}

/** Links to a search for the group's runs, using the longest fragment that their error messages have in common. */
export function groupHref({ parts, subjects, subjectCount, firstAtMs }: FailureGroup): string {
  const shared = parts.filter((_, index) => index % 2 === 0).flatMap((part) => part.split(/["\n]/));
  const [longest = ""] = shared.map((part) => part.trim().slice(0, 80)).sort((one, other) => other.length - one.length);
  const [only] = subjectCount === 1 ? subjects : [];
  const since = `since:${new Date(firstAtMs).toISOString().slice(0, 19)}Z`;
  return searchHref("is:failed", only ? subjectWord(only) : "", longest && searchWord("error", longest), since);
}

function causeWords(group: FailureGroup, times: Times): string {
  const { subjects, isUsual, openCount, lastAtMs } = group;
  if (isUsual) return "In line with previous days.";
  const open = subjects.filter((one) => one.openCount > 0);
  const over = subjects.filter(({ openCount, succeedsSinceMs }) => openCount === 0 && succeedsSinceMs !== undefined);
  const verb = (count: number): string => (count === 1 ? "has" : "have");
  return sentences(
    afterStartWords(group, times),
    `${group.count === 1 ? "Failed" : "Last failed"} ${times.at(lastAtMs)}.`,
    openCount === 0 && "Nothing left to retry.",
    openCount > 0 &&
      over.length > 0 &&
      `${namesOf(over)} ${verb(over.length)} since recovered, but ${namesOf(open)} ${verb(open.length)}n't.`,
  );
}
