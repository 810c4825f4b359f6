/** Building blocks for validating the objects that an import puts in the log. */

import { isNonNegativeInteger, isPlainObject } from "../../primitives/guards.ts";
import { maxInstantMs } from "../time/instant.ts";

/** A history block can't hold a number from 2^52 up, and the log goes on counting from an imported record number. */
export const maxImportedCount = 2 ** 52 - 2 ** 48;

export type Check = (value: unknown) => boolean;

/** One check for each field, so that a new field doesn't compile until an import accepts it. */
export type ChecksOf<Fields> = Readonly<Record<keyof Fields, Check>>;

type Checks = Readonly<Record<string, Check>>;

export const upTo = (max: number) => (value: unknown) => isNonNegativeInteger(value) && value <= max;
export const listOf = (check: Check) => (value: unknown) => Array.isArray(value) && value.every(check);
export const optional = (check: Check) => (value: unknown) => value === undefined || check(value);
export const nullable = (check: Check) => (value: unknown) => value === null || check(value);
export const objectOf = (checks: Checks) => (value: unknown) => findInvalid(value, checks) === undefined;

export function tupleOf(...checks: readonly Check[]): Check {
  return (value) =>
    Array.isArray(value) && value.length === checks.length && checks.every((check, at) => check(value[at]));
}

export const isText: Check = (value) => typeof value === "string" && value.isWellFormed();
export const isBoolean: Check = (value) => typeof value === "boolean";
export const isTrue: Check = (value) => value === true;
export const isTime: Check = (value) => upTo(maxInstantMs)(value);
export const isCount: Check = (value) => upTo(maxImportedCount)(value);

/** Returns the name of an object's first invalid or unknown field, or `whole` if it isn't an object. */
export function findInvalid(value: unknown, checks: Checks, whole = "row"): string | undefined {
  if (!isPlainObject(value)) return whole;

  for (const name in checks) if (!(checks[name] as Check)(value[name])) return name;
  return Object.keys(value).find((name) => !Object.hasOwn(checks, name));
}
