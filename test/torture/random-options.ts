/** Generates random timers, to exercise every combination of schedule and policy. */

import type { MisfirePolicy } from "../../src/core/model/items/definition.ts";
import type { ScheduleOptions } from "../../src/index.ts";
import type { Seeded } from "../support/seeded.ts";
import type { Mark, Rule } from "./facts.ts";

type Options = ScheduleOptions;

/**
 * Generates options with a payload that identifies them. `mark` must be unique within the directory. A one-time timer's
 * `at` is no earlier than `earliestMs`.
 */
export function randomOptions(random: Seeded, mark: string, earliestMs: number): ScheduleOptions<Mark> {
  const overlap = random.pick(["delay", "skip", "allow", "queue", "replace"] as const);
  const { schedule, rule } = randomSchedule(random, overlap, earliestMs);
  const options: Options = {
    ...schedule,
    overlap,
    retry: random.chance(0.1)
      ? false
      : {
          maxAttempts: random.int(1, 4),
          backoff: random.pick(["fixed", "linear", "exponential"] as const),
          base: random.int(0, 20),
          maxDelay: random.int(20, 40),
          jitter: random.chance(0.3),
        },
    misfire: randomMisfire(random),
    grace: random.int(0, 20),
    ...(random.chance(0.3) && { timeout: random.int(5, 40) }),
    ...(random.chance(0.1) && rule.kind !== "once" && { jitter: random.int(1, 10) }),
    ...(overlap === "allow" && random.chance(0.7) && { concurrency: random.int(1, 3) }),
  };
  return { ...options, payload: { mark, rule, options, fill: randomPadding(random) } };
}

/** Generates a one-time timer that's due within a minute, for bulk loads. */
export function randomBulkOptions(random: Seeded, mark: string): ScheduleOptions<Mark> {
  const after = random.chance(0.5) ? random.int(0, 400) : random.int(400, 60_000);
  const options: Options = { after, retry: false };
  return { ...options, payload: { mark, rule: { kind: "once", key: `after ${after}` }, options, fill: "" } };
}

/** A one-time timer that's never due during a test. */
export function farFutureOptions(mark: string): ScheduleOptions<Mark> {
  const options: Options = { after: "1d" };
  return { ...options, payload: { mark, rule: { kind: "once", key: "after 1d" }, options, fill: "" } };
}

/** Generates padding that's usually short, but sometimes spans many sectors. */
export function randomPadding(random: Seeded): string {
  return "x".repeat(random.chance(0.9) ? random.int(0, 200) : random.int(200, 20_000));
}

function randomMisfire(random: Seeded): Options["misfire"] {
  const mode: MisfirePolicy["mode"] = random.pick(["skip", "once", "all"]);
  if (mode === "skip" || random.chance(0.4)) return mode;
  return { mode, within: random.int(20, 2_000), ...(mode === "all" && { max: random.int(1, 20) }) };
}

function randomSchedule(random: Seeded, overlap: string, earliestMs: number): { schedule: Options; rule: Rule } {
  switch (random.int(0, 7)) {
    case 0: {
      const after = random.int(0, 150);
      return { schedule: { after }, rule: { kind: "once", key: `after ${after}` } };
    }
    case 1: {
      const at = earliestMs + random.int(0, 250);
      return { schedule: { at }, rule: { kind: "once", key: `at ${at}` } };
    }
    case 2:
      return randomCron(random);
    case 3:
      return randomBounded(random, earliestMs);
    default: {
      const every = random.chance(0.8) ? random.int(10, 60) : random.int(60, 400);
      const schedule: Options = { every: random.chance(0.5) ? every : `${every}ms` };
      // With `delay`, the next due time depends on when the run finishes.
      if (overlap === "delay") return { schedule, rule: { kind: "free", key: `delay ${every}`, isReboot: false } };
      return { schedule, rule: { kind: "grid", key: `every ${every}`, stepMs: every, isAligned: false } };
    }
  }
}

function randomBounded(random: Seeded, earliestMs: number): { schedule: Options; rule: Rule } {
  const schedule: Options = {
    ...random.pick<Options>([{ every: random.int(10, 60) }, { every: "1mo", timezone: "Europe/Riga" }]),
    starts: earliestMs + random.int(0, 1_000),
    ends: earliestMs + random.int(0, 2_000),
  };
  return { schedule, rule: { kind: "bounded", key: JSON.stringify(schedule) } };
}

function randomCron(random: Seeded): { schedule: Options; rule: Rule } {
  if (random.chance(0.2))
    return { schedule: { cron: "@reboot" }, rule: { kind: "free", key: "@reboot", isReboot: true } };
  const [cron, stepMs] = random.pick([
    ["* * * * * *", 1_000],
    ["*/2 * * * * *", 2_000],
    ["@every_minute", 60_000],
  ] as const);
  const timezone = random.pick([undefined, "Europe/Riga", "America/New_York"]);
  const schedule: Options = { cron, ...(timezone !== undefined && { timezone }) };
  return { schedule, rule: { kind: "grid", key: `cron ${cron} ${timezone}`, stepMs, isAligned: true } };
}
