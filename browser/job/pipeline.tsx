/** The jobs that a job depends on, and those that depend on it. */

import type { VNode } from "preact";
import type { JobDetails } from "../../src/contract/results/job-views.ts";
import { describePipeline } from "../../src/contract/text/job-text.ts";
import { formatCount } from "../../src/text/format.ts";
import { shortId } from "../../src/text/prose.ts";
import { Icon, Section } from "../components.tsx";
import { jobHref } from "../route.ts";
import { stateIcons } from "./state-icons.ts";

/** Draws a column for each stage. */
export function Pipeline({ details }: { readonly details: JobDetails }): VNode {
  return (
    <Section name="Pipeline" note={describePipeline(details)}>
      <ol class="pipeline">
        {details.pipeline?.stages.map((stage, depth) => (
          <li key={String(depth)}>
            <ul class="lines">
              {stage.map((entry) => (
                <li key={"id" in entry ? `job ${entry.id}` : entry.state}>
                  <Icon name={stateIcons[entry.state]} />
                  {"id" in entry ? (
                    <a
                      class="rest"
                      href={jobHref(entry.id)}
                      aria-current={entry.id === details.job.id ? "page" : undefined}
                    >
                      {shortId(entry.id)}
                    </a>
                  ) : (
                    <span class="soft">{formatCount(entry.count)} more</span>
                  )}
                  <span class="end soft">{entry.state}</span>
                </li>
              ))}
            </ul>
          </li>
        ))}
      </ol>
    </Section>
  );
}
