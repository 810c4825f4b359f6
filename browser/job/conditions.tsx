/** Why a job hasn't started. */

import type { VNode } from "preact";
import type { JobDetails } from "../../src/contract/results/job-views.ts";
import { conditionsHeading, describeCondition } from "../../src/contract/text/job-text.ts";
import { Icon, Section } from "../components.tsx";
import { callApi } from "../connection.ts";
import { useLive, usePageState } from "../live.ts";
import { EditLimitsButton, PauseButton } from "../queues/queue-dialogs.tsx";

/** Lists every start condition, with a button next to the first queue pause or limit that's blocking the job. */
export function Conditions({ details: { job, conditions } }: { readonly details: JobDetails }): VNode {
  const { times } = usePageState();
  const fixable = conditions.find(
    ({ kind, isBlocking }) => isBlocking && (kind === "queuePause" || /(rate|concurrency)$/i.test(kind)),
  );
  const queue = useLive(fixable && job.queue, () => callApi("queue.get", { queue: job.queue ?? "" })).value;
  const Fix = fixable?.kind === "queuePause" ? PauseButton : EditLimitsButton;

  return (
    <Section name={conditionsHeading(job)}>
      <ul class="lines">
        {conditions.map((condition) => {
          const { kind, isBlocking } = condition;
          const [name, value] = describeCondition(condition, job, times);
          return (
            <li key={kind}>
              <Icon name={isBlocking ? "waiting" : "passed"} />
              <span class={isBlocking ? "label warn" : "label"}>
                {name}
                {isBlocking && <span class="sr-only"> (blocking)</span>}
              </span>
              <span class={isBlocking ? "rest" : "rest soft"}>{value}</span>
              {condition === fixable && queue !== undefined && <Fix queue={queue} variant="text" />}
            </li>
          );
        })}
      </ul>
    </Section>
  );
}
