/** Hooks that keep the page up to date. */

import { createContext, type RefObject } from "preact";
import { useContext, useEffect, useLayoutEffect, useReducer, useRef, useState } from "preact/hooks";
import type { Absence } from "../src/contract/results/dashboard-views.ts";
import { assert } from "../src/primitives/assert.ts";
import type { Pulse, Session } from "../src/ui/browser-protocol.ts";
import { type ApiError, connection, toApiError } from "./connection.ts";
import type { TimeFormatter } from "./text.ts";

/** State shared by the whole page. Recreated on every pulse. */
export interface PageState {
  readonly session: Session;
  readonly pulse: Pulse;
  readonly times: TimeFormatter;
  readonly isOffline: boolean;
  /** Whether the data may be out of date, so nothing may be called healthy or changed: offline, or with no leader in reach. */
  readonly isStale: boolean;
  /** Whether the screen's data is current, and from a leader. Otherwise, nothing may be said to be running. */
  readonly isLive: boolean;
}

/** Provided by `App`. */
export const PageContext = createContext<PageState | undefined>(undefined);

export function usePageState(): PageState {
  const state = useContext(PageContext);
  assert(state !== undefined, "screens are rendered inside App");
  return state;
}

/** The last successful result, plus the latest error if there has been no success since. */
export interface Live<Value> {
  readonly value?: Value | undefined;
  /** The key that `value` was loaded for. It lags behind the requested key until the new key's first load succeeds. */
  readonly key?: string | undefined;
  /** See `predatesConnection`. */
  readonly connectionState?: string | undefined;
  readonly error?: { readonly key: string; readonly apiError: ApiError } | undefined;
}

/** Refetch after this long even if nothing changed, since some results depend on the current time. */
const maxResultAgeMs = 5_000;
/**
 * After a load, wait this multiple of its duration before the next, so open dashboards can't overload the scheduler.
 * The factor drops to 1 while results are still partial.
 */
const cooldownFactor = 4;
const maxCooldownMs = 20_000;

/**
 * Calls `load` when `key` changes, after a user action, and on any pulse that finds the data stale. Pulse-driven loads
 * are at least `minIntervalMs` apart. Loads nothing while `key` is undefined.
 */
export function useLive<Value extends object>(
  key: string | undefined,
  load: () => Promise<Value>,
  minIntervalMs = 0,
): Live<Value> {
  const [live, setLive] = useState<Live<Value>>({});
  const latestLoad = useRef(load);
  latestLoad.current = load;

  useEffect(() => {
    if (key === undefined) return undefined;

    let isActive = true;
    let isLoading = false;
    let cooldownUntilMs = 0;
    let freshUntilMs = 0;
    let revision: string | undefined;
    let connectionState = currentConnectionState();

    const refresh = async (): Promise<void> => {
      const startedAtMs = performance.now();
      const isFirst = freshUntilMs === 0;
      let isComplete = true;
      isLoading = true;
      revision = currentRevision();
      connectionState = currentConnectionState();
      freshUntilMs = startedAtMs + maxResultAgeMs;
      cooldownUntilMs = startedAtMs + minIntervalMs;

      try {
        const value = await latestLoad.current();
        isComplete = !("isComplete" in value && value.isComplete === false);
        if (!isComplete) revision = undefined;
        if (isActive) setLive({ value, key, connectionState });
      } catch (error) {
        if (error !== toApiError(error)) reportError(error);
        if (isActive) setLive((previous) => ({ ...previous, error: { key, apiError: toApiError(error) } }));
      }

      isLoading = false;
      const usualFactor = isComplete ? cooldownFactor : 1;
      // Don't back off after the first load, which is slow only because the server's caches are cold.
      const factor = isFirst ? 0 : usualFactor;
      const cooldownMs = Math.min(factor * (performance.now() - startedAtMs), maxCooldownMs);
      if (cooldownUntilMs > 0) cooldownUntilMs = Math.max(cooldownUntilMs, performance.now() + cooldownMs);
    };

    const onPulse = (): void => {
      // A load that waited out a failover says nothing about how much it costs.
      if (connectionState !== currentConnectionState()) cooldownUntilMs = 0;
      const isStale = currentRevision() !== revision || performance.now() > freshUntilMs;
      if (isStale && !isLoading && connection.disconnection === undefined && performance.now() >= cooldownUntilMs)
        void refresh();
    };

    const onUserAction = (): void => {
      cooldownUntilMs = 0;
      revision = undefined;
      onPulse();
    };

    void refresh();
    connection.addEventListener("change", onPulse);
    connection.addEventListener("useraction", onUserAction);
    return () => {
      isActive = false;
      connection.removeEventListener("change", onPulse);
      connection.removeEventListener("useraction", onUserAction);
    };
  }, [key]);

  return live;
}

/** Whether the page is offline because its server can't reach the database. */
export function isStoreDown(): boolean {
  return connection.disconnection?.code === "KRON_STORE_FAILED";
}

/** Returns why no scheduler is answering, if none is. A pulse from an older server has no `absence`. */
export function absenceOf({ isLive, lacksLeader, absence }: Pulse): Absence | undefined {
  if (lacksLeader) return { kind: "no-leader" };
  return isLive ? undefined : (absence ?? { kind: "stopped" });
}

/** Whether Kron has gone or come back since a result was requested, so that the result may no longer hold. */
export function predatesConnection({ connectionState }: Live<unknown>): boolean {
  return connectionState !== undefined && connectionState !== currentConnectionState();
}

function currentConnectionState(): string {
  return (connection.pulse && absenceOf(connection.pulse)?.kind) ?? "live";
}

/** A crash changes what there is to show without writing anything. */
function currentRevision(): string {
  return `${connection.pulse?.revision} ${currentConnectionState()}`;
}

/** Awaits a user action, then refreshes all live data immediately. */
export async function refreshAfter<Value>(action: Promise<Value>): Promise<Value> {
  const value = await action;
  connection.dispatchEvent(new Event("useraction"));
  return value;
}

/** Adds an event listener for the lifetime of the component. */
export function useEvent<EventType extends Event>(
  target: EventTarget,
  name: string,
  listener: (event: EventType) => void,
): void {
  const latest = useRef(listener);
  latest.current = listener;
  useLayoutEffect(() => {
    const call = (event: Event): void => latest.current(event as EventType);
    target.addEventListener(name, call);
    return () => target.removeEventListener(name, call);
  }, [target, name]);
}

/** Returns a function that forces a re-render. */
export function useForceUpdate(): () => void {
  const [, dispatch] = useReducer((count: number, _: undefined) => count + 1, 0);
  return () => dispatch(undefined);
}

/** Returns a ref and its element's width in pixels. The width is 0 until the first layout. */
export function useWidth(): readonly [RefObject<HTMLDivElement | null>, number] {
  const element = useRef<HTMLDivElement>(null);
  const [width, setWidth] = useState(0);
  const measure = (): void => setWidth(element.current?.clientWidth ?? 0);
  useLayoutEffect(measure, []);
  useEvent(window, "resize", measure);
  return [element, width];
}
