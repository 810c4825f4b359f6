/** Requests from attached apps. The app packs them, and the runtime parses and validates them. */

import { decodeDefinition, definitionKey, encodeDefinition } from "../../core/model/definition-codec.ts";
import { isHoldableId, parseNewTimerId, parseScopedId, scopedId, splitScopedId } from "../../core/model/ids.ts";
import type { RuleSource } from "../../core/model/notification.ts";
import { copyPayload, loggedBytes } from "../../core/model/payload.ts";
import type { NotifyRule } from "../../core/model/record.ts";
import { isNotifyRule } from "../../core/model/record-shape.ts";
import { lineLevels, nameCharsMax } from "../../core/model/run-details.ts";
import { readTags } from "../../core/model/tags.ts";
import { isPlainObject, isWhole, type RawOptions } from "../../core/options/option-parser.ts";
import { parseScheduleOptions } from "../../core/options/options.ts";
import { isTaskLimit, type TaskLimit } from "../../core/policy/task-limit.ts";
import { isAppId } from "../../core/state/worker-table.ts";
import type { Registration } from "../../engine/commands/registration.ts";
import {
  FromApp,
  type Message,
  readChoice,
  readOptionalText,
  readText,
  readWhole,
} from "../../engine/execution/app-protocol.ts";
import { readTraceparent } from "../../engine/execution/tracing.ts";
import { isKronError, KronError } from "../../primitives/errors.ts";
import type { ContextOrder, OutputSink } from "../../runners/callback-context.ts";

/** The app that's attaching. `key` and `instance` are set if the runtime spawned its process. */
export interface AppRequest {
  /** The app's ID in the log. It stays the same across reconnects, even to a later runtime. */
  readonly id: string;
  /** The fencing tokens of the attempts that the app is executing, or whose results it's still holding. */
  readonly tokens: readonly number[];
  /** The newest log format that the app could read if it became the leader. */
  readonly format: number;
  readonly key: string | undefined;
  readonly instance: number | undefined;
  /** See `processText`. */
  readonly process: string | undefined;
}

/** The maximum number of IDs in one `app.register` request. */
export const idsMax = 5_000;

/**
 * Packs a registration for the socket as `[id, definition, atMs, payload, ageMs, isRow, isDeclared, requestId, tags, traceparent]`. It
 * sends `ageMs`, the time since the call, because the runtime's clock may differ.
 */
export function packRegistration(registration: Registration, nowMs: number): readonly unknown[] {
  const { id, definition, atMs, payload, isRow = false, isDeclared = false, requestId = null } = registration;
  const ageMs = Math.max(0, Math.floor(nowMs - registration.askedAtMs));
  return [
    id,
    encodeDefinition(definition),
    atMs ?? null,
    payload ?? null,
    ageMs,
    isRow,
    isDeclared,
    requestId,
    registration.tags ?? null,
    registration.traceparent ?? null,
  ];
}

/** The inverse of `packRegistration`. Throws `KRON_IPC_PROTOCOL`, `KRON_ID_INVALID` or `KRON_PAYLOAD_INVALID`. */
export function readRegistration(params: unknown, nowMs: number): Registration {
  if (!Array.isArray(params) || params.length < 5) throw refusal();
  const [id, encoded, atMs, payload, ageMs, isRow, isDeclared, requestId = null, tags = null, traceparent] =
    params as readonly unknown[];
  if (atMs !== null && !isInstant(atMs)) throw refusal();
  if (!isWhole(ageMs)) throw refusal();
  if (requestId !== null && (typeof requestId !== "string" || requestId.length > 200)) throw refusal();
  const definition = readDefinition(encoded);
  const { tenant, name } = splitScopedId(parseScopedId(id));
  return {
    id: scopedId(tenant, parseNewTimerId(name)),
    definition,
    key: definitionKey(definition),
    atMs: atMs ?? undefined,
    payload: copyPayload(payload),
    payloadBytes: loggedBytes(payload),
    tags: tags === null ? undefined : readTags(tags),
    traceparent: readTraceparent(traceparent),
    askedAtMs: Math.max(0, nowMs - ageMs),
    isRow: isRow === true,
    isDeclared: isDeclared === true,
    requestId: requestId ?? undefined,
  };
}

/** Parses a batch of jobs, each packed as a registration. Throws the same errors as `readRegistration`. */
export function readJobs(params: unknown, nowMs: number): readonly Registration[] {
  const jobs = isPlainObject(params) ? params.jobs : undefined;
  if (!Array.isArray(jobs)) throw refusal();
  return jobs.map((job) => readRegistration(job, nowMs));
}

/** Parses the parameters of `app.attach`. Throws `KRON_IPC_PROTOCOL`. */
export function readAttach(params: unknown): AppRequest {
  if (!isPlainObject(params)) throw refusal();
  const { tokens, format, key, instance, process } = params;
  const id = readId(params);
  if (!isWhole(format) || !Array.isArray(tokens) || !tokens.every(isWhole)) throw refusal();
  if (process !== undefined && (typeof process !== "string" || process.length > 3 * nameCharsMax)) throw refusal();
  if (key === undefined && instance === undefined) return { id, tokens, format, key, instance, process };
  if (typeof key !== "string" || key.length > 100 || typeof instance !== "number") throw refusal();
  return { id, tokens, format, key, instance, process };
}

/** Parses an app's ID. Throws `KRON_IPC_PROTOCOL`. */
export function readId(params: unknown): string {
  const id = isPlainObject(params) ? params.id : undefined;
  if (typeof id !== "string" || !isAppId(id) || !isHoldableId(id)) throw refusal();
  return id;
}

/** Parses an app's concurrency limit. Throws `KRON_IPC_PROTOCOL`. */
export function readConcurrency(params: unknown): number {
  const concurrency = isPlainObject(params) ? params.concurrency : undefined;
  if (!isWhole(concurrency)) throw refusal();
  return concurrency;
}

/** Forwards an attempt's log line or progress message to `output`. Throws `KRON_IPC_PROTOCOL`. */
export function passOutput(output: OutputSink, order: ContextOrder, message: Message): void {
  const [kind, , , atMs, first, text, fields] = message;
  if (kind === FromApp.PROGRESS) {
    if (typeof first !== "number" || !(first >= 0 && first <= 1)) throw refusal();
    output.progress(order, first, readOptionalText(text), readWhole(atMs));
    return;
  }
  if (fields !== null && !isPlainObject(fields)) throw refusal();
  output.line(order, readChoice(first, lineLevels), readText(text), fields ?? undefined, readWhole(atMs));
}

/** Parses a list of timer IDs or task names. Throws `KRON_IPC_PROTOCOL`. */
export function readNames(params: unknown, member: "ids" | "tasks"): readonly string[] {
  const names = isPlainObject(params) ? params[member] : undefined;
  if (!Array.isArray(names) || names.length > idsMax || !names.every((id) => typeof id === "string")) throw refusal();
  return names as readonly string[];
}

/** Parses task limits. Throws `KRON_IPC_PROTOCOL`. */
export function readLimits(params: unknown): readonly TaskLimit[] {
  const limits = isPlainObject(params) ? params.limits : undefined;
  if (!Array.isArray(limits) || !limits.every(isTaskLimit)) throw refusal();
  return limits;
}

/** Parses the options for each of `tasks`, in order. Throws `KRON_IPC_PROTOCOL`, or any timer option error. */
export function readOptionsOf(
  tasks: readonly string[],
  params: unknown,
): readonly (readonly [task: string, options: RawOptions])[] {
  const options = isPlainObject(params) ? params.options : undefined;
  if (!Array.isArray(options) || options.length !== tasks.length) throw refusal();
  return tasks.map((task, place) => {
    const own: unknown = options[place];
    if (!isPlainObject(own)) throw refusal();
    parseScheduleOptions("task", { ...own, task, after: 0 }, () => undefined);
    return [task, own];
  });
}

/** Parses notification rules. Throws `KRON_IPC_PROTOCOL`. */
export function readRules(params: unknown): readonly [source: RuleSource, rules: readonly NotifyRule[]] {
  if (!isPlainObject(params) || !Array.isArray(params.rules) || !params.rules.every(isNotifyRule)) throw refusal();
  return [readChoice(params.source, ["application", "configuration"]), params.rules];
}

function readDefinition(encoded: unknown) {
  try {
    return decodeDefinition(encoded);
  } catch (error) {
    if (!isKronError(error)) throw error;
    throw refusal(error);
  }
}

function isInstant(value: unknown): value is number {
  return typeof value === "number" && Number.isSafeInteger(value) && value > 0;
}

function refusal(cause?: KronError): KronError {
  const why = cause === undefined ? "" : ` (${cause.message})`;
  return new KronError("KRON_IPC_PROTOCOL", `Malformed request from an attached app${why}`, {
    hint: "Make sure both processes use the same Kron version",
    cause,
  });
}
