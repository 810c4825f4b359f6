/** What may explain a run's outcome, such as a restart or other runs with the same error. */

import type { VNode } from "preact";
import type { RunExplanation } from "../../src/contract/results/dashboard-views.ts";
import { formatCount, pluralize } from "../../src/text/format.ts";
import { describeAfterStart, otherTimerGroups } from "../causes.ts";
import { Icon, type IconName, Section } from "../components.tsx";
import { usePageState } from "../live.ts";
import { jobHref, timerHref } from "../route.ts";
import { groupHref } from "../screens/failures.tsx";
import { outcomeLabels, type TimeFormatter, timerGroupName } from "../text.ts";

export function RelatedEvents({ details }: { readonly details: RunExplanation }): VNode | null {
  const { times } = usePageState();
  const relatedEvents = findRelatedEvents(details, times);
  if (relatedEvents.length === 0) return null;

  return (
    <Section name="Related events">
      <ul class="lines">
        {relatedEvents.map(({ icon, text, link }) => (
          <li key={text}>
            <Icon name={icon} />
            <span class="rest">{text}</span>
            {link && (
              <a class="link nowrap" href={link.url}>
                {link.name}
              </a>
            )}
          </li>
        ))}
      </ul>
    </Section>
  );
}

interface RelatedEvent {
  readonly icon: IconName;
  readonly text: string | undefined;
  readonly link?: { readonly name: string; readonly url: string };
}

function findRelatedEvents(
  { timerId, group, timerGroup, downtime, succeededBefore, latest, entry }: RunExplanation,
  times: TimeFormatter,
): RelatedEvent[] {
  const all: RelatedEvent[] = [];
  if (downtime !== undefined)
    all.push({
      icon: "waiting",
      text: `Kron was down when this run was due, from ${downtime.isExact ? "" : "about "}${times.when(downtime.fromMs)} to ${times.when(downtime.toMs)}`,
    });

  if (group !== undefined) {
    const link = { name: `View all ${formatCount(group.count)}`, url: groupHref(group) };
    const current = group.timerGroups.find(({ kind, id }) => kind === timerGroup.kind && id === timerGroup.id);
    const between = ({ firstAtMs, last }: (typeof group.timerGroups)[number]): string =>
      times.when(firstAtMs) === times.when(last.atMs)
        ? times.at(firstAtMs)
        : `from ${times.when(firstAtMs)} to ${times.when(last.atMs)}`;

    all.push({ icon: "started", text: describeAfterStart(group, times)?.slice(0, -1) });
    if (current !== undefined && current.count > 1) {
      const runs = pluralize(current.count, `${timerGroupName(current)} run`);
      all.push({
        icon: "failed",
        text: `${runs} failed with this error ${between(current)}`,
        link,
      });
    }

    for (const other of otherTimerGroups(group, timerGroup).slice(0, 3)) {
      const runs = other.kind === "timer" ? "" : `${pluralize(other.count, "run")} of `;
      all.push({
        icon: "failed",
        text: `${runs}${timerGroupName(other)} failed with a similar error ${between(other)}`,
        link,
      });
      if (other.recoveredAtMs !== undefined)
        all.push({
          icon: "succeeded",
          text: `${timerGroupName(other)} recovered ${times.at(other.recoveredAtMs)}`,
        });
    }
  }

  if (succeededBefore > 0 && entry?.outcome === "DEAD") {
    const runs = succeededBefore === 1 ? "run" : `${succeededBefore} runs`;
    all.push({
      icon: "succeeded",
      text: `The previous ${runs} succeeded`,
      link: { name: "History", url: timerHref(timerId) },
    });
  }

  if (latest?.jobId !== undefined && latest.jobId !== entry?.jobId) {
    const label = outcomeLabels[latest.outcome];
    const verb = label === "succeeded" || label === "failed" ? label : `was ${label}`;
    all.push({
      icon: label,
      text: `The timer's latest job ${verb} ${times.at(latest.finishedAtMs)}`,
      link: { name: "View job", url: jobHref(latest.jobId) },
    });
  }

  return all.filter(({ text }) => text !== undefined);
}
