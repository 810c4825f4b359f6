/** A job's steps and waits. */

import type { VNode } from "preact";
import { childrenTerm, describeChildren, onlyChildOf } from "../../src/contract/text/children-text.ts";
import type { TimelineLine } from "../../src/contract/text/step-text.ts";
import type { ChildrenView } from "../../src/core/views/views.ts";
import { withoutBidiControls } from "../../src/text/prose.ts";
import { Icon, type IconName, Section, Time } from "../components.tsx";
import { usePageState } from "../live.ts";
import { href, jobHref, searchHref } from "../route.ts";

const icons: Readonly<Record<TimelineLine["kind"], IconName>> = {
  step: "succeeded",
  failure: "failed",
  sleep: "succeeded",
  signal: "succeeded",
  timeout: "waiting",
  restart: "retrying",
  children: "succeeded",
  wait: "scheduled",
};

/** For a call whose children didn't all complete. */
const callIcons: Partial<Record<TimelineLine["tone"], IconName>> = { bad: "failed", plain: "waiting" };

const textClasses: Partial<Record<TimelineLine["kind"], string>> = { wait: "live", failure: "bad" };

export function Steps({ lines, note }: { readonly lines: readonly TimelineLine[]; readonly note: string }): VNode {
  const { times } = usePageState();
  return (
    <Section name="Steps" note={note}>
      <ol class="job-steps" aria-label="Steps">
        {lines.map(({ kind, name, text, tone, atMs, children }, index) => (
          <li key={String(index)} aria-current={kind === "wait" ? "step" : undefined}>
            <Icon name={(kind === "children" && callIcons[tone]) || icons[kind]} />
            <bdi class="anywhere">{withoutBidiControls(name) || "All steps"}</bdi>
            <span class={textClasses[kind] ?? "soft"}>{children?.count ? <ChildLinks {...children} /> : text}</span>
            <Time atMs={atMs}>
              {kind === "wait"
                ? `${children ? "since" : "until"} ${times.when(atMs)}`
                : times.when(atMs, { hasSeconds: true })}
            </Time>
          </li>
        ))}
      </ol>
    </Section>
  );
}

function ChildLinks(call: ChildrenView): VNode {
  const [finished, failed] = describeChildren(call);
  const id = onlyChildOf(call);
  const q = childrenTerm(call);
  return (
    <>
      <a class="link" href={id === undefined ? searchHref(q) : jobHref(id)}>
        {finished}
      </a>
      {failed && ", "}
      {failed && (
        <a class="link bad" href={href("jobs", { state: "dead", q })}>
          {failed}
        </a>
      )}
    </>
  );
}
