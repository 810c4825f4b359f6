/**
 * What an attempt adds to a save, for people to read. Nothing in it is replayed, so an engine may drop it, and versions
 * before format 8 ignore it.
 */

import { truncateText } from "../../../primitives/describe.ts";
import { isBoolean, isText, isTime, listOf, nullable, tupleOf } from "../field-checks.ts";
import { errorFields, type LoggedError } from "./logged-error.ts";

export interface StepReport {
  /** Whether the task has `keepStepResults`. Only the process with the handler knows. */
  readonly keepsResults: boolean;
  /** The attempt's steps that have no stored outcome. It replaces the previous list, so a resend is harmless. */
  readonly tries?: readonly ReportedTry[] | undefined;
  /** Set if the attempt is about to snooze because its code can't continue the job. */
  readonly hold?: Hold | undefined;
}

/** Why a job is held: its handler has changed before something that the job has finished. */
export interface Hold {
  /** The step, wait, or call that's new. */
  readonly step: string;
  /** What has changed, and what to write to carry on. */
  readonly message: string;
}

/** Its times are relative, because the attempt may be on another machine's clock. */
export interface ReportedTry {
  readonly name: string;
  readonly startedAgoMs: number;
  /** Absent while it's running. */
  readonly failure?: { readonly durationMs: number; readonly error: StepError } | undefined;
}

/** A step's error, without its stack. */
export interface StepError {
  readonly name: string;
  /** Truncated to 500 characters. */
  readonly message: string;
  readonly code?: string;
}

/** A report lists this many tries at most. */
export const maxReportedTries = 1_000;
const maxMessageChars = 500;

export type PackedError = readonly [name: string, message: string, code: string | null];
type PackedTry = readonly [name: string, startedAgoMs: number, failure: readonly [number, PackedError] | null];
type PackedReport = readonly [
  keepsResults: boolean,
  tries: readonly PackedTry[] | null,
  hold: readonly [string, string] | null,
];

export function toStepError(error: LoggedError): StepError {
  const { name, message, code } = errorFields(error);
  return unpackError([name, truncateText(message, maxMessageChars).toWellFormed(), code]);
}

export function packError({ name, message, code }: StepError): PackedError {
  return [name, message, code ?? null];
}

export function unpackError([name, message, code]: PackedError): StepError {
  return { name, message, ...(code !== null && { code }) };
}

export function isPackedError(value: unknown): boolean {
  return tupleOf(isShort, isShort, nullable(isShort))(value);
}

export function packReport({ keepsResults, tries, hold }: StepReport): PackedReport {
  const packTry = ({ name, startedAgoMs, failure }: ReportedTry): PackedTry => [
    name,
    startedAgoMs,
    failure ? [failure.durationMs, packError(failure.error)] : null,
  ];
  return [keepsResults, tries?.map(packTry) ?? null, hold ? [hold.step, hold.message] : null];
}

/** Returns undefined unless `value` is a valid report. Any worker may have sent it. */
export function parseReport(value: unknown, isName: (name: unknown) => boolean): StepReport | undefined {
  const isTry = tupleOf(isName, isTime, nullable(tupleOf(isTime, isPackedError)));
  if (!tupleOf(isBoolean, nullable(listOf(isTry)), nullable(tupleOf(isName, isShort)))(value)) return undefined;

  const [keepsResults, packed, hold] = value as PackedReport;
  const tries = packed?.slice(0, maxReportedTries).map(([name, startedAgoMs, failure]) => ({
    name,
    startedAgoMs,
    failure: failure ? { durationMs: failure[0], error: unpackError(failure[1]) } : undefined,
  }));
  return { keepsResults, tries, hold: hold ? { step: hold[0], message: hold[1] } : undefined };
}

function isShort(text: unknown): boolean {
  return isText(text) && (text as string).length <= 4 * maxMessageChars;
}
