/** Addresses. All that a view shows follows from the text after `#`, so it can be shared, and works under any path. */

import type { Subject } from "../src/api/dashboard/responses.ts";

/** `#/timer/report?zone=UTC` has the screen `timer`, the id `report`, and a query. */
export interface Route {
  readonly screen: string;
  readonly id: string;
  readonly query: URLSearchParams;
}

/** Members of a query. Those that are empty or undefined are left out. */
export type Query = Readonly<Record<string, string | undefined>>;

/** The present address. */
export function readRoute(): Route {
  const [, screen = "", id = "", query] = /^#\/([^/?]*)\/?([^?]*)\??(.*)$/.exec(location.hash) ?? [];
  // Unlike decodeURIComponent(), this accepts an address that was cut in the middle of a character.
  const decoded = new URLSearchParams(`id=${id.replaceAll("+", "%2B").replaceAll("&", "%26")}`).get("id") ?? "";
  return { screen: screen || "now", id: decoded, query: new URLSearchParams(query) };
}

/** The address of a screen. It keeps the zone and the tenant. */
export function href(screen: string, query: Query = {}, id = ""): string {
  const present = readRoute().query;
  const all = { ...query, zone: query.zone ?? present.get("zone"), tenant: query.tenant ?? present.get("tenant") };
  const members = Object.entries(all).flatMap(([name, value]) => (value ? [`${name}=${encoded(value)}`] : []));
  return `#/${screen}${id && `/${encoded(id)}`}${members.length === 0 ? "" : `?${members.join("&")}`}`;
}

/** The present address with other members in its query. */
export function changedHref(changes: Query): string {
  const { screen, id, query } = readRoute();
  return href(screen, { ...Object.fromEntries(query), ...changes }, id);
}

/** Changes the query without a new step for Back, as while somebody types. */
export function replaceQuery(changes: Query): void {
  history.replaceState(history.state, "", changedHref(changes));
  dispatchEvent(new Event("querychange"));
}

/** The address of one timer or job. */
export function timerHref(id: string): string {
  return href("timer", {}, id);
}

/** The address of one run; without `runId`, of the latest. */
export function runHref(id: string, runId?: string): string {
  return href("run", { run: runId }, id);
}

/** The address of a search. */
export function searchHref(...words: readonly string[]): string {
  return href("search", { q: words.filter((word) => word !== "").join(" ") });
}

/** Where a click on the name of a subject leads. */
export function subjectHref(subject: Subject): string {
  if (subject.kind === "timer") return timerHref(subject.id);
  return subject.kind === "task" ? searchHref(subjectWord(subject)) : href("timers", { q: subject.id });
}

/** The word with which a search finds only the runs of a subject. */
export function subjectWord({ kind, id }: Subject): string {
  if (kind === "others") return "";
  return searchWord(kind === "task" ? "task" : "id", kind === "prefix" ? `${id}*` : id);
}

/** Such as `error:"no answer"`. A word cannot have quotes in its value. */
export function searchWord(name: string, value: string): string {
  return `${name}:${/\s/.test(value) ? `"${value}"` : value}`;
}

function encoded(text: string): string {
  return encodeURIComponent(text).replaceAll("%3A", ":");
}
