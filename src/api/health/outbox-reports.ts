/**
 * An engine may have no connection to the database that holds the outbox, so the apps that read the table report what's
 * in it.
 */

import { checkOutbox, type OutboxFacts } from "../../core/health/outbox-rule.ts";
import type { Engine } from "../../engine/engine.ts";
import { systemClock } from "../../system/system.ts";

/** A report expires, because the app that sent it may have exited. */
const reportTtlMs = 60_000;

const reports = new WeakMap<Engine, { readonly facts: OutboxFacts; readonly expiresAtMs: number }>();

/** Implements `outbox.report`. */
export function saveOutboxReport({ engine }: { readonly engine: Engine }, facts: OutboxFacts): null {
  reports.set(engine, { facts, expiresAtMs: systemClock().monotonicMs() + reportTtlMs });

  // A rejection writes nothing to the log, so the checks may be resting.
  if (checkOutbox(facts).length > 0) {
    engine.healthSchedule.onActivity();
    engine.rearm();
  }
  return null;
}

/** Returns the latest report, or undefined if no app has sent one recently. */
export function outboxFactsOf(engine: Engine): OutboxFacts | undefined {
  const report = reports.get(engine);
  return report !== undefined && systemClock().monotonicMs() < report.expiresAtMs ? report.facts : undefined;
}
