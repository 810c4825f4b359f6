/** The cron tester: explains an expression, highlights errors, and previews its next runs and DST behavior. */

import type { VNode } from "preact";
import { type CronSpec, dstPolicies } from "../../src/core/model/items/definition.ts";
import { describeEffect } from "../../src/core/time/clock-changes.ts";
import { type Cron, usesHash } from "../../src/core/time/cron.ts";
import { rejectAmbiguousCron } from "../../src/core/time/cron-parse.ts";
import { dayMs, minuteMs } from "../../src/core/time/units.ts";
import { isKronError } from "../../src/primitives/errors.ts";
import { currentZoneName } from "../../src/system/zone-source.ts";
import { sentences, shortId } from "../../src/text/prose.ts";
import {
  ButtonLink,
  bindText,
  Code,
  DescriptionList,
  ErrorMessage,
  formatApiError,
  type ScreenView,
  Section,
  Time,
  Title,
  useQueryParam,
} from "../components.tsx";
import { usePageState } from "../live.ts";
import { href, type Route, replaceQuery } from "../route.ts";
import { clockChangesFor, describeSchedule, describeZoneChange, findZone, parseSchedule } from "../schedule-text.ts";
import { allZoneNames, TimeFormatter, zoneCity, zones } from "../text.ts";

const defaultExpression = "30 2 * * *";
const examples = ["*/15 * * * *", "0 9 * * MON-FRI", "0 0 L * *", "0 8 * * MON#1", "H 3 * * *"];

/** Route: `#/cron?cron=0 2 * * *&in=Europe/Rome&dst=skip&dayMatch=and&id=report`. Makes no server requests. */
export async function cronScreen({ query }: Route, zoneName: string): Promise<ScreenView> {
  const timezone = findZone(query.get("in"))?.name ?? currentZoneName(zoneName);
  const dst = dstPolicies.find((name) => name === query.get("dst")) ?? "vixie";
  const dayMatch = query.get("dayMatch") === "and" ? "and" : "or";

  const settings = [
    ["time zone", query.get("in"), findZone(query.get("in")) !== undefined, timezone],
    ["dst", query.get("dst"), query.get("dst") === dst, dst],
    ["dayMatch", query.get("dayMatch"), query.get("dayMatch") === dayMatch, dayMatch],
  ] as const;
  const warnings = settings.map(
    ([name, given, isKnown, used]) =>
      !isKnown && !!given && `Unknown ${name} “${shortId(given)}”, so this uses ${used}.`,
  );

  const content = <CronTester options={{ timezone, dst, dayMatch }} warning={sentences(...warnings)} />;
  return { title: "Cron", content };
}

/** Links to the tester with everything that decides a timer's due times. */
export function cronTesterHref({ expression, timezone, dst, dayMatch }: CronSpec, id: string): string {
  return href("cron", {
    cron: expression,
    in: timezone,
    dst: dst === "vixie" ? "" : dst,
    dayMatch: dayMatch === "or" ? "" : dayMatch,
    id: usesHash(expression) ? id : "",
  });
}

function CronTester(props: {
  readonly options: Pick<CronSpec, "timezone" | "dst" | "dayMatch">;
  readonly warning: string;
}): VNode {
  const { timezone, dst, dayMatch } = props.options;
  const { times } = usePageState();
  const [expression, setExpression] = useQueryParam("cron", defaultExpression);
  const [id, setId] = useQueryParam("id", "report");
  const schedule: CronSpec = { kind: "cron", expression, ...props.options };
  const parsed = tryParseCron(schedule, id);
  const local = new TimeFormatter(zones.get(timezone), times.nowMs);
  const changes =
    parsed.cron === undefined ? [] : clockChangesFor(schedule, id, times.nowMs, times.nowMs + 731 * dayMs);
  const options = Object.entries({
    cron: expression.trim(),
    timezone,
    ...(dst !== "vixie" && { dst }),
    ...(dayMatch !== "or" && { dayMatch }),
  }).map(([name, value]) => `  ${name}: ${JSON.stringify(value)},\n`);

  return (
    <>
      <Title name="Cron" description="Enter an expression to see when it runs. This doesn't change any timers." />
      <div class="columns">
        <div>
          <div class="cron-input large">
            <CronField expression={expression} setExpression={setExpression} isInvalid={parsed.cron === undefined} />
            <select
              aria-label="Time zone for the expression"
              value={timezone}
              onChange={({ currentTarget }) => replaceQuery({ in: currentTarget.value })}
            >
              {[...new Set([timezone, ...allZoneNames])].map((name) => (
                <option key={name}>{name}</option>
              ))}
            </select>
          </div>
          {props.warning && <ErrorMessage>{props.warning}</ErrorMessage>}
          {usesHash(expression) && (
            <label class="field below">
              <span>Timer ID, which decides what H means</span>
              <input type="text" maxLength={200} {...bindText(id, setId)} />
            </label>
          )}
          <div class="explanation below" role="status">
            {parsed.cron === undefined ? parsed.problem : <h2>{describeSchedule(schedule, id)}</h2>}
          </div>
          {parsed.cron?.isReboot === false && (
            <>
              <Section name="Next runs" note={`in ${zoneCity(timezone)}`}>
                <NextRuns
                  dueMs={nextDueTimes((afterMs) => parsed.cron?.next(afterMs), times.nowMs, 10)}
                  schedule={schedule}
                  id={id}
                  times={local}
                />
              </Section>
              <Section name="DST changes in the next two years">
                {changes.length === 0 && <p class="soft">No DST changes affect this schedule.</p>}
                <ol class="lines next">
                  {changes.map((change) => (
                    <li key={change.atMs}>
                      <span class="nowrap day long">{local.date(change.atMs)}</span>
                      <span class="rest soft">
                        Clocks {describeZoneChange(change)}. {describeEffect(change).replace(/(\d\d:\d\d):00/g, "$1")}.
                      </span>
                    </li>
                  ))}
                </ol>
              </Section>
            </>
          )}
        </div>
        <div>
          <Section name="Fields">
            <DescriptionList
              items={[
                ["Minute", "0 to 59"],
                ["Hour", "0 to 23"],
                ["Day", "1 to 31, or L for the last day"],
                ["Month", "1 to 12, or JAN to DEC"],
                ["Weekday", "0 to 7, or SUN to SAT"],
              ]}
            />
            <p class="soft below">
              <code>*</code> matches any value, <code>1,15</code> is a list, <code>9-17</code> a range, and{" "}
              <code>*/5</code> a step. <code>H</code> picks a stable value for each timer. Add a sixth field at the
              front for seconds.
            </p>
          </Section>
          <Section name="Examples">
            <div class="actions">
              {examples.map((cron) => (
                <ButtonLink key={cron} href={href("cron", { cron, in: timezone })}>
                  <code>{cron}</code>
                </ButtonLink>
              ))}
            </div>
          </Section>
          {parsed.cron !== undefined && (
            <Section name="In your code">
              <Code wraps>{`await kron.schedule(${JSON.stringify(id)}, {\n${options.join("")}}, callback);`}</Code>
            </Section>
          )}
        </div>
      </div>
    </>
  );
}

/** A text input for a cron expression. */
export function CronField({
  expression,
  setExpression,
  isInvalid,
}: {
  readonly expression: string;
  readonly setExpression: (text: string) => void;
  readonly isInvalid: boolean;
}): VNode {
  return (
    <input
      class="mono"
      aria-label="Cron expression"
      aria-invalid={isInvalid}
      spellcheck={false}
      autocapitalize="off"
      autocomplete="off"
      maxLength={1_000}
      {...bindText(expression, setExpression)}
    />
  );
}

/** Parses a schedule, or returns an error message with the invalid part underlined. */
export function tryParseCron(schedule: CronSpec, id: string): { readonly cron?: Cron; readonly problem?: VNode } {
  const { expression } = schedule;
  try {
    rejectAmbiguousCron(expression);
    return { cron: parseSchedule(schedule, id) };
  } catch (error) {
    if (!isKronError(error)) throw error;

    const from = Number(error.details?.offset ?? 0);
    const to = from + Number(error.details?.length ?? 0);
    const problem = (
      <p>
        <code class="spaces">
          {expression.slice(0, from)}
          <mark class="invalid">{expression.slice(from, to)}</mark>
          {expression.slice(to)}
        </code>
        <span class="bad block">{formatApiError(error)}</span>
      </p>
    );
    return { problem };
  }
}

/** Returns up to `count` due times after `afterMs`. */
export function nextDueTimes(next: Cron["next"], afterMs: number, count: number): number[] {
  const dueMs: number[] = [];
  for (let atMs = next(afterMs); atMs !== undefined && dueMs.length < count; atMs = next(atMs)) dueMs.push(atMs);
  return dueMs;
}

const dstNotes = {
  "run once": "repeated hour (DST), runs once",
  "run twice": "repeated hour (DST), runs twice",
  shifted: "skipped hour (DST), runs right after the change",
} as const;

/** Lists due times, flagging those affected by a DST change. */
export function NextRuns(props: {
  readonly dueMs: readonly number[];
  readonly schedule: Parameters<typeof clockChangesFor>[0];
  readonly id: string;
  readonly times: TimeFormatter;
}): VNode {
  const { dueMs, schedule, id, times } = props;
  const firstMs = dueMs[0];
  const lastMs = dueMs.at(-1) ?? 0;
  if (firstMs === undefined) return <p class="soft">No upcoming runs.</p>;

  const changes = clockChangesFor(schedule, id, firstMs - dayMs, Math.min(lastMs, firstMs + 3_660 * dayMs) + dayMs);
  const hasSeconds = dueMs.some((atMs) => atMs % minuteMs >= 1_000);
  const dstNoteFor = (dueAtMs: number): string | undefined => {
    const { effect } =
      changes.find(({ kind, atMs, offsetBeforeMs, offsetAfterMs }) => {
        const lengthMs = offsetBeforeMs - offsetAfterMs;
        return kind === "gap" ? dueAtMs === atMs : dueAtMs >= atMs - lengthMs && dueAtMs < atMs + lengthMs;
      }) ?? {};
    return effect === undefined || effect === "skipped" ? undefined : dstNotes[effect];
  };
  const isLong = dueMs.some((atMs) => times.date(atMs).length > 11);

  return (
    <ol class="lines next">
      {dueMs.map((atMs) => (
        <li key={atMs}>
          <span class={isLong ? "day long" : "day"}>{times.date(atMs)}</span>
          <Time atMs={atMs}>{times.clock(atMs, { hasSeconds })}</Time>
          {dstNoteFor(atMs) && <span class="rest soft">{dstNoteFor(atMs)}</span>}
          <span class="end faint">{times.relative(atMs)}</span>
        </li>
      ))}
    </ol>
  );
}
