/** `timer.schedule` and `timer.update`: create or change a timer from options that are plain data. */

import { quote } from "../core/describe.ts";
import { KronError } from "../core/errors.ts";
import { ofTenant, splitScopedId } from "../core/ids.ts";
import { scheduleOptionsOf } from "../core/options/definition-options.ts";
import { isPlainObject, optionError, type RawOptions } from "../core/options/option-reader.ts";
import { scheduleChoices } from "../core/options/options.ts";
import { targetChoices, targetOptionNames } from "../core/options/target-options.ts";
import { Status } from "../core/outcome.ts";
import { givenPayload } from "../core/payload.ts";
import type { TimerState } from "../core/views.ts";
import type { ScheduleResult } from "../engine/commands.ts";
import type { Engine } from "../engine/engine.ts";
import { findTimer } from "../engine/find-timer.ts";
import { type Registration, readRegistration } from "../engine/registration.ts";
import { stateOf } from "../engine/views.ts";
import type { InputOf } from "./operations.ts";
import type { Asked } from "./reads.ts";

/** Schedules a timer. One with a callback can only be imported, or scheduled by the application that has the callback. */
export function scheduleTimer({ engine, commands }: Asked, input: InputOf<"timer.schedule">): Promise<ScheduleResult> {
  const { id, options, isDeclared, ifAbsent, imported } = input;
  const registration = read(engine, input, options, imported?.fromMs ?? engine.clock.nowMs());
  if (registration.definition.target.kind === "callback" && imported === undefined) {
    const hint = 'Only an application can schedule its own functions: write task: "remind" to name one';
    throw optionError("options", "Expected the option task, module, command or http, got none", hint);
  }
  checkTarget(registration, input.targets);
  return commands.scheduleInTurn(id, (slot) => {
    if (ifAbsent === true && slot !== undefined && engine.data.timers.status.get(slot) !== Status.CANCELLED) {
      throw new KronError("KRON_CONFLICT", `Timer ${quote(splitScopedId(id).name)} exists already`);
    }
    return { ...registration, isDeclared, imported };
  });
}

const endedStates: readonly TimerState[] = ["cancelled", "completed", "dead", "missed"];

/** Changes the given options of a timer. Its other options stay, also its secrets and its callback. */
export function updateTimer({ engine, commands }: Asked, input: InputOf<"timer.update">): Promise<ScheduleResult> {
  const { data, clock } = engine;
  const { id, options: given } = input;
  const hasSchedule = hasOneOf(given, scheduleChoices);
  return commands.scheduleInTurn(id, () => {
    const slot = findTimer(data, id);
    const state = stateOf(data, slot, undefined);
    // The old schedule would be due at once.
    if (!hasSchedule && endedStates.includes(state)) {
      const message = `Timer ${quote(splitScopedId(id).name)} is ${state}, so it needs a new schedule`;
      throw new KronError("KRON_TIMER_STATE", message, { hint: "Add one of cron, every, after and at" });
    }
    const definition = data.definitionOf(slot);
    const payload = givenPayload(data.timers.payload(slot));
    const before = { ...scheduleOptionsOf(definition, data.timers.anchorMs.get(slot)), payload };
    const registration = read(engine, input, changedOptions(before, given, input.timezone), clock.nowMs());
    if (registration.definition.target.kind === "callback" && definition.target.kind !== "callback") {
      throw optionError("options", "Expected a timer to keep a target, got none", "Give it a function with schedule()");
    }
    checkTarget(registration, input.targets);
    // A change of other options does not ask for a run.
    return { ...registration, isDeclared: !hasSchedule };
  });
}

function read(
  { recurrences }: Engine,
  { id, requestId }: InputOf<"timer.schedule">,
  options: unknown,
  askedAtMs: number,
): Registration {
  const { tenant, name } = splitScopedId(id);
  return { ...ofTenant(tenant, readRegistration(name, options, recurrences, askedAtMs)), requestId };
}

/** Throws `KRON_FORBIDDEN` if the caller may not use the kind of target. */
export function checkTarget({ definition }: Registration, targets: readonly string[] | undefined): void {
  const { kind } = definition.target;
  if (targets === undefined || targets.includes(kind)) return;
  const hint = kind === "callback" ? "Only an application can change its own" : `Start the server with --allow ${kind}`;
  throw new KronError("KRON_FORBIDDEN", `Expected a target that the server allows, got a ${kind}`, { hint });
}

const cronNames = ["timezone", "dst", "dayMatch"];

/** `before` with the options `given`, and without those that are null there. Another kind of schedule, or a target, replaces the old one. */
function changedOptions(before: RawOptions, given: RawOptions, timezone: string | undefined): RawOptions {
  const dropped = [
    ...(hasOneOf(given, scheduleChoices) ? [...scheduleChoices, ...(hasOneOf(given, ["cron"]) ? [] : cronNames)] : []),
    ...(hasOneOf(given, targetChoices) ? targetOptionNames : []),
  ];
  const kept = Object.fromEntries(Object.entries(before).filter(([name]) => !dropped.includes(name)));
  const options: Record<string, unknown> = { ...kept, ...given };
  // The number of attempts and the delays between them can be changed separately.
  if (isPlainObject(before.retry) && (given.retry === undefined || isPlainObject(given.retry))) {
    const replaced = given.maxAttempts === undefined ? {} : { maxAttempts: undefined };
    const retry = Object.entries({ ...before.retry, ...replaced, ...given.retry });
    options.retry = Object.fromEntries(retry.filter(([, value]) => value !== null));
  }
  for (const name of ["misfire", "jitter", "history"]) {
    const [old, changes] = [before[name], given[name]];
    if (!isPlainObject(old) || !isPlainObject(changes)) continue;
    // The limits of one misfire mode may not be allowed with another.
    if (name !== "misfire" || (changes.mode ?? old.mode) === old.mode) options[name] = { ...old, ...changes };
  }
  const left = Object.entries(options).filter(([name, value]) => value !== null || name === "payload");
  const result = Object.fromEntries(left) as RawOptions;
  return result.cron !== undefined && result.timezone === undefined ? { ...result, timezone } : result;
}

function hasOneOf(options: RawOptions, names: readonly string[]): boolean {
  return names.some((name) => options[name] !== undefined && options[name] !== null);
}
