/** Why a job hasn't started. */

import type { VNode } from "preact";
import type { JobDetails } from "../../src/contract/results/job-views.ts";
import { delayLines, delaysHeading } from "../../src/contract/text/job-text.ts";
import type { Delay } from "../../src/core/views/delay.ts";
import { withoutBidiControls } from "../../src/text/prose.ts";
import { Icon, Section } from "../components.tsx";
import { callApi } from "../connection.ts";
import { useLive, usePageState } from "../live.ts";
import { EditLimitsButton, PauseButton } from "../queues/queue-dialogs.tsx";

/** Lists the engine's reasons, with a button next to the first that the job's queue can lift. */
export function Delays({ details }: { readonly details: JobDetails }): VNode | null {
  const { times } = usePageState();
  const { job, delays = [] } = details;
  const fixable = delays.find(isSetOnQueue);
  const queue = useLive(fixable && job.queue, () => callApi("queue.get", { queue: job.queue ?? "" })).value;
  const Fix = fixable?.kind === "pause" ? PauseButton : EditLimitsButton;

  const lines = delayLines(details, times);
  if (lines.length === 0) return null;

  return (
    <Section name={delaysHeading(job)}>
      <ul class="lines">
        {lines.map((line, index) => (
          <li key={String(index)}>
            <Icon name="waiting" />
            <span class="rest">{withoutBidiControls(line)}</span>
            {fixable !== undefined && delays[index] === fixable && queue !== undefined && (
              <Fix queue={queue} variant="text" />
            )}
          </li>
        ))}
      </ul>
    </Section>
  );
}

function isSetOnQueue(delay: Delay): boolean {
  if (delay.kind === "pause") return delay.scope === "queue";
  return delay.kind === "rate" || (delay.kind === "concurrency" && delay.scope !== "process");
}
