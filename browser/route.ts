/**
 * Hash-based routing. The URL fragment fully determines what a screen shows, so links are shareable and work under any
 * mount path.
 */

import type { GroupKey } from "../src/contract/results/dashboard-views.ts";
import { searchTerm } from "../src/contract/text/search-term.ts";

export { searchTerm };

/**
 * A parsed URL fragment. `#/timer/report?zone=UTC` has the screen `timer`, the ID `report`, and one query parameter.
 */
export interface Route {
  /** The fragment as it appears in the URL. */
  readonly hash: string;
  readonly screen: string;
  readonly id: string;
  readonly query: URLSearchParams;
}

/** Query parameters. Empty and undefined values are omitted. */
export type Query = Readonly<Record<string, string | undefined>>;

/** Parses the current URL. */
export function currentRoute(): Route {
  const { hash } = location;
  const [, screen = "", id = "", query] = /^#\/([^/?]*)\/?([^?]*)\??(.*)$/.exec(hash) ?? [];
  // Unlike `decodeURIComponent()`, this tolerates a URL that was truncated in the middle of an escape sequence.
  const decoded = new URLSearchParams(`id=${id.replaceAll("+", "%2B").replaceAll("&", "%26")}`).get("id") ?? "";
  return {
    hash,
    screen: screen || "overview",
    id: decoded,
    query: new URLSearchParams(query),
  };
}

/** Builds a link to a screen, preserving the current time zone and tenant. */
export function href(screen: string, query: Query = {}, id = ""): string {
  const current = currentRoute().query;
  const all = { ...query, zone: query.zone ?? current.get("zone"), tenant: query.tenant ?? current.get("tenant") };
  const params = Object.entries(all).flatMap(([name, value]) => (value ? [`${name}=${encode(value)}`] : []));
  return `#/${screen}${id && `/${encode(id)}`}${params.length === 0 ? "" : `?${params.join("&")}`}`;
}

/** Returns the current URL with `changes` merged into its query. */
export function hrefWithQuery(changes: Query): string {
  const { screen, id, query } = currentRoute();
  return href(screen, { ...Object.fromEntries(query), ...changes }, id);
}

/** Updates the query without adding a history entry, such as while the user is typing. */
export function replaceQuery(changes: Query): void {
  history.replaceState(history.state, "", hrefWithQuery(changes));
  dispatchEvent(new Event("querychange"));
}

/** Links to a timer or job. */
export function timerHref(id: string): string {
  return href("timer", {}, id);
}

/** Links to a queue. `query` can select a `state` and a filter, `q`. */
export function queueHref(name: string, query: Query = {}): string {
  return href("queue", query, name);
}

/** Links to a job. `runId` shows one of its earlier runs. */
export function jobHref(id: string, runId?: string): string {
  return href("job", { shown: runId }, id);
}

/**
 * Replaces a route that's loading, unless the user has already left it. Never settles, so the wrong screen doesn't
 * flash by.
 */
export function redirect(from: Route, to: string): Promise<never> {
  if (location.hash === from.hash) location.replace(to);
  return new Promise(() => undefined);
}

/** Links to a run. Without `runId`, links to the oldest unfinished run, or else the latest one. */
export function runHref(id: string, runId?: string): string {
  return href("run", { run: runId }, id);
}

/** Links to the search results for the given terms. */
export function searchHref(...terms: readonly string[]): string {
  return href("search", { q: terms.filter((term) => term !== "").join(" ") });
}

/** Links to the best page for a timer, task, or group of timers. */
export function timerGroupHref(timerGroup: GroupKey): string {
  if (timerGroup.kind === "timer") return timerHref(timerGroup.id);
  return timerGroup.kind === "task"
    ? searchHref(timerGroupSearchTerm(timerGroup))
    : href("timers", { q: timerGroup.id });
}

/** Returns the search term that matches this timer group's runs, or an empty string for "all others". */
export function timerGroupSearchTerm({ kind, id }: GroupKey): string {
  if (kind === "others") return "";
  return searchTerm(kind === "task" ? "task" : "id", kind === "prefix" ? `${id}*` : id);
}

function encode(text: string): string {
  // Truncated text can end in a lone surrogate, which would make `encodeURIComponent()` throw.
  return encodeURIComponent(text.replace(/\p{Cs}/gu, "")).replaceAll("%3A", ":");
}
