/** Converts a definition to the options of `schedule`, with all defaults, for other programs and later versions. */

import { unreachable } from "../assert.ts";
import { type TargetSpec, type TimerDefinition, taskDecides } from "../definition.ts";
import { copyPayload } from "../payload.ts";
import { formatDuration } from "../time/duration.ts";
import { formatInstant } from "../time/instant.ts";
import { mebi } from "./option-reader.ts";
import type { MisfireOptions, ScheduleOptions } from "./options.ts";
import type { TargetOptions } from "./target-options.ts";

/**
 * Returns options that `parseScheduleOptions` turns into an equal definition, without those that the task decides. Durations are text.
 * `anchorMs`: the instant of `at`.
 */
export function scheduleOptionsOf(definition: TimerDefinition, anchorMs: number): ScheduleOptions {
  const { overlap, retry, timeoutMs, graceMs, jitterMs, jitterMode, concurrency, history } = definition;
  const { maxAttempts, maxInterruptions, backoff, baseMs, maxDelayMs, jitter } = retry;
  const { expectMs, heartbeat, onDead } = definition;
  const isOwn = (option: number): boolean => ((definition.taskDecides ?? 0) & option) === 0;
  return {
    ...ruleOf(definition, anchorMs),
    ...targetOptionsOf(definition.target),
    overlap,
    ...(isOwn(taskDecides.retry) && {
      retry: {
        maxAttempts,
        backoff,
        base: formatDuration(baseMs),
        maxDelay: formatDuration(maxDelayMs),
        jitter,
        ...(maxInterruptions !== undefined && { maxInterruptions }),
      },
    }),
    misfire: misfireOf(definition),
    ...(isOwn(taskDecides.timeout) && { timeout: formatDuration(timeoutMs) }),
    ...(isOwn(taskDecides.grace) && { grace: formatDuration(graceMs) }),
    ...(jitterMs > 0 && { jitter: { maxDelay: formatDuration(jitterMs), mode: jitterMode } }),
    ...(concurrency > 0 && { concurrency }),
    ...(history !== undefined && { history: historyOf(history) }),
    ...(expectMs !== undefined && isOwn(taskDecides.expect) && { expect: { within: formatDuration(expectMs) } }),
    ...(heartbeat !== undefined && { heartbeat }),
    ...(onDead !== undefined && isOwn(taskDecides.onDead) && { onDead }),
  };
}

/** The options of a timer that are not in its definition. */
interface OwnOptions {
  readonly payload: unknown;
  readonly tags: readonly string[];
}

/**
 * Returns a function that gives the frozen options of a timer, with its payload and tags. It is for one answer: timers with the same definition share
 * their options, or all parts of them.
 */
export function sharedOptions(): (definition: TimerDefinition, anchorMs: number, own: OwnOptions) => ScheduleOptions {
  const known = new Map<TimerDefinition, ScheduleOptions>();
  return (definition, anchorMs, { payload, tags }) => {
    let options = known.get(definition);
    if (options === undefined) {
      options = copyPayload(scheduleOptionsOf(definition, anchorMs)) as ScheduleOptions;
      known.set(definition, options);
    }
    if (options.at === undefined && payload === undefined && tags.length === 0) return options;
    const at = options.at !== undefined && { at: formatInstant(anchorMs) };
    const tagged = tags.length > 0 && { tags: Object.freeze([...tags]) };
    return Object.freeze(
      Object.assign({}, options, at, tagged, payload !== undefined && { payload }),
    ) as ScheduleOptions;
  };
}

function ruleOf({ schedule }: TimerDefinition, anchorMs: number): ScheduleOptions {
  switch (schedule.kind) {
    case "cron": {
      const { expression, timezone, dst, dayMatch } = schedule;
      return { cron: expression, timezone, dst, dayMatch };
    }
    case "every":
      return { every: formatDuration(schedule.everyMs) };
    case "after":
      return { after: formatDuration(schedule.afterMs) };
    case "at":
      return { at: formatInstant(anchorMs) };
    /* c8 ignore next 2 */
    default:
      return unreachable(schedule);
  }
}

/** Only the options that the mode allows. */
function misfireOf({ misfire: { mode, withinMs, max } }: TimerDefinition): MisfireOptions {
  return { mode, ...(mode !== "skip" && { within: formatDuration(withinMs) }), ...(mode === "all" && { max }) };
}

function historyOf({ count, ageMs }: NonNullable<TimerDefinition["history"]>): NonNullable<ScheduleOptions["history"]> {
  return {
    ...(count !== undefined && { count }),
    ...(ageMs !== undefined && { age: formatDuration(ageMs) }),
  };
}

function targetOptionsOf(target: TargetSpec): TargetOptions {
  switch (target.kind) {
    case "callback":
      return {};
    case "module": {
      const { path, isolate, maxHeapMb, maxRunsPerThread, maxMemoryBytes } = target;
      return {
        module: path,
        export: target.export,
        isolate,
        ...(maxHeapMb > 0 && { maxHeap: maxHeapMb * mebi }),
        ...(maxRunsPerThread > 0 && { maxRunsPerThread }),
        ...(maxMemoryBytes > 0 && { maxMemory: maxMemoryBytes }),
      };
    }
    case "command": {
      const { cwd, env, shell } = target;
      const command = shell ? target.command.join(" ") : target.command;
      return { command, ...(cwd !== undefined && { cwd }), ...(Object.keys(env).length > 0 && { env }), shell };
    }
    case "http": {
      const { method, url, headers, body, success } = target;
      const ranges = success.map(([from, to]) => `${from}-${to}`);
      const more = { headers: Object.fromEntries(headers), success: ranges, ...(body !== undefined && { body }) };
      return { http: { method, url, ...more } };
    }
    case "task":
      return { task: target.task };
    /* c8 ignore next 2 */
    default:
      return unreachable(target);
  }
}
