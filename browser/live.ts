/** Hooks that keep the page up to date. */

import { createContext, type RefObject } from "preact";
import { useContext, useEffect, useLayoutEffect, useReducer, useRef, useState } from "preact/hooks";
import { assert } from "../src/primitives/assert.ts";
import type { Pulse, Session } from "../src/ui/browser-protocol.ts";
import { connection, type Refusal, refusalOf } from "./connection.ts";
import type { Times } from "./text.ts";

/** State shared by the whole page. Recreated on every pulse. */
export interface Viewing {
  readonly session: Session;
  readonly pulse: Pulse;
  readonly times: Times;
  readonly isLost: boolean;
}

/** Provided by `App`. */
export const ViewingContext = createContext<Viewing | undefined>(undefined);

/** Returns the current `Viewing`. */
export function useViewing(): Viewing {
  const viewing = useContext(ViewingContext);
  assert(viewing !== undefined, "screens are rendered inside App");
  return viewing;
}

/** The last successful result, plus the latest error if there has been no success since. */
export interface Live<Value> {
  readonly value?: Value | undefined;
  /** The key that `value` was loaded for. It lags behind the requested key until the new key's first load succeeds. */
  readonly key?: string | undefined;
  readonly error?: { readonly key: string; readonly refusal: Refusal } | undefined;
}

/** Refetch after this long even if nothing changed, since some results depend on the current time. */
const answerMsMax = 5_000;
/**
 * After a load, wait this multiple of its duration before the next, so open dashboards can't overload the scheduler. The factor drops to 1
 * while results are still partial.
 */
const restFactor = 4;
const restMsMax = 20_000;

/**
 * Calls `load` when `key` changes, after a user action, and on any pulse that finds the data stale. Pulse-driven loads are at least
 * `restMs` apart. Loads nothing while `key` is undefined.
 */
export function useLive<Value extends object>(
  key: string | undefined,
  load: () => Promise<Value>,
  restMs = 0,
): Live<Value> {
  const [live, setLive] = useState<Live<Value>>({});
  const latestLoad = useRef(load);
  latestLoad.current = load;
  useEffect(() => {
    if (key === undefined) return undefined;
    let isWanted = true;
    let isLoading = false;
    let restsUntilMs = 0;
    let freshUntilMs = 0;
    let revision: number | undefined;
    const renew = async (): Promise<void> => {
      const beganAtMs = performance.now();
      const isFirst = freshUntilMs === 0;
      let isWhole = true;
      isLoading = true;
      revision = connection.pulse?.revision;
      freshUntilMs = beganAtMs + answerMsMax;
      restsUntilMs = beganAtMs + restMs;
      try {
        const value = await latestLoad.current();
        isWhole = !("isWhole" in value && value.isWhole === false);
        if (!isWhole) revision = undefined;
        if (isWanted) setLive({ value, key });
      } catch (error) {
        if (error !== refusalOf(error)) reportError(error);
        if (isWanted) setLive((before) => ({ ...before, error: { key, refusal: refusalOf(error) } }));
      }
      isLoading = false;
      // Don't back off after the first load, which is slow only because the server's caches are cold.
      const factor = isFirst ? 0 : isWhole ? restFactor : 1;
      const ownRestMs = Math.min(factor * (performance.now() - beganAtMs), restMsMax);
      if (restsUntilMs > 0) restsUntilMs = Math.max(restsUntilMs, performance.now() + ownRestMs);
    };
    const onPulse = (): void => {
      const isOld = connection.pulse?.revision !== revision || performance.now() > freshUntilMs;
      if (isOld && !isLoading && connection.loss === undefined && performance.now() >= restsUntilMs) void renew();
    };
    const onOwnChange = (): void => {
      restsUntilMs = 0;
      revision = undefined;
      onPulse();
    };
    void renew();
    connection.addEventListener("change", onPulse);
    connection.addEventListener("ownchange", onOwnChange);
    return () => {
      isWanted = false;
      connection.removeEventListener("change", onPulse);
      connection.removeEventListener("ownchange", onOwnChange);
    };
  }, [key]);
  return live;
}

/** Awaits a user action, then refreshes all live data immediately. */
export async function ownChange<Value>(change: Promise<Value>): Promise<Value> {
  const value = await change;
  connection.dispatchEvent(new Event("ownchange"));
  return value;
}

/** Adds an event listener for the lifetime of the component. */
export function useEvent<Sent extends Event>(target: EventTarget, name: string, listener: (event: Sent) => void): void {
  const latest = useRef(listener);
  latest.current = listener;
  useLayoutEffect(() => {
    const call = (event: Event): void => latest.current(event as Sent);
    target.addEventListener(name, call);
    return () => target.removeEventListener(name, call);
  }, [target, name]);
}

/** Returns a function that forces a re-render. */
export function useRedraw(): () => void {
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
