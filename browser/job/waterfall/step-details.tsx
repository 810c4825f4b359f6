/** What an open row shows: a step's tries and result, or a call's children. */

import type { VNode } from "preact";
import type { JobStep } from "../../../src/contract/results/job-steps.ts";
import type { FailedCall } from "../../../src/contract/results/job-views.ts";
import { childrenTerm, describeChildren, onlyChildOf } from "../../../src/contract/text/children-text.ts";
import { formatTryDuration, numberOfTry, previewResult } from "../../../src/contract/text/step-record.ts";
import { triesOf } from "../../../src/contract/text/step-scale.ts";
import type { ChildrenView } from "../../../src/core/views/views.ts";
import { formatCount, formatIndentedJson } from "../../../src/text/format.ts";
import { withoutBidiControls } from "../../../src/text/prose.ts";
import { Code, Icon, Time } from "../../components.tsx";
import { callApi } from "../../connection.ts";
import { useLive, usePageState } from "../../live.ts";
import { jobHref, searchHref } from "../../route.ts";
import { stateIcons } from "../state-icons.ts";

/** What the rows need to know about their job. */
export interface StepFacts {
  readonly keepsResults: boolean;
  readonly failedCalls: readonly FailedCall[];
}

const maxListedChildren = 50;

export function StepDetails({ step, facts }: { readonly step: JobStep; readonly facts: StepFacts }): VNode {
  const { times } = usePageState();
  const { kind, outcome, result, children } = step;
  const hasResult = kind === "signal" || (kind === "step" && outcome === "completed");
  const noResult = facts.keepsResults ? "No result was kept." : "To see results here, set keepStepResults on the task.";

  return (
    <div class="step-details">
      {triesOf(step).map((each, index) => (
        <p key={String(index)} class="soft">
          {step.tries > 1 && <b>Try {numberOfTry(step, index)}: </b>}
          <Time atMs={each.startedAtMs}>{times.when(each.startedAtMs, { hasSeconds: true })}</Time>
          {each.durationMs !== undefined && `, for ${formatTryDuration(each)}`}
          {each.error !== undefined && (
            <span class={`block spaces ${each === step ? "bad" : "warn"}`} dir="auto">
              {withoutBidiControls(`${each.error.name}: ${each.error.message}`)}
            </span>
          )}
        </p>
      ))}
      {result !== undefined && (
        <Code wraps>{typeof result === "string" ? withoutBidiControls(result) : formatIndentedJson(result)}</Code>
      )}
      {result === undefined && hasResult && <p class="faint">{previewResult(step) || noResult}</p>}
      {children !== undefined && <ChildList call={children} />}
    </div>
  );
}

/** A call's counts are what its job saw. Search lists runs, so it still finds a child that has completed since it failed. */
export function ChildLinks(props: {
  readonly name: string;
  readonly call: ChildrenView;
  readonly facts: StepFacts;
}): VNode {
  const { name, call, facts } = props;
  const id = onlyChildOf(call);
  const [finished, failed] = describeChildren(call);
  const completedCount = call.failedCount && facts.failedCalls.find((each) => each.name === name)?.completedCount;
  return (
    <>
      <a href={id === undefined ? searchHref(childrenTerm(call)) : jobHref(id)}>{finished}</a>
      {failed !== undefined && ", "}
      {failed !== undefined && <a href={searchHref(failedChildrenQuery(call))}>{failed}</a>}
      {completedCount ? `, ${formatCount(completedCount)} since completed` : ""}
    </>
  );
}

function failedChildrenQuery(call: ChildrenView): string {
  return `${childrenTerm(call)} is:dead is:missed is:cancelled`;
}

/** Shows each child as it is now. */
function ChildList({ call }: { readonly call: ChildrenView }): VNode {
  const { prefix, count } = call;
  const { value: jobs = [] } = useLive(prefix, async () => callApi("job.states", { ids: await chooseChildren(call) }));

  return (
    <ul class="child-list" aria-label="Children">
      {jobs.map(({ id, state }) => (
        <li key={id}>
          <Icon name={stateIcons[state]} />{" "}
          <a class="link" href={jobHref(id)}>
            #{id.slice(prefix.length)} {state}
          </a>
        </li>
      ))}
      {count > maxListedChildren && (
        <li>
          <a class="link" href={searchHref(childrenTerm(call))}>
            All {formatCount(count)}
          </a>
        </li>
      )}
    </ul>
  );
}

/** Returns the IDs of the children to list. If they don't all fit, those that failed come first. */
async function chooseChildren(call: ChildrenView): Promise<string[]> {
  const { prefix, count, failedCount } = call;
  const first = Array.from({ length: Math.min(count, maxListedChildren) }, (_, index) => `${prefix}${index}`);
  if (count === first.length || failedCount === 0) return first;

  const { items } = await callApi("search", { query: failedChildrenQuery(call) });
  // The prefix also matches their own children.
  const failed = items.map(({ timerId }) => timerId).filter((id) => /^\d+$/.test(id.slice(prefix.length)));
  return [...new Set([...failed.toReversed(), ...first])].slice(0, maxListedChildren);
}
