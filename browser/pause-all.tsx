/** The pause of everything: its banner, and the questions before and after it. Both say the effect in numbers before the click. */

import type { VNode } from "preact";
import { useState } from "preact/hooks";
import type { PauseResult } from "../src/api/contract/results.ts";
import type { Pause } from "../src/core/state/pauses.ts";
import { dayMs, hourMs, minuteMs } from "../src/core/time/units.ts";
import { Asks, type Closing, Question } from "./changes.tsx";
import { refusalWords } from "./components.tsx";
import { ask } from "./connection.ts";
import { type Live, useLive, useViewing } from "./live.ts";
import { readRoute } from "./route.ts";
import { counted, isolated, sentence, sentences, type Times } from "./text.ts";

/** Stands above each screen during a pause. */
export function PauseBanner({ pause }: { readonly pause: Pause }): VNode {
  const { times, session } = useViewing();
  const { tenant, untilMs, reason, sinceMs } = pause;
  const what = tenant === null ? "Everything" : `Everything of ${isolated(tenant)}`;
  return (
    <div class="banner">
      <p>
        <strong>{`${what} is paused${untilMs === undefined ? "" : ` until ${times.when(untilMs)}`}.`}</strong>{" "}
        {sentences(sentence(reason && isolated(reason)), `The pause began ${times.at(sinceMs)}.`)}
      </p>
      {tenant === (session.tenant ?? readRoute().query.get("tenant")) && (
        <Asks question={(close) => <ResumeQuestion close={close} pause={pause} />}>Resume…</Asks>
      )}
    </div>
  );
}

/** Asks for the reason and the end of a pause. */
export function PauseQuestion({ close }: Closing): VNode {
  const { times } = useViewing();
  const [ends] = useState(() => endsOfPause(times));
  const [untilMs, setUntilMs] = useState(ends[0]);
  const [reason, setReason] = useState("");
  const end = untilMs === undefined ? {} : { until: untilMs };
  const effect = useLive(String(untilMs), () => ask("all.pause", { ...end, dryRun: true }));
  const { runningCount = 0 } = effect.value ?? {};
  const says = sentences(
    "No timer and no job starts until the end that you choose.",
    runningCount > 0 && `${counted(runningCount, "run has begun, and goes", "runs have begun, and go")} on.`,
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
        <span>Reason, shown to everybody</span>
        <input
          type="text"
          required
          maxLength={200}
          value={reason}
          onInput={({ currentTarget }) => setReason(currentTarget.value)}
        />
      </label>
      <fieldset>
        <legend>Until</legend>
        <div class="options">
          {ends.map((endMs) => (
            <label key={endMs}>
              <input type="radio" name="until" checked={endMs === untilMs} onChange={() => setUntilMs(endMs)} />
              <span>{endMs === undefined ? "I resume it" : times.when(endMs)}</span>
            </label>
          ))}
        </div>
      </fieldset>
      <p class="box soft" role="status">
        {effectWords(
          effect,
          ({ asOfMs, passedCount }) =>
            `Until ${times.when(asOfMs)}, ${counted(passedCount, "due time passes", "due times pass")}.`,
          "Afterwards",
        )}
      </p>
    </Question>
  );
}

function ResumeQuestion({ close, pause }: Closing & { readonly pause: Pause }): VNode {
  const { times } = useViewing();
  const effect = useLive("", () => ask("all.resume", { dryRun: true }));
  const passed = ({ passedCount }: PauseResult): string =>
    `Since ${times.when(pause.sinceMs)}, ${counted(passedCount, "due time has", "due times have")} passed.`;
  return (
    <Question
      title="Resume everything?"
      says={effectWords(effect, passed, "Now")}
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
  if (value === undefined) return "Kron counts the due times.";
  const { passedCount, runCount, missedCount, waitingCount, pausedCount } = value;
  const missed = missedCount === 0 ? "none is missed" : counted(missedCount, "is missed", "are missed");
  return sentences(
    passed(value),
    passedCount > 0 && `${then} ${counted(runCount, "of them runs", "of them run")}, and ${missed}.`,
    waitingCount > 0 && `${counted(waitingCount, "run that waits begins", "runs that wait begin")}.`,
    pausedCount > 0 && `${counted(pausedCount, "paused timer stays", "paused timers stay")} paused.`,
  );
}

/** In an hour, in two hours, the next 08:00 after these, and no end. */
function endsOfPause(times: Times): readonly (number | undefined)[] {
  const minuteAtMs = Math.floor(times.nowMs / minuteMs) * minuteMs;
  const localMs = Math.ceil((times.localMs(minuteAtMs + 3 * hourMs) - 8 * hourMs) / dayMs) * dayMs + 8 * hourMs;
  const morningMs = localMs - times.zone.offsetMs(localMs - times.zone.offsetMs(minuteAtMs));
  return [minuteAtMs + hourMs, minuteAtMs + 2 * hourMs, morningMs, undefined];
}
