/** The header: navigation tabs, search box, and global controls. */

import type { VNode } from "preact";
import { useEffect, useRef, useState } from "preact/hooks";
import { describeAbsence } from "../src/contract/text/absence-text.ts";
import { currentZoneName, localZoneName } from "../src/system/zone-source.ts";
import { DialogButton } from "./actions.tsx";
import { bindText, Icon } from "./components.tsx";
import { callApi, connection } from "./connection.ts";
import { useHealth } from "./health.tsx";
import { absenceOf, isStoreDown, type PageState, useLive, usePageState } from "./live.ts";
import { PauseAllDialog } from "./pause-all.tsx";
import { href, type Route, replaceQuery, searchHref } from "./route.ts";
import { findZone } from "./schedule-text.ts";
import { readSetting, writeSetting } from "./storage.ts";
import { allZoneNames, zoneCity } from "./text.ts";

/** The tabs, in the order of their number-key shortcuts. The terminal UI uses the same names and keys. */
export const tabs = [
  ["overview", "Overview"],
  ["queues", "Queues"],
  ["jobs", "Jobs"],
  ["timers", "Timers"],
  ["timeline", "Timeline"],
  ["failures", "Failures"],
  ["processes", "Processes"],
] as const;

/** The tab that's highlighted on screens that don't have their own. */
const parentTabs: Readonly<Record<string, string>> = {
  queue: "queues",
  job: "jobs",
  timer: "timers",
  run: "timers",
  cron: "timers",
};

/** The header. It doesn't fetch its own data until `canFetch` is true, to avoid delaying the first screen. */
export function Header({ route, canFetch }: { readonly route: Route; readonly canFetch: boolean }): VNode {
  const page = usePageState();
  const { session, pulse } = page;
  const tenant = route.query.get("tenant") ?? "";

  const current = parentTabs[route.screen] ?? route.screen;
  const nav = useRef<HTMLElement>(null);
  useEffect(() => {
    // The tabs scroll sideways on a phone.
    const { offsetLeft = 0 } = nav.current?.querySelector<HTMLElement>("[aria-current]") ?? {};
    nav.current?.scrollTo({ left: offsetLeft - nav.current.clientWidth / 2 });
  }, [current]);

  const state = connectionStateOf(page);

  return (
    <div class="top">
      <a class="brand" href={href("overview")}>
        Kron {session.title && <span class="truncate">{session.title}</span>}
      </a>
      <nav ref={nav} class="tabs" aria-label="Views">
        {tabs.map(([screen, name]) => (
          <a key={screen} href={href(screen)} aria-current={screen === current ? "page" : undefined}>
            {name}
            {screen === "overview" && <IssueBadge />}
          </a>
        ))}
      </nav>
      <SearchField query={route.screen === "search" ? (route.query.get("q") ?? "") : ""} />
      <div class="tools">
        {session.tenant === null && canFetch && <TenantSelect tenant={tenant} />}
        <ZoneSelect tenant={canFetch ? tenant : undefined} />
        <button type="button" class="bare medium" aria-label="Toggle theme" title="Toggle theme" onClick={toggleTheme}>
          <Icon name="theme" />
        </button>
        {!pulse.pause && (
          <DialogButton variant="bare" renderDialog={(close) => <PauseAllDialog close={close} />}>
            Pause all…
          </DialogButton>
        )}
        {session.login === "token" && (
          <button type="button" class="bare" title={session.name ?? ""} onClick={() => connection.setToken("")}>
            Log out
          </button>
        )}
        <span class={state === "Live" ? "connection" : "connection off"}>
          <span>{state}</span>
        </span>
      </div>
    </div>
  );
}

function connectionStateOf({ pulse, isOffline }: PageState): string {
  if (isOffline) return isStoreDown() ? "No database" : "Offline";
  const absence = absenceOf(pulse);
  if (absence === undefined) return "Live";
  return absence.kind === "stopped" ? "Snapshot" : describeAbsence(absence).label;
}

/** Offers every zone, starting with those that the upcoming timers use. It fetches those once `tenant` is set. */
function ZoneSelect({ tenant }: { readonly tenant: string | undefined }): VNode {
  const { times } = usePageState();
  const { zones = [] } = useLive(tenant, () => callApi("overview", {}), 60_000).value ?? {};
  const names = [localZoneName(), times.zone.name, "UTC", ...zones.map(({ timezone }) => timezone)];
  const common = new Set(names.flatMap((name) => findZone(currentZoneName(name))?.name ?? []));

  return (
    <select
      aria-label="Time zone"
      value={currentZoneName(times.zone.name)}
      onChange={({ currentTarget }) => replaceQuery({ zone: currentTarget.value })}
    >
      {[...common].map((name) => (
        <option key={name} value={name}>
          {zoneCity(name)}
        </option>
      ))}
      <optgroup label="Other zones">
        {allZoneNames
          .filter((name) => !common.has(name))
          .map((name) => (
            <option key={name}>{name}</option>
          ))}
      </optgroup>
    </select>
  );
}

/** The number of open issues: red if any is critical, and amber otherwise. */
function IssueBadge(): VNode | null {
  const { issueCount = 0, status } = useHealth().health ?? {};
  if (issueCount === 0) return null;
  return (
    <span class={status === "critical" ? "count" : "count warning"}>
      {issueCount > 99 ? "99+" : issueCount}
      <span class="sr-only">{issueCount === 1 ? " issue" : " issues"}</span>
    </span>
  );
}

function SearchField({ query }: { readonly query: string }): VNode {
  const [text, setText] = useState(query);
  useEffect(() => setText(query), [query]);
  const submit = (event: Event): void => {
    event.preventDefault();
    location.hash = searchHref(text.trim());
    document.querySelector("main")?.focus({ preventScroll: true });
  };

  return (
    <search class="search-box">
      <form onSubmit={submit}>
        <input type="search" aria-label="Search" placeholder="Search" maxLength={1_000} {...bindText(text, setText)} />
        <kbd>/</kbd>
      </form>
    </search>
  );
}

/** Renders nothing if there are no tenants. */
function TenantSelect({ tenant }: { readonly tenant: string }): VNode | null {
  const tenants = new Set([...(useLive("", () => callApi("tenant.list", {}), 60_000).value ?? []), tenant]);
  tenants.delete("");
  if (tenants.size === 0) return null;

  return (
    <select
      aria-label="Tenant"
      value={tenant}
      onChange={({ currentTarget }) => location.assign(href("overview", { tenant: currentTarget.value }))}
    >
      <option value="">No tenant</option>
      {[...tenants].map((name) => (
        <option key={name}>{name}</option>
      ))}
    </select>
  );
}

/** Toggling back to the system's theme clears the override, so the page follows the system again. */
function toggleTheme(): void {
  const [systemTheme, oppositeTheme] = matchMedia("(prefers-color-scheme: dark)").matches
    ? ["dark", "light"]
    : ["light", "dark"];
  writeSetting("theme", (readSetting("theme") || systemTheme) === systemTheme ? oppositeTheme : "");
}
