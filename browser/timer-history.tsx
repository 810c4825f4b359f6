/** A timer's recent runs, pauses, and other changes, each at the time that it happened. */

import type { VNode } from "preact";
import { describeChange, happenedAtMs, isMissedOnPurpose, isPassedOver } from "../src/contract/text/history-text.ts";
import { summarizeError } from "../src/contract/text/step-text.ts";
import type { PauseChange } from "../src/core/model/items/pause-change.ts";
import { outcomeReasons } from "../src/core/model/record.ts";
import type { RecordedChange } from "../src/core/model/recorded-change.ts";
import { type HistoryEntry, minLateMs } from "../src/core/views/views.ts";
import { pluralize } from "../src/text/format.ts";
import { bidiIsolate, capitalize, formatDurationLabel } from "../src/text/prose.ts";
import { ExpandableLines, Icon, type IconName, iconTone, Link, Time } from "./components.tsx";
import { usePageState } from "./live.ts";
import { runHref } from "./route.ts";
import { outcomeLabels, type TimeFormatter } from "./text.ts";

/** `entries` is newest first. */
export function TimerHistory(props: {
  readonly entries: readonly HistoryEntry[];
  readonly changes: readonly (PauseChange | RecordedChange)[];
}): VNode {
  const lines = [
    ...props.entries.map((entry, index) => ({
      atMs: happenedAtMs(entry),
      row: <EntryRow key={index} entry={entry} />,
    })),
    ...props.changes
      .map((change, index) => ({ atMs: change.atMs, row: <ChangeRow key={`change ${index}`} change={change} /> }))
      .reverse(),
  ];
  return <ExpandableLines>{lines.sort((a, b) => b.atMs - a.atMs).map(({ row }) => row)}</ExpandableLines>;
}

/** Describes occurrences that didn't run, as in `2 runs missed, Sat 02:00 to Sun 02:00: too late to run`. */
export function describePassedOver(entry: HistoryEntry, times: TimeFormatter): readonly [IconName, string] {
  const { outcome, count, scheduledAtMs, lastScheduledAtMs, reason } = entry;
  const label = outcomeLabels[outcome];
  const what =
    count === 1
      ? capitalize(label)
      : `${pluralize(count, "run")} ${label}, ${times.range(scheduledAtMs, lastScheduledAtMs)}`;
  const why = reason === undefined ? "" : `: ${outcomeReasons[reason] ?? reason}`;
  return [isMissedOnPurpose(reason) ? "skipped" : label, what + why];
}

function describeRun({
  outcome,
  failures,
  isManual,
  startedBy,
  lateMs = 0,
}: HistoryEntry): readonly [IconName, string] {
  const label = outcomeLabels[outcome];
  const failure = outcome === "DEAD" ? failures.at(-1) : undefined;
  const parts = [
    capitalize(label),
    isManual && `triggered ${startedBy === undefined ? "manually" : `by ${bidiIsolate(startedBy)}`}`,
    lateMs >= minLateMs && `started ${formatDurationLabel(lateMs)} late`,
  ];
  const error = failure === undefined ? "" : `: ${bidiIsolate(summarizeError(failure.error))}`;
  return [label, parts.filter(Boolean).join(", ") + error];
}

function EntryRow({ entry }: { readonly entry: HistoryEntry }): VNode {
  const { times } = usePageState();
  const { timerId, runId, durationMs } = entry;
  const [icon, text] = isPassedOver(entry) ? describePassedOver(entry, times) : describeRun(entry);
  const when = <Time atMs={happenedAtMs(entry)} />;

  return (
    <li class="entry">
      <Icon name={icon} />
      <span class="day long">{runId === undefined ? when : <Link href={runHref(timerId, runId)}>{when}</Link>}</span>
      <span class={`rest ${iconTone(icon) || "soft"}`}>{text}</span>
      <span class="end faint">{durationMs !== undefined && formatDurationLabel(durationMs)}</span>
    </li>
  );
}

const changeIcons: Readonly<Record<string, IconName>> = { paused: "paused", cancelled: "cancelled" };

function ChangeRow({ change }: { readonly change: PauseChange | RecordedChange }): VNode {
  return (
    <li class="entry">
      <Icon name={changeIcons[change.action] ?? "started"} />
      <span class="day long">
        <Time atMs={change.atMs} />
      </span>
      <span class="rest soft">{describeChange(change)}</span>
    </li>
  );
}
