/**
 * Decides which retention limits are in force. A limit that this process was given wins. Otherwise, it's the highest of
 * the default, what's stored with the data, and what attached apps ask for.
 *
 * A limit below the default is never stored, or one script would shorten everyone's.
 */

import { isDeepStrictEqual } from "node:util";
import type { KronSettings } from "../../config/kron-options.ts";
import { limitNames, pickRaisedLimits, type RetentionLimits } from "../../core/policy/retention-limits.ts";
import { readPruneRecord } from "../../history/archive.ts";
import type { History } from "../../history/history.ts";

export class StoredRetention {
  /** The process's settings, whose `retention` and `outputLimits` follow the limits as they're raised. */
  readonly settings: KronSettings;

  constructor(settings: KronSettings) {
    this.settings = { ...settings, retention: { ...settings.retention }, outputLimits: { ...settings.outputLimits } };
  }

  /** Adopts the limits in the prune record. Call it before anything is pruned. Propagates the archive's errors. */
  async load(history: History): Promise<void> {
    const record = history.archive && (await readPruneRecord(history.archive));
    this.raise(history, record?.limits ?? {});
  }

  /** Returns whether a limit has changed, in which case the history's next pruning stores it. */
  raise(history: History, requested: RetentionLimits): boolean {
    const { givenLimits, retention, outputLimits } = this.settings;
    const before = history.limitsToStore ?? {};
    const entries = limitNames.map((name) => [
      name,
      givenLimits[name] ?? Math.max(before[name] ?? 0, requested[name] ?? 0),
    ]);
    const limits = pickRaisedLimits(Object.fromEntries(entries));

    history.limitsToStore = limits;
    Object.assign(retention, {
      ageMs: limits.historyAgeMs ?? retention.ageMs,
      bytes: limits.historyBytes ?? retention.bytes,
    });
    Object.assign(outputLimits, {
      ageMs: limits.outputAgeMs ?? outputLimits.ageMs,
      bytes: limits.outputBytes ?? outputLimits.bytes,
      runs: limits.outputRuns ?? outputLimits.runs,
    });
    return !isDeepStrictEqual(limits, before);
  }
}
