/**
 * A reference model of docs/reference/lifecycle.md. It shares no code with Kron, and knows nothing about logs,
 * processes, or records.
 *
 * Concurrent calls can take effect in any order, with attempts starting and stopping in between, so `race` returns
 * every model that could result. The test passes as long as one of them agrees with Kron.
 */

import { JobModel } from "./job-model.ts";
import { RecurringModel } from "./recurring-model.ts";
import { type Call, ids, isRecurring, type Settings, type When } from "./sequence.ts";
import type { Observation, Result, TimerModel, World } from "./timer-model.ts";

/** A call, along with the index of its timer's latest attempt at the time. */
export type BoundCall = Call & { readonly latestAttempt: number };

/** A model, and the result that it expects from each call. */
type Outcome = readonly [Model, readonly (Result | undefined)[]];

/** The expected state of a deployment. */
export class Model {
  readonly world: World = { now: 0, isPaused: false };
  readonly timers: Record<string, TimerModel> = Object.fromEntries(
    ids.map((id) => [id, isRecurring(id) ? new RecurringModel(this.world) : new JobModel(this.world)]),
  );
  readonly hangs: boolean;

  /** With `hangs`, handlers ignore their abort signal. */
  constructor(hangs: boolean) {
    this.hangs = hangs;
  }

  /**
   * Whether a crash would leave the timers independent. Several suspects wait for each other, which is up to
   * `QueueModel` to check.
   */
  get canCrash(): boolean {
    return Object.values(this.timers).reduce((sum, timer) => sum + timer.suspectCountAfterCrash, 0) <= 1;
  }

  timer(id: string): TimerModel {
    return this.timers[id] as TimerModel;
  }

  /** Returns the models that `calls` can lead to, with the results that each one expects. */
  race(calls: readonly BoundCall[]): Outcome[] {
    return this.#race(calls, [], this);
  }

  /** `origin` is the model from before any of the calls. */
  #race(calls: readonly BoundCall[], results: Outcome[1], origin: Model): Outcome[] {
    const remaining = [...calls.entries()].filter(([index]) => results[index] === undefined);
    if (remaining.length === 0) return this.#withLateWaiters(origin, calls).map((model) => [model.settle(), results]);
    const outcomes = remaining.flatMap(([index, call]) => {
      const effects = [(model: Model): Result => model.#call(call)];
      // A waiting `schedule` call never executes if a later one replaces it.
      const isFollowed = calls.slice(index + 1).find(({ op, id }) => id === call.id && op !== "end")?.op === "schedule";
      if (call.op === "schedule" && isFollowed) effects.push(() => "replaced");
      // Kron decides whether to retry when an attempt ends, but records that later, possibly after a change to the
      // settings.
      const { settings } = origin.timer(call.id);
      if (
        call.op === "end" &&
        settings !== undefined &&
        settings.maxAttempts !== this.timer(call.id).settings?.maxAttempts
      )
        effects.push((model) => model.#call(call, settings));
      return effects.flatMap((effect) => {
        const model = clone(this);
        return model.#race(calls, Object.assign([...results], { [index]: effect(model) }), origin);
      });
    });
    const later = clone(this);
    return later.#progress() ? [...outcomes, ...later.#race(calls, results, origin)] : outcomes;
  }

  /**
   * Returns this model, along with those in which `finished` didn't see a job finish because another run was requested
   * right away.
   */
  #withLateWaiters(origin: Model, calls: readonly BoundCall[]): Model[] {
    let models: Model[] = [this];
    const requests = calls.filter(({ op }) => ["enqueue", "schedule", "trigger", "retry", "changeJob"].includes(op));
    for (const id of new Set(requests.map(({ id }) => id))) {
      if (origin.timer(id).finished !== "pending" || this.timer(id).finished === "pending") continue;
      models = models.flatMap((model) => {
        const late = clone(model);
        late.timer(id).waitAgain();
        return [model, late];
      });
    }
    return models;
  }

  /** Returns this model, along with those that result if some of the finished jobs have been evicted. */
  withEvictions(): Model[] {
    let models: Model[] = [this];
    for (const id of ids.filter((id) => !isRecurring(id))) {
      models = models.flatMap((model) => {
        const evicted = clone(model);
        return (evicted.timer(id) as JobModel).evict() ? [model, evicted] : model;
      });
    }
    return models;
  }

  /** Applies automatic transitions until there are none left. */
  settle(): this {
    while (this.#progress());
    return this;
  }

  observe(): Record<string, Observation> {
    return Object.fromEntries(ids.map((id) => [id, this.timer(id).observe()]));
  }

  #progress(): boolean {
    return Object.values(this.timers).some((timer) => timer.progress(this.hangs));
  }

  /** Errors are named for the handle that the call goes through. */
  #call(call: BoundCall, settingsAtEnd?: Settings): Result {
    const result = this.#apply(call, settingsAtEnd);
    const isTimerCall =
      call.op === "schedule" ||
      call.op === "trigger" ||
      (isRecurring(call.id) && call.op !== "changeJob" && call.op !== "signal");
    return isTimerCall ? result : (result.replace("KRON_TIMER_", "KRON_JOB_") as Result);
  }

  #apply(call: BoundCall, settingsAtEnd?: Settings): Result {
    const timer = this.timer(call.id);
    const absolute = (when: When): When => {
      if ("ends" in when) return { ...when, ends: this.world.now + when.ends };
      return "at" in when ? { at: this.world.now + when.at } : when;
    };
    switch (call.op) {
      case "enqueue":
        return (timer as JobModel).enqueue(absolute(call.when), call.settings, call.unique);
      case "schedule":
        return timer.schedule(absolute(call.when), call.settings, call.declare);
      case "update":
        if (timer.settings === undefined) return "KRON_TIMER_NOT_FOUND";
        return timer.update(call.when && absolute(call.when), call.settings ?? {}, call.restart);
      case "changeJob":
        return (timer as RecurringModel).changeJob(call.action, call.latestAttempt - call.back, call.restart);
      case "signal":
        return timer.signal(call.value, call.latestAttempt);
      case "end":
        if (timer.attempts.length - 1 === call.latestAttempt) timer.end(call.ending, settingsAtEnd);
        return "accepted";
      default: {
        const act = (): Result => {
          if (call.op === "cancel") return timer.cancel(call.abort === true);
          if (call.op === "retry") return (timer as JobModel).retry(call.restart);
          return (timer as JobModel)[call.op](call.payload);
        };
        if (call.bulk !== "filter") {
          if (timer.settings === undefined) return "KRON_TIMER_NOT_FOUND";
          // A trigger's handle says whether it created a job, but not whether it promoted one.
          const isDuplicate = call.op === "trigger" && !call.bulk && !isRecurring(call.id) && !timer.isFinished;
          const result = act();
          return isDuplicate && !result.startsWith("KRON_") ? "unchanged" : result;
        }
        // A filter skips finished jobs, except undeclared ones for `remove` and dead ones for `retry`. It doesn't
        // report the timers that the action doesn't apply to.
        const isDeclaredJob = timer instanceof JobModel && timer.isDeclared;
        const coversFinished =
          (call.op === "remove" && !isDeclaredJob) || (call.op === "retry" && timer.state === "dead");
        const isSkipped = timer.settings === undefined || (timer.hasFinishedState && !coversFinished);
        const wouldTimeOut =
          ["promote", "trigger"].includes(call.op) && timer instanceof JobModel && timer.isWaitingForSignal;
        const result = isSkipped || wouldTimeOut ? "unchanged" : act();
        return result.startsWith("KRON_") ? "unchanged" : result;
      }
    }
  }
}

/** Copies a model. `#private` fields would be lost, so the model classes use `#` only for methods and getters. */
function clone(model: Model): Model {
  const copy = new Model(model.hangs);
  Object.assign(copy.world, model.world);
  for (const id of ids) Object.assign(copy.timer(id), structuredClone({ ...model.timer(id) }), { world: copy.world });
  return copy;
}
