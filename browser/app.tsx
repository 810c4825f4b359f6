/**
 * The dashboard's root component: login, header, banners, and the screen selected by the URL.
 *
 * `connection.ts` receives a pulse (a status heartbeat) every second. When a pulse reports a change, `useLive`
 * refetches the screen's data and Preact patches the DOM. Times are formatted here, in the user's time zone.
 */

import type { VNode } from "preact";
import { useEffect, useLayoutEffect, useRef, useState } from "preact/hooks";
import { describeAbsence } from "../src/contract/text/absence-text.ts";
import { localZoneName } from "../src/system/zone-source.ts";
import { formatRoughDuration, sentences, shortId } from "../src/text/prose.ts";
import { formatApiError, type ScreenView } from "./components.tsx";
import { type ApiError, connection } from "./connection.ts";
import { Header, tabs } from "./header.tsx";
import { HealthContext, useHealthPoll } from "./health.tsx";
import {
  absenceOf,
  isStoreDown,
  PageContext,
  predatesConnection,
  useEvent,
  useForceUpdate,
  useLive,
  usePageState,
} from "./live.ts";
import { overviewScreen } from "./overview/screen.tsx";
import { PauseBanner } from "./pause-all.tsx";
import { currentRoute, href, type Route } from "./route.ts";
import { findZone } from "./schedule-text.ts";
import { cronScreen } from "./screens/cron-tester.tsx";
import { failuresScreen } from "./screens/failures.tsx";
import { jobScreen, runScreen } from "./screens/job.tsx";
import { jobsScreen } from "./screens/jobs.tsx";
import { LoginScreen } from "./screens/login.tsx";
import { processesScreen } from "./screens/processes.tsx";
import { queueScreen } from "./screens/queue.tsx";
import { queuesScreen } from "./screens/queues.tsx";
import { searchScreen } from "./screens/search.tsx";
import { timerScreen } from "./screens/timer.tsx";
import { timersScreen } from "./screens/timers.tsx";
import { readSetting } from "./storage.ts";
import { TimeFormatter, zones } from "./text.ts";
import { HatchPatterns } from "./timeline/legend.tsx";
import { timelineScreen } from "./timeline/screen.tsx";

const screens = new Map<string, (route: Route, zoneName: string) => Promise<ScreenView>>([
  ["overview", overviewScreen],
  ["timeline", timelineScreen],
  ["timers", timersScreen],
  ["failures", failuresScreen],
  ["processes", processesScreen],
  ["cron", cronScreen],
  ["timer", timerScreen],
  ["run", runScreen],
  ["search", searchScreen],
  ["queues", queuesScreen],
  ["queue", queueScreen],
  ["jobs", jobsScreen],
  ["job", jobScreen],
]);

/** The root component. */
export function App(): VNode | null {
  const redraw = useForceUpdate();
  useEvent(connection, "change", redraw);
  useEvent(window, "querychange", redraw);
  useEvent(window, "storage", redraw);
  useEvent(window, "hashchange", () => (location.hash.startsWith("#link=") ? connection.open() : redraw()));

  const { session, pulse, disconnection, login } = connection;
  const isOffline = disconnection !== undefined;
  useEffect(() => {
    // Pulses normally drive rendering, so tick locally while offline to keep the data's age up to date.
    const ticker = isOffline ? setInterval(redraw, 1_000) : undefined;
    return () => clearInterval(ticker);
  }, [isOffline]);

  const route = currentRoute();
  const tenant = route.query.get("tenant");
  const connectedTenant = useRef(tenant);
  useEffect(() => {
    if (connectedTenant.current !== tenant) connection.open();
    connectedTenant.current = tenant;
  }, [tenant]);

  document.documentElement.dataset.theme = readSetting("theme");

  if (login !== undefined) return <LoginScreen {...login} />;
  // Another tenant's link is refused, which reconnecting won't change.
  if (session === undefined || pulse === undefined || disconnection?.code === "KRON_FORBIDDEN") {
    return disconnection === undefined ? <div class="loading" /> : <main>{errorScreen(disconnection).content}</main>;
  }

  const zone = findZone(route.query.get("zone")) ?? findZone(localZoneName()) ?? zones.get("UTC");
  // Use the last pulse's time, so relative times freeze along with the data while offline.
  const times = new TimeFormatter(zone, pulse.nowMs);
  const absence = absenceOf(pulse);
  const isStale = isOffline || (absence !== undefined && absence.kind !== "stopped");
  return (
    <PageContext.Provider value={{ session, pulse, times, isOffline, isStale, isLive: !isStale && pulse.isLive }}>
      <Page route={route} />
    </PageContext.Provider>
  );
}

function Page({ route }: { readonly route: Route }): VNode {
  const page = usePageState();
  const { pulse, times } = page;
  const main = useRef<HTMLElement>(null);
  // Not `location.hash`, which changes before `route` does. Mixing the two would load the old screen under the new URL.
  const { hash } = route;
  // Keys the screen, so its state (such as an open dialog) survives as long as it shows the same resource.
  const screenKey = JSON.stringify([route.screen, route.id, route.query.get("run"), route.query.get("tenant")]);

  const live = useLive(hash, async () => ({
    ...(await (screens.get(route.screen) ?? overviewScreen)(route, times.zone.name)),
    screenKey,
  }));

  const apiError = live.error?.key === hash ? live.error.apiError : undefined;
  const isMissing = live.key !== hash && apiError?.code !== undefined;
  const shown = isMissing ? { ...errorScreen(apiError), screenKey: "" } : live.value;
  const isLoaded = live.key === hash || isMissing;

  // Defer the header's requests so they don't delay the first screen.
  const canFetch = shown !== undefined || apiError !== undefined;
  const health = useHealthPoll(canFetch || route.screen === "overview");

  useEffect(() => {
    document.title = shown === undefined ? "Kron" : `${shown.title} · Kron`;
  }, [shown?.title]);
  useScrollRestoration(main, shown?.screenKey, isLoaded ? hash : undefined);
  useEvent(window, "keydown", handleKey);

  return (
    <HealthContext.Provider value={health}>
      <header>
        <button type="button" class="skip" onClick={() => main.current?.focus()}>
          Skip to content
        </button>
        <Header route={route} canFetch={canFetch} />
        <div role="status">
          {page.isOffline ? <OfflineBanner /> : <AbsenceBanner />}
          {pulse.pause && <PauseBanner pause={pulse.pause} />}
          <UnknownZoneBanner name={route.query.get("zone")} />
          {!page.isStale && apiError !== undefined && !isMissing && (
            <div class="banner">
              <p>
                <strong>Couldn't refresh this page.</strong> {formatApiError(apiError)}
              </p>
            </div>
          )}
        </div>
      </header>
      {!isLoaded && apiError === undefined && <div class="loading" />}
      <main ref={main} tabIndex={-1} aria-busy={!isLoaded}>
        <PageContext.Provider value={predatesConnection(live) ? { ...page, isLive: false } : page}>
          <div key={shown?.screenKey}>{shown?.content}</div>
        </PageContext.Provider>
      </main>
      <HatchPatterns />
    </HealthContext.Provider>
  );
}

function AbsenceBanner(): VNode | null {
  const { pulse, times } = usePageState();
  const absence = absenceOf(pulse);
  if (absence === undefined) return null;

  const { title, detail } = describeAbsence(absence);
  const saved = !pulse.isLive && pulse.lastAtMs > 0 && `Showing saved data from ${times.when(pulse.lastAtMs)}.`;
  const next = saved ? "Actions are disabled until Kron starts." : "This page will connect as soon as it starts.";
  return (
    <div class="banner">
      <p>
        <strong>{title}.</strong> {absence.kind === "stopped" ? sentences(saved, next) : sentences(detail, saved)}
      </p>
    </div>
  );
}

function OfflineBanner(): VNode {
  const { times } = usePageState();
  const problem = isStoreDown() ? "Can't reach the database" : "Offline";
  return (
    <div class="banner">
      <p>
        <strong>
          {problem} since {times.when(times.nowMs, { hasSeconds: true })}.
        </strong>{" "}
        <span aria-live="off">Showing data from {formatRoughDuration(connection.nowMs() - times.nowMs)} ago.</span>{" "}
        Reconnecting…
      </p>
    </div>
  );
}

function UnknownZoneBanner({ name }: { readonly name: string | null }): VNode | null {
  const { times } = usePageState();
  if (!name || findZone(name) !== undefined) return null;
  return (
    <div class="banner">
      <p>
        <strong>Unknown time zone: {shortId(name)}.</strong> Times are in {times.zone.name}.
      </p>
    </div>
  );
}

function errorScreen(apiError: ApiError): ScreenView {
  const title = errorTitle(apiError);

  const content = (
    <div class="standalone">
      <h1 class="lead">{title}.</h1>
      <p class="soft">{formatApiError(apiError)}</p>
      <p>
        <a href={href("overview", { tenant: connection.disconnection === undefined ? undefined : "" })}>
          Back to Overview
        </a>
      </p>
    </div>
  );
  return { title, content };
}

function errorTitle({ code }: ApiError): string {
  if (code === undefined) return "Can't connect to Kron";
  return code.endsWith("_NOT_FOUND") ? "Not found" : "Couldn't load this page";
}

/**
 * Scrolls to the top and moves focus on navigation. Going back restores the previous scroll position and the link that
 * was clicked.
 */
function useScrollRestoration(
  main: { readonly current: HTMLElement | null },
  screenKey: string | undefined,
  hash: string | undefined,
): void {
  const previousKey = useRef(screenKey);
  const [positions] = useState(() => new Map<string, { readonly top: number; readonly link: string | null }>());
  const savePosition = ({ target }: Event): void => {
    if (hash !== location.hash || history.state === null) return;
    const link = target instanceof Element ? (target.closest("main a")?.getAttribute("href") ?? null) : null;
    positions.set(history.state, { top: scrollY, link });
  };
  useEvent(window, "scroll", savePosition);
  useEvent(window, "click", savePosition);

  useLayoutEffect(() => {
    if (hash === undefined) return;
    const isNewEntry = history.state === null;
    if (isNewEntry) history.replaceState(String(Math.random()), "");
    const { top = isNewEntry ? 0 : scrollY, link } = positions.get(history.state) ?? {};

    // The user may have started a search while this screen was loading.
    const isSearching = document.activeElement?.matches(".search-box input") === true;
    if (previousKey.current !== screenKey && previousKey.current !== undefined && !isSearching) {
      const clickedLink = link ? main.current?.querySelector<HTMLElement>(`a[href="${CSS.escape(link)}"]`) : undefined;
      (clickedLink ?? main.current)?.focus({ preventScroll: true });
    }

    scrollTo(0, top);
    previousKey.current = screenKey;
  }, [hash, screenKey]);
}

/**
 * Keyboard shortcuts: `1` to `7` switch tabs, `/` focuses the search box, and `j` and `k` move to the next and previous
 * row.
 */
function handleKey(event: KeyboardEvent): void {
  const { key, target } = event;
  const isTyping = target instanceof Element && target.closest("input, textarea, select, dialog") !== null;
  if (isTyping || event.metaKey || event.ctrlKey || event.altKey) return;

  const [tab] = tabs[Number(key) - 1] ?? [];
  if (tab !== undefined) location.hash = href(tab);
  if (key === "/") {
    event.preventDefault();
    document.querySelector<HTMLInputElement>(".search-box input")?.select();
  }
  if (key === "j" || key === "k") {
    const rows = [...document.querySelectorAll("main :is(ul > li, tbody > tr):has(a)")];
    const index = rows.findIndex((row) => row.contains(document.activeElement));
    rows[Math.max(0, index + (key === "j" ? 1 : -1))]?.querySelector("a")?.focus();
  }
}
