/** The requests of attached applications: packed in the application, read and checked in the runtime. */

import { decodeDefinition, definitionKey, encodeDefinition } from "../core/definition.ts";
import { isKronError, KronError } from "../core/errors.ts";
import { isPlainObject, type RawOptions } from "../core/options/option-reader.ts";
import { parseScheduleOptions } from "../core/options/options.ts";
import { copyPayload, heldBytes } from "../core/payload-copy.ts";
import { isTaskLimit, type TaskLimit } from "../core/task-limit.ts";
import { parseScopedId } from "../core/tenant.ts";
import { isWhole } from "../core/whole.ts";
import type { Registration } from "../engine/registration.ts";
import type { AppOffer } from "../runners/app-runners.ts";

/** The application that attaches. `key` and `instance` are set if the runtime has started its process. */
export interface AppRequest {
  /** The same for all its connections, also to later runtimes. */
  readonly name: string;
  /** The latest format of the log that it can read, if it takes over. */
  readonly format: number;
  readonly key: string | undefined;
  readonly instance: number | undefined;
}

/** Maximum number of ids in one `app.register`. */
export const idsMax = 5_000;

/** The form of a registration on the socket: `[id, definition, atMs, payload, askedAtMs, isRow, isDeclared, requestId]`. */
export function packRegistration(registration: Registration): readonly unknown[] {
  const {
    id,
    definition,
    atMs,
    payload,
    askedAtMs,
    isRow = false,
    isDeclared = false,
    requestId = null,
  } = registration;
  return [id, encodeDefinition(definition), atMs ?? null, payload ?? null, askedAtMs, isRow, isDeclared, requestId];
}

/** Reads a registration. Throws `KRON_IPC_PROTOCOL`, `KRON_ID_INVALID` or `KRON_PAYLOAD_INVALID`. */
export function readRegistration(params: unknown): Registration {
  if (!Array.isArray(params) || params.length < 5) throw refusal();
  const [id, encoded, atMs, payload, askedAtMs, isRow, isDeclared, requestId = null] = params as readonly unknown[];
  if (atMs !== null && !isInstant(atMs)) throw refusal();
  if (!isInstant(askedAtMs)) throw refusal();
  if (requestId !== null && (typeof requestId !== "string" || requestId.length > 200)) throw refusal();
  const definition = readDefinition(encoded);
  return {
    id: parseScopedId(id),
    definition,
    key: definitionKey(definition),
    atMs: atMs ?? undefined,
    payload: copyPayload(payload),
    payloadBytes: heldBytes(payload),
    askedAtMs,
    isRow: isRow === true,
    isDeclared: isDeclared === true,
    requestId: requestId ?? undefined,
  };
}

/** Reads jobs, each as a registration. Throws `KRON_IPC_PROTOCOL`, and what `readRegistration` does. */
export function readJobs(params: unknown): readonly Registration[] {
  const jobs = isPlainObject(params) ? params.jobs : undefined;
  if (!Array.isArray(jobs)) throw refusal();
  return jobs.map(readRegistration);
}

/** Reads the parameters of `app.attach`. Throws `KRON_IPC_PROTOCOL`. */
export function readAttach(params: unknown): AppRequest {
  if (!isPlainObject(params)) throw refusal();
  const { name, format = 1, key, instance } = params;
  if (typeof name !== "string" || name.length > 400 || !isWhole(format)) throw refusal();
  if (key === undefined && instance === undefined) return { name, format, key, instance };
  if (typeof key !== "string" || key.length > 100 || typeof instance !== "number") throw refusal();
  return { name, format, key, instance };
}

/** Reads what an application offers; earlier versions do not say it. Throws `KRON_IPC_PROTOCOL`. */
export function readOffer(params: unknown): AppOffer {
  const { concurrency, isStandby } = isPlainObject(params) ? params : { concurrency: 0, isStandby: false };
  if (typeof concurrency !== "number" || !Number.isSafeInteger(concurrency) || concurrency < 0) throw refusal();
  if (typeof isStandby !== "boolean") throw refusal();
  return { concurrency, isStandby };
}

/** Reads the ids of timers, or the names of tasks. Throws `KRON_IPC_PROTOCOL`. */
export function readNames(params: unknown, member: "ids" | "tasks"): readonly string[] {
  const names = isPlainObject(params) ? params[member] : undefined;
  if (!Array.isArray(names) || names.length > idsMax || !names.every((id) => typeof id === "string")) throw refusal();
  return names as readonly string[];
}

/** Reads fencing tokens. Throws `KRON_IPC_PROTOCOL`. */
export function readTokens(value: unknown): readonly number[] {
  const tokens = isPlainObject(value) ? value.tokens : undefined;
  if (!Array.isArray(tokens) || !tokens.every((token) => Number.isSafeInteger(token))) throw refusal();
  return tokens as readonly number[];
}

/** Reads the limits of tasks; earlier versions send none. Throws `KRON_IPC_PROTOCOL`. */
export function readLimits(params: unknown): readonly TaskLimit[] {
  const limits = isPlainObject(params) ? (params.limits ?? []) : undefined;
  if (!Array.isArray(limits) || !limits.every(isTaskLimit)) throw refusal();
  return limits;
}

/** Reads the options of tasks, in their order. Throws `KRON_IPC_PROTOCOL`, and what the options of timers throw. */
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
  return new KronError("KRON_IPC_PROTOCOL", `Expected a request of an app as this version knows it${why}`, {
    hint: "Use the same version of Kron on both sides",
    cause,
  });
}
