/** A group is the unit of fairness within a queue, such as a customer, a host, or an account. */

import { utf8Length } from "../../primitives/bytes.ts";
import { describe, unsafeCharacterAt } from "../../primitives/describe.ts";
import { optionError } from "../options/option-parser.ts";
import type { Tenant } from "./ids.ts";

/** The longest group name, in UTF-8 bytes. */
export const maxGroupBytes = 200;

/**
 * Validates a group name. A number, such as a customer's ID, names the same group as its string. `label` is the
 * option's name in errors. Throws `KRON_OPTION_INVALID`.
 */
export function parseGroup(value: unknown, label = "group"): string {
  if (Number.isFinite(value)) return String(value);
  if (typeof value === "string" && value.length <= maxGroupBytes && unsafeCharacterAt(value) < 0) {
    const bytes = utf8Length(value);
    if (bytes > 0 && bytes <= maxGroupBytes) return value;
  }
  const expected = `a number, or a string of 1 to ${maxGroupBytes} bytes with no control characters`;
  throw optionError(
    "group",
    `Expected ${label} to be ${expected}, got ${describe(value)}`,
    'For example, group: "customer:4711"',
  );
}

/** Like `parseGroup`, for a group that may be left out. */
export function parseOptionalGroup(value: unknown): string | undefined {
  return value === undefined ? undefined : parseGroup(value);
}

/** Identifies a group within a queue. */
export interface GroupAddress {
  readonly tenant: Tenant;
  /** Undefined for a tenant's ungrouped jobs. */
  readonly group: string | undefined;
  /** `pauseAll` doesn't apply to notifications. */
  readonly isNotification: boolean;
}

/**
 * Returns what a group's attempts count under. Equal names in two tenants are different groups, and notifications are a
 * group of their own.
 */
export function groupKeyOf({ tenant, group = "", isNotification }: GroupAddress): string {
  if (isNotification) return `${tenant ?? ""}\0\0`;
  return tenant === null ? group : `${tenant}\0${group}`;
}
