/**
 * The dashboard's root component: login, header, banners, and the screen selected by the URL.
 *
 * `connection.ts` receives a pulse (a status heartbeat) every second. When a pulse reports a change, `useLive` refetches the screen's data
 * and Preact patches the DOM. The server sends only data. All text is composed here, in the user's time zone.
 */

import type { VNode } from "preact";
import { useEffect, useLayoutEffect, useRef, useState } from "preact/hooks";
import { localZoneName } from "../src/system/zone-source.ts";
import { refusalWords, type Shown } from "./components.tsx";
import { connection, type Loss, type Refusal } from "./connection.ts";
import { Head, tabs } from "./header.tsx";
import { useEvent, useLive, useRedraw, useViewing, ViewingContext } from "./live.ts";
import { PauseBanner } from "./pause-all.tsx";
import { href, type Route, readRoute } from "./route.ts";
import { knownZone } from "./schedule-text.ts";
import { cronScreen } from "./screens/cron.tsx";
import { failuresScreen } from "./screens/failures.tsx";
import { LoginScreen } from "./screens/login.tsx";
import { nowScreen } from "./screens/overview.tsx";
import { processesScreen } from "./screens/processes.tsx";
import { runScreen } from "./screens/run.tsx";
import { searchScreen } from "./screens/search.tsx";
import { timerScreen } from "./screens/timer.tsx";
import { timersScreen } from "./screens/timers.tsx";
import { kept } from "./storage.ts";
import { roughly, Times, zones } from "./text.ts";
import { Hatches } from "./timeline/legend.tsx";
import { timelineScreen } from "./timeline/screen.tsx";

const screens = new Map<string, (route: Route, zoneName: string) => Promise<Shown>>([
  ["now", nowScreen],
  ["timeline", timelineScreen],
  ["timers", timersScreen],
  ["failures", failuresScreen],
  ["processes", processesScreen],
  ["cron", cronScreen],
  ["timer", timerScreen],
  ["run", runScreen],
  ["search", searchScreen],
]);

/** The root component. */
export function App(): VNode | null {
  const redraw = useRedraw();
  useEvent(connection, "change", redraw);
  useEvent(window, "querychange", redraw);
  useEvent(window, "storage", redraw);
  useEvent(window, "hashchange", () => (location.hash.startsWith("#link=") ? connection.open() : redraw()));
  const { session, pulse, loss, login } = connection;
  const isLost = loss !== undefined;
  useEffect(() => {
    // Pulses normally drive rendering, so tick locally while offline to keep the countdown moving.
    const ticks = isLost ? setInterval(redraw, 1_000) : undefined;
    return () => clearInterval(ticks);
  }, [isLost]);
  const route = readRoute();
  const tenant = route.query.get("tenant");
  const pulsedTenant = useRef(tenant);
  useEffect(() => {
    if (pulsedTenant.current !== tenant) connection.open();
    pulsedTenant.current = tenant;
  }, [tenant]);
  document.documentElement.dataset.theme = kept("theme");

  if (login !== undefined) return <LoginScreen {...login} />;
  if (session === undefined || pulse === undefined) {
    return loss === undefined ? <div class="loading" /> : <main>{problemScreen(loss.refusal).content}</main>;
  }
  const zone = knownZone(route.query.get("zone")) ?? knownZone(localZoneName()) ?? zones.get("UTC");
  // Use the last pulse's time, so relative times freeze along with the data while offline.
  const times = new Times(zone, pulse.nowMs);
  return (
    <ViewingContext.Provider value={{ session, pulse, times, isLost }}>
      <Page route={route} />
    </ViewingContext.Provider>
  );
}

function Page({ route }: { readonly route: Route }): VNode {
  const { pulse, times } = useViewing();
  const main = useRef<HTMLElement>(null);
  const address = location.hash;
  // Keys the screen, so its state (such as an open dialog) survives as long as it shows the same resource.
  const thing = JSON.stringify([route.screen, route.id, route.query.get("run"), route.query.get("tenant")]);
  const live = useLive(address, async () => ({
    ...(await (screens.get(route.screen) ?? nowScreen)(route, times.zone.name)),
    thing,
  }));
  const refusal = live.error?.key === address ? live.error.refusal : undefined;
  const isMissing = live.key !== address && refusal?.code !== undefined;
  const shown = isMissing ? { ...problemScreen(refusal), thing: "" } : live.value;
  const hasArrived = live.key === address || isMissing;

  useEffect(() => {
    document.title = shown === undefined ? "Kron" : `${shown.title} · Kron`;
  }, [shown?.title]);
  useKeptPosition(main, shown?.thing, hasArrived ? address : undefined);
  useEvent(window, "keydown", pressKey);
  return (
    <>
      <header>
        <button type="button" class="skip" onClick={() => main.current?.focus()}>
          Skip to content
        </button>
        <Head route={route} mayAsk={shown !== undefined || refusal !== undefined} />
        <div role="status">
          {connection.loss !== undefined && <LossBanner loss={connection.loss} />}
          {!pulse.isLive && (
            <div class="banner">
              <p>
                <strong>Kron isn't running.</strong> Showing saved data from {times.when(pulse.lastAtMs)}. Actions are
                disabled until Kron starts.
              </p>
            </div>
          )}
          {pulse.lacksLeader && (
            <div class="banner">
              <p>
                <strong>This node can't reach a leader.</strong> The data may be stale. Until there's a leader, Kron
                can't start runs or save changes.
              </p>
            </div>
          )}
          {pulse.pause && <PauseBanner pause={pulse.pause} />}
          {connection.loss === undefined && refusal !== undefined && !isMissing && (
            <div class="banner">
              <p>
                <strong>Couldn't refresh this page.</strong> {refusalWords(refusal)}
              </p>
            </div>
          )}
        </div>
      </header>
      {!hasArrived && refusal === undefined && <div class="loading" />}
      <main ref={main} tabIndex={-1} class={shown?.isWide ? "" : "text"} aria-busy={!hasArrived}>
        <div key={shown?.thing}>{shown?.content}</div>
      </main>
      <Hatches />
    </>
  );
}

function LossBanner({ loss }: { readonly loss: Loss }): VNode {
  const { times } = useViewing();
  const nowMs = connection.nowMs();
  const next = loss.retryAtMs > nowMs ? `Retrying in ${roughly(loss.retryAtMs - nowMs)}.` : "Retrying now.";
  return (
    <div class="banner">
      <p>
        <strong>Offline since {times.when(times.nowMs, true)}.</strong>{" "}
        <span aria-live="off">
          Showing data from {roughly(nowMs - times.nowMs)} ago. {next}
        </span>
      </p>
      <button type="button" onClick={() => connection.open()}>
        Retry now
      </button>
    </div>
  );
}

function problemScreen(refusal: Refusal): Shown {
  const isUnknown = refusal.code?.endsWith("_NOT_FOUND") === true;
  const title = isUnknown
    ? "Not found"
    : refusal.code === undefined
      ? "Can't connect to Kron"
      : "Couldn't load this page";
  const content = (
    <div class="alone">
      <h1 class="lead">{title}.</h1>
      <p class="soft">{refusalWords(refusal)}</p>
      <p>
        <a href={href("now", { tenant: connection.session === undefined ? "" : undefined })}>Back to dashboard</a>
      </p>
    </div>
  );
  return { title, content };
}

/** Scrolls to the top and moves focus on navigation. Going back restores the previous scroll position and the link that was clicked. */
function useKeptPosition(
  main: { readonly current: HTMLElement | null },
  thing: string | undefined,
  address: string | undefined,
): void {
  const before = useRef(thing);
  const [positions] = useState(() => new Map<string, { readonly top: number; readonly link: string | null }>());
  const remember = ({ target }: Event): void => {
    if (address !== location.hash || history.state === null) return;
    const link = target instanceof Element ? (target.closest("main a")?.getAttribute("href") ?? null) : null;
    positions.set(history.state, { top: scrollY, link });
  };
  useEvent(window, "scroll", remember);
  useEvent(window, "click", remember);
  useLayoutEffect(() => {
    if (address === undefined) return;
    const isNewStep = history.state === null;
    if (isNewStep) history.replaceState(String(Math.random()), "");
    const { top = isNewStep ? 0 : scrollY, link } = positions.get(history.state) ?? {};
    if (before.current !== thing && before.current !== undefined) {
      const left = link ? main.current?.querySelector<HTMLElement>(`a[href="${CSS.escape(link)}"]`) : undefined;
      (left ?? main.current)?.focus({ preventScroll: true });
    }
    scrollTo(0, top);
    before.current = thing;
  }, [address, thing]);
}

/** Keyboard shortcuts: `1` to `6` switch tabs, `/` focuses the search box, and `j` and `k` move to the next and previous row. */
function pressKey(event: KeyboardEvent): void {
  const { key, target } = event;
  const isTyping = target instanceof Element && target.closest("input, textarea, select, dialog") !== null;
  if (isTyping || event.metaKey || event.ctrlKey || event.altKey) return;
  const [tab] = tabs[Number(key) - 1] ?? [];
  if (tab !== undefined) location.hash = href(tab);
  if (key === "/") {
    event.preventDefault();
    document.querySelector<HTMLInputElement>(".find input")?.select();
  }
  if (key === "j" || key === "k") {
    const rows = [...document.querySelectorAll("main :is(ul > li, tbody > tr):has(a)")];
    const at = rows.findIndex((row) => row.contains(document.activeElement));
    rows[Math.max(0, at + (key === "j" ? 1 : -1))]?.querySelector("a")?.focus();
  }
}
