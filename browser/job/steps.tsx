/** What a job did, as a waterfall. A long one can also be searched, or narrowed to its slowest steps or its problems. */

import type { VNode } from "preact";
import { useMemo, useState } from "preact/hooks";
import type { JobStep, JobSteps } from "../../src/contract/results/job-steps.ts";
import type { JobDetails } from "../../src/contract/results/job-views.ts";
import { firstStartOf, inStartOrder, summarizeSteps, workingMsOf } from "../../src/contract/text/step-record.ts";
import { createStepScale, spanOf } from "../../src/contract/text/step-scale.ts";
import { formatCount } from "../../src/text/format.ts";
import { bindText, Section } from "../components.tsx";
import { hasTrouble, keysOf, Rows, StepRow } from "./waterfall/rows.tsx";
import type { StepFacts } from "./waterfall/step-details.tsx";

const views = ["All", "Slowest", "Problems"] as const;
const minStepsForTools = 12;
const maxMatches = 25;

export function Steps({ record, details }: { readonly record: JobSteps; readonly details: JobDetails }): VNode {
  const { totalMs, workingMs, keepsResults } = record;
  const steps = useMemo(() => inStartOrder(record.steps), [record]);
  const hasBreaks = useMemo(() => createStepScale(steps).breaks.length > 0, [steps]);
  const [view, setView] = useState<(typeof views)[number]>("All");
  const [text, setText] = useState("");
  const [isLinear, setLinear] = useState(false);
  const facts = { keepsResults, failedCalls: details.failedCalls ?? [] };
  const isWhole = view === "All" && text.trim() === "";

  const scaleToggle = hasBreaks && isWhole && (
    <label class="step-scale">
      <input type="checkbox" checked={!isLinear} onChange={() => setLinear(!isLinear)} /> Shorten waits
    </label>
  );

  return (
    <Section name="Steps" note={scaleToggle}>
      {totalMs > 0 && (
        <div class="track share" aria-hidden="true">
          <i class="wait" style={{ width: "100%" }} />
          <i class="work" style={{ width: `${Math.min(100, (100 * workingMs) / totalMs)}%` }} />
        </div>
      )}
      <p class="soft">{summarizeSteps(record)}</p>
      {steps.length >= minStepsForTools && (
        <div class="step-tools">
          <input type="search" aria-label="Find a step" placeholder="Find a step" {...bindText(text, setText)} />
          {views.map((name) => (
            <button key={name} type="button" class="bare" aria-pressed={name === view} onClick={() => setView(name)}>
              {name}
            </button>
          ))}
        </div>
      )}
      {isWhole ? (
        <Rows label="Steps" steps={steps} facts={facts} isLinear={isLinear} />
      ) : (
        <Matches steps={select(steps, view, text)} facts={facts} hasRounds={steps.some(({ round }) => round > 1)} />
      )}
    </Section>
  );
}

function select(steps: readonly JobStep[], view: (typeof views)[number], text: string): readonly JobStep[] {
  const wanted = text.trim().toLowerCase();
  const named = steps.filter(({ name }) => name.toLowerCase().includes(wanted));
  if (view === "Problems") return named.filter(hasTrouble).reverse();
  if (view === "All") return named.reverse();
  return named.filter(({ kind }) => kind === "step").sort((a, b) => workingMsOf(b) - workingMsOf(a));
}

/** These are far apart in time, so every bar starts at the left, where their lengths can be compared. */
function Matches(props: {
  readonly steps: readonly JobStep[];
  readonly facts: StepFacts;
  readonly hasRounds: boolean;
}): VNode {
  const { steps, facts, hasRounds } = props;
  const [limit, setLimit] = useState(maxMatches);
  const shown = steps.slice(0, limit);
  const longestMs = Math.max(1, ...shown.map((step) => spanOf(step).toMs - firstStartOf(step)));
  const keys = keysOf(shown);
  if (steps.length === 0) return <p class="faint below">No step matches.</p>;

  return (
    <div class="waterfall below">
      <ol aria-label="Steps">
        {shown.map((step, index) => {
          const scale = { positionOf: (atMs: number) => (atMs - firstStartOf(step)) / longestMs };
          return <StepRow key={keys[index]} step={step} facts={facts} scale={scale} showsRound={hasRounds} />;
        })}
      </ol>
      {steps.length > limit && (
        <button type="button" class="text below" onClick={() => setLimit(limit + maxMatches)}>
          Show more of {formatCount(steps.length)}
        </button>
      )}
    </div>
  );
}
