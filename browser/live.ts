/** Hooks that keep the page up to date. */

import { createContext, type RefObject } from "preact";
import { useContext, useEffect, useLayoutEffect, useReducer, useRef, useState } from "preact/hooks";
import { assert } from "../src/primitives/assert.ts";
import type { Pulse, Session } from "../src/ui/browser-protocol.ts";
import { connection, type Refusal, refusalOf } from "./connection.ts";
import type { Times } from "./text.ts";

/** What all parts of the page know. It is made anew with each pulse. */
export interface Viewing {
  readonly session: Session;
  readonly pulse: Pulse;
  readonly times: Times;
  readonly isLost: boolean;
}

/** `App` provides it. */
export const ViewingContext = createContext<Viewing | undefined>(undefined);

/** The present `Viewing`. */
export function useViewing(): Viewing {
  const viewing = useContext(ViewingContext);
  assert(viewing !== undefined, "screens are inside of App");
  return viewing;
}

/** The latest answer, and the latest error if none has come since. */
export interface Live<Value> {
  readonly value?: Value | undefined;
  /** The key to which `value` belongs. It is an earlier one while the first answer for a key is missing. */
  readonly key?: string | undefined;
  readonly error?: { readonly key: string; readonly refusal: Refusal } | undefined;
}

/** Some answers change with the time alone. */
const answerMsMax = 5_000;
/** After an answer the page waits this many times as long as it took, so that open dashboards cannot keep a runtime busy. While Kron still counts, it waits only once as long. */
const restFactor = 4;
const restMsMax = 20_000;

/**
 * Calls `load` when `key` changes, after a change by the viewer, and at a pulse if something has changed, but then at most once in `restMs`.
 * Without a key it loads nothing.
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
      // The first answer takes longest, as the server has counted nothing yet.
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

/** Waits for a change that the viewer has asked for, and then renews the page at once. */
export async function ownChange<Value>(change: Promise<Value>): Promise<Value> {
  const value = await change;
  connection.dispatchEvent(new Event("ownchange"));
  return value;
}

/** Calls `listener` at each event `name` of `target`. */
export function useEvent<Sent extends Event>(target: EventTarget, name: string, listener: (event: Sent) => void): void {
  const latest = useRef(listener);
  latest.current = listener;
  useLayoutEffect(() => {
    const call = (event: Event): void => latest.current(event as Sent);
    target.addEventListener(name, call);
    return () => target.removeEventListener(name, call);
  }, [target, name]);
}

/** A function that draws the component again. */
export function useRedraw(): () => void {
  const [, dispatch] = useReducer((count: number, _: undefined) => count + 1, 0);
  return () => dispatch(undefined);
}

/** A reference for an element, and the width of that element in pixels; 0 until it is known. */
export function useWidth(): readonly [RefObject<HTMLDivElement | null>, number] {
  const element = useRef<HTMLDivElement>(null);
  const [width, setWidth] = useState(0);
  const measure = (): void => setWidth(element.current?.clientWidth ?? 0);
  useLayoutEffect(measure, []);
  useEvent(window, "resize", measure);
  return [element, width];
}
