/** The forms of a `kron.schedule` call, as types, so that the compiler finds mistakes. */

import { isPlainObject, optionError } from "../core/options/option-parser.ts";
import type { OneOf } from "../core/options/options.ts";
import type { TargetOptions } from "../core/options/target-options.ts";
import type { Callback } from "../runners/callback-context.ts";
import { type Middleware, withMiddleware } from "../runners/middleware.ts";
import { takeRetryWhen } from "../runners/retry-when.ts";

type Targets = Pick<TargetOptions, "module" | "command" | "http" | "task">;

/** Exactly one of `module`, `command`, `http` and `task`. */
export type TargetChoice = OneOf<Targets>;

/** Exactly one of `fn`, `module`, `command`, `http` and `task`. */
export type WorkChoice<Payload> = OneOf<Targets & { readonly fn: Callback<Payload> }>;

/** Names of `fn` in other schedulers. */
const otherNames = ["callback", "func", "handler"] as const;

/** The options, with `zone` for a `cron` without a time zone. A value that is no object is returned unchanged. */
export function withZone(options: unknown, zone: string | undefined): unknown {
  const isWithout = isPlainObject(options) && options.cron !== undefined && options.timezone === undefined;
  return isWithout && zone !== undefined ? { ...options, timezone: zone } : options;
}

/**
 * Removes `fn` and `retry.when` from the options. The callback may be given as `fn` or as the third argument, and is returned
 * wrapped in `middleware`. Throws `KRON_OPTION_INVALID`.
 */
export function takeCallback(
  options: object,
  callback: Callback | undefined,
  middleware: readonly Middleware[],
): { readonly options: object; readonly callback: Callback | undefined } {
  // `parseScheduleOptions` refuses a value that is no object.
  if (typeof options !== "object" || options === null) return { options, callback };
  const other = otherNames.find((name) => name in options);
  if (other !== undefined) throw optionError(other, `Expected a known option, got "${other}"`, "Did you mean fn?");
  const wrap = (rest: object, handler: Callback | undefined) =>
    takeRetryWhen(rest, typeof handler === "function" ? withMiddleware(middleware, null, handler) : handler);
  if (!("fn" in options)) return wrap(options, callback);
  const { fn, ...others } = options;
  if (fn === undefined) return wrap(others, callback);
  if (callback === undefined) return wrap(others, fn as Callback);
  throw optionError("fn", "Expected one function, got fn and a third argument", "Leave one of them out");
}
