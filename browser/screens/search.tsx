/** The Search screen: finds runs and jobs across all timers, using the same syntax as `kron search`. */

import { Fragment, type VNode } from "preact";
import { parseSearchQuery } from "../../src/core/views/search-syntax.ts";
import type { SearchItem, SearchPage } from "../../src/core/views/views.ts";
import { formatCount, formatIndentedJson } from "../../src/text/format.ts";
import {
  bidiIsolate,
  capitalize,
  formatDurationLabel,
  formatList,
  pluralize,
  sentence,
  sentences,
} from "../../src/text/prose.ts";
import { Icon, type IconName, iconTone, type ScreenView, Section, StableList, Time, Title } from "../components.tsx";
import { callApi } from "../connection.ts";
import { usePageState } from "../live.ts";
import { hrefWithQuery, type Route, runHref, searchHref, searchTerm, timerHref } from "../route.ts";
import { outcomeLabels } from "../text.ts";

const pageSize = 50;
/** Each search call has a time budget and returns a cursor. This limits how many calls the screen makes to fill one page. */
const maxCallsPerPage = 8;
const excerptChars = 140;

/** Route: `#/search?q=4711+is:failed&after=…`. */
export async function searchScreen({ query }: Route, timezone: string): Promise<ScreenView> {
  const searchText = query.get("q") ?? "";
  const after = query.get("after") ?? "";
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
  return {
    title: searchText === "" ? "Search" : `Search: ${searchText}`,
    content: <Search key={`${searchText} ${after}`} searchText={searchText} page={page} isLaterPage={after !== ""} />,
  };
}

function Search({
  searchText,
  page: { items, next, searchedToMs, prunedUntilMs, isDamaged },
  isLaterPage,
}: {
  readonly searchText: string;
  readonly page: SearchPage;
  readonly isLaterPage: boolean;
}): VNode {
  const { times } = usePageState();
  const filter = parseSearchQuery(searchText, { nowMs: times.nowMs, zone: times.zone });
  const { text: texts = [] } = filter;
  // A retried job has several runs.
  const jobIds = new Set(items.flatMap(({ task, timerId }) => (task === undefined ? [] : timerId)));
  const noun = jobIds.size === items.length ? "job" : "run";
  // We only know about this page, so the count is a lower bound if there's another.
  const isPartial = next !== undefined;
  const more = isLaterPage ? "more " : "";
  const countLabel =
    items.length === 0
      ? `${isPartial ? "So far, no" : "No"} ${more}runs`
      : `${isPartial ? "At least " : ""}${pluralize(items.length, `${more}${noun}`)}`;
  const isSingular = items.length === 1;
  const isTextOnly = texts.length > 0 && Object.keys(filter).length === 1;
  const name = isTextOnly
    ? `${countLabel} ${isSingular ? "mentions" : "mention"} ${formatList(texts.map(bidiIsolate))}`
    : searchText === ""
      ? "Recent runs"
      : `${countLabel} ${isSingular ? "matches" : "match"}`;
  const count = (predicate: (item: SearchItem) => boolean): number => items.filter(predicate).length;
  const failedCount = count(({ outcome }) => outcome === "DEAD");
  const waitingCount = count(({ state }) => state === "waiting");
  const retryingCount = count(({ state }) => state === "retrying");
  const coverage =
    next === undefined
      ? "all retained history"
      : searchedToMs === undefined
        ? "unfinished runs and jobs"
        : `back to ${times.when(searchedToMs)}`;
  const description = sentences(
    (isPartial || isLaterPage) && failedCount + waitingCount + retryingCount > 0 && "On this page:",
    sentence(
      failedCount > 0 && `${formatCount(failedCount)} failed`,
      waitingCount > 0 && `${formatCount(waitingCount)} waiting`,
      retryingCount > 0 && `${formatCount(retryingCount)} retrying`,
    ),
    `Searched ${coverage}${texts.length > 0 ? " (IDs, tasks, tags, payloads, errors, and logs)" : ""}.`,
    prunedUntilMs !== undefined && `History before ${times.when(prunedUntilMs)} may have been pruned.`,
    isDamaged === true && "Some history is damaged or missing; run kron doctor.",
  );
  const { task, tags: [tag] = [] } = items[0] ?? {};
  const hints = [
    !filter.outcome && !filter.state && "is:failed",
    !filter.outcome && !filter.state && "is:waiting",
    filter.task === undefined && task !== undefined && searchTerm("task", task),
    !filter.tags && tag !== undefined && searchTerm("tag", tag),
    filter.since === undefined && "since:yesterday",
    filter.late === undefined && "late",
  ].filter((hint) => hint !== false);
  return (
    <>
      <Title name={name} description={description} />
      <StableList rows={items} keyOf={keyOf}>
        {(shown) =>
          shown.length > 0 && (
            <ul class="items results">
              {shown.map((item) => (
                <SearchResult key={keyOf(item)} item={item} texts={texts} />
              ))}
            </ul>
          )
        }
      </StableList>
      {next !== undefined && (
        <div class="actions below">
          <a class="button" href={hrefWithQuery({ after: next })}>
            Next page
          </a>
        </div>
      )}
      {items.length > 1 && hints.length > 0 && (
        <Section name="Refine">
          <div class="actions">
            {hints.map((hint) => (
              <a key={hint} class="button" href={searchHref(searchText, hint)}>
                <code class="truncate">{hint}</code>
              </a>
            ))}
          </div>
        </Section>
      )}
      {items.length === 0 && (
        <p class="soft">
          Search for any text, or use filters like <code>is:failed</code>, <code>task:mail</code>,{" "}
          <code>tag:billing</code>, <code>id:renew:*</code>, <code>error:timeout</code>, and{" "}
          <code>since:yesterday</code>. Combine terms to narrow the results.
        </p>
      )}
    </>
  );
}

function SearchResult({ item, texts }: { readonly item: SearchItem; readonly texts: readonly string[] }): VNode {
  const { timerId, runId, atMs, payload, tags, entry } = item;
  const [icon, status] = describeState(item);
  const excerptSources = [
    formatIndentedJson(payload).replace(/\n */g, " "),
    tags.join(", "),
    ...(entry?.log ?? []).map(({ message }) => message),
  ];
  const pattern = new RegExp(
    `(${texts.map((text) => text.replace(/[\\^$.*+?()[\]{}|]/g, "\\$&")).join("|") || "$^"})`,
    "i",
  );
  const source = excerptSources.find((text) => text !== "" && pattern.test(text)) ?? excerptSources[0] ?? "";
  const from = Math.max(0, source.search(pattern) - excerptChars / 2);
  return (
    <li>
      <Icon name={icon} />
      <div>
        <a href={runId === undefined ? timerHref(timerId) : runHref(timerId, runId)}>
          <b class="anywhere" dir="auto">
            {highlight(timerId, pattern)}
          </b>
        </a>
        <p class="mono soft">
          {from > 0 && "…"}
          {highlight(source.slice(from, from + excerptChars), pattern)}
          {from + excerptChars < source.length && "…"}
        </p>
      </div>
      <div>
        <p class={`truncate ${iconTone(icon)}`} title={status}>
          {highlight(status, pattern)}
        </p>
        <p class="faint">
          <Time atMs={atMs} />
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

function describeState({ state, outcome, error, delayedBy, entry }: SearchItem): readonly [IconName, string] {
  const message = bidiIsolate(error?.message.slice(0, 300) ?? "");
  if (outcome === "SUCCEEDED") return ["succeeded", `Completed in ${formatDurationLabel(entry?.durationMs ?? 0)}`];
  if (outcome === "DEAD") return ["failed", `Failed: ${message}`];
  if (outcome !== undefined) return [outcomeLabels[outcome], capitalize(outcomeLabels[outcome])];
  if (state === "retrying") return ["waiting", `Retrying: ${message}`];
  if (state === "waiting") return ["waiting", delayedBy === undefined ? "Waiting" : `Waiting: ${delayedBy}`];
  return state === "running" || state === "paused" ? [state, capitalize(state)] : ["scheduled", "Due"];
}

/** Returns a row key that stays the same from a job's creation to its completion. */
function keyOf({ timerId, runId, atMs, entry, run }: SearchItem): string {
  return `${timerId} ${(entry ?? run)?.isManual ? runId : ((entry ?? run)?.dueAtMs ?? atMs)} ${entry?.runId === undefined ? (entry?.outcome ?? "") : ""}`;
}
