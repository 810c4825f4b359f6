/** The "Pause all" banner, and the pause and resume dialogs. Both dialogs preview their effect with a dry run. */

import type { VNode } from "preact";
import { useState } from "preact/hooks";
import type { PauseResult } from "../src/api/contract/results.ts";
import type { Pause } from "../src/core/state/pauses.ts";
import { dayMs, hourMs, minuteMs } from "../src/core/time/units.ts";
import { groupedNumber } from "../src/text/format.ts";
import { Asks, type Closing, Question } from "./changes.tsx";
import { refusalWords } from "./components.tsx";
import { ask } from "./connection.ts";
import { type Live, useLive, useViewing } from "./live.ts";
import { readRoute } from "./route.ts";
import { counted, isolated, sentence, sentences, type Times } from "./text.ts";

/** Shown on every screen while everything is paused. */
export function PauseBanner({ pause }: { readonly pause: Pause }): VNode {
  const { times, session } = useViewing();
  const { tenant, untilMs, reason, sinceMs } = pause;
  const what = tenant === null ? "Everything" : `Tenant ${isolated(tenant)}`;
  return (
    <div class="banner">
      <p>
        <strong>{`${what} is paused${untilMs === undefined ? "" : ` until ${times.when(untilMs)}`}.`}</strong>{" "}
        {sentences(sentence(reason && isolated(reason)), `Paused ${times.at(sinceMs)}.`)}
      </p>
      {tenant === (session.tenant ?? readRoute().query.get("tenant")) && (
        <Asks question={(close) => <ResumeQuestion close={close} pause={pause} />}>Resume…</Asks>
      )}
    </div>
  );
}

/** Prompts for a reason and an end time. */
export function PauseQuestion({ close }: Closing): VNode {
  const { times } = useViewing();
  const [ends] = useState(() => endsOfPause(times));
  const [untilMs, setUntilMs] = useState(ends[0]);
  const [reason, setReason] = useState("");
  const end = untilMs === undefined ? {} : { until: untilMs };
  const effect = useLive(String(untilMs), () => ask("all.pause", { ...end, dryRun: true }));
  const { runningCount = 0 } = effect.value ?? {};
  const says = sentences(
    "Nothing new will start while paused.",
    runningCount > 0 && `${counted(runningCount, "active run")} will finish.`,
  );
  return (
    <Question
      title="Pause everything?"
      says={says}
      yes="Pause all"
      close={close}
      change={() => ask("all.pause", { ...end, reason })}
    >
      <label class="field">
        <span>Reason (visible to everyone)</span>
        <input
          type="text"
          required
          maxLength={200}
          value={reason}
          onInput={({ currentTarget }) => setReason(currentTarget.value)}
        />
      </label>
      <fieldset>
        <legend>Duration</legend>
        <div class="options">
          {ends.map((endMs) => (
            <label key={endMs}>
              <input type="radio" name="until" checked={endMs === untilMs} onChange={() => setUntilMs(endMs)} />
              <span>{endMs === undefined ? "Until resumed" : `Until ${times.when(endMs)}`}</span>
            </label>
          ))}
        </div>
      </fieldset>
      <p class="box soft" role="status">
        {effectWords(
          effect,
          ({ asOfMs, passedCount }) => `${counted(passedCount, "run")} will come due before ${times.when(asOfMs)}.`,
          "afterward",
        )}
      </p>
    </Question>
  );
}

function ResumeQuestion({ close, pause }: Closing & { readonly pause: Pause }): VNode {
  const { times } = useViewing();
  const effect = useLive("", () => ask("all.resume", { dryRun: true }));
  const passed = ({ passedCount }: PauseResult): string =>
    `${counted(passedCount, "run has", "runs have")} come due since ${times.when(pause.sinceMs)}.`;
  return (
    <Question
      title="Resume everything?"
      says={effectWords(effect, passed, "now")}
      yes="Resume"
      close={close}
      change={() => ask("all.resume", {})}
    />
  );
}

function effectWords(
  { value, error }: Live<PauseResult>,
  passed: (result: PauseResult) => string,
  then: string,
): string {
  if (error !== undefined) return refusalWords(error.refusal);
  if (value === undefined) return "Calculating…";
  const { passedCount, runCount, missedCount, waitingCount, pausedCount } = value;
  const missed = missedCount === 0 ? "none" : groupedNumber(missedCount);
  return sentences(
    passed(value),
    passedCount > 0 && `${groupedNumber(runCount)} will run ${then}, and ${missed} will be missed.`,
    waitingCount > 0 && `${counted(waitingCount, "waiting run")} will start.`,
    pausedCount > 0 && `${counted(pausedCount, "individually paused timer")} will stay paused.`,
  );
}

/** Returns the end times to offer: in one hour, in two hours, the first 08:00 at least three hours away, and none. */
function endsOfPause(times: Times): readonly (number | undefined)[] {
  const minuteAtMs = Math.floor(times.nowMs / minuteMs) * minuteMs;
  const localMs = Math.ceil((times.localMs(minuteAtMs + 3 * hourMs) - 8 * hourMs) / dayMs) * dayMs + 8 * hourMs;
  const morningMs = localMs - times.zone.offsetMs(localMs - times.zone.offsetMs(minuteAtMs));
  return [minuteAtMs + hourMs, minuteAtMs + 2 * hourMs, morningMs, undefined];
}
