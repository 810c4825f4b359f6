/** A job's facts, in the sidebar of its page. */

import type { VNode } from "preact";
import type { JobView } from "../../src/contract/results/job-views.ts";
import { type FactName, type FactSource, type JobFact, listJobFacts } from "../../src/contract/text/job-facts.ts";
import { whyDelayed } from "../../src/contract/text/job-text.ts";
import { shortId } from "../../src/text/prose.ts";
import { DescriptionList, Section, Time } from "../components.tsx";
import { usePageState } from "../live.ts";
import { jobHref, queueHref, searchTerm, timerHref } from "../route.ts";

/** These have their own places on the page. */
const shownElsewhere: readonly FactName[] = [
  ...(["state", "delays", "waitingFor", "hold", "failures"] as const),
  ...(["cursor", "payload", "followUp", "result", "idempotencyKey"] as const),
];

export function Details(source: FactSource): VNode {
  const { job } = source;
  // The title has its ID, unless that's too long.
  const facts = listJobFacts(source, shortId(job.id) === job.id ? [...shownElsewhere, "id"] : shownElsewhere);

  return (
    <Section name="Details">
      <DescriptionList items={facts.map((fact) => [fact.label, <Value key={fact.name} fact={fact} job={job} />])} />
    </Section>
  );
}

function Value({ fact: { name, value }, job }: { readonly fact: JobFact; readonly job: JobView }): VNode | string {
  const { times } = usePageState();
  if (value.kind === "time")
    return (
      <>
        {value.event && <span class="block anywhere">{value.event}</span>}
        <Time atMs={value.atMs}>{times.when(value.atMs, { hasSeconds: true })}</Time>
      </>
    );
  if (value.kind === "delays") return whyDelayed(job, times) ?? "";
  if (value.kind === "json") return <code>{JSON.stringify(value.value)}</code>;

  const href = hrefOf(name, value.text, job);
  return href === undefined ? value.text : <a href={href}>{value.text}</a>;
}

function hrefOf(name: FactName, text: string, { queue, state }: JobView): string | undefined {
  if (name === "parentId") return jobHref(text);
  if (name === "timerId") return timerHref(text);
  if (name === "queue") return queueHref(text);
  if (name === "task" || name === "group") return queue && queueHref(queue, { state, q: searchTerm(name, text) });
  return undefined;
}
