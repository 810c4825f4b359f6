/** The pauses and missing processes that are holding up queues. Health only reports those that last. */

import type { VNode } from "preact";
import type { QueueView } from "../../src/contract/schemas/queue-schemas.ts";
import { describeHolds, lacksProcess } from "../../src/contract/text/queue-text.ts";
import { withoutBidiControls } from "../../src/text/prose.ts";
import { ExpandableLines, Icon, Link, Section } from "../components.tsx";
import { useFreshHealth } from "../health.tsx";
import { usePageState } from "../live.ts";
import { queueHref } from "../route.ts";

export function HeldQueues({ queues }: { readonly queues: readonly QueueView[] }): VNode | null {
  const { times, pulse } = usePageState();
  const health = useFreshHealth();
  const holds = queues
    .toSorted((a, b) => Number(lacksProcess(b)) - Number(lacksProcess(a)))
    .flatMap((queue) => describeHolds(queue, times).map((text) => ({ name: queue.name, text })));
  if (holds.length === 0 || health === undefined || !pulse.isLive) return null;

  return (
    <Section name="Held up">
      <ExpandableLines>
        {holds.map(({ name, text }, index) => (
          <li key={String(index)}>
            <Icon name="held" />
            <span class="rest">{withoutBidiControls(text)}</span>
            <span class="end">
              <Link href={queueHref(name)}>{name}</Link>
            </span>
          </li>
        ))}
      </ExpandableLines>
    </Section>
  );
}
