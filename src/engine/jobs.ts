/** Jobs: one-shots of tasks that are due at once. */

import { assert } from "../core/assert.ts";
import { encodeDefinition, type TimerDefinition } from "../core/definition.ts";
import { KronError } from "../core/errors.ts";
import { parseTimerId, tenantOf } from "../core/ids.ts";
import { isPlainObject, type RawOptions } from "../core/options/option-reader.ts";
import { Status } from "../core/outcome.ts";
import { checkPayload, loggedPayload } from "../core/payload.ts";
import { Kind } from "../core/record.ts";
import { planSchedule } from "../core/schedule-plan.ts";
import { readTags } from "../core/tags.ts";
import type { ScheduleResult } from "./commands.ts";
import type { Engine } from "./engine.ts";
import type { Settle } from "./ledger.ts";
import type { Recurrences } from "./recurrences.ts";
import {
  type Registration,
  readRegistration,
  refuseTakenIds,
  weightOf,
  whyEndedIdTaken,
  whyTaken,
} from "./registration.ts";

/** The most bytes of payloads in one call; they must fit into one entry of the log. */
const payloadBytesMax = 8 * 1024 * 1024;

/** Reads the timer for a job. Throws as `readRegistration` does. */
export function readJobTimer(id: unknown, options: object, recurrences: Recurrences, nowMs: number): Registration {
  const { task, payload, tags } = options as RawOptions;
  const others = textOf(options);
  const text = others === undefined ? undefined : `${task}${others}`;
  const known = text === undefined ? undefined : definitions.get(text);
  if (known === undefined) {
    const registration = readRegistration(id, { ...options, after: 0 }, recurrences, nowMs);
    if (definitions.size >= definitionsMax) definitions.clear();
    const { definition, key } = registration;
    if (text !== undefined) definitions.set(text, { definition, key });
    return registration;
  }
  const { definition, key } = known;
  const timerId = parseTimerId(id);
  const payloadBytes = payload === undefined ? 0 : checkPayload(payload, "payload");
  return {
    id: timerId,
    definition,
    key,
    atMs: undefined,
    payload: loggedPayload(payload),
    payloadBytes,
    tags: tags === undefined ? undefined : readTags(tags),
    askedAtMs: nowMs,
    isDeclared: false,
  };
}

const definitionsMax = 1_000;
const simpleTypes: ReadonlySet<string> = new Set(["number", "string", "boolean", "undefined"]);
/** The definitions of earlier jobs by their options. Reading options is slow, and most jobs differ only in id and payload. */
const definitions = new Map<string, Pick<Registration, "definition" | "key">>();

/** The options besides task, payload and tags as a text that no others have; undefined if they are not simple values, or objects of these. */
function textOf(options: object, isInner = false): string | undefined {
  let text = "";
  for (const name of Object.keys(options)) {
    if (!isInner && (name === "task" || name === "payload" || name === "tags")) continue;
    const value = (options as RawOptions)[name];
    const members = isInner || !isPlainObject(value) ? undefined : textOf(value, true);
    if (members === undefined && !simpleTypes.has(typeof value)) return undefined;
    // Unlike JSON, this tells NaN from Infinity.
    const simple = typeof value === "string" ? JSON.stringify(value) : String(value);
    text += `\n${JSON.stringify(name)}: ${members === undefined ? simple : `{${members}}`}`;
  }
  return text;
}

/** Makes jobs. */
export class Jobs {
  readonly #engine: Engine;

  constructor(engine: Engine) {
    this.#engine = engine;
  }

  /**
   * Makes jobs with one entry of the log. Resolves when they are durable. A job whose id exists is `unchanged`. Rejects with
   * `KRON_ID_TAKEN`, and `KRON_PAYLOAD_INVALID` if the payloads are too large together. `areIdsNew`: see `Runtime.enqueue`.
   */
  enqueue(jobs: readonly Registration[], areIdsNew = false): Promise<ScheduleResult[]> {
    return new Promise((resolve, reject) => this.#makeAll(jobs, areIdsNew, new Call(jobs.length, resolve, reject)));
  }

  #makeAll(jobs: readonly Registration[], areIdsNew: boolean, call: Call): void {
    const bytes = jobs.reduce((sum, { payloadBytes }) => sum + payloadBytes, 0);
    if (bytes > payloadBytesMax) {
      throw new KronError(
        "KRON_PAYLOAD_INVALID",
        `Expected payloads of at most ${payloadBytesMax} bytes in one call, got ${bytes}`,
        { hint: "Make several calls; each creates all of its jobs or none" },
      );
    }
    this.#engine.requireOpen();
    // No job of a list is made if one of them is refused.
    if (jobs.length > 1) refuseTakenIds(jobs, (id) => this.#definitionOf(id));
    const haveEnded = areIdsNew ? undefined : jobs.map((job) => this.#hasEnded(job));
    this.#engine.ledger.together(undefined, () => {
      for (let at = 0; at < jobs.length; at++) {
        const job = jobs[at] as Registration;
        if (haveEnded?.[at] === true) call.answer(at, job, "unchanged");
        else this.#make(job, call, at);
      }
    });
    if (jobs.length === 0) call.resolve([]);
  }

  #make(job: Registration, call: Call, at: number): void {
    const { id } = job;
    const existing = this.#definitionOf(id);
    if (existing !== undefined) {
      const taken = whyTaken(existing, job, "enqueue");
      if (taken === undefined) call.answer(at, job, "unchanged");
      else call.reject(taken);
      return;
    }
    const settle: Settle = (outcome, error) => {
      if (outcome === undefined) call.reject(error);
      else if (outcome.kind !== "refused") call.answer(at, job, "created");
      // Another call came first, or the shared definition no longer exists. In the second case the job is written with its own
      // definition.
      else if (outcome.code === "KRON_CONFLICT") this.#make(job, call, at);
      else call.reject(new KronError(outcome.code, `Job "${job.id}" was not made: ${outcome.reason}`));
    };
    try {
      this.#propose(job, settle);
    } catch (error) {
      // After a conflict the ledger calls this method, and it must not get the error.
      call.reject(error);
    }
  }

  #propose(job: Registration, settle: Settle): void {
    const { data, recurrences, clock, taskDefaults } = this.#engine;
    const { definition, key } = taskDefaults.fill(job, tenantOf(job.id));
    const field = data.definitions.numberOf(key) || encodeDefinition(definition);
    const nowMs = clock.nowMs();
    const plan = planSchedule({ state: data, recurrences, nowMs }, job, field);
    assert(plan !== undefined, "a timer that is not there is made");
    this.#engine.ledger.propose(plan.change, settle, weightOf(job));
    if (plan.change[0] === Kind.TIMER_CREATED) this.#engine.scheduler.noteNewJob(definition, plan.change, nowMs);
  }

  /** Whether a forgotten timer has done this job. Throws `KRON_ID_TAKEN` if that was of another task. */
  #hasEnded(job: Registration): boolean {
    const { endedIds, timers } = this.#engine.data;
    const ended = endedIds.get(job.id);
    if (ended === undefined || ended.status === Status.CANCELLED || timers.slotOf(job.id) !== undefined) return false;
    const taken = whyEndedIdTaken(ended, job);
    if (taken !== undefined) throw taken;
    return true;
  }

  /** The definition of the timer with this id; undefined if the id is free. */
  #definitionOf(id: string): TimerDefinition | undefined {
    const { data } = this.#engine;
    const slot = data.timers.slotOf(id);
    return slot === undefined || data.timers.status.get(slot) === Status.CANCELLED
      ? undefined
      : data.definitionOf(slot);
  }
}

/** Gathers the results of one call. Thousands of calls may wait, and a promise for each job would take several times the memory. */
class Call {
  readonly resolve: (results: ScheduleResult[]) => void;
  readonly reject: (error: unknown) => void;
  readonly #results: ScheduleResult[];
  #leftCount: number;

  constructor(count: number, resolve: Call["resolve"], reject: Call["reject"]) {
    this.resolve = resolve;
    this.reject = reject;
    this.#results = new Array(count);
    this.#leftCount = count;
  }

  answer(at: number, { id }: Registration, action: ScheduleResult["action"]): void {
    this.#results[at] = { timerId: id, action };
    this.#leftCount -= 1;
    if (this.#leftCount === 0) this.resolve(this.#results);
  }
}
