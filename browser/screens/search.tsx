/** The Search screen: finds runs and jobs across all timers, using the same syntax as `kron search`. */

import { Fragment, type VNode } from "preact";
import { useState } from "preact/hooks";
import type { JobSummary } from "../../src/contract/results/dashboard-views.ts";
import { excerptOf, patternOfTexts } from "../../src/contract/text/excerpt.ts";
import { isPassedOver, listedAtMs } from "../../src/contract/text/history-text.ts";
import { describeHeldItem, isEarlierRun, jobIdOfResult, whyDelayed } from "../../src/contract/text/job-text.ts";
import { type RemovalFilter, searchCaveat } from "../../src/contract/text/removal-text.ts";
import { summarizeError } from "../../src/contract/text/step-text.ts";
import { parseSearchQuery } from "../../src/core/views/search-syntax.ts";
import type { SearchItem, SearchPage } from "../../src/core/views/views.ts";
import { formatCount, formatIndentedJson, pluralize } from "../../src/text/format.ts";
import { bidiIsolate, capitalize, formatDurationLabel, formatList, sentence, sentences } from "../../src/text/prose.ts";
import { ActionButton } from "../actions.tsx";
import {
  ButtonLink,
  ErrorMessage,
  formatApiError,
  Icon,
  type IconName,
  iconTone,
  type ScreenView,
  Section,
  StableList,
  Time,
  Title,
} from "../components.tsx";
import { ApiError, callApi } from "../connection.ts";
import { stateIcons } from "../job/state-icons.ts";
import { usePageState } from "../live.ts";
import { ResultMessage } from "../queues/job-actions.tsx";
import { RemoveDialog } from "../queues/remove-dialog.tsx";
import { hrefWithQuery, type Route, runHref, searchHref, searchTerm, timerHref } from "../route.ts";
import { outcomeLabels, type TimeFormatter } from "../text.ts";
import { describePassedOver } from "../timer-history.tsx";

const pageSize = 50;
/**
 * Each search call has a time budget and returns a cursor. This limits how many calls the screen makes to fill one
 * page.
 */
const maxCallsPerPage = 8;
const excerptChars = 140;

/** Route: `#/search?q=4711+is:dead&after=…`. */
export async function searchScreen({ query }: Route, timezone: string): Promise<ScreenView> {
  const searchText = query.get("q") ?? "";
  const title = searchText === "" ? "Search" : `Search: ${searchText}`;

  try {
    return { title, content: await loadResults(searchText, query.get("after") ?? "", timezone) };
  } catch (error) {
    if (!(error instanceof ApiError && error.code?.endsWith("_INVALID"))) throw error;
    return { title, content: <InvalidSearch apiError={error} /> };
  }
}

async function loadResults(searchText: string, after: string, timezone: string): Promise<VNode> {
  let page: SearchPage = { items: [], next: after };
  for (let count = 0; count < maxCallsPerPage && page.next !== undefined && page.items.length < pageSize; count++) {
    const more = await callApi("search", {
      query: searchText,
      timezone,
      limit: pageSize - page.items.length,
      ...(page.next && { cursor: page.next }),
    });
    page = { ...more, items: [...page.items, ...more.items] };
  }

  const summaries = await callApi("job.states", { ids: page.items.map(({ timerId }) => timerId) });
  const jobs = new Map(summaries.map((job) => [job.id, job]));

  return (
    <Search key={`${searchText} ${after}`} searchText={searchText} page={page} jobs={jobs} isLaterPage={after !== ""} />
  );
}

function InvalidSearch({ apiError }: { readonly apiError: ApiError }): VNode {
  return (
    <>
      <Title name="Search" description="Fix the search above, and press Enter." />
      <ErrorMessage>{formatApiError(apiError)}</ErrorMessage>
      <SyntaxHelp />
    </>
  );
}

function SyntaxHelp(): VNode {
  return (
    <p class="soft">
      Search for any text, or use filters like <code>is:dead</code>, <code>task:mail</code>, <code>tag:billing</code>,{" "}
      <code>id:renew:*</code>, <code>error:timeout</code>, and <code>since:yesterday</code>. Combine terms to narrow the
      results.
    </p>
  );
}

function Search({
  searchText,
  page: { items, next, searchedToMs, prunedUntilMs, isDamaged },
  jobs,
  isLaterPage,
}: {
  readonly searchText: string;
  readonly page: SearchPage;
  readonly jobs: ReadonlyMap<string, JobSummary>;
  readonly isLaterPage: boolean;
}): VNode {
  const { times } = usePageState();
  const filter = parseSearchQuery(searchText, { nowMs: times.nowMs, zone: times.zone });
  const { text: texts = [] } = filter;
  const [removal, setRemoval] = useState<RemovalFilter>();
  const [result, setResult] = useState("");

  // A retried job has several runs, and so does a batch of missed ones.
  const count = items.reduce((sum, { entry }) => sum + (entry?.count ?? 1), 0);
  const noun = jobs.size === count ? "job" : "run";
  // We only know about this page, so the count is a lower bound if there's another.
  const isPartial = next !== undefined;
  const more = isLaterPage ? "more " : "";
  const no = isPartial ? "So far, no" : "No";
  const atLeast = isPartial ? "At least " : "";
  const countLabel = items.length === 0 ? `${no} ${more}runs` : `${atLeast}${pluralize(count, `${more}${noun}`)}`;

  const isSingular = count === 1;
  const isTextOnly = texts.length > 0 && Object.keys(filter).length === 1;
  let name = `${countLabel} ${isSingular ? "matches" : "match"}`;
  if (isTextOnly) name = `${countLabel} ${isSingular ? "mentions" : "mention"} ${formatList(texts.map(bidiIsolate))}`;
  else if (searchText === "") name = "Recent runs";

  const states = [
    ...[...jobs.values()].map(({ state }) => state),
    ...items
      .filter(({ timerId }) => !jobs.has(timerId))
      .map(({ state, outcome }) => (outcome === "DEAD" ? "dead" : state)),
  ];
  const counts = ["dead", "waiting", "retrying"].flatMap((state) => {
    const { length } = states.filter((other) => other === state);
    return length === 0 ? [] : `${formatCount(length)} ${state}`;
  });

  const partialCoverage =
    searchedToMs === undefined ? "the newest unfinished runs and jobs" : `back to ${times.when(searchedToMs)}`;
  const coverage = isPartial ? partialCoverage : "all retained history";

  const description = sentences(
    (isPartial || isLaterPage) && counts.length > 0 && "On this page:",
    sentence(...counts),
    `Searched ${coverage}${texts.length > 0 ? " (IDs, tasks, tags, payloads, errors, and logs)" : ""}.`,
    prunedUntilMs !== undefined && `History before ${times.when(prunedUntilMs)} may have been pruned.`,
    isDamaged === true && "Some history is damaged or missing; run kron doctor.",
  );

  // Only a run can be late.
  const canRemoveAll = Object.keys(filter).length > 0 && filter.late === undefined && (items.length > 0 || isPartial);

  const { task, tags: [tag] = [] } = items[0] ?? {};
  const hints = [
    !filter.outcome && !filter.state && "is:dead",
    !filter.outcome && !filter.state && "is:waiting",
    filter.task === undefined && task !== undefined && searchTerm("task", task),
    !filter.tags && tag !== undefined && searchTerm("tag", tag),
    filter.since === undefined && "since:yesterday",
    filter.late === undefined && "late",
  ].filter((hint) => hint !== false);

  return (
    <>
      <Title
        name={name}
        description={
          <>
            <ResultMessage>{result}</ResultMessage> {description}
          </>
        }
      >
        {canRemoveAll && (
          <div class="actions">
            <ActionButton onClick={() => setRemoval({ query: searchText })}>Remove all matches…</ActionButton>
          </div>
        )}
      </Title>
      {removal !== undefined && (
        <RemoveDialog
          filter={removal}
          caveat={removal.ids === undefined ? searchCaveat : undefined}
          close={() => setRemoval(undefined)}
          onResult={setResult}
        />
      )}
      <StableList rows={items} keyOf={keyOf}>
        {(shown) =>
          shown.length > 0 && (
            <ul class="items results">
              {shown.map((item) => (
                <SearchResult
                  key={keyOf(item)}
                  item={item}
                  job={jobs.get(item.timerId)}
                  texts={texts}
                  remove={setRemoval}
                />
              ))}
            </ul>
          )
        }
      </StableList>
      {next !== undefined && (
        <div class="actions below">
          <ButtonLink href={hrefWithQuery({ after: next })}>Next page</ButtonLink>
        </div>
      )}
      {items.length > 1 && hints.length > 0 && (
        <Section name="Refine">
          <div class="actions">
            {hints.map((hint) => (
              <ButtonLink key={hint} href={searchHref(searchText, hint)}>
                <code class="truncate">{hint}</code>
              </ButtonLink>
            ))}
          </div>
        </Section>
      )}
      {items.length === 0 && <SyntaxHelp />}
    </>
  );
}

function SearchResult({
  item,
  job,
  texts,
  remove,
}: {
  readonly item: SearchItem;
  readonly job: JobSummary | undefined;
  readonly texts: readonly string[];
  readonly remove: (filter: RemovalFilter) => void;
}): VNode {
  const { times, isLive } = usePageState();
  const { timerId, runId, payload, tags, entry } = item;
  const [icon, text] = job === undefined ? describeState(item, times) : describeJob(item, job, times);
  const status = icon === "running" && !isLive ? "Was running" : text;

  const excerptSources = [
    formatIndentedJson(payload).replace(/\n */g, " "),
    tags.join(", "),
    ...(entry?.log ?? []).map(({ message }) => message),
  ];
  const pattern = patternOfTexts(texts);
  const jobId = jobIdOfResult(item, job !== undefined);

  return (
    <li>
      <Icon name={icon} />
      <div>
        <a href={runId === undefined ? timerHref(timerId) : runHref(timerId, runId)}>
          <b class="anywhere" dir="auto">
            {highlight(timerId, pattern)}
          </b>
        </a>
        {item.task !== undefined && <span class="soft anywhere"> {item.task}</span>}
        <p class="mono soft">{highlight(excerptOf(excerptSources, pattern, excerptChars), pattern)}</p>
      </div>
      <div>
        <p class={`truncate ${iconTone(icon)}`} title={status}>
          {highlight(status, pattern)}
        </p>
        <p class="faint">
          <Time atMs={listedAtMs(item)} />{" "}
          {jobId !== undefined && (
            <ActionButton variant="text" onClick={() => remove({ ids: [jobId] })}>
              Remove…<span class="sr-only"> {jobId}</span>
            </ActionButton>
          )}
        </p>
      </div>
    </li>
  );
}

function highlight(text: string, pattern: RegExp): VNode[] {
  return text
    .split(pattern)
    .map((part, index) => (
      <Fragment key={part + String(index)}>{index % 2 === 0 ? part : <mark>{part}</mark>}</Fragment>
    ));
}

function describeJob(item: SearchItem, job: JobSummary, times: TimeFormatter): readonly [IconName, string] {
  const held = describeHeldItem(item);
  if (held !== undefined) return ["held", held];

  const label = isEarlierRun(item, job) ? `${job.state}. Earlier run` : job.state;
  const detail = whyDelayed(item, times) ?? (item.error && summarizeError(item.error));
  return [stateIcons[job.state], detail ? `${label}: ${bidiIsolate(detail)}` : label];
}

function describeState(item: SearchItem, times: TimeFormatter): readonly [IconName, string] {
  const { state, outcome, error, entry } = item;
  if (entry !== undefined && isPassedOver(entry)) return describePassedOver(entry, times);

  const held = describeHeldItem(item);
  if (held !== undefined) return ["held", held];

  const message = error === undefined ? "" : bidiIsolate(summarizeError(error));
  if (outcome === "SUCCEEDED") return ["succeeded", `Completed in ${formatDurationLabel(entry?.durationMs ?? 0)}`];
  if (outcome === "DEAD") return ["failed", `Failed: ${message}`];
  if (outcome !== undefined) return [outcomeLabels[outcome], capitalize(outcomeLabels[outcome])];
  if (state === "retrying") return ["waiting", `Retrying: ${message}`];
  const why = whyDelayed(item, times);
  if (state === "waiting" || why !== undefined) return ["waiting", why === undefined ? "Waiting" : `Waiting: ${why}`];
  return state === "running" || state === "paused" ? [state, capitalize(state)] : ["scheduled", "Due"];
}

/** Returns a row key that stays the same from a job's creation to its completion. */
function keyOf({ timerId, runId, atMs, entry, run }: SearchItem): string {
  const view = entry ?? run;
  const occurrence = view?.isManual ? runId : (view?.dueAtMs ?? atMs);
  const outcome = entry?.runId === undefined ? (entry?.outcome ?? "") : "";
  return `${timerId} ${occurrence} ${outcome}`;
}
