/** The pauses, held jobs, and missing processes that are holding up queues. Health only reports those that last. */

import type { VNode } from "preact";
import type { QueueView } from "../../src/contract/schemas/queue-schemas.ts";
import { describeHeldCount } from "../../src/contract/text/job-text.ts";
import { describeHolds, lacksProcess } from "../../src/contract/text/queue-text.ts";
import { heldTerm } from "../../src/contract/text/search-term.ts";
import { withoutBidiControls } from "../../src/text/prose.ts";
import { ExpandableLines, Icon, Link, Section } from "../components.tsx";
import { useFreshHealth } from "../health.tsx";
import { usePageState } from "../live.ts";
import { queueHref } from "../route.ts";

export function HeldQueues({ queues }: { readonly queues: readonly QueueView[] }): VNode | null {
  const { times, isLive } = usePageState();
  const health = useFreshHealth();
  const holds = queues
    .toSorted((a, b) => Number(lacksProcess(b)) - Number(lacksProcess(a)))
    .flatMap((queue) => {
      const { name, held } = queue;
      const lines = describeHolds(queue, times).map((text) => ({ name, text, url: queueHref(name) }));
      const url = queueHref(name, { state: "scheduled", q: heldTerm });
      return held === undefined ? lines : [{ name, text: describeHeldCount(held), url }, ...lines];
    });
  if (holds.length === 0 || health === undefined || !isLive) return null;

  return (
    <Section name="Held up">
      <ExpandableLines>
        {holds.map(({ name, text, url }, index) => (
          <li key={String(index)}>
            <Icon name="held" />
            <span class="rest">{withoutBidiControls(text)}</span>
            <span class="end">
              <Link href={url}>{name}</Link>
            </span>
          </li>
        ))}
      </ExpandableLines>
    </Section>
  );
}
