/** The Search screen: finds runs and jobs across all timers, using the same syntax as `kron search`. */

import { Fragment, type VNode } from "preact";
import { readSearchWords } from "../../src/core/views/search-syntax.ts";
import type { SearchItem, SearchPage } from "../../src/core/views/views.ts";
import { groupedNumber } from "../../src/text/format.ts";
import { Section, type Shown, Sign, type SignName, Steady, Time, Title, toneOf } from "../components.tsx";
import { ask } from "../connection.ts";
import { useViewing } from "../live.ts";
import { changedHref, type Route, runHref, searchHref, searchWord, timerHref } from "../route.ts";
import { capital, counted, duration, isolated, listed, outcomeWords, sentence, sentences } from "../text.ts";

const pageItems = 50;
/** Each search call has a time budget and returns a cursor. This limits how many calls the screen makes to fill one page. */
const callsMax = 8;
const excerptChars = 140;

/** Route: `#/search?q=4711+is:failed&after=…`. */
export async function searchScreen({ query }: Route, timezone: string): Promise<Shown> {
  const words = query.get("q") ?? "";
  const after = query.get("after") ?? "";
  let page: SearchPage = { items: [], next: after };
  for (let count = 0; count < callsMax && page.next !== undefined && page.items.length < pageItems; count++) {
    const more = await ask("search", {
      words,
      timezone,
      limit: pageItems - page.items.length,
      ...(page.next && { cursor: page.next }),
    });
    page = { ...more, items: [...page.items, ...more.items] };
  }
  return {
    title: words === "" ? "Search" : `Search: ${words}`,
    content: <Search key={`${words} ${after}`} words={words} page={page} isLater={after !== ""} />,
  };
}

function Search({
  words,
  page: { items, next, searchedToMs, prunedUntilMs, isDamaged },
  isLater,
}: {
  readonly words: string;
  readonly page: SearchPage;
  readonly isLater: boolean;
}): VNode {
  const { times } = useViewing();
  const filter = readSearchWords(words, { nowMs: times.nowMs, zone: times.zone });
  const { text: texts = [] } = filter;
  // A retried job has several runs.
  const jobIds = new Set(items.flatMap(({ task, timerId }) => (task === undefined ? [] : timerId)));
  const noun = jobIds.size === items.length ? "job" : "run";
  const amount =
    items.length === 0 ? `No ${isLater ? "more " : ""}runs` : counted(items.length, `${isLater ? "more " : ""}${noun}`);
  const s = items.length === 1 ? "s" : "";
  const isPlain = texts.length > 0 && Object.keys(filter).length === 1;
  const name = isPlain
    ? `${amount} mention${s} ${listed(texts.map(isolated))}`
    : words === ""
      ? "Recent runs"
      : `${amount} ${s ? "matches" : "match"}`;
  const count = (isCounted: (item: SearchItem) => boolean): number => items.filter(isCounted).length;
  const failedCount = count(({ outcome }) => outcome === "DEAD");
  const waitingCount = count(({ state }) => state === "waiting" || state === "retrying");
  const reach =
    next === undefined
      ? "all retained history"
      : searchedToMs === undefined
        ? "unfinished runs and jobs"
        : `back to ${times.when(searchedToMs)}`;
  const says = sentences(
    sentence(
      failedCount > 0 && `${groupedNumber(failedCount)} failed`,
      waitingCount > 0 && `${groupedNumber(waitingCount)} waiting`,
    ),
    `Searched ${reach}${texts.length > 0 ? " (IDs, tags, payloads, errors, and logs)" : ""}.`,
    next !== undefined && "There may be more results.",
    prunedUntilMs !== undefined && `Runs up to ${times.when(prunedUntilMs)} may have been pruned.`,
    isDamaged === true && "Some history is damaged or missing; run kron doctor.",
  );
  const { task, tags: [tag] = [] } = items[0] ?? {};
  const hints = [
    !filter.outcome && !filter.state && "is:failed",
    !filter.outcome && !filter.state && "is:waiting",
    filter.task === undefined && task !== undefined && searchWord("task", task),
    !filter.tags && tag !== undefined && searchWord("tag", tag),
    filter.since === undefined && "since:yesterday",
    filter.late === undefined && "late",
  ].filter((hint) => hint !== false);
  return (
    <>
      <Title name={name} says={says} />
      <Steady rows={items} keyOf={keyOf}>
        {(shown) =>
          shown.length > 0 && (
            <ul class="items found">
              {shown.map((item) => (
                <Found key={keyOf(item)} item={item} texts={texts} />
              ))}
            </ul>
          )
        }
      </Steady>
      {next !== undefined && (
        <div class="actions below">
          <a class="button" href={changedHref({ after: next })}>
            Search older runs
          </a>
        </div>
      )}
      {items.length > 1 && hints.length > 0 && (
        <Section name="Refine">
          <div class="actions">
            {hints.map((hint) => (
              <a key={hint} class="button" href={searchHref(words, hint)}>
                <code class="cut">{hint}</code>
              </a>
            ))}
          </div>
        </Section>
      )}
      {items.length === 0 && (
        <p class="soft">
          Search for any text, or use filters like <code>is:failed</code>, <code>task:mail</code>,{" "}
          <code>tag:billing</code>, <code>id:renew:*</code>, <code>error:timeout</code> and <code>since:yesterday</code>
          . Results match every term.
        </p>
      )}
    </>
  );
}

function Found({ item, texts }: { readonly item: SearchItem; readonly texts: readonly string[] }): VNode {
  const { timerId, runId, atMs, payload, tags, entry } = item;
  const [sign, words] = stateOf(item);
  const places = [
    payload === undefined ? "" : (JSON.stringify(payload, undefined, 1) ?? "").replace(/\n */g, " "),
    tags.join(", "),
    ...(entry?.log ?? []).map(({ message }) => message),
  ];
  const pattern = new RegExp(
    `(${texts.map((text) => text.replace(/[\\^$.*+?()[\]{}|]/g, "\\$&")).join("|") || "$^"})`,
    "i",
  );
  const place = places.find((one) => one !== "" && pattern.test(one)) ?? places[0] ?? "";
  const from = Math.max(0, place.search(pattern) - excerptChars / 2);
  return (
    <li>
      <Sign name={sign} />
      <div>
        <a href={runId === undefined ? timerHref(timerId) : runHref(timerId, runId)}>
          <b class="anywhere" dir="auto">
            {marked(timerId, pattern)}
          </b>
        </a>
        <p class="mono soft">
          {from > 0 && "…"}
          {marked(place.slice(from, from + excerptChars), pattern)}
          {from + excerptChars < place.length && "…"}
        </p>
      </div>
      <div>
        <p class={`cut ${toneOf(sign)}`} title={words}>
          {marked(words, pattern)}
        </p>
        <p class="faint">
          <Time atMs={atMs} />
        </p>
      </div>
    </li>
  );
}

function marked(text: string, pattern: RegExp): VNode[] {
  return text
    .split(pattern)
    .map((part, index) => (
      <Fragment key={part + String(index)}>{index % 2 === 0 ? part : <mark>{part}</mark>}</Fragment>
    ));
}

function stateOf({ state, outcome, error, delayedBy, entry }: SearchItem): readonly [SignName, string] {
  const message = isolated(error?.message.slice(0, 300) ?? "");
  if (outcome === "SUCCEEDED") return ["succeeded", `Completed in ${duration(entry?.durationMs ?? 0)}`];
  if (outcome === "DEAD") return ["failed", `Failed: ${message}`];
  if (outcome !== undefined) return [outcomeWords[outcome], capital(outcomeWords[outcome])];
  if (state === "retrying") return ["waits", `Retrying: ${message}`];
  if (state === "waiting") return ["waits", delayedBy === undefined ? "Waiting" : `Waiting: ${delayedBy}`];
  return state === "running" || state === "paused" ? [state, capital(state)] : ["scheduled", "Due"];
}

/** Keys a row so that a job keeps it from creation to completion. */
function keyOf({ timerId, runId, atMs, entry, run }: SearchItem): string {
  return `${timerId} ${(entry ?? run)?.isManual ? runId : ((entry ?? run)?.dueAtMs ?? atMs)} ${entry?.runId === undefined ? (entry?.outcome ?? "") : ""}`;
}
