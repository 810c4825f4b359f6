/** The limits that apply to a queue, and how much of each is in use. */

import type { VNode } from "preact";
import type { QueueDetails } from "../../src/contract/results/job-views.ts";
import type { QueueLoad } from "../../src/contract/results/queue-load.ts";
import { limitNames, limitText } from "../../src/contract/text/queue-text.ts";
import { formatCount, pluralize } from "../../src/text/format.ts";
import { bidiIsolate } from "../../src/text/prose.ts";
import { Section } from "../components.tsx";
import { usePageState } from "../live.ts";

export function QueueLimits({ details: { queue, usage } }: { readonly details: QueueDetails & QueueLoad }): VNode {
  const { times, isLive } = usePageState();
  const { running, slots, sharedSlots, limits, override } = queue;
  // Other queues may be using the slots that they share.
  const hasOwnSlots = slots !== undefined && sharedSlots === undefined;
  const names = limitNames.filter((name) => name !== "concurrency" || limits[name] || sharedSlots === undefined);

  return (
    <Section
      name="Limits"
      note={isLive && hasOwnSlots && `${formatCount(running)} of ${pluralize(slots, "slot")} in use`}
    >
      <ul class="lines">
        {sharedSlots !== undefined && (
          <Limit label="Shared slots per process" limit={sharedSlots} usedCount={usage.sharedSlots} />
        )}
        {names.map((name) => (
          <Limit
            key={name}
            label={`${limitText[name].name}${override?.limits[name] === undefined ? "" : " *"}`}
            limit={name === "groupConcurrency" && limits.ordered ? "1, in order" : limits[name]}
            usedCount={name === "rate" || name === "groupRate" ? undefined : usage[name]}
          />
        ))}
      </ul>
      {sharedSlots !== undefined && (
        <p class="faint">
          A process's queues share its slots, which <code>new Kron({"{ concurrency }"})</code> sets.
        </p>
      )}
      {override !== undefined && (
        <p class="faint">
          * Overrides the value in code. Set{override.by && ` by ${bidiIsolate(override.by)}`} {times.at(override.atMs)}
          .
        </p>
      )}
    </Section>
  );
}

interface LimitProps {
  readonly label: string;
  readonly limit: string | number | undefined;
  readonly usedCount: number | undefined;
}

function Limit({ label, limit, usedCount }: LimitProps): VNode {
  return (
    <li>
      <span class="truncate">{label}</span>
      {typeof limit === "number" && usedCount !== undefined ? (
        <span class={`end usage ${usedCount >= limit ? "warn" : "soft"}`}>
          <progress max={limit} value={usedCount} aria-hidden="true" />
          <span>{`${formatCount(usedCount)} of ${formatCount(limit)}`}</span>
        </span>
      ) : (
        <span class={`end ${limit ? "soft" : "faint"}`}>{limit ?? "No limit"}</span>
      )}
    </li>
  );
}
