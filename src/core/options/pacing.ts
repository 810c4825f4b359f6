/** `debounce` and `throttle`. Both are `unique: "waiting"`, with a due time that `apply` works out. */

import { isPlainObject, type RawOptions } from "../../primitives/guards.ts";
import { maxDurationMs, parseDuration } from "../time/duration.ts";
import { identityLabel, optionError, validateOptions } from "./option-parser.ts";

/** How a request's due time depends on the earlier ones with its ID. One of the two is 0. */
export interface Pacing {
  /** The longest that a debounced job can be put off. */
  readonly debounceMaxMs: number;
  /** The least time between the starts of two runs. */
  readonly throttleMs: number;
}

const debounceNames: ReadonlySet<string> = new Set(["wait", "max"]);

/**
 * Parses a job's `debounce` or `throttle`, if it has one. `waitMs` is how long the request asks to wait. Throws
 * `KRON_OPTION_INVALID` or `KRON_DURATION_INVALID`.
 */
export function parsePacing(
  options: RawOptions,
  labelFor = identityLabel,
): { readonly waitMs: number; readonly pacing: Pacing } | undefined {
  const { debounce, throttle } = options;
  if (debounce === undefined && throttle === undefined) return undefined;

  const name = debounce === undefined ? "throttle" : "debounce";
  const other = ["throttle", "unique", "after", "at", "dependsOn"].find(
    (each) => each !== name && options[each] !== undefined,
  );
  if (other !== undefined) throw optionError(name, `Pass either ${name} or ${other}, not both`, `Remove ${other}`);
  if (debounce === undefined)
    return {
      waitMs: 0,
      pacing: { debounceMaxMs: 0, throttleMs: parseDuration(throttle, labelFor(name), { minMs: 1 }) },
    };

  const { wait, max = maxDurationMs } = isPlainObject(debounce)
    ? validateOptions(debounce, name, "debounce.", debounceNames)
    : { wait: debounce };
  const maxMs = parseDuration(max, labelFor("debounce.max"), { minMs: 1 });
  const waitMs = parseDuration(wait, labelFor(wait === debounce ? name : "debounce.wait"), { minMs: 1, maxMs });
  return { waitMs, pacing: { debounceMaxMs: maxMs, throttleMs: 0 } };
}
