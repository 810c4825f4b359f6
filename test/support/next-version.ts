/**
 * Simulates the next version of Kron in this process, by loading a second copy of the modules that supports one more
 * format.
 */

import { register } from "node:module";
import { maxFormat } from "../../src/core/model/format.ts";
import type { Clock } from "../../src/ports.ts";
import { systemClock } from "../../src/system/system.ts";

const hooks = `
export async function resolve(specifier, context, next) {
  const found = await next(specifier, context);
  const isNext = context.parentURL?.endsWith("?next") && specifier.startsWith(".") && !found.url.includes("/node_modules/");
  return isNext ? { ...found, url: found.url + "?next" } : found;
}
export async function load(url, context, next) {
  const loaded = await next(url, context);
  if (!url.endsWith("/core/model/format.js?next")) return loaded;
  return { ...loaded, source: String(loaded.source).replace("maxFormat = ${maxFormat};", "maxFormat = ${maxFormat + 1};") };
}`;
register(`data:text/javascript,${encodeURIComponent(hooks)}`);

/** The newest format that the next version supports. */
export const nextFormat = maxFormat + 1;

/** Imports a module from the next version. `path` is relative to `src`, such as `kron.js`. */
export async function importNext<Module>(path: string): Promise<Module> {
  return (await import(`${new URL(`../../src/${path}`, import.meta.url).href}?next`)) as Module;
}

/** Returns a real-time clock, and a function that steps it past the leader's delay before a format upgrade. */
export function steppableClock(): { readonly clock: Clock; readonly stepClock: () => void } {
  const baseClock = systemClock();
  let aheadMs = 0;
  const clock = {
    ...baseClock,
    nowMs: () => baseClock.nowMs() + aheadMs,
    monotonicMs: () => baseClock.monotonicMs() + aheadMs,
  };
  const step = (): void => {
    aheadMs += 61_000;
  };
  return { clock, stepClock: step };
}
